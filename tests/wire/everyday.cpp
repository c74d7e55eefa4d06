#include "round_trip.hpp"

#include <map>

namespace everyday {

using namespace covey_test_wire;
using Catch::Contains;
using covey::wire::member_count;
using covey::wire::serializable;

struct wide {
    char m0, m1, m2, m3, m4, m5, m6, m7, m8, m9, m10, m11, m12, m13, m14, m15, m16, m17, m18, m19, m20, m21, m22, m23, m24, m25, m26, m27,
        m28, m29, m30, m31, m32, m33, m34, m35, m36, m37, m38, m39, m40, m41, m42, m43, m44, m45, m46, m47, m48, m49, m50, m51, m52, m53,
        m54, m55, m56, m57, m58, m59, m60, m61, m62;
    std::string last;
};
struct too_wide {
    char m0, m1, m2, m3, m4, m5, m6, m7, m8, m9, m10, m11, m12, m13, m14, m15, m16, m17, m18, m19, m20, m21, m22, m23, m24, m25, m26, m27,
        m28, m29, m30, m31, m32, m33, m34, m35, m36, m37, m38, m39, m40, m41, m42, m43, m44, m45, m46, m47, m48, m49, m50, m51, m52, m53,
        m54, m55, m56, m57, m58, m59, m60, m61, m62, x, y;
};
enum direction { back = -1, forward = 1 };
struct tag {};
struct other_tag {};
struct tagged : tag, other_tag {
    direction way;
    std::string text;
};
struct inherits : tagged {
    int more;
};
struct flags {
    unsigned a : 3;
    unsigned b : 5;
};

template <class Value>
class wrapped {
public:
    explicit wrapped(Value value) : m_value(std::move(value)) {}
    auto operator<=>(const wrapped&) const = default;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_value);
    }

private:
    Value m_value;
};
using id = wrapped<int>;
using name = wrapped<std::string>;

struct order {
    std::optional<int> count;
    name customer;
    std::string note;
    std::array<id, 2> items;
    bool operator==(const order&) const = default;
};
struct with_initializer {
    int a = 0;
    id b{1};
};
struct with_c_array {
    id a;
    int b[2];
};
struct node {
    char value = 0;
    std::shared_ptr<node> left, right;
};

}  // namespace everyday

template <>
struct covey::wire::placeholder<everyday::name> {
    static everyday::name make() { return everyday::name("?"); }
};

namespace everyday {

TEST_CASE("an aggregate can have 64 members", "[wire]") {
    STATIC_REQUIRE(member_count<wide> == 64);
    STATIC_REQUIRE_FALSE(serializable<too_wide>);
    std::string bytes;
    for (char i = 0; i != 63; ++i) bytes += i;
    bytes += "\1z";
    const auto value = decoded<wide>(bytes);
    CHECK((value.m16 == 16 && value.m33 == 33 && value.m62 == 62 && value.last == "z"));
    CHECK(bytes_of(value) == bytes);
}

TEST_CASE("unscoped enums and empty bases need no code", "[wire]") {
    const tagged value{{}, {}, back, "a"};
    CHECK(hex_of(value) == "ffffffff0161");
    CHECK(round_trip(value).way == back);
    CHECK(round_trip(std::vector{forward, back}) == std::vector{forward, back});
}

TEST_CASE("serializable is false for structs whose members cannot be listed", "[wire]") {
    STATIC_REQUIRE_FALSE(serializable<inherits>);
    STATIC_REQUIRE_FALSE(serializable<flags>);
    STATIC_REQUIRE_FALSE(serializable<with_c_array>);
    STATIC_REQUIRE(std::is_same_v<covey::wire::detail::culprit<std::map<int, std::pair<node, flags>>>, flags>);
}

TEST_CASE("classes without a default constructor are decoded anywhere", "[wire]") {
    const name a("a"), b(std::string(40, 'b'));
    const auto all = std::tuple(id(1), std::vector{a, b}, std::map<name, id>{{a, id(2)}}, std::optional(b), std::pair(a, id(3)),
                                std::variant<id, name>(b), order{4, b, "note", {id(5), id(6)}});
    CHECK((round_trip(all) == all));
    CHECK(*round_trip(std::make_unique<name>(a)) == a);
    CHECK(*round_trip(std::make_shared<const name>(b)) == b);
    CHECK(round_trip(with_initializer{1, id(7)}).b == id(7));
    STATIC_REQUIRE_FALSE(serializable<wrapped<std::vector<int>>>);
    check_damaged_input(all);
}

TEST_CASE("shared_ptrs keep their sharing within a message", "[wire]") {
    std::shared_ptr<node> top;
    for (char i = 0; i != 40; ++i) top = std::make_shared<node>(node{i, top, top});  // 2^40 paths
    const auto copy = round_trip(top);
    CHECK((copy != top && copy.use_count() == 1));
    CHECK((copy->left == copy->right && copy->left->value == 38));
    check_damaged_input(top);

    const auto a = std::make_shared<char>('a'), b = std::make_shared<char>('b');
    CHECK(hex_of(a, b, std::shared_ptr<const char>(a), std::shared_ptr<char>()) == "016101620300");
    const std::shared_ptr<char> first_member(top, &top->value);
    CHECK(*round_trip(std::pair(top, first_member)).second == 39);
    STATIC_REQUIRE(covey::wire::copyable<std::shared_ptr<std::unique_ptr<int>>>);
}

TEST_CASE("invalid shared_ptr graphs are refused", "[wire]") {
    const auto ring = std::make_shared<node>();
    ring->left = ring;
    CHECK_THROWS_WITH(bytes_of(ring), Contains("bad argument") && Contains("cycle"));
    ring->left.reset();

    using mixed = std::pair<std::shared_ptr<char>, std::shared_ptr<std::string>>;
    CHECK_THROWS_WITH(decoded<mixed>("\1x\2"), Contains("another type"));
    CHECK_THROWS_WITH(decoded<std::shared_ptr<node>>("\1x\2\2"), Contains("not sent"));

    struct incomplete;
    STATIC_REQUIRE_FALSE(serializable<std::shared_ptr<incomplete>>);
    STATIC_REQUIRE_FALSE(serializable<std::shared_ptr<void>>);
    STATIC_REQUIRE(serializable<std::shared_ptr<std::exception>>);  // for exposed derived classes
}

TEST_CASE("references cannot chain shared_ptrs beyond the depth limit", "[wire]") {
    constexpr std::size_t limit = covey::wire::bounds::depth_max / 2;
    std::vector<std::shared_ptr<node>> chain{nullptr};
    while (chain.size() <= limit + 1) chain.push_back(std::make_shared<node>(node{0, chain.back(), nullptr}));
    CHECK_THROWS_WITH(bytes_of(chain), Contains("nested more than"));
    chain.pop_back();
    CHECK(round_trip(chain).size() == limit + 1);
    using longer = std::pair<decltype(chain), std::shared_ptr<node>>;
    CHECK_THROWS_WITH(decoded<longer>(bytes_of(chain) + "\1x\2\2"), Contains("nested more than"));
}

}  // namespace everyday
