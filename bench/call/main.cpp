// Calls to another process over loopback TCP, beside a plain Asio coroutine echo of as many bytes in the same placement and the
// same run: one at a time, and many under way; with what they allocate and what processor time they take. With --grpc 1 beside gRPC
// as well, a tenth as many calls of it, where that is installed (Debian: libgrpc++-dev). --capnp 1 does the same for
// Cap'n Proto's RPC (Debian: libcapnp-dev and capnproto).
//   call [--links network|socket|memory] [--placement LIST] [--outstanding 1,16,64,256] [--rounds 20000] [--repeat 3] [--side both|plain|calls] [--grpc 0|1] [--capnp 0|1] [--csv FILE]
// Placements: one_core (both processes on CPU 0), two_cores (bound to one each: threads sleep while nothing comes), polling (not bound;
// threads never sleep), default (not bound: covey's threads look for events for a while before they sleep, the echo's sleep at once).
// One call at a time is measured encrypted as well. Links: what calls go over; network is loopback TCP, as the echo's.
// The last row of a placement is one when_all over 200,000 calls (--when-all N; 0 skips it), compared with the best rate of the rows above.
#include "../../tests/support/allocations.hpp"

#include <call/sides.hpp>
#include <support/report.hpp>

#include <covey/net/key.hpp>

#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>

namespace bench {

unsigned long allocations() noexcept { return covey_test::allocations.load(std::memory_order_relaxed); }

double cpu_us() noexcept {
    rusage used{};
    getrusage(RUSAGE_SELF, &used);
    return static_cast<double>(used.ru_utime.tv_sec + used.ru_stime.tv_sec) * 1e6 +
           static_cast<double>(used.ru_utime.tv_usec + used.ru_stime.tv_usec);
}

}  // namespace bench

namespace {

struct placement {
    const char* name;
    int server_core;  ///< -1: any
    int client_core;
    bool is_polling;
};
constexpr placement placements[] = {
    {"one_core", 0, 0, false}, {"two_cores", 0, 1, false}, {"polling", -1, -1, true}, {"default", -1, -1, false}};

void pin(int core) {
    if (core < 0) return;
    cpu_set_t set;
    CPU_ZERO(&set);
    CPU_SET(static_cast<std::size_t>(core), &set);
    if (sched_setaffinity(0, sizeof set, &set) != 0) std::perror("sched_setaffinity");
}

/// Runs `body(pipe)` in a process of its own.
template <class Body>
std::pair<pid_t, int> start(int core, Body body) {
    int ends[2];
    if (pipe(ends) != 0) std::exit(1);
    std::fflush(nullptr);
    const pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        close(ends[0]);
        pin(core);
        body(ends[1]);
        _exit(0);
    }
    close(ends[1]);
    return {child, ends[0]};
}

bench::result run(const placement& where, const bench::work& how, bench::server serve, bench::client measure) {
    const auto [server, port_from] = start(where.server_core, [&](int to) { serve(how, to); });
    unsigned short port = 0;
    bench::require(read(port_from, &port, sizeof port) == sizeof port, "the server starts");
    const auto [client, result_from] = start(where.client_core, [&](int to) {
        const bench::result r = measure(how, port);
        static_cast<void>(!write(to, &r, sizeof r));
    });
    bench::result r;
    bench::require(read(result_from, &r, sizeof r) == sizeof r, "the client measures");
    close(port_from);
    close(result_from);
    int status = 0;
    waitpid(client, &status, 0);
    kill(server, SIGKILL);
    waitpid(server, &status, 0);
    return r;
}

/// The file of a new cluster key, for as long as this lives.
class temporary_key {
public:
    temporary_key() {
        bench::require(mkdtemp(m_folder) != nullptr, "a folder for the key is made");
        m_file = std::string(m_folder) + "/key";
        covey::net::cluster_key::generate().save(m_file);
    }
    ~temporary_key() {
        unlink(m_file.c_str());
        rmdir(m_folder);
    }
    temporary_key(const temporary_key&) = delete;
    temporary_key& operator=(const temporary_key&) = delete;
    const char* path() const noexcept { return m_file.c_str(); }

private:
    char m_folder[32] = "/tmp/covey-bench-XXXXXX";
    std::string m_file;
};

