#include <covey/wire/json.hpp>

#include <wire/round_trip.hpp>

#include <map>

namespace json_test {

using namespace covey_test_wire;
using Catch::Contains;
using covey::wire::parse_json;
using nlohmann::json;

enum class size { small, large };
NLOHMANN_JSON_SERIALIZE_ENUM(size, {{size::small, "small"}, {size::large, "large"}})

struct code {
    int number = 0;
};
inline void to_json(json& out, const code& value) { out = std::to_string(value.number); }
inline void from_json(const json& in, code& value) { value.number = std::stoi(in.get<std::string>()); }

struct item {
    std::uint8_t count = 9;
    float price = 0;
};
struct order {
    json extra;
    std::vector<item> items;
    std::optional<std::string> note;
    std::map<std::string, size> sizes;
    std::map<int, bool> seen;
    std::vector<bool> bits;
    std::array<std::int64_t, 2> range;
    std::variant<std::monostate, code> coupon;
    std::chrono::seconds wait;
    std::shared_ptr<const order> next;
};

inline json example() {
    return json::parse(R"({"extra": {"a": [1, -2, 0.5, null, true, "s"]}, "items": [{"count": 1, "price": 2.5}, {"count": 255, "price": 3}],
        "note": "n", "sizes": {"hat": "large"}, "seen": [[1, true], [2, false]], "bits": [true, false], "range": [-1, 1],
        "coupon": [1, "42"], "wait": 5, "next": null})");
}

TEST_CASE("user types convert to and from JSON", "[wire]") {
    const auto value = covey::wire::from_json<order>(example());
    CHECK(value.items.at(1).count == 255);
    CHECK(value.sizes.at("hat") == size::large);
    CHECK(std::get<code>(value.coupon).number == 42);
    CHECK((covey::wire::to_json(round_trip(value)) == example()));
}

TEST_CASE("JSON errors name the field", "[wire]") {
    const char* const cases[][3] = {{"/items/1/count", "256", "items[1].count: expected an integer from 0 to 255, got 256"},
                                    {"/items/1/count", "-1", "items[1].count: expected an integer from 0 to 255, got -1"},
                                    {"/items/0/count", "1.5", "items[0].count: expected an integer, got 1.5"},
                                    {"/items/0/price", "\"2\"", "items[0].price: expected a number, got string"},
                                    {"/items/0/price", "1e300", "items[0].price: expected a number within the range"},
                                    {"/items/0", "{}", "items[0].count: missing field"},
                                    {"/items/0/prise", "1", R"(items[0].prise: unknown field; the fields are ["count","price"])"},
                                    {"/items", "null", "items: expected an array, got null"},
                                    {"/sizes/hat", "\"huge\"", "sizes.hat: expected a value of the enumeration"},
                                    {"/seen/1/0", "1", "seen[1]: duplicate key"},
                                    {"/range", "[1]", "range: expected 2 elements, got 1"},
                                    {"/range/0", "9223372036854775808", "range[0]: expected an integer from -9223372036854775808"},
                                    {"/coupon/0", "2", "coupon[0]: expected an integer from 0 to 1"},
                                    {"/coupon/1", "\"x\"", "coupon[1]: stoi"},
                                    {"/next", "3", "next: expected an object, got 3"}};
    for (const auto& each : cases) {
        json wrong = example();
        wrong[json::json_pointer(each[0])] = json::parse(each[1]);
        CHECK_THROWS_WITH(covey::wire::from_json<order>(wrong), Contains(std::string("bad argument: from_json: ") + each[2]));
    }
    CHECK_THROWS_WITH(parse_json<item>("{\n  x"), Contains("bad argument") && Contains("line 2"));
    CHECK_THROWS_WITH(covey::wire::to_json(item{1, std::nanf("")}), Contains("price: JSON has no NaN"));
}

TEST_CASE("missing and unknown JSON fields can be allowed", "[wire]") {
    json without_note = example();
    without_note.erase("note");
    CHECK_FALSE(covey::wire::from_json<order>(without_note).note.has_value());
    CHECK(parse_json<item>("{}", {.allow_missing = true}).count == 9);
    CHECK(parse_json<item>(R"({"count": 1, "price": 2, "more": 3})", {.allow_unknown = true}).count == 1);
}

TEST_CASE("deeply nested JSON is refused", "[wire]") {
    CHECK_THROWS_WITH(parse_json<json>(std::string(1000, '[') + std::string(1000, ']')), Contains("nested more than"));
    std::string arrays;
    for (unsigned i = 0; i <= covey::wire::bounds::depth_max; ++i) arrays += "\6\1";
    CHECK_THROWS_WITH(decoded<json>(arrays + '\0'), Contains("nested"));
}

TEST_CASE("JSON values are serializable", "[wire]") {
    json value = example();
    value["binary"] = json::binary({1, 2}, 7);
    value["max"] = UINT64_MAX;
    CHECK((round_trip(value) == value));
    CHECK(hex_of(json::parse(R"({"a": [null, true, "s"]})")) == "070101610603000101050173");
    check_damaged_input(value);

    nlohmann::ordered_json ordered;
    ordered["z"] = 1;
    ordered["a"] = 2;
    CHECK(round_trip(ordered).begin().key() == "z");
}

}  // namespace json_test
