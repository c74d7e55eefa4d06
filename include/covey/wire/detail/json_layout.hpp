// The wire form of nlohmann::json. Its own binary formats are parsed without a depth limit, so they are not used.
#pragma once

#include <covey/core/error.hpp>
#include <covey/wire/standard.hpp>

#include <nlohmann/json.hpp>

#include <cstdint>
#include <optional>
#include <string>

namespace covey::wire {

namespace detail {

template <class T>
concept json_value = std::same_as<T, nlohmann::json> || std::same_as<T, nlohmann::ordered_json>;

enum class json_tag : std::uint8_t { null, boolean, integer, unsigned_integer, real, string, array, object, binary };

}  // namespace detail

/// A tag, then the contents.
template <detail::json_value Json>
struct layout<Json> {
    using parts = type_list<>;

    template <class Out>
    static void save(Out& out, const Json& json) {
        if (json.is_null()) {
            out(tag::null);
        } else if (json.is_boolean()) {
            out(tag::boolean, json.template get<bool>());
        } else if (json.is_number_unsigned()) {
            out(tag::unsigned_integer, json.template get<std::uint64_t>());
        } else if (json.is_number_integer()) {
            out(tag::integer, json.template get<std::int64_t>());
        } else if (json.is_number_float()) {
            out(tag::real, json.template get<double>());
        } else if (json.is_string()) {
            out(tag::string, json.template get_ref<const std::string&>());
        } else if (json.is_array()) {
            out(tag::array);
            layout<array>::save(out, json.template get_ref<const array&>());
        } else if (json.is_object()) {
            out(tag::object);
            out.size(json.size());
            out.claim(json.size(), member_memory);
            for (auto each = json.begin(); each != json.end(); ++each) out(each.key(), each.value());
        } else if (json.is_binary()) {
            const auto& binary = json.get_binary();
            out(tag::binary, static_cast<const bytes&>(binary), binary.has_subtype() ? subtype(binary.subtype()) : subtype());
        } else {
            throw error(errc::bad_argument, "a discarded JSON value cannot be sent: check the result of parse()");
        }
    }

    template <class In>
    static void load(In& in, Json& json) {
        switch (read<tag>(in)) {
            case tag::null: json = nullptr; return;
            case tag::boolean: json = read<bool>(in); return;
            case tag::integer: json = read<std::int64_t>(in); return;
            case tag::unsigned_integer: json = read<std::uint64_t>(in); return;
            case tag::real: json = read<double>(in); return;
            case tag::string: json = read<std::string>(in); return;
            case tag::array:
                json = Json::array();
                layout<array>::load(in, json.template get_ref<array&>());
                return;
            case tag::object:
                json = Json::object();
                for (std::size_t left = in.count(member_memory); left != 0; --left) {
                    const auto [member, is_new] = json.emplace(read<std::string>(in), nullptr);
                    if (!is_new) throw error(errc::bad_message, "duplicate key in a JSON object");
                    in(*member);
                }
                return;
            case tag::binary:
                json = Json::binary(read<bytes>(in));
                if (const subtype kind = read<subtype>(in)) json.get_binary().set_subtype(*kind);
                return;
        }
        throw error(errc::bad_message, "unknown kind of JSON value");
    }

private:
    using tag = detail::json_tag;
    using array = typename Json::array_t;
    using bytes = std::vector<std::uint8_t>;
    using subtype = std::optional<std::uint64_t>;
    static constexpr std::size_t member_memory = sizeof(std::string) + sizeof(Json) + bounds::node_overhead;

    template <class T, class In>
    static T read(In& in) {
        T value{};
        in(value);
        return value;
    }
};

}  // namespace covey::wire
