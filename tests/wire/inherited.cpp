// Classes that inherit their cereal functions.
#include "round_trip.hpp"

#include <string>

namespace inherited_functions {

using covey::wire::serializable;

struct account {
    template <class Archive>
    void serialize(Archive& archive) {
        archive(owner, number);
    }
    std::string owner;
    int number = 0;
};
struct versioned {
    void serialize(auto& archive, std::uint32_t /*version*/) { archive(number); }
    int number = 0;
};
struct split {
    template <class Archive>
    void save(Archive& archive) const {
        archive(number);
    }
    template <class Archive>
    void load(Archive& archive) {
        archive(number);
    }
    int number = 0;
};
struct minimal {
    template <class Archive>
    int save_minimal(const Archive& /*archive*/) const {
        return number;
    }
    template <class Archive>
    void load_minimal(const Archive& /*archive*/, const int& saved) {
        number = saved;
    }
    int number = 0;
};
struct foreign {
    int number = 0;
};
template <class Archive>
void serialize(Archive& archive, foreign& value) {
    archive(value.number);
}
struct interface {
    virtual ~interface() = default;
    virtual int get() const = 0;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(number);
    }
    int number = 0;
};

template <class Base>
struct larger final : Base {
    char more = 0;  // fits into the padding of some bases
};
template <class Base>
struct same : Base {
    int get() const { return 1; }
};
struct larger_text : std::string {
    int more = 0;
};
struct same_text : std::string {};
struct with_table : account {
    virtual ~with_table() = default;
};
struct virtually : virtual account {};
struct same_implementation : interface {
    int get() const override { return 1; }
};
struct larger_implementation : same_implementation {
    int more = 0;
};

struct own_member : account {
    template <class Archive>
    void serialize(Archive& archive) {
        account::serialize(archive);
        archive(more);
    }
    int more = 0;
};
struct own_free : foreign {
    int more = 0;
};
template <class Archive>
void serialize(Archive& archive, own_free& value) {
    archive(value.number, value.more);
}

template <class Derived>
struct forwards {  // NOLINT(bugprone-crtp-constructor-accessibility): as users write it
    template <class Archive>
    void serialize(Archive& archive) {
        archive(static_cast<Derived&>(*this).more);
    }
};
struct reached : forwards<reached> {
    int more = 0;
};

template <class... Bases>
constexpr bool only_larger_is_refused = ((serializable<same<Bases>> && !serializable<larger<Bases>>) && ...);

TEST_CASE("a class that inherits its cereal functions is refused if it adds data", "[wire]") {
    STATIC_REQUIRE(only_larger_is_refused<account>);
    STATIC_REQUIRE(only_larger_is_refused<versioned, split>);
    STATIC_REQUIRE(only_larger_is_refused<minimal>);
    STATIC_REQUIRE(only_larger_is_refused<foreign>);
    STATIC_REQUIRE_FALSE(serializable<larger<same<account>>>);
    STATIC_REQUIRE_FALSE(serializable<std::vector<larger<account>>>);
    STATIC_REQUIRE_FALSE(serializable<larger_text>);
    STATIC_REQUIRE_FALSE(serializable<larger_implementation>);
    STATIC_REQUIRE_FALSE(serializable<larger<virtually>>);
    STATIC_REQUIRE((serializable<same_text> && serializable<with_table> && serializable<virtually> && serializable<same_implementation>));
}

TEST_CASE("a derived class that loses nothing keeps its format", "[wire]") {
    using covey_test_wire::hex_of;
    const account base{"a", 2};
    CHECK(hex_of(same<account>{base}) == "016102000000");
    CHECK(hex_of(own_member{base, 3}) == "01610200000003000000");
    CHECK(hex_of(own_free{{2}, 3}) == "0200000003000000");
    CHECK(hex_of(reached{{}, 3}) == "03000000");
}

}  // namespace inherited_functions
