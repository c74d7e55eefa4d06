#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>
#include <covey/libtorch/detail/safetensors_header.hpp>
#include <covey/libtorch/safetensors.hpp>
#include <covey/util/files.hpp>

#include <ATen/ops/empty.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <functional>
#include <memory>
#include <system_error>

namespace covey::libtorch {

namespace detail {

static_assert(std::endian::native == std::endian::little, "safetensors stores little-endian numbers");

struct named_type {
    std::string_view name;
    at::ScalarType type;
};
inline constexpr std::array<named_type, 16> safetensors_types{{{"F64", at::kDouble},
                                                               {"F32", at::kFloat},
                                                               {"F16", at::kHalf},
                                                               {"BF16", at::kBFloat16},
                                                               {"F8_E4M3", at::kFloat8_e4m3fn},
                                                               {"F8_E5M2", at::kFloat8_e5m2},
                                                               {"C64", at::kComplexFloat},
                                                               {"I64", at::kLong},
                                                               {"I32", at::kInt},
                                                               {"I16", at::kShort},
                                                               {"I8", at::kChar},
                                                               {"U64", at::kUInt64},
                                                               {"U32", at::kUInt32},
                                                               {"U16", at::kUInt16},
                                                               {"U8", at::kByte},
                                                               {"BOOL", at::kBool}}};

/// Fills a buffer with the next bytes.
using byte_source = std::function<void(void*, std::size_t)>;
using byte_sink = std::function<void(const void*, std::size_t)>;

/// Names what people commonly have instead of a safetensors file.
inline const char* diagnose(std::string_view start) {
    if (start.starts_with("version ")) return "it is a Git LFS pointer; fetch the file with `git lfs pull`";
    if (start.starts_with("PK\3\4") || (start[0] == '\x80' && start[1] >= 2 && start[1] <= 5 && start[7] != 0))
        return "it is a pickle or TorchScript file; convert it in Python, or use read_torchscript";
    if (start.starts_with("\x1f\x8b\x08")) return "it is compressed; unpack it with gunzip";
    if (start[0] == '{' && start[7] != 0) return "it is JSON; for the index of a model in several files, read each file that it lists";
    if (start[0] == '<' && start[7] != 0) return "it is a web page; download the file itself";
    return "it is shorter than its header, so it is truncated or of another format";
}

/// Returns the type of the elements, after checking that they fill the entry's bytes.
inline at::ScalarType checked_type(const safetensors_header::entry& entry) {
    const auto* const found = std::find_if(safetensors_types.begin(), safetensors_types.end(),
                                           [&entry](const named_type& each) { return each.name == entry.type; });
    if (found == safetensors_types.end()) throw error(errc::bad_message, "\"" + entry.name + "\" has the unsupported dtype " + entry.type);
    auto bytes = static_cast<std::int64_t>(c10::elementSize(found->type));
    bool is_empty = false, overflows = false;
    for (const std::int64_t extent : entry.shape) {
        is_empty = is_empty || extent == 0;
        overflows = __builtin_mul_overflow(bytes, std::max<std::int64_t>(extent, 1), &bytes) || overflows;
    }
    if (overflows || (is_empty ? 0 : bytes) != entry.end - entry.begin)
        throw error(errc::bad_message, "the shape of \"" + entry.name + "\" does not match its data_offsets");
    return found->type;
}

/// Allocates no more for tensors than `size`.
inline safetensors decode_stream(std::uint64_t size, const byte_source& read) {
    std::array<char, 8> start{};
    if (size < start.size()) throw error(errc::bad_message, "it is empty or truncated");
    read(start.data(), start.size());
    const auto length = std::bit_cast<std::uint64_t>(start);
    if (length > size - start.size()) throw error(errc::bad_message, diagnose({start.data(), start.size()}));
    if (length > safetensors_header::size_max) throw error(errc::bad_message, "its header exceeds 100 MB");
    std::string text(length, ' ');
    read(text.data(), text.size());
    safetensors_header header = parse_header(text);

    std::sort(header.entries.begin(), header.entries.end(),
              [](const auto& a, const auto& b) { return std::pair(a.begin, a.end) < std::pair(b.begin, b.end); });
    std::int64_t end = 0;
    for (const safetensors_header::entry& each : header.entries) {
        if (each.begin != end) throw error(errc::bad_message, "\"" + each.name + "\" overlaps another tensor or follows a gap");
        end = each.end;
    }
    const std::uint64_t left = size - start.size() - length;
    if (static_cast<std::uint64_t>(end) != left) {
        throw error(errc::bad_message, "it has " + std::to_string(left) + " bytes of data instead of " + std::to_string(end) +
                                           ", so it is truncated or was copied as text");
    }

    safetensors contents{{}, std::move(header.metadata)};
    for (const safetensors_header::entry& each : header.entries) {
        const at::ScalarType type = checked_type(each);
        const at::Tensor tensor = at::empty(each.shape, type == at::kBool ? at::kByte : type);  // a bool must be 0 or 1
        if (tensor.nbytes() != 0) read(tensor.mutable_data_ptr(), tensor.nbytes());
        contents.tensors.emplace(each.name, tensor.to(type));
    }
    return contents;
}

inline safetensors decode_named(const std::string& what, std::uint64_t size, const byte_source& read) {
    try {
        return decode_stream(size, read);
    } catch (const error& cause) {
        throw error(errc::bad_message, "cannot read " + what + " as safetensors: " + cause.what());
    }
}

inline safetensors_header header_of(const safetensors& contents) {
    std::vector<const tensor_map::value_type*> order;
    order.reserve(contents.tensors.size());
    for (const auto& each : contents.tensors) {
        if (!each.second.defined() || each.second.layout() != at::kStrided || each.second.is_nested())
            throw error(errc::bad_argument, "safetensors: \"" + each.first + "\" is undefined or not dense; remove it, or call to_dense()");
        order.push_back(&each);
    }
    // Larger elements come first, which aligns every tensor for readers that map the file.
    std::sort(order.begin(), order.end(), [](const auto* a, const auto* b) {
        return a->second.itemsize() != b->second.itemsize() ? a->second.itemsize() > b->second.itemsize() : a->first < b->first;
    });
    safetensors_header header{{}, contents.metadata};
    header.metadata.emplace("format", "pt");
    std::int64_t end = 0;
    for (const auto* each : order) {
        const at::Tensor& tensor = each->second;
        const auto* const type = std::find_if(safetensors_types.begin(), safetensors_types.end(),
                                              [&tensor](const named_type& known) { return known.type == tensor.scalar_type(); });
        if (type == safetensors_types.end())
            throw error(errc::bad_argument,
                        c10::str("safetensors: \"", each->first, "\" has the type ", tensor.scalar_type(), "; convert it"));
        const std::int64_t begin = std::exchange(end, end + static_cast<std::int64_t>(tensor.nbytes()));
        header.entries.push_back({each->first, std::string(type->name), tensor.sizes().vec(), begin, end});
    }
    return header;
}

inline void encode_stream(const safetensors& contents, const byte_sink& write) {
    const safetensors_header header = header_of(contents);
    const std::string text = format_header(header);
    const std::uint64_t length = text.size();
    write(&length, sizeof length);
    write(text.data(), text.size());
    for (const safetensors_header::entry& each : header.entries) {
        const at::Tensor dense = contents.tensors.at(each.name).detach().cpu().resolve_conj().resolve_neg().contiguous();
        if (dense.nbytes() != 0) write(dense.const_data_ptr(), dense.nbytes());
    }
}

struct file_closer {
    void operator()(std::FILE* file) const noexcept { static_cast<void>(std::fclose(file)); }
};
using open_file = std::unique_ptr<std::FILE, file_closer>;

inline void require_io(bool has_worked, const char* verb, const std::string& path) {
    const int code = errno;
    if (!has_worked) throw std::system_error(code, std::generic_category(), std::string("safetensors: cannot ") + verb + " " + path);
}

}  // namespace detail

COVEY_INLINE safetensors read_safetensors(const std::string& path) {
    const detail::open_file file(std::fopen(path.c_str(), "rbe"));
    detail::require_io(file != nullptr, "open", path);
    return detail::decode_named(path, std::filesystem::file_size(path), [&](void* to, std::size_t size) {
        if (std::fread(to, 1, size, file.get()) == size) return;
        detail::require_io(std::ferror(file.get()) == 0, "read", path);
        throw error(errc::bad_message, "it changed while it was read");
    });
}

COVEY_INLINE safetensors decode_safetensors(bytes_view bytes) {
    return detail::decode_named("the bytes", bytes.size(), [&bytes](void* to, std::size_t size) {
        std::memcpy(to, bytes.data(), size);
        bytes = bytes.subspan(size);
    });
}

COVEY_INLINE void write_safetensors(const std::string& path, const safetensors& contents) {
    util::replacement file(path);
    detail::encode_stream(contents, [&](const void* from, std::size_t size) { file.write({static_cast<const char*>(from), size}); });
    file.commit();
}

COVEY_INLINE std::vector<std::byte> encode_safetensors(const safetensors& contents) {
    std::vector<std::byte> bytes;
    detail::encode_stream(contents, [&bytes](const void* from, std::size_t size) {
        bytes.insert(bytes.end(), static_cast<const std::byte*>(from), static_cast<const std::byte*>(from) + size);
    });
    return bytes;
}

}  // namespace covey::libtorch