/// One side, of all repetitions.
struct figures {
    bench::samples p50, p99, rate, client_news, server_news, client_cpu, server_cpu;
    void add(const bench::result& r) {
        p50.add(r.p50_us);
        p99.add(r.p99_us);
        rate.add(r.per_second);
        client_news.add(r.client_allocations);
        server_news.add(r.server_allocations);
        client_cpu.add(r.client_cpu_us);
        server_cpu.add(r.server_cpu_us);
    }
};

/// Another RPC library. Its functions are null if it is not installed.
struct rival {
    const char* name;
    const char* flag;
    const char* packages;
    bench::server serve;
    bench::client measure;
    bench::goal rate_goal;
};

/// Returns the rivals that are asked for and installed, and reports those that are missing.
std::vector<rival> chosen_rivals(const bench::arguments& given) {
    const rival all[] = {
        {"gRPC", "--grpc", "libgrpc++-dev", bench::serve_grpc(), bench::measure_grpc(), {bench::goal::kind::ratio_at_least, 20}},
        {"Cap'n Proto", "--capnp", "libcapnp-dev and capnproto", bench::serve_capnp(), bench::measure_capnp(), {}}};
    std::vector<rival> chosen;
    for (const rival& each : all) {
        if (given.text(each.flag, "0") == "0") continue;
        if (each.measure != nullptr) {
            chosen.push_back(each);
        } else {
            std::printf("Built without %s (Debian: %s), so it is left out.\n", each.name, each.packages);
        }
    }
    return chosen;
}

/// Measures one when_all over `count` calls, in turn with `best`, the pipelined run that had the highest rate.
void compare_when_all(const placement& where, const bench::work& best, unsigned count, unsigned repeat, bench::report& out) {
    bench::work all = best;
    all.rounds = count;
    bench::samples joined;
    bench::samples pipelined;
    for (unsigned i = 0; i < repeat; ++i) {
        pipelined.add(run(where, best, bench::serve_calls, bench::measure_calls).per_second);
        joined.add(run(where, all, bench::serve_calls, bench::measure_when_all).per_second);
    }
    const std::string prefix = std::string_view(best.links) == "memory" ? "by memory, " : "";
    const bench::figure& f = out.add(bench::compare(prefix + where.name + " when_all x" + std::to_string(count) + " rate", 1, "/s", joined,
                                                    pipelined, "best call rate", {bench::goal::kind::ratio_at_least, 0.5}));
    std::printf("| %s | %u | when_all rate, against covey x%u | %.1f /s | %.1f /s | %.2f | %s | %s | | |\n", where.name, count,
                best.outstanding, f.ours, f.peer, f.ratio(), f.goal_text().c_str(), f.verdict());
    std::fflush(stdout);
}

}  // namespace

