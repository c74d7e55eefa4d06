#include <peerd/records/simulated_store.hpp>
#include <support/seeds.hpp>

#include <catch2/catch.hpp>

namespace covey_test_records_simulation {

struct no_daemon {};
using counter_store = simulated_store<no_daemon>;

TEST_CASE("simulated faults lose no acknowledged write, and no read misses one") {
    coverage seen;
    unsigned seeds = 0;
    covey_test::run_seeds(20, [&](std::uint64_t seed) {
        INFO("replay with COVEY_SIM_SEED=" << seed);
        REQUIRE_THAT(counter_store(seed, defect::none, seen).run(), Catch::Matchers::Equals(""));
        ++seeds;
    });
    if (seeds < 20) return;
    CHECK(std::min({seen.increments, seen.torn_writes, seen.failed_writes, seen.replaced_voters, seen.restores}) > 0);
}

TEST_CASE("the simulation's checker catches broken stores") {
    const defect flaw = GENERATE(defect::ignores_sync, defect::acknowledges_early, defect::creates_second_store);
    CAPTURE(flaw);
    CHECK_FALSE(find_violation<counter_store>(flaw).empty());
}

/// The leader and one follower take a write that the third voter misses. That follower then loses it, and the leader is away.
class restored_majority final : public counter_store {
public:
    using counter_store::counter_store;

private:
    void inject_fault() override {}
    void inject_restore() override {}
    void check() override {
        const auto leads = [](const machine& m) { return m.up && m.up->replica->is_leader(); };
        if (m_now == 10s) {
            m_leader = static_cast<std::size_t>(std::find_if(m_machines.begin(), m_machines.end(), leads) - m_machines.begin());
            m_machines[(m_leader + 1) % 3].files.back_up();
            m_machines[(m_leader + 2) % 3].deaf_to = ~std::uint64_t{0};
        } else if (m_now == 15s) {
            restore(m_machines[(m_leader + 1) % 3]);
            m_machines[(m_leader + 2) % 3].deaf_to = 0;
            crash(m_machines[m_leader % 3]);
            m_machines[m_leader % 3].boots_at = faults_end;
        }
    }

    std::size_t m_leader = 0;
};

TEST_CASE("a restored voter forms no majority with one that is behind") {
    coverage seen;
    for (std::uint64_t seed = 4; seed < 25; seed += 5) {  // those with three machines
        CAPTURE(seed);
        CHECK(restored_majority(seed, defect::none, seen).run().empty());
    }
    CHECK_FALSE(restored_majority(4, defect::trusts_restored_files, seen).run().empty());
}

/// The first daemon goes back to a copy from when there were fewer voters.
class early_copy final : public counter_store {
public:
    /// With two voters in the copy, the second never hears that the third was added, and the third is away at the restore.
    early_copy(std::uint64_t seed, std::size_t voters, coverage& seen) : counter_store(seed, defect::none, seen), m_voters(voters) {
        m_loss = 0;
    }

private:
    void inject_fault() override {}
    void inject_restore() override {}
    void check() override {
        machine& first = m_machines[0];
        if (m_now < 10s && first.voters == m_voters) first.files.back_up();
        if (m_voters == 2 && m_second == nullptr && first.voters == 3) {
            m_second = &m_machines[first.up->replica->header().voters[1] - 1];
            m_second->deaf_to = ~std::uint64_t{0};
        }
        if (m_now != 10s) return;
        if (m_second != nullptr) {
            machine& third = m_machines[first.up->replica->header().voters[2] - 1];
            crash(third);
            third.boots_at = faults_end;
            m_second->deaf_to = 0;
        }
        restore(first);
    }

    const std::size_t m_voters;
    machine* m_second = nullptr;
};

TEST_CASE("a copy from before other voters joined loses none of their writes") {
    const std::size_t voters = GENERATE(1U, 2U);
    coverage seen;
    for (std::uint64_t seed = 4; seed < 25; seed += 5) {
        CAPTURE(voters, seed);
        CHECK_THAT(early_copy(seed, voters, seen).run(), Catch::Matchers::Equals(""));
    }
    CHECK(seen.restores == 5);
    CHECK(seen.two_voter_restores == (voters == 2 ? 5U : 0U));
}

}  // namespace covey_test_records_simulation
