// A job of many peers that runs maps, actor calls and collectives in rounds, and kills some of its peers meanwhile. It fails for a wrong
// result, for an error that no kill explains, and if a peer that lives is declared dead. crowd.sh starts it.
//   peerd-run -n PEERS cluster_crowd SECONDS KILLS
#include <covey/actor/spawn_actor.hpp>
#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <map>
#include <mutex>
#include <numeric>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <thread>
#include <utility>
#include <vector>

namespace crowd {

using namespace std::chrono_literals;
using covey::peer_id;
using covey::task;

void expect(bool is_right, const std::string& what) {
    if (!is_right) throw std::runtime_error("wrong: " + what);
}

// ---- what the peers do

std::uint64_t slow_square(std::uint64_t value) {
    std::this_thread::sleep_for(1ms);
    return value * value;
}

class counter {
public:
    std::uint64_t next() { return ++m_count; }

private:
    std::uint64_t m_count = 0;
};

std::int32_t process_id() { return ::getpid(); }

task<void> check_collectives(const covey::cpu_group* group, bool dies) {
    const std::size_t ranks = group->size();
    for (const std::size_t length : {std::size_t{1}, std::size_t{4096}}) {
        std::vector<std::size_t> values(length, group->rank());
        co_await group->all_reduce(values, covey::sum);
        expect(values == std::vector<std::size_t>(length, ranks * (ranks - 1) / 2), "all_reduce");
        if (dies) static_cast<void>(std::raise(SIGKILL));
    }
    std::vector<std::size_t> all(ranks, group->rank());
    co_await group->all_gather(all);
    for (std::size_t i = 0; i < ranks; ++i) expect(all[i] == i, "all_gather");
    std::vector<std::size_t> root{group->rank()};
    co_await group->broadcast(root, ranks / 2);
    expect(root[0] == ranks / 2, "broadcast");
}

/// Returns the size of the group that finished. The victim, if there is one, dies between two operations.
task<std::size_t> take_part(covey::context& here, std::string name, std::size_t ranks, peer_id victim) {
    covey::cpu_group group = co_await covey::cpu_group::join(name, ranks, 120s);
    try {
        co_await check_collectives(&group, victim == here.self());
        co_return group.size();
    } catch (const covey::error& e) {
        if (!victim || e.code() != covey::errc::group_broken) throw;
    }
    group = co_await group.again(120s);
    co_await check_collectives(&group, false);
    co_return group.size();
}

// ---- the main peer

class job {
public:
    explicit job(covey::peer& self) : m_self(self), m_size(self.members().size()) {}

    task<void> run(covey::duration length, int kills) {
        const covey::time_point begin = m_self.env().now();
        for (int killed = 0; m_self.env().now() < begin + length || killed < kills; ++m_round) {
            const bool is_kill_due = killed < kills && m_self.env().now() >= begin + length * (killed + 1) / (kills + 1);
            const int fatal_phase = is_kill_due ? killed++ % 3 : -1;
            const double map = co_await finish(run_map(choose_victim(fatal_phase == 0)));
            const double actors = co_await finish(call_actors(choose_victim(fatal_phase == 1)));
            const double collectives = co_await finish(run_collectives(choose_victim(fatal_phase == 2)));
            std::printf("round %d: map %.1f s, actors %.1f s, collectives %.1f s\n", m_round, map, actors, collectives);
            std::fflush(stdout);
        }
        std::printf("%zu peers finished %d rounds and survived %d kills\n", m_size, m_round, kills);
    }

    /// Ends only by throwing. A peer that hears of its own death rejoins, so this also sees deaths that only others declared.
    task<void> watch_deaths() {
        using what = covey::membership_event::what;
        covey::stream<covey::membership_change> changes = m_self.changes();
        for (;;) {
            const std::optional<covey::membership_change> change = co_await changes.next();
            expect(change.has_value(), "the membership has ended");
            const bool is_loss = change->kind == what::dead || change->kind == what::left || change->kind == what::rejoined;
            expect(!is_loss || is_victim(change->subject.id()), "the living " + change->subject.name() + " was declared dead");
        }
    }

private:
    bool is_victim(peer_id id) {
        const std::lock_guard lock(m_mutex);
        return m_victims.contains(id);
    }

