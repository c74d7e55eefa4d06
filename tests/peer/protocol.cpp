// Peers with different cluster protocols refuse each other.
#include <covey/peer.hpp>

#include <call/support.hpp>

namespace covey_test_peer_protocol {

using namespace covey;
using namespace covey_test_call;

peer_config config_with(const std::string& name, std::uint16_t protocol, const peer* seed = nullptr) {
    peer_config config;
    config.threads = 1;
    config.name = name;
    config.cluster_protocol = protocol;
    config.log_refusal = false;
    if (seed != nullptr) config.join = {to_string(seed->address())};
    return config;
}

TEST_CASE("a peer joins unless both sides have a cluster protocol, and those differ", "[peer]") {
    const auto first = static_cast<std::uint16_t>(GENERATE(0, 2, 3));
    const auto second = static_cast<std::uint16_t>(GENERATE(0, 2, 3));
    peer seed(config_with("seed", first));
    peer joiner(config_with("joiner", second, &seed));
    const outcome joined = outcome_of(joiner, joiner.wait_until_joined(patience));
    if (first == 0 || second == 0 || first == second) {
        CHECK(joined.ended);
        return;
    }
    CHECK(joined.code == errc::build_mismatch);
    CHECK_THAT(joined.text, Catch::Contains(first < second ? "upgrade seed" : "upgrade joiner") && Catch::Contains("stop all its daemons"));
    CHECK(seed.mesh_members().size() == 1);
}

}  // namespace covey_test_peer_protocol
