// Values whose bytes do not mean the same on another peer.
#include <covey/wire/detail/addresses.hpp>

#include "round_trip.hpp"

#include <cstring>
#include <functional>
#include <list>

namespace addresses {

template <class T>
bool is_found(const T& value) {
    if constexpr (covey::wire::detail::may_hold_address<T>) {
        return covey::wire::detail::holds_address<T>(static_cast<const void*>(&value), 1);
    } else {
        return false;
    }
}

template <class T>
class hiding {
public:
    constexpr explicit hiding(const T& value) : m_value(value) {}
    const T& get() const { return m_value; }

private:
    T m_value;
};
struct with_reference {
    const int& number;
};
struct padded {
    char flag;
    double ratio;
};

TEST_CASE("an address is found in every kind of member", "[wire]") {
    const std::vector<int> numbers(3);
    const std::list<int> list(1);
    CHECK(is_found(numbers.data()));
    CHECK(is_found(std::string_view("literal")));
    CHECK(is_found(std::span(numbers)));
    CHECK(is_found(list.begin()));
    CHECK(is_found(std::cref(numbers)));
    CHECK(is_found(with_reference{numbers[0]}));
    CHECK(is_found(std::optional(numbers.begin())));
    CHECK(is_found(hiding(std::array<const int*, 2>{nullptr, numbers.data()})));
    CHECK(is_found([flag = true, at = hiding(numbers.data())] { return flag && *at.get() == 0; }));
}

TEST_CASE("numbers, null pointers and padding are no addresses", "[wire]") {
    CHECK_FALSE(is_found(hiding<const char*>(nullptr)));
    CHECK_FALSE(is_found(hiding(std::array<double, 2>{0.5, -1e9})));
    CHECK_FALSE(is_found(hiding(std::array<std::int64_t, 2>{1000, -1})));
    const int here = 0;
    CHECK_FALSE(is_found(hiding(reinterpret_cast<std::uintptr_t>(&here))));

    padded value{};
    const void* const address = &value;
    std::memcpy(&value, static_cast<const void*>(&address), sizeof address);
    CHECK_FALSE(is_found(value));
}

template <bool ListsAll>
class scaled {
public:
    explicit scaled(int amount) : m_amount(amount) {}
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_flag, m_amount, m_ratio);
        if constexpr (ListsAll) archive(m_scale);
    }

private:
    bool m_flag = true;
    int m_amount;
    double m_ratio = 0.5;
    int m_scale = 100;
};

TEST_CASE("a member that would arrive as zero is refused", "[wire]") {
    using covey_test_wire::bytes_of;
    CHECK_NOTHROW(bytes_of(scaled<true>(5)));
    CHECK_THROWS_WITH(bytes_of(std::vector{scaled<false>(5)}), Catch::Contains("scaled<false> has no default constructor"));
}

}  // namespace addresses
