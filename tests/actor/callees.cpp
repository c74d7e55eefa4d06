// Lambdas and methods of one signature share their call templates. Each must still run its own code on its own state.
#include <covey/covey.hpp>

#include <call/support.hpp>

#include <array>
#include <cstdint>
#include <numeric>
#include <string>
#include <vector>

namespace shared_callees {

using covey::on;
using covey::remote;
using covey::task;
using covey_test_call::group;

template <std::size_t Size>
void check_captures(covey::peer& self, covey::peer_id target) {
    std::array<std::uint8_t, Size> bytes{};
    std::iota(bytes.begin(), bytes.end(), std::uint8_t{1});
    const auto sum = [bytes](int start) { return std::accumulate(bytes.begin(), bytes.end(), start); };
    CHECK(self.run(remote(on(target), sum, 7)) == sum(7));
}

struct alignas(16) aligned_function {
    int value;
    int operator()(int offset) const { return reinterpret_cast<std::uintptr_t>(this) % 16 == 0 ? value + offset : -1; }
};

struct suspending_function {
    int value;
    task<int> operator()(int offset) const {
        co_await covey::schedule();
        co_return value + offset;
    }
};

TEST_CASE("lambdas of one signature keep their own code and captures", "[call]") {
    const auto negate = [](int x) { return -x; };
    const auto scale = [factor = 3](int x) { return factor * x; };
    STATIC_REQUIRE(std::is_same_v<decltype(covey::detail::map_function<int>(negate)), decltype(covey::detail::map_function<int>(scale))>);

    group peers(2);
    covey::peer& self = peers[0];
    for (const covey::peer_id target : {self.id(), peers[1].id()}) {
        CHECK(self.run(remote(on(target), negate, 5)) == -5);
        CHECK(self.run(remote(on(target), scale, 5)) == 15);
        check_captures<1>(self, target);
        check_captures<covey::detail::closure_granule>(self, target);
        check_captures<covey::detail::closure_granule + 1>(self, target);
        check_captures<5000>(self, target);
        CHECK(self.run(remote(on(target), aligned_function{40}, 2)) == 42);
        CHECK(self.run(remote(on(target), suspending_function{40}, 3)) == 43);
    }
    const std::vector<int> inputs{1, 2};
    CHECK(self.run(covey::map(inputs, negate)) == std::vector{-1, -2});
    CHECK(self.run(covey::map(inputs, scale)) == std::vector{3, 6});
}

struct adder {
    int total = 100;
    int add(int x) { return total += x; }
};
struct multiplier {
    int product = 2;
    int multiply(int x) { return product *= x; }
    int peek(int x) const { return product * x; }
};
/// The second base is not at the object's address.
class calculator : public adder, public multiplier {
public:
    const std::string& label() const { return m_label; }
    task<const std::string&> label_later() const { co_return m_label; }

private:
    std::string m_label = std::string(40, 'c');
};

// Argument-dependent lookup must not find this from the library.
void handles_of(const std::vector<covey::actor<calculator>>&) = delete;

TEST_CASE("methods of one signature reach their own class and base", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    covey::actor_options options;
    options.target = GENERATE(false, true) ? self.id() : peers[1].id();
    options.restarts = GENERATE(0U, 1U);  // one that restarts has a name
    const auto both = self.run(covey::spawn_actor<calculator>(options));
    const auto one = self.run(covey::spawn_actor<multiplier>(options));
    CHECK(self.run(both.call<&calculator::add>(5)) == 105);
    CHECK(self.run(both.call<&calculator::multiply>(5)) == 10);
    CHECK(self.run(one.call<&multiplier::multiply>(7)) == 14);
    self.run(both.tell<&calculator::multiply>(2));
    CHECK(self.run(both.call<&calculator::peek>(3)) == 60);
    CHECK(self.run(both.call<&calculator::label_later>()) == std::string(40, 'c'));
    CHECK(self.run(both.call<&calculator::label>()) == std::string(40, 'c'));

    const covey::actor_mesh<calculator> mesh({both});
    CHECK(self.run(mesh.call_all<&calculator::add>(1)).at(0).value() == 106);
    CHECK(self.run(mesh.call_all<&calculator::multiply>(2)).at(0).value() == 40);
}

}  // namespace shared_callees