int main(int argc, char** argv) {
    const bench::arguments given(
        argc, argv,
        {"--links", "--placement", "--outstanding", "--rounds", "--repeat", "--side", "--grpc", "--capnp", "--when-all", "--csv"});
    bench::report out("call", given);
    const unsigned repeat = given.number("--repeat", 3);
    const std::vector<std::string> wanted = given.list("--placement", "one_core,two_cores,polling,default");
    const std::string links = given.text("--links", "network");
    const bool by_memory = links == "memory";
    const std::string side = given.text("--side", "both");
    const temporary_key key;
    const std::vector<rival> rivals = chosen_rivals(given);
    // A call is a header of 24 bytes and 64 of arguments or result: the plain echo sends as many.
    bench::work plain;
    plain.bytes = 88;
    bench::work calls;
    calls.links = links.c_str();
    plain.rounds = calls.rounds = given.number("--rounds", 20000);
    std::printf("%s, %u CPUs, messages of %zu bytes, one thread a process, median of %u runs\n\n", bench::compiler().c_str(),
                covey::available_cpus(), plain.bytes, repeat);
    std::printf(
        "| placement | outstanding | | covey call | plain echo | ratio | goal | met | allocations a call, client; server | "
        "CPU time a call, client; server |\n| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |\n");
    for (const placement& where : placements) {
        if (std::find(wanted.begin(), wanted.end(), where.name) == wanted.end()) continue;
        bench::work best;
        double best_rate = 0;
        for (const std::string& n : given.list("--outstanding", "1,16,64,256")) {
            plain.outstanding = calls.outstanding = static_cast<unsigned>(std::max(1, std::atoi(n.c_str())));
            plain.is_polling = calls.is_polling = where.is_polling;
            // As long a run for many at once as for one at a time.
            const unsigned factor = plain.outstanding == 1 ? 1 : 10;
            bench::work plain_now = plain;
            bench::work calls_now = calls;
            plain_now.rounds *= factor;
            calls_now.rounds *= factor;
            bench::work rival_now = calls_now;
            rival_now.rounds /= 10;
            figures ours;
            figures theirs;
            std::vector<figures> of_rivals(rivals.size());
            figures encrypted;
            bench::work encrypted_now = calls_now;
            encrypted_now.key_file = key.path();
            for (unsigned i = 0; i < repeat; ++i) {
                if (side != "calls") theirs.add(run(where, plain_now, bench::serve_plain, bench::measure_plain));
                if (side != "plain") ours.add(run(where, calls_now, bench::serve_calls, bench::measure_calls));
                if (side != "plain" && plain.outstanding == 1)
                    encrypted.add(run(where, encrypted_now, bench::serve_calls, bench::measure_calls));
                for (std::size_t r = 0; r < rivals.size(); ++r) of_rivals[r].add(run(where, rival_now, rivals[r].serve, rivals[r].measure));
            }
            if (calls.outstanding > 1 && ours.rate.median() > best_rate) {
                best_rate = ours.rate.median();
                best = calls_now;
            }
            const auto line = [&](const char* what, const char* unit, const bench::samples& mine, const bench::samples& other,
                                  bench::goal goal, const char* who = "plain echo") {
                const bench::figure& f = out.add(bench::compare(
                    (by_memory ? "by memory, " : "") + std::string(where.name) + " x" + n + " " + what, 1, unit, mine, other, who, goal));
                std::printf("| %s | %s | %s | %.1f %s | %.1f %s | %.2f | %s | %s | %.2f; %.2f | %.2f; %.2f us |\n", where.name, n.c_str(),
                            what, f.ours, unit, f.peer, unit, f.ratio(), f.goal_text().c_str(), f.verdict(), ours.client_news.median(),
                            ours.server_news.median(), ours.client_cpu.median(), ours.server_cpu.median());
                std::fflush(stdout);
            };
            constexpr bench::goal shared_memory{bench::goal::kind::at_most, 2};
            constexpr bench::goal blocking{bench::goal::kind::ratio_at_most, 1};
            constexpr bench::goal pipelined{bench::goal::kind::at_least, 3e6};
            if (plain.outstanding == 1) {
                if (by_memory) {
                    line("p50", "us", ours.p50, theirs.p50, where.is_polling ? shared_memory : blocking);
                    line("p99", "us", ours.p99, theirs.p99, {});
                } else if (std::string_view(where.name) == "default") {
                    line("p50", "us", ours.p50, theirs.p50, {bench::goal::kind::at_most, 15});
                    line("p99", "us", ours.p99, theirs.p99, {});
                } else {
                    line("p50", "us", ours.p50, theirs.p50, {bench::goal::kind::ratio_at_most, 1.25});
                    line("p99", "us", ours.p99, theirs.p99, {bench::goal::kind::ratio_at_most, 2});
                }
                line("p50, encrypted", "us", encrypted.p50, theirs.p50, {bench::goal::kind::ratio_at_most, 2});
            } else {
                line("rate", "/s", ours.rate, theirs.rate,
                     by_memory && where.is_polling && plain.outstanding == 256 ? pipelined : bench::goal{});
            }
            for (std::size_t r = 0; r < rivals.size(); ++r) {
                const std::string beside = std::string(", beside ") + rivals[r].name;
                if (plain.outstanding == 1) {
                    line(("p50" + beside).c_str(), "us", ours.p50, of_rivals[r].p50, {}, rivals[r].name);
                } else {
                    line(("rate" + beside).c_str(), "/s", ours.rate, of_rivals[r].rate, rivals[r].rate_goal, rivals[r].name);
                }
            }
        }
        if (best_rate > 0 && given.text("--when-all", "") != "0") {
            compare_when_all(where, best, given.number("--when-all", 200'000), repeat, out);
        }
    }
    return out.write();
}
