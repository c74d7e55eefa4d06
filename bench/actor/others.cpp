// Actors of other processes: a call of one beside a remote call, and 10,000 of them made on four processes.
#include <actor/sides.hpp>
#include <support/report.hpp>

#include <covey/actor/spawn_actor.hpp>
#include <covey/covey.hpp>

#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <chrono>
#include <string>
#include <utility>
#include <vector>

namespace bench {

namespace {

using namespace covey;
using clock = std::chrono::steady_clock;

struct echo {
    int say(int n) { return n; }
};
int say(int n) { return n; }

peer_config config(const std::string& join) {
    peer_config c;
    c.threads = 1;
    if (!join.empty()) c.join = {join};
    return c;
}

/// Another process with a peer, until this one ends it.
pid_t start_other(const std::string& join) {
    const pid_t child = fork();
    if (child != 0) return child;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    peer_config c = config(join);
    c.role = member_role::serve;
    peer self(std::move(c));
    self.run([]() -> task<void> { co_await schedule_after(std::chrono::hours(1)); }());
    _exit(0);
}

task<std::pair<samples, samples>> compare_calls(peer_id there, unsigned rounds) {
    const actor<echo> a = co_await spawn_actor<echo>(on(there));
    samples asked, called;
    for (unsigned i = 0; i < rounds; ++i) {
        clock::time_point begin = clock::now();
        co_await a.call<&echo::say>(1);
        const clock::time_point between = clock::now();
        co_await remote(on(there), fn<say>, 1);
        const clock::time_point end = clock::now();
        if (i < rounds / 10) continue;
        asked.add(std::chrono::duration<double, std::micro>(between - begin).count());
        called.add(std::chrono::duration<double, std::micro>(end - between).count());
    }
    co_return std::pair(std::move(asked), std::move(called));
}

task<double> spawn_on_all(std::vector<member> members, unsigned n) {
    const clock::time_point begin = clock::now();
    const auto some = [](peer_id at, unsigned count) -> task<std::vector<actor<echo>>> {
        std::vector<task<actor<echo>>> all;
        for (unsigned i = 0; i < count; ++i) all.push_back(spawn_actor<echo>(on(at)));
        co_return co_await when_all(std::move(all));
    };
    std::vector<task<std::vector<actor<echo>>>> everywhere;
    for (const member& m : members) everywhere.push_back(some(m.id(), n / static_cast<unsigned>(members.size())));
    const std::vector<std::vector<actor<echo>>> made = co_await when_all(std::move(everywhere));
    const double took = std::chrono::duration<double>(clock::now() - begin).count();
    std::size_t there = 0;
    for (const auto& each : made) there += each.size();
    require(there == n, "all were made");
    co_return took;
}

}  // namespace

void measure_others(report& out, unsigned repeat) {
    constexpr std::size_t others = 3;
    peer self(config(""));
    std::array<pid_t, others> children{};
    for (pid_t& each : children) each = start_other("127.0.0.1:" + std::to_string(self.address().port));
    self.run(self.wait_for_members(1 + others, std::chrono::seconds(20)));
    const auto [asked, called] = self.run(compare_calls(self.members()[1].id(), 5000 * repeat));
    print_row(
        out.add(compare("ask another process, beside a remote call", 1, "us", asked, called, "remote", {goal::kind::ratio_at_most, 1.1})));
    samples spawned;
    for (unsigned i = 0; i < repeat; ++i) spawned.add(self.run(spawn_on_all(self.members(), 10'000)));
    print_row(out.add(compare("10,000 spawned on 4 processes", 1, "s", spawned, {}, "", {goal::kind::at_most, 1})));
    for (const pid_t each : children) kill(each, SIGKILL);
    for (const pid_t each : children) waitpid(each, nullptr, 0);
}

}  // namespace bench
