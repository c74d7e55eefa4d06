// Classes that inherit their cereal functions.
#include "round_trip.hpp"

#include <string>

namespace inherited_functions {

using covey::wire::serializable;
using covey::wire::detail::loses_members;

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

template <class Derived>
struct with_id {  // NOLINT(bugprone-crtp-constructor-accessibility): as users write it
    template <class Archive>
    void serialize(Archive& archive) {
        archive(id);
    }
    int id = 0;
};
struct mixed_in : with_id<mixed_in> {
    int more = 0;
};
class with_private {
    friend class cereal::access;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_id);
    }
    int m_id = 0;
};

template <class... Bases>
constexpr bool only_larger_is_found = ((!loses_members<same<Bases>> && loses_members<larger<Bases>> && serializable<larger<Bases>>) && ...);

TEST_CASE("a class that inherits its cereal functions is found if it adds data", "[wire]") {
    STATIC_REQUIRE(only_larger_is_found<account>);
    STATIC_REQUIRE(only_larger_is_found<versioned, split>);
    STATIC_REQUIRE(only_larger_is_found<minimal>);
    STATIC_REQUIRE(only_larger_is_found<foreign>);
    STATIC_REQUIRE(loses_members<larger<same<account>>>);
#ifndef __clang__  // it gives no way to ask which class declares a private function
    STATIC_REQUIRE(only_larger_is_found<with_private>);
#endif
    STATIC_REQUIRE((loses_members<mixed_in> && !loses_members<reached>));
    STATIC_REQUIRE(loses_members<larger_text>);
    STATIC_REQUIRE(loses_members<larger_implementation>);
    STATIC_REQUIRE(loses_members<larger<virtually>>);
    STATIC_REQUIRE_FALSE(
        (loses_members<same_text> || loses_members<with_table> || loses_members<virtually> || loses_members<same_implementation>));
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
