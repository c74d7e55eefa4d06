// The workload of hosts/soak.cpp. Several lanes each repeat one kind of work and check its results; a wrong one ends the job.
//
// Arguments: a seed, then the pid of a process in each host's network namespace. Peer n runs on host n modulo their number.
// Each command on standard input gets a reply that starts with "done ":
//
//   disrupt      peers may be lost from now on
//   poison A B   makes a call that crashes its process, on the workers A and B
//   settle       waits until the mesh is whole and every lane has succeeded again; replies with each peer's pid and epoch
//   finish       replies with each lane's counts, and exits
#include <covey/core/random.hpp>
#include <covey/covey.hpp>

#include <array>
#include <atomic>
#include <csignal>
#include <cstdlib>
#include <iostream>
#include <numeric>
#include <string>
#include <vector>

#include <fcntl.h>
#include <sched.h>
#include <sys/resource.h>
#include <unistd.h>

namespace soak {

using namespace covey;
using namespace std::chrono_literals;
using number = std::uint64_t;
using block = object<std::vector<number>>;

constexpr std::size_t peer_count = 5;
constexpr duration hang_limit = 90s;

[[noreturn]] void fail(const std::string& what) {
    std::cerr << "FAILED: " + what + "\n";
    _exit(1);
}

void expect(const char* what, number got, number wanted) {
    if (got != wanted) fail(std::string(what) + " gave " + std::to_string(got) + " instead of " + std::to_string(wanted));
}

std::size_t number_in(std::string_view peer_name) { return std::stoul(std::string(peer_name.substr(peer_name.rfind('-') + 1))); }

// ---- what runs on the workers

number scramble(number x) { return mix64(x); }

number block_worker(number x) {
    usleep(static_cast<useconds_t>(x % 700'000));
    return scramble(x);
}

task<number> sleep_then_call(number x) {
    co_await schedule_after(std::chrono::milliseconds(x % 3000));
    co_return co_await remote(fn<scramble>, x);
}

number block_size(number x) { return x % 2 == 0 ? 100 : 20'000; }  // inline, or in the object store
number block_sum(number x) { return x * block_size(x) + block_size(x) * (block_size(x) - 1) / 2; }

std::vector<number> make_block(number x) {
    std::vector<number> values(block_size(x));
    std::iota(values.begin(), values.end(), x);
    return values;
}

task<number> add_up(block data) {
    const auto view = co_await data.get();
    co_return std::accumulate(view->begin(), view->end(), number{0});
}

int crash() { return std::raise(SIGSEGV); }

/// Returns this process's pid if it has the given view and reaches every member, else 0.
task<int> pid_if_settled(number digest) {
    const task_context& here = co_await get_context();
    const std::vector<member> members = here.peer->members();
    for (const member& m : members) {
        if (m.state() != member_state::alive) co_return 0;
        co_await remote(on(m.id()), fn<scramble>, digest);
    }
    co_return here.peer->mesh_view()->digest == digest ? getpid() : 0;
}

struct counter {
    number value = 0;
    number add() { return ++value; }
};

// ---- the main peer

class workload {
public:
    explicit workload(peer& self) : m_self(self), m_voters{self.id()} {}

    task<int> run() {
        scope running;
        number seed = std::stoull(m_self.args()[1]);
        for (lane& each : m_lanes) running.spawn(repeat(&each, seed = scramble(seed + 1)));
        for (;;) {
            const std::string command = co_await blocking(&read_word);
            std::string reply;
            if (command == "disrupt") {
                m_phase |= 1;
            } else if (command == "poison") {
                co_await poison();
            } else if (command == "settle") {
                reply = co_await settle();
            } else {
                break;
            }
            std::cout << "done " << reply << std::endl;
        }
        m_is_finished = true;
        co_await running.join();
        std::cout << "done ";
        for (const lane& each : m_lanes) std::cout << each.name << ": " << each.successes << " ok, " << each.errors << " errors; ";
        std::cout << std::endl;
        co_return 0;
    }

private:
    struct lane {
        const char* name;
        task<void> (workload::*step)(number);
        duration pace;
        bool may_fail;  // while peers may be lost
        std::atomic<number> successes{0};
        std::atomic<number> errors{0};
    };
    struct ledger {
        std::optional<actor<counter>> handle;
        number last = 0;
        number attempts = 0;
    };

    static std::string read_word() {
        std::string word;
        std::cin >> word;
        return word;
    }

    task<void> repeat(lane* work, number seed) {
        random_source random(seed);
        while (!m_is_finished) {
            const number phase = m_phase;
            try {
                task<void> step = (this->*work->step)(random.next());
                co_await std::move(step);
                ++work->successes;
            } catch (const std::exception& e) {
                const bool was_disrupted = phase % 2 == 1 || phase != m_phase;
                if (!work->may_fail || !was_disrupted) fail(std::string(work->name) + ": " + e.what());
                ++work->errors;
            }
            co_await schedule_after(work->pace);
        }
    }

    peer_id pick(number x) const {
        const std::vector<member> members = m_self.members();
        return members[scramble(x) % members.size()].id();
    }

    task<void> short_calls(number x) {
        std::vector<number> inputs(16);
        std::iota(inputs.begin(), inputs.end(), x);
        const std::vector<number> results = co_await map(inputs, fn<scramble>);
        for (std::size_t i = 0; i < inputs.size(); ++i) expect("map", results.at(i), scramble(inputs[i]));
    }

    task<void> blocking_calls(number x) {
        std::vector<number> inputs(3);
        std::iota(inputs.begin(), inputs.end(), x);
        const std::vector<number> results = co_await map(inputs, fn<block_worker>);
        for (std::size_t i = 0; i < inputs.size(); ++i) expect("a blocking call", results.at(i), scramble(inputs[i]));
    }

    task<void> targeted_call(number x) {
        const number result = co_await remote(on(pick(x), {.deadline = 15s}), fn<scramble>, x);
        expect("a targeted call", result, scramble(x));
    }

    task<void> long_call(number x) {
        const number result = co_await remote(on(pick(x)), fn<sleep_then_call>, x);
        expect("a long call", result, scramble(x));
    }

    task<void> put_object(number x) {
        const std::vector<number> values = make_block(x);
        const block data = co_await put(values, {.replicas = 1});
        const number result = co_await remote(on(pick(x)), fn<add_up>, data);
        expect("an object", result, block_sum(x));
    }

    /// Replaces the oldest object only after reading it, so one that cannot be recomputed stalls the lane.
    task<void> kept_object(number x) {
        std::optional<std::pair<block, number>>& oldest = m_kept[m_next_kept % m_kept.size()];
        if (oldest) {
            const number result = co_await remote(on(pick(x + 1)), fn<add_up>, oldest->first);
            expect("a kept object", result, block_sum(oldest->second));
        }
        const block fresh = co_await remote_object(on(pick(x), {.idempotent = true}), fn<make_block>, x);
        oldest.emplace(fresh, x);
        ++m_next_kept;
    }

    /// No acknowledged update is lost or repeated. An actor is replaced now and then, or they would all end up on peers that never die.
    task<void> named_actor(number x) {
        const std::size_t index = m_next_ledger % m_ledgers.size();
        ledger& book = m_ledgers[index];
        if (!book.handle) {
            const std::string name = "counter-" + std::to_string(x);
            actor_options options{.target = pick(x), .name = name, .restarts = 100, .replicas = 2, .quorum = peer_count / 2 + 1};
            if (index % 2 == 0) options.voters = m_voters;
            book.handle = co_await get_or_spawn<counter>(options);
        }
        ++book.attempts;
        const number value = co_await book.handle->call<&counter::add>();
        if (value <= book.last || value > book.attempts) expect(index % 2 == 0 ? "a leased actor" : "a named actor", value, book.last + 1);
        book.last = value;
        ++m_next_ledger;
        if (x % 32 != 0) co_return;
        const ledger retired = std::exchange(book, {});
        co_await retired.handle->stop();
    }

    task<void> plain_actor(number x) {
        const actor<counter> fresh = co_await spawn_actor<counter>({.target = pick(x)});
        for (number i = 1; i <= 3; ++i) {
            const number value = co_await fresh.call<&counter::add>();
            expect("an actor", value, i);
            co_await schedule_after(100ms);
        }
    }

    task<void> poison() {
        const std::size_t first = std::stoul(read_word());
        const std::size_t second = std::stoul(read_word());
        std::vector<peer_id> victims;
        for (const member& m : m_self.members()) {
            if (number_in(m.name()) == first || number_in(m.name()) == second) victims.push_back(m.id());
        }
        try {
            const call_options options{.any_of = victims};
            co_await remote(options, fn<crash>);
            fail("a call that crashes has returned");
        } catch (const error&) {
            // As it must.
        }
    }

    /// Returns the reply to `settle`, or nothing if the mesh is not whole.
    task<std::string> roll_call() {
        const std::shared_ptr<const mesh::view> view = m_self.mesh_view();
        if (view->members.size() != peer_count) co_return "";
        std::array<std::string, peer_count> entries;
        try {
            for (const member& m : view->members) {
                const int pid = co_await remote(on(m.id(), {.deadline = 10s}), fn<pid_if_settled>, view->digest);
                if (pid == 0) co_return "";
                entries.at(number_in(m.name())) = std::to_string(pid) + " " + std::to_string(m.epoch()) + " ";
            }
        } catch (const std::exception&) {
            co_return "";
        }
        co_return std::accumulate(entries.begin(), entries.end(), std::string());
    }

    task<std::string> settle() {
        const time_point limit = m_self.env().now() + hang_limit;
        for (std::string before;;) {
            std::string roll = co_await roll_call();
            if (!roll.empty() && roll == before) {
                m_phase += m_phase % 2;
                co_return roll;
            }
            before = roll;
            if (m_self.env().now() > limit) fail("the mesh does not recover; members: " + std::to_string(m_self.members().size()));
            co_await schedule_after(200ms);
            if (roll.empty()) continue;
            for (const lane& each : m_lanes) {
                for (const number seen = each.successes; each.successes == seen;) {
                    if (m_self.env().now() > limit)
                        fail(std::string(each.name) + " hang, after " + std::to_string(each.errors) + " errors");
                    co_await schedule_after(50ms);
                }
            }
        }
    }

    peer& m_self;
    const std::array<peer_id, 1> m_voters;
    std::atomic<number> m_phase{1};  // odd while peers may be lost
    std::atomic<bool> m_is_finished{false};
    std::array<std::optional<std::pair<block, number>>, 8> m_kept;
    std::size_t m_next_kept = 0;
    std::array<ledger, 6> m_ledgers;
    std::size_t m_next_ledger = 0;
    std::array<lane, 8> m_lanes{{{"short calls", &workload::short_calls, 250ms, false},
                                 {"blocking calls", &workload::blocking_calls, 1500ms, false},
                                 {"targeted calls", &workload::targeted_call, 80ms, true},
                                 {"long calls", &workload::long_call, 10ms, true},
                                 {"objects", &workload::put_object, 300ms, true},
                                 {"kept objects", &workload::kept_object, 300ms, true},
                                 {"named actors", &workload::named_actor, 100ms, true},
                                 {"actors", &workload::plain_actor, 10ms, true}}};
};

task<int> run_workload(peer* self) {
    workload all(*self);
    co_return co_await all.run();
}

void enter_host(std::span<char*> namespace_pids) {
    const char* const name = std::getenv("COVEY_NAME");
    if (name == nullptr) fail("start this program with peerd run");
    const std::size_t host = number_in(name) % namespace_pids.size();
    const int fd = open(("/proc/" + std::string(namespace_pids[host]) + "/ns/net").c_str(), O_RDONLY | O_CLOEXEC);
    if (fd < 0 || setns(fd, CLONE_NEWNET) != 0) fail("cannot enter the network of host " + std::to_string(host));
    close(fd);
    setenv("COVEY_BIND", ("10.77.0." + std::to_string(host + 1) + ":0").c_str(), 1);
}

}  // namespace soak

int main(int argc, char** argv) {
    if (argc < 3) soak::fail("usage: hosts_soak_job SEED NAMESPACE_PID...");
    const rlimit no_core_files{0, 0};
    setrlimit(RLIMIT_CORE, &no_core_files);
    soak::enter_host({argv + 2, argv + argc});
    return covey::run(argc, argv, [](covey::peer& self) { return soak::run_workload(&self); });
}
