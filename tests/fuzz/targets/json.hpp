// JSON text mapped to a struct, and the wire form of JSON values.
#pragma once

#include <covey/wire/codec.hpp>
#include <covey/wire/json.hpp>

#include <fuzz/targets/support.hpp>

#include <map>

namespace covey_fuzz {

struct json_record {
    std::int8_t small = 0;
    std::uint64_t large = 0;
    float real = 0;
    std::optional<std::string> text;
    std::vector<bool> bits;
    std::array<std::int32_t, 2> range{};
    std::map<std::string, double> named;
    std::map<int, bool> pairs;
    std::variant<std::monostate, std::string, std::chrono::seconds> choice;
    nlohmann::json any;
    std::shared_ptr<const json_record> next;
};

inline void json(bytes_view bytes) {
    check_round_trip(bytes, wire::decode<nlohmann::json>, wire::encode<nlohmann::json>);
    nlohmann::json once;
    try {
        once = wire::to_json(wire::parse_json<json_record>(as_text(bytes), {.allow_missing = true}));
    } catch (const error& e) {
        return require(e.code() == errc::bad_argument, "invalid JSON has the wrong error code");
    }
    require(wire::to_json(wire::parse_json<json_record>(once.dump())) == once, "a struct changes in a round trip through JSON");
    byte_buffer sent;
    wire::encode(sent, once);
    require(wire::decode<nlohmann::json>(sent) == once, "a JSON value changes on the wire");
}

}  // namespace covey_fuzz
