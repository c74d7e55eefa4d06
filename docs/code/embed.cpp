// The embedded peers of deployment.md and configuration.md.
#include "expect.hpp"

#include <covey/covey.hpp>

#include <chrono>

using namespace std::chrono_literals;

int main() {
    const covey::peer seed(covey::peer_config{.threads = 1});
    const std::string seed_address = to_string(seed.address());

    // [embed]
    covey::peer_config config = covey::peer_config::from_environment();
    config.join = {seed_address};  // for example "10.0.0.1:7400"
    config.threads = 2;
    covey::peer self(config);  // serves calls on its own threads from here on

    self.run(self.wait_for_members(2, 30s));  // run() blocks until the task ends
    const covey::peer_id other = self.members().back().id();
    const auto twice = [](int x) { return 2 * x; };
    const int answer = self.run(self.remote(covey::on(other), twice, 21));
    // [/embed]
    expect(other == seed.id() && answer == 42, "embedded peers");
}
