#include <covey/wire/expected.hpp>

#include <covey/wire/codec.hpp>

#include <catch2/catch.hpp>

#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

using namespace covey;
using namespace covey::wire;

namespace {

/// As std::expected, which the oldest standard library that is supported lacks.
template <class E>
struct unexpected {
    explicit unexpected(E e) : error(std::move(e)) {}
    E error;
};
template <class T, class E>
class expected {
public:
    using value_type = T;
    using error_type = E;
    using unexpected_type = unexpected<E>;
    using stored = std::conditional_t<std::is_void_v<T>, int, T>;  // with an empty type, GCC 12 warns about the variant's unused bytes

    expected() = default;
    template <class U = stored>
        requires(std::is_convertible_v<U, stored> && !std::is_void_v<T>)
    expected(U&& value) : m_is(std::in_place_index<0>, std::forward<U>(value)) {}
    expected(unexpected_type e) : m_is(std::in_place_index<1>, std::move(e.error)) {}

    bool has_value() const { return m_is.index() == 0; }
    const stored& value() const { return std::get<0>(m_is); }
    const E& error() const { return std::get<1>(m_is); }

private:
    std::variant<stored, E> m_is;
};

/// Made of either, without a word between.
class parsed {
public:
    using value_type = int;
    using error_type = std::string;
    parsed() = default;
    explicit parsed(int value) : m_value(value) {}
    explicit parsed(std::string error) : m_error(std::move(error)) {}
    bool has_value() const { return m_value.has_value(); }
    int value() const { return *m_value; }
    const std::string& error() const { return m_error; }

private:
    std::optional<int> m_value;
    std::string m_error;
};

template <class T>
T there_and_back(const T& value) {
    byte_buffer out;
    encode(out, value);
    return decode<T>(out.view());
}

}  // namespace

TEST_CASE("a value or an error travels as what it is", "[wire][expected]") {
    using some = expected<std::vector<int>, std::string>;
    static_assert(expected_like<some> && serializable<some>);
    const some good = there_and_back(some(std::vector<int>{1, 2}));
    REQUIRE(good.has_value());
    CHECK(good.value() == std::vector<int>{1, 2});
    const some bad = there_and_back(some(unexpected<std::string>("no such file")));
    REQUIRE_FALSE(bad.has_value());
    CHECK(bad.error() == "no such file");

    // Of one type, and one of the two is nothing.
    using same = expected<int, int>;
    CHECK(there_and_back(same(1)).value() == 1);
    CHECK(there_and_back(same(unexpected<int>(1))).error() == 1);
    using nothing = expected<void, int>;
    CHECK(there_and_back(nothing()).has_value());
    CHECK(there_and_back(nothing(unexpected<int>(7))).error() == 7);

    CHECK(there_and_back(parsed(5)).value() == 5);
    CHECK(there_and_back(parsed(std::string("five"))).error() == "five");
}

TEST_CASE("what holds neither a value nor an error that can travel does not travel", "[wire][expected]") {
    static_assert(!serializable<expected<int*, int>> && !serializable<expected<int, std::weak_ptr<int>>>);
    static_assert(!expected_like<std::optional<int>>);
    byte_buffer wrong;
    encode(wrong, std::uint8_t{2}, 1);
    CHECK_THROWS_AS((decode<expected<int, int>>(wrong.view())), error);
}
