// Sets and maps whose comparator, hasher or equality function has state.
#include "round_trip.hpp"

#include <cereal/types/queue.hpp>

#include <functional>
#include <map>
#include <queue>
#include <set>

namespace key_function_state {

using Catch::Contains;
using covey_test_wire::bytes_of;
using covey_test_wire::decoded;
using covey_test_wire::round_trip;

struct direction {
    bool descending = false;
    bool operator()(int a, int b) const { return descending ? a > b : a < b; }
};
/// Both a hasher and an equality function.
class low_bits {
public:
    low_bits() = default;
    explicit low_bits(int mask) : m_mask(mask) {}
    std::size_t operator()(int a) const { return static_cast<std::size_t>(a & m_mask); }
    bool operator()(int a, int b) const { return (a & m_mask) == (b & m_mask); }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_mask);
    }

private:
    int m_mask = -1;
};
class hidden {
public:
    hidden() = default;
    explicit hidden(int sign) : m_sign(sign) {}
    bool operator()(int a, int b) const { return m_sign * a < m_sign * b; }

private:
    int m_sign = 1;
};

bool up(int a, int b) { return a < b; }
bool down(int a, int b) { return a > b; }
using by_pointer = std::set<int, bool (*)(int, int)>;
using by_function = std::set<int, std::function<bool(int, int)>>;

template <class Set>
struct initialized {
    Set numbers = Set(&down);
};
struct initialized_direction {
    std::set<int, direction> numbers{direction{true}};
};
template <auto Less>
struct constructed {
    by_pointer numbers = by_pointer(Less);
    template <class Archive>
    void serialize(Archive& archive) {
        archive(numbers);
    }
};

template <class Container>
void check_against_original(Container original, std::mt19937& random) {
    const auto add = [](Container& to, int key) {
        if constexpr (requires { typename Container::mapped_type; }) {
            to.emplace(key, key);
        } else {
            to.emplace(key);
        }
    };
    for (auto n = random() % 20; n != 0; --n) add(original, static_cast<int>(random() % 32));
    Container copy = round_trip(original);
    for (int i = 0; i != 20; ++i) {
        const auto key = static_cast<int>(random() % 32);
        REQUIRE(copy.count(key) == original.count(key));
        add(original, key);
        add(copy, key);
    }
    REQUIRE(copy.size() == original.size());
    if constexpr (requires { copy.key_comp(); }) REQUIRE(copy == original);
}

TEST_CASE("a container behaves as the original after it was sent with the state of its functions", "[wire]") {
    std::mt19937 random(1);
    for (int i = 0; i != 50; ++i) {
        const direction order{i % 2 == 0};
        const low_bits bits(i % 3 == 0 ? -1 : i);
        check_against_original(std::set<int, direction>(order), random);
        check_against_original(std::multimap<int, int, direction>(order), random);
        check_against_original(std::unordered_map<int, int, low_bits, low_bits>(0, bits, bits), random);
        check_against_original(std::unordered_multiset<int, low_bits, low_bits>(0, bits, bits), random);
    }
    std::priority_queue<int, std::vector<int>, direction> queue(direction{true});
    for (const int each : {5, 1, 9}) queue.push(each);
    CHECK(round_trip(queue).top() == 1);
    covey_test_wire::check_damaged_input(std::set<int, direction>({1, 5, 9}, direction{true}));
}

TEST_CASE("functions that the receiver has anyway are not sent", "[wire]") {
    const std::string ascending = bytes_of(std::vector{1, 2});
    const std::string descending = bytes_of(std::vector{2, 1});
    CHECK(bytes_of(std::set<int, direction>{1, 2}) == ascending);
    CHECK(bytes_of(std::set<int, hidden>{1, 2}) == ascending);
    CHECK(bytes_of(decoded<initialized_direction>(descending)) == descending);
    CHECK(bytes_of(decoded<initialized<by_pointer>>(descending)) == descending);
    CHECK(bytes_of(decoded<initialized<by_function>>(descending)) == descending);
    CHECK(bytes_of(decoded<constructed<&down>>(descending)) == descending);
    CHECK(*round_trip(initialized_direction{std::set<int, direction>{1, 2}}).numbers.begin() == 1);
}

TEST_CASE("functions that cannot be sent are refused", "[wire]") {
    const auto refused = Contains("cannot send the comparator");
    CHECK_THROWS_WITH(bytes_of(std::set<int, hidden>({1, 2}, hidden(-1))), refused);
    CHECK_THROWS_WITH(bytes_of(by_pointer({1, 2}, &up)), refused);
    CHECK_THROWS_WITH(bytes_of(by_function({1, 2}, &up)), refused);
    CHECK_THROWS_WITH(bytes_of(initialized<by_pointer>{by_pointer(&up)}), refused);
    CHECK_THROWS_WITH(bytes_of(initialized<by_function>{by_function(&up)}), refused);

    const std::string ascending = bytes_of(std::vector{1, 2});
    CHECK_THROWS_WITH(decoded<by_pointer>(ascending), Contains("is null on this peer"));
    CHECK_THROWS_WITH(decoded<by_function>(ascending), Contains("is null on this peer"));
    CHECK_THROWS_WITH(decoded<constructed<&down>>(ascending), Contains("not in the order"));
}

}  // namespace key_function_state
