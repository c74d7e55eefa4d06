// The soak: programs/soak_job.cpp runs under `peerd run` on three hosts, through one seeded fault after another.
#include <hosts/network.hpp>

#include <covey/core/random.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <map>
#include <random>
#include <sstream>
#include <thread>

namespace covey_test_hosts_soak {

using namespace covey_test;
using namespace std::chrono_literals;
using steady = std::chrono::steady_clock;

constexpr std::size_t host_count = 3;
constexpr std::size_t peer_count = 5;
constexpr std::size_t first_mortal = 2;  // worker 1 is never killed, so that a leak in it adds up

/// Samples of one process.
class footprint {
public:
    void sample(pid_t pid) {
        const std::string folder = "/proc/" + std::to_string(pid);
        const std::string status = read_file(folder + "/status");
        const auto kib = [&](const std::string& key) { return std::stol(status.substr(status.find(key) + key.size())); };
        m_heap.push_back(kib("RssAnon:"));
        m_shared.push_back(kib("RssShmem:"));
        m_descriptors.push_back(std::distance(std::filesystem::directory_iterator(folder + "/fd"), {}));
    }
    void check_flat(const std::string& who) const {
        check_growth(who + ", private KiB", m_heap, 3072);
        check_growth(who + ", shared KiB", m_shared, 4096);
        check_growth(who + ", descriptors", m_descriptors, 6);
    }

private:
    /// Compares the medians of the second and the last quarter; the first is the warm-up.
    static void check_growth(const std::string& what, const std::vector<long>& samples, long max_growth) {
        const auto median = [&](long quarter) {
            const long size = std::ssize(samples);
            std::vector<long> part(samples.begin() + size * quarter / 4, samples.begin() + size * (quarter + 1) / 4);
            std::ranges::sort(part);
            return part.at(part.size() / 2);
        };
        std::cout << what << ", by quarter: " << median(0) << ' ' << median(1) << ' ' << median(2) << ' ' << median(3) << std::endl;
        INFO(what);
        CHECK(median(3) - median(1) <= max_growth);
    }

    std::vector<long> m_heap;
    std::vector<long> m_shared;
    std::vector<long> m_descriptors;
};

class soak {
public:
    soak(network& net, std::uint64_t seed) : m_net(net), m_random(seed), m_job(command(seed), {{"COVEY_PROFILE=local"}, false}) {}

    /// Every round has each fault once, in random order.
    void run(std::chrono::seconds length) {
        std::array faults{&soak::kill_worker, &soak::crash_worker, &soak::poison,    &soak::stop_worker,
                          &soak::stop_main,   &soak::suspend,      &soak::partition, &soak::partition};
        settle();
        for (std::size_t i = 0; i < faults.size() || steady::now() < m_begin + length; ++i) {
            if (i % faults.size() == 0) m_random.shuffle(std::span(faults.data(), faults.size()));
            std::this_thread::sleep_for(std::chrono::milliseconds(1000 + m_random.below(2000)));
            m_footprints["launcher"].sample(m_job.pid());
            m_footprints["main"].sample(m_pids[0]);
            m_footprints["worker 1"].sample(m_pids[1]);
            (this->*faults[i % faults.size()])();
        }
        std::cout << ask("finish") << std::endl;
        CHECK(m_job.wait() == 0);
        for (const auto& [who, samples] : m_footprints) samples.check_flat(who);
    }

private:
    std::vector<std::string> command(std::uint64_t seed) const {
        const std::string key = m_files.file("cluster.key");
        REQUIRE(peerd({"keygen", key}).wait() == 0);
        std::vector<std::string> argv = m_net.on(0);
        argv.insert(argv.end(), {program("peerd"), "run", "-n", std::to_string(peer_count), "--threads", "2", "--key-file", key,
                                 program("hosts_soak_job"), std::to_string(seed)});
        for (std::size_t host = 0; host < host_count; ++host) argv.push_back(std::to_string(m_net.pid_on(host)));
        return argv;
    }

    std::string ask(const std::string& request) {
        m_job.send(request);
        return m_job.expect("done ", 120s);
    }

