// Machines that take programs, and jobs that run on them, seen from a test.
#pragma once

#include <cluster/process.hpp>

#include <chrono>
#include <cstddef>
#include <sstream>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace covey_test {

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
