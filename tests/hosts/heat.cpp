// The example `heat` on hosts of its own, while its processes are killed and new ones join.
#include <hosts/mesh.hpp>

#include <catch2/catch.hpp>

#include <cstdlib>
#include <fstream>
#include <map>
#include <random>
#include <string>

namespace covey_test_heat {

using namespace covey_test;
using namespace std::chrono_literals;

constexpr std::size_t hosts = 4;

/// One run of the example, whose main peer is on host 0. All its processes print to one file.
class heat_job {
public:
    /// With `storage`, it has the variables of a submitted job, and stores its commits.
    explicit heat_job(const network& net, std::string storage = {})
        : m_net(&net), m_storage(std::move(storage)), m_log(m_directory.write("log", "")) {
        REQUIRE(peerd({"keygen", m_directory.file("key")}).wait() == 0);
        for (std::size_t host = 0; host < hosts; ++host) start(host);
    }

    void start(std::size_t host) {
        std::vector<std::string> command = m_net->on(host);
        command.insert(command.end(), {"sh", "-c", R"(cd "$0" && exec "$@" >> log 2>&1)", m_directory.path(), program("heat")});
        // Tiles of 19 KiB, so that each is an object of its own.
        command.insert(command.end(), {"48", m_storage.empty() ? "4000" : "500", "10", "--covey-threads", "1", "--covey-key-file", "key"});
        command.insert(command.end(), {"--covey-bind", network::address(host) + ":7400"});
        if (host != 0) command.insert(command.end(), {"--covey-serve", "--covey-join", network::address(0) + ":7400"});
        start_options options;
        if (host == 0) options.environment = {"COVEY_PEERS=4"};
        if (!m_storage.empty()) {
            command.emplace_back("--durable");
            options.environment.insert(options.environment.end(), {"COVEY_JOB_ID=heat", "COVEY_JOB_STORAGE=" + m_storage});
        }
        m_peers.try_emplace(host, command, options);
    }
    void kill(std::size_t host) { m_peers.erase(host); }
    bool runs_on(std::size_t host) const { return m_peers.contains(host); }
    std::size_t size() const { return m_peers.size(); }

    /// Waits until a commit of all present peers counts, which it does once the next has begun. Returns false if the job ends first.
    bool settles() {
        int commits = -1;
        const std::string start = std::to_string(size()) + " ranks start";
        const auto has_settled = [&] {
            for (std::string line; commits < 2 && std::getline(m_log, line);) {
                if (has(line, "ranks start")) commits = line.starts_with(start) ? 0 : -1;
                if (line.starts_with("step ") && commits >= 0) ++commits;
            }
            m_log.clear();
            return commits == 2;
        };
        for (const auto end = steady::now() + limit(60s); is_running(m_peers.at(0).pid()); std::this_thread::sleep_for(1ms)) {
            if (has_settled()) return true;
            if (steady::now() > end) FAIL("the job makes no commit on " << size() << " peers:\n" << output());
        }
        return false;
    }

    /// Returns how often the ranks have started again from a commit.
    std::size_t finish() {
        const int code = m_peers.at(0).wait(120s);
        const std::string text = output();
        INFO(text);
        REQUIRE(code == 0);
        REQUIRE(has(text, "the same bits as a serial run"));
        std::size_t starts = 0;
        for (std::size_t at = 0; (at = text.find("ranks start", at + 1)) != std::string::npos;) ++starts;
        return starts - 1;
    }

    std::string output() const { return read_file(m_directory.file("log")); }

private:
    const network* m_net;
    std::string m_storage;
    temporary_directory m_directory;
    std::ifstream m_log;
    std::map<std::size_t, process> m_peers;
};

TEST_CASE("the heat example gives the serial result after random kills and joins") {
    const std::unique_ptr<network> net = network::make(hosts);
    if (net == nullptr) return;
    const char* const asked = std::getenv("COVEY_TEST_FAULTS");  // NOLINT(concurrency-mt-unsafe): no other thread runs
    const std::size_t wanted = asked != nullptr ? std::stoul(asked) : 4;
    std::mt19937 random(static_cast<unsigned>(wanted));
    std::size_t kills = 0, joins = 0, restarts = 0, jobs = 0;
    // A fault counts once the job has recovered from it. A job that ends before there were enough is followed by another.
    for (; kills + joins < wanted; ++jobs) {
        REQUIRE(jobs < 10 * wanted);
        heat_job job(*net);
        for (bool runs = job.settles(); runs && kills + joins < wanted;) {
            std::this_thread::sleep_for(std::chrono::microseconds(random() % 20'000));
            const std::size_t host = 1 + random() % (hosts - 1);
            const bool is_kill = job.runs_on(host);
            is_kill ? job.kill(host) : job.start(host);
            runs = job.settles();
            if (runs) ++(is_kill ? kills : joins);
        }
        restarts += job.finish();
    }
    std::cout << "    " << kills << " kills and " << joins << " joins in " << jobs << " jobs\n";
    CHECK(restarts >= wanted);
}

TEST_CASE("the heat example continues from storage after all its processes were killed") {
    const std::unique_ptr<network> net = network::make(hosts);
    if (net == nullptr) return;
    const temporary_directory storage;
    heat_job(*net, storage.path()).settles();  // its destructor kills them
    heat_job second(*net, storage.path());
    second.finish();
    CHECK_THAT(second.output(), Catch::Contains("ranks start at step") && !Catch::Contains("start at step 0"));
}

}  // namespace covey_test_heat
