// Studies whose trials block their threads.
#include "support.hpp"

#include <covey/tune.hpp>

#include <call/support.hpp>

namespace covey_test_tune_stalls {

using namespace covey_test_tune;
using namespace std::chrono_literals;

std::atomic<bool> is_released{false};

covey::task<double> block(tune::trial& t) {
    const double x = co_await t.uniform("x", 0, 1);
    for (int i = 0; t.number() == 1 && !is_released && i < 12'000; ++i) std::this_thread::sleep_for(10ms);
    co_return x;
}

/// Lets the blocked trial end before its peer does.
struct release_guard {
    release_guard() { is_released = false; }
    ~release_guard() { is_released = true; }
};

const tune::options options{.trials = 4, .timeout = 3s, .quiet = true};

covey::peer_config with_threads(unsigned count) {
    covey::peer_config config;
    config.role = covey::member_role::serve;
    config.threads = count;
    return config;
}

TEST_CASE("a study ends although a trial blocks one of its threads", "[tune][waits]") {
    covey::peer self(with_threads(2));
    const release_guard guard;
    const tune::results found = self.run(tune::run(options, covey::fn<block>));
    CHECK(found.count(trial_state::complete) == 3);
    CHECK_THAT(found.trials().at(1).error, Contains("timeout"));
}

TEST_CASE("a study whose only worker is blocked names the trial and the remedy", "[tune][waits]") {
    covey::peer_config config = with_threads(1);
    covey::peer worker(config);
    config.join = {to_string(worker.address())};
    covey::peer self(config);
    self.run(self.wait_for_members(2, covey_test_call::patience));
    const release_guard guard;
    CHECK_THROWS_WITH(self.run(tune::run(options, covey::fn<block>)), Contains("trial 1 has exceeded") && Contains("--isolate"));
}

}  // namespace covey_test_tune_stalls