    /// Waits for the recovery, and checks that only the workers in `may_die` are new processes.
    void settle(std::initializer_list<std::size_t> may_die = {}) {
        m_roll = ask("settle");
        std::istringstream words(m_roll);
        INFO(m_job.err());
        for (std::size_t i = 0; i < peer_count; ++i) {
            const pid_t before = m_pids[i];
            unsigned epoch = 0;
            REQUIRE(static_cast<bool>(words >> m_pids[i] >> epoch));
            if (before != 0 && std::ranges::count(may_die, i) == 0) REQUIRE(m_pids[i] == before);
        }
    }

    void log(const std::string& fault) const { std::cout << (steady::now() - m_begin) / 1s << " s: " << fault << std::endl; }

    /// Mostly around the time that the membership needs to notice; sometimes beyond the limits of links and references.
    void let_last(const std::string& fault) {
        const std::uint64_t ms = m_random.below(m_random.below(5) == 0 ? 40'000 : 8'000);
        log(fault + " for " + std::to_string(ms) + " ms");
        std::this_thread::sleep_for(std::chrono::milliseconds(ms));
    }

    std::size_t mortal_worker() { return first_mortal + m_random.below(peer_count - first_mortal); }

    void end_worker(int signal) {
        const std::size_t victim = mortal_worker();
        log("signal " + std::to_string(signal) + " to worker " + std::to_string(victim));
        ask("disrupt");
        REQUIRE(kill(m_pids[victim], signal) == 0);
        REQUIRE(all_gone({m_pids[victim]}, 30s));
        settle({victim});
    }
    void kill_worker() { end_worker(SIGKILL); }
    void crash_worker() { end_worker(SIGABRT); }

    void poison() {
        const std::size_t first = mortal_worker();
        const std::size_t second = mortal_worker();
        const std::string request = "poison " + std::to_string(first) + " " + std::to_string(second);
        log(request);
        ask("disrupt");
        ask(request);
        settle({first, second});
    }

    void stop_worker() {
        const std::size_t victim = 1 + m_random.below(peer_count - 1);
        ask("disrupt");
        REQUIRE(kill(m_pids[victim], SIGSTOP) == 0);
        let_last("stop worker " + std::to_string(victim));
        REQUIRE(kill(m_pids[victim], SIGCONT) == 0);
        settle();
    }

    /// No call may fail and no peer may have to rejoin.
    void pause_job(const char* fault, pid_t pid, int signal) {
        const std::string before = m_roll;
        REQUIRE(kill(pid, signal) == 0);
        let_last(fault);
        REQUIRE(kill(pid, SIGCONT) == 0);
        settle();
        REQUIRE(m_roll == before);
    }
    void stop_main() { pause_job("stop the main process", m_pids[0], SIGSTOP); }
    void suspend() { pause_job("suspend the job", m_job.pid(), SIGTSTP); }

    void partition() {
        const std::size_t host = m_random.below(host_count);
        ask("disrupt");
        m_net.unplug(host);
        let_last("cut off host " + std::to_string(host));
        m_net.mend();
        settle();
    }

    network& m_net;
    covey::random_source m_random;
    const temporary_directory m_files;
    process m_job;
    const steady::time_point m_begin = steady::now();
    std::string m_roll;
    std::array<pid_t, peer_count> m_pids{};
    std::map<std::string, footprint> m_footprints;
};

// Hidden from the ordinary tests; `.ci/full soak` runs it.
TEST_CASE("soak", "[.]") {
    const char* const seconds = std::getenv("COVEY_SOAK_SECONDS");
    const char* const given_seed = std::getenv("COVEY_SOAK_SEED");
    const std::uint64_t seed = given_seed != nullptr ? std::stoull(given_seed) : std::random_device()();
    std::cout << "COVEY_SOAK_SEED=" << seed << std::endl;
    const std::unique_ptr<network> net = network::make(host_count);
    if (!net) return;
    soak(*net, seed).run(std::chrono::seconds(seconds != nullptr ? std::stol(seconds) : 1200));
}

}  // namespace covey_test_hosts_soak
