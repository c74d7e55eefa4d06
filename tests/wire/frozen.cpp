// Peers of different versions exchange these bytes and hashes, so the expected values must never change.
#include "round_trip.hpp"

#include <covey/wire/schema.hpp>

#include <map>

namespace frozen {

using namespace covey_test_wire;

enum class color : std::uint16_t { blue = 0x102 };
struct nothing {};
struct record {
    std::int32_t number = -2;
    bool flag = true;
    color shade = color::blue;
    float real = 1;
    std::string text = "ab";
    std::vector<std::string> list{"c", ""};
    std::vector<bool> bits{true, false, true};
    std::map<char, std::uint8_t> map{{'k', std::uint8_t{7}}};
    std::optional<char> some = 'x';
    std::optional<char> none;
    std::unique_ptr<char> pointer = std::make_unique<char>('p');
    std::variant<int, char> choice = 'v';
    std::tuple<char, std::pair<char, char>> tuple{'1', {'2', '3'}};
    std::array<char, 2> array{'4', '5'};
    char c_array[2]{'6', '7'};
    nothing empty;
};

// Its function takes precedence, although its members can be listed.
struct named : nothing {
    char first = 'a', second = 'b';
    template <class Archive>
    void serialize(Archive& archive, std::uint32_t /*version*/) {
        archive(cereal::make_nvp("second", second), cereal::make_nvp("first", first));
    }
};
struct with_union {
    union {
        char tag = 'u';
        float other;
    };
    template <class Archive>
    void serialize(Archive& archive) {
        archive(tag);
    }
};

TEST_CASE("encoded bytes and schemas are frozen", "[wire]") {
    const std::string expected = "feffffff0102010000803f026162020163000305016b07017800017001763132333435363700";
    CHECK(hex_of(record()) == expected);
    CHECK(hex_of(round_trip(record())) == expected);
    CHECK(hex_of(named(), named(), with_union()) == "000000006261626175");
    CHECK(covey::wire::type_schema<record>() == 0x31d23a3b41e5a4b4U);
    CHECK(covey::wire::signature_schema<named, with_union>() == 0x784903904d9a02fbU);
    STATIC_REQUIRE(covey::wire::may_be_large<record>);
    STATIC_REQUIRE_FALSE(covey::wire::may_be_large<named, with_union, std::array<int, 3>>);
}

}  // namespace frozen