    peer_id choose_victim(bool is_wanted) {
        if (!is_wanted) return {};
        const std::vector<covey::member> members = m_self.members();
        const peer_id victim = members[1 + m_self.env().random() % (members.size() - 1)].id();  // this peer is the first
        const std::lock_guard lock(m_mutex);
        m_victims.insert(victim);
        return victim;
    }

    static task<void> kill_after(peer_id victim, covey::duration delay) {
        if (!victim) co_return;
        const std::int32_t process = co_await covey::remote(covey::on(victim), covey::fn<process_id>);
        co_await covey::schedule_after(delay);
        ::kill(process, SIGKILL);
    }

    /// Waits until the victims are known to be dead, and the launcher has replaced them.
    task<void> settle() {
        for (const covey::time_point limit = m_self.env().now() + 120s;;) {
            const std::vector<covey::member> members = m_self.members();
            const auto is_gone = [this](const covey::member& each) { return is_victim(each.id()); };
            for (const covey::member& each : members) expect(each.epoch() == 1, each.name() + " has rejoined");
            if (members.size() == m_size && std::none_of(members.begin(), members.end(), is_gone)) co_return;
            expect(m_self.env().now() < limit, "a killed peer was not replaced");
            co_await covey::schedule_after(20ms);
        }
    }

    /// Returns the seconds that a phase took.
    task<double> finish(task<void> phase) {
        const covey::time_point begin = m_self.env().now();
        co_await std::move(phase);
        co_await settle();
        co_return std::chrono::duration<double>(m_self.env().now() - begin).count();
    }

    task<void> check_map() {
        std::vector<std::uint64_t> inputs(40 * m_size);  // enough for ranges
        std::iota(inputs.begin(), inputs.end(), std::uint64_t{0});
        if (m_round % 2 == 1) inputs.resize(10 * m_size);
        const std::vector<std::uint64_t> results = co_await covey::map(inputs, covey::fn<slow_square>);
        expect(results.size() == inputs.size(), "the size of a map");
        for (std::uint64_t i = 0; i < results.size(); ++i) expect(results[i] == i * i, "a result of a map");
    }
    task<void> run_map(peer_id victim) { co_await covey::when_all(check_map(), kill_after(victim, 30ms)); }

    struct hosted {
        covey::actor<counter> handle;
        std::uint64_t count = 0;
    };

    /// Calls the victim's actor until that fails, and the others a few times.
    static task<void> call_actor(hosted* actor, peer_id host, bool is_doomed) {
        try {
            if (actor->count == 0) actor->handle = co_await covey::spawn_actor<counter>(covey::on(host));
            for (int i = 0; i < (is_doomed ? 10'000'000 : 5); ++i) {
                const std::uint64_t count = co_await actor->handle.call<&counter::next>();
                expect(count == ++actor->count, "an actor's count");
            }
        } catch (const covey::error&) {
            if (!is_doomed) throw;
            co_return;
        }
        expect(!is_doomed, "an actor outlived its peer");
    }
    task<void> call_actors(peer_id victim) {
        std::vector<task<void>> all;
        for (const covey::member& each : m_self.members()) all.push_back(call_actor(&m_actors[each.id()], each.id(), each.id() == victim));
        all.push_back(kill_after(victim, 5ms));
        co_await covey::when_all(std::move(all));
    }

    task<void> run_collectives(peer_id victim) {
        const std::vector<covey::member> members = m_self.members();
        const std::string name = "round " + std::to_string(m_round);
        const auto results = co_await covey::try_on_every(members, covey::fn<take_part>, name, members.size(), victim);
        for (const auto& each : results) {
            if (each.peer != victim) expect(each.value() == members.size() - (victim ? 1 : 0), "the size of a group");
        }
    }

    covey::peer& m_self;
    const std::size_t m_size;
    int m_round = 0;
    std::map<peer_id, hosted> m_actors;
    std::mutex m_mutex;  // guards the victims
    std::set<peer_id> m_victims;
};

task<int> run(covey::peer& self) {
    expect(self.args().size() == 3, "the arguments; give SECONDS and KILLS");
    job all(self);
    co_await covey::when_any(all.watch_deaths(), all.run(std::chrono::seconds(std::stoi(self.args()[1])), std::stoi(self.args()[2])));
    co_return 0;
}

}  // namespace crowd

int main(int argc, char** argv) { return covey::run(argc, argv, crowd::run); }
