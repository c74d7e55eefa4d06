// Tensors as JSON, and as the little-endian bytes of the protocol's binary extension.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/http/detail/binding.hpp>
#include <covey/http/impl/text.hpp>
#include <covey/http/tensor.hpp>

#include <array>

namespace covey::http::detail {

inline constexpr std::array<std::string_view, std::variant_size_v<tensor_data>> datatypes{
    "BOOL", "UINT8", "UINT16", "UINT32", "UINT64", "INT8", "INT16", "INT32", "INT64", "FP32", "FP64", "BYTES"};

inline bool is_half(std::string_view datatype) noexcept { return datatype == "FP16" || datatype == "BF16"; }
inline std::string_view stored_type(std::string_view datatype) noexcept { return is_half(datatype) ? "UINT16" : datatype; }
inline float from_half(std::uint16_t bits, std::string_view datatype) noexcept {
    return datatype == "FP16" ? from_fp16(bits) : from_bf16(bits);
}

/// Returns no elements of a datatype, or nothing if the datatype is unknown.
template <std::size_t Index = 0>
std::optional<tensor_data> empty_data(std::string_view datatype) {
    if constexpr (Index == datatypes.size()) {
        return std::nullopt;
    } else {
        if (stored_type(datatype) == datatypes[Index]) return tensor_data(std::in_place_index<Index>);
        return empty_data<Index + 1>(datatype);
    }
}

/// Returns how a tensor differs from its declaration or its own shape, or an empty string.
inline std::string mismatch(const tensor& given, const tensor_info& declared) {
    const std::string_view datatype = datatypes[given.data.index()];
    if (datatype != stored_type(declared.datatype)) return concat({"datatype: expected ", declared.datatype, ", got ", datatype});
    const auto fits = [](std::int64_t size, std::int64_t wanted) { return size >= 0 && (wanted == -1 || size == wanted); };
    if (!std::equal(given.shape.begin(), given.shape.end(), declared.shape.begin(), declared.shape.end(), fits))
        return concat({"shape: expected ", json_text(declared.shape), ", got ", json_text(given.shape)});
    std::size_t expected = 1;
    for (const std::int64_t size : given.shape) {
        if (__builtin_mul_overflow(expected, static_cast<std::size_t>(size), &expected)) return "shape: too many elements";
    }
    const std::size_t count = std::visit([](const auto& all) { return all.size(); }, given.data);
    return count == expected ? std::string() : concat({"data: the shape has ", expected, " elements, got ", count});
}

/// The nesting is bounded by max_json_depth.
inline void for_each_leaf(const json& data, function_ref<void(const json&)> visit) {
    if (!data.is_array()) return visit(data);
    for (const json& each : data) for_each_leaf(each, visit);
}

/// Returns whether nested arrays divide the elements as the shape does. An array may span several dimensions.
inline bool is_nested_as(const json& data, std::span<const std::int64_t> shape) {
    if (!data.is_array()) return std::all_of(shape.begin(), shape.end(), [](std::int64_t size) { return size == 1; });
    if (std::find(shape.begin(), shape.end(), 0) != shape.end()) return true;
    std::size_t count = 1;
    for (; count < data.size() && !shape.empty(); shape = shape.subspan(1)) count *= static_cast<std::size_t>(shape.front());
    return count == data.size() && std::all_of(data.begin(), data.end(), [shape](const json& each) { return is_nested_as(each, shape); });
}

inline void read_json_elements(const json& data, std::string_view datatype, tensor_data& into, std::string_view where) {
    if (is_half(datatype)) {
        return for_each_leaf(data, [&](const json& each) {
            const auto value = convert<double>(each, where);
            const std::uint16_t bits = datatype == "FP16" ? to_fp16(value) : to_bf16(value);
            if (std::isinf(from_half(bits, datatype)))
                throw status_error(400, concat({where, ": ", each.dump(), " is outside the range of ", datatype}));
            std::get<std::vector<std::uint16_t>>(into).push_back(bits);
        });
    }
    const auto read = [&]<class T>(std::vector<T>& all) {
        for_each_leaf(data, [&](const json& each) { all.push_back(convert<T>(each, where)); });
    };
    std::visit(read, into);
}

inline json json_elements(const tensor& from, std::string_view datatype) {
    const auto write = [&]<class T>(const std::vector<T>& all) {
        if constexpr (std::is_floating_point_v<T>) {
            if (!std::all_of(all.begin(), all.end(), [](T each) { return std::isfinite(each); }))
                throw status_error(500, concat({"output ", from.name, " has NaN or infinity, which JSON lacks; request binary data"}));
        }
        if constexpr (std::same_as<T, std::string>) {
            if (!std::all_of(all.begin(), all.end(), is_utf8))
                throw status_error(500, concat({"output ", from.name, " is not UTF-8, which JSON requires; request binary data"}));
        }
        return json(all);
    };
    if (!is_half(datatype)) return std::visit(write, from.data);
    std::vector<float> values;
    for (const std::uint16_t bits : from.values<std::uint16_t>()) values.push_back(from_half(bits, datatype));
    return write(values);
}

/// Throws errc::bad_message if the data ends inside an element.
inline void read_binary_elements(std::string_view data, tensor_data& into) {
    byte_reader in(as_bytes_view(data));
    const auto read = [&]<class T>(std::vector<T>& all) {
        while (in.left() != 0) {
            if constexpr (std::same_as<T, std::string>) {
                all.emplace_back(as_text(in.raw(in.number<std::uint32_t>())));
            } else if constexpr (std::same_as<T, bool>) {
                all.push_back(in.number<std::uint8_t>() != 0);
            } else {
                all.push_back(in.number<T>());
            }
        }
    };
    std::visit(read, into);
}

inline void append_binary_elements(const tensor_data& from, std::string& out) {
    const auto write = [&]<class T>(const std::vector<T>& all) {
        if constexpr (std::same_as<T, std::string>) {
            for (const std::string& each : all) {
                const auto size = static_cast<std::uint32_t>(each.size());
                out.append(as_text(std::as_bytes(std::span(&size, 1)))).append(each);
            }
        } else if constexpr (std::same_as<T, bool>) {
            for (const bool each : all) out += static_cast<char>(each);
        } else {
            out.append(as_text(std::as_bytes(std::span(all))));
        }
    };
    std::visit(write, from);
}

}  // namespace covey::http::detail
