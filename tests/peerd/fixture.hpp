// Real daemons for the C++ tests, on loopback or on the hosts of a network, and the commands that talk to them.
#pragma once

#include <cluster/process.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <deque>
#include <optional>
#include <sstream>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace covey_test {

using words = std::vector<std::string>;

inline words operator+(words a, const words& b) {
    a.insert(a.end(), b.begin(), b.end());
    return a;
}

template <class Condition>
bool comes_true(Condition holds) {
    using std::chrono::milliseconds;
    const auto start = std::chrono::steady_clock::now();
    while (!holds()) {
        const auto waited = std::chrono::duration_cast<milliseconds>(std::chrono::steady_clock::now() - start);
        if (waited >= limit(std::chrono::seconds(150))) return false;
        // Most conditions start a command, so a long wait asks less often.
        std::this_thread::sleep_for(std::clamp(waited / 4, milliseconds(100), milliseconds(1000)));
    }
    return true;
}

struct finished {
    int code;
    std::string out;
    std::string err;
};

struct state_cluster {
    struct daemon {
        std::string name;
        std::string address;
        words in_front;
        words options;
        std::optional<process> running;
    };

    state_cluster() { REQUIRE(peerd({"keygen", key}).wait() == 0); }

    /// Daemon N is named "dN" by default, and joins the first one.
    void add(words options, std::string address = "", const words& in_front = {}, std::string name = "") {
        if (address.empty()) {
            address = "127.0.0.1:" + std::to_string(free_port());
            // On loopback a killed daemon refuses connections, so silence only means a busy machine.
            options = options + words{"--set", "suspicion_floor=60s"};
        }
        if (name.empty()) name = "d" + std::to_string(daemons.size());
        words all = words{"--name", name, "--bind", address, "--state-dir", files.file(name)} + storage + options;
        if (!daemons.empty()) all = all + words{"--join", daemons[0].address};
        daemons.push_back({name, address, in_front, all, std::nullopt});
        start(daemons.size() - 1);
    }
    void start(std::size_t i, const words& more = {}) {
        daemon& d = daemons[i];
        d.running.emplace(d.in_front + words{program("peerd"), "up"} + proof + d.options + more);
        d.running->expect("up at ", std::chrono::seconds(60));
    }
    void kill(std::size_t i) { daemons[i].running.reset(); }

    /// `command` may have two words, such as "app list".
    process begin(std::size_t at, const std::string& command, const words& arguments, const start_options& options = {}) const {
        const daemon& d = daemons[at];
        words argv = d.in_front + words{program("peerd")};
        std::istringstream parts(command);
        for (std::string each; parts >> each;) argv.push_back(each);
        return process(argv + words{"--address", d.address} + proof + arguments, options);
    }
    finished run(std::size_t at, const std::string& command, const words& arguments = {}) const {
        process p = begin(at, command, arguments);
        const int code = p.wait(std::chrono::seconds(120));
        return {code, p.out(), p.err()};
    }
    /// Returns the line of `peerd ps --all` for this job.
    std::string listing(std::size_t at, const std::string& id) const {
        const std::string out = run(at, "ps", {"--all"}).out;
        const std::size_t start = out.find("\n" + id + " ");
        return start == std::string::npos ? "" : out.substr(start + 1, out.find('\n', start + 1) - start - 1);
    }
    bool is_listed(std::size_t at, const std::string& id, const std::string& text) const {
        return comes_true([&] { return has(listing(at, id), text); });
    }
    bool has_three_voters(std::size_t at) const {
        const auto count = [](const std::string& text, const std::string& part) {
            std::size_t n = 0;
            for (std::size_t i = text.find(part); i != std::string::npos; i = text.find(part, i + 1)) ++n;
            return n;
        };
        return comes_true([&] {
            const std::string out = run(at, "state").out;
            return count(out, " leader ") == 1 && count(out, " voter ") == 2;
        });
    }
    std::size_t leader(std::size_t at) const {
        std::string out;
        REQUIRE(comes_true([&] {
            out = run(at, "state").out;
            return has(out, " leader ");
        }));
        return static_cast<std::size_t>(out[out.find_last_not_of(' ', out.find(" leader "))] - '0');
    }

    temporary_directory files;
    std::string key = files.file("cluster.key");
    words proof{"--key-file", key};
    words storage{"--storage", files.file("storage")};  ///< of the next daemon
    std::deque<daemon> daemons;
};

struct machine_options {
    std::string name;
    std::string bind = "127.0.0.1:0";
    std::string join = {};                   ///< a member; empty: it is the first
    std::vector<std::string> proof = {};     ///< `--key-file`, `--certificate` and so on, with their values
    std::string programs = {};               ///< the folder for them
    std::vector<std::string> in_front = {};  ///< a command that runs peerd, with its path: `nsenter` and its arguments
};

/// `peerd up --deploy`. On loopback each stands for a machine.
class job_machine : public process {
public:
    explicit job_machine(const machine_options& options) : process(command(options)) {
        const std::string line = expect("up at ", std::chrono::seconds(20));
        m_address = line.substr(0, line.find(','));
    }
    const std::string& address() const noexcept { return m_address; }

private:
    static std::vector<std::string> command(const machine_options& options) {
        std::vector<std::string> argv = options.in_front;
        for (const std::string& each : {program("peerd"), std::string("up"), std::string("--deploy"), std::string("--name"), options.name,
                                        std::string("--bind"), options.bind, std::string("--programs"), options.programs})
            argv.push_back(each);
        if (!options.join.empty()) {
            argv.emplace_back("--join");
            argv.push_back(options.join);
        }
        argv.insert(argv.end(), options.proof.begin(), options.proof.end());
        return argv;
    }

    std::string m_address;
};

/// `peerd run --address`, of the test program cluster_agent; the main agent obeys what is sent to it.
class distant_job : public process {
public:
    /// `options`: of `peerd run`. Waits until `peers` are there.
    distant_job(std::vector<std::string> options, std::size_t peers, std::vector<std::string> in_front = {})
        : process(command(std::move(options), std::move(in_front))) {
        expect("ready ", std::chrono::seconds(40));
        send("until u " + std::to_string(peers) + " 20000");
        if (expect("u ", std::chrono::seconds(30)) != "done") throw std::runtime_error("the peers did not find each other: " + err());
        send("pids all");
        std::istringstream answer(expect("all reply "));
        for (pid_t p = 0; answer >> p;) pids.push_back(p);
        send("members");
        std::istringstream members(expect("members "));
        for (std::string m; members >> m;) ids.push_back(m.substr(0, 16));
    }

    std::vector<pid_t> pids;  ///< the main one first
    std::vector<std::string> ids;

private:
    static std::vector<std::string> command(std::vector<std::string> options, std::vector<std::string> in_front) {
        std::vector<std::string> argv = std::move(in_front);
        argv.push_back(program("peerd"));
        argv.emplace_back("run");
        argv.insert(argv.end(), options.begin(), options.end());
        for (const char* const each : {"--threads", "1"}) argv.emplace_back(each);
        argv.push_back(program("cluster_agent"));
        return argv;
    }
};

}  // namespace covey_test
