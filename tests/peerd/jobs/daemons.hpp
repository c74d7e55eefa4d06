// Daemons with state directories, on loopback or on the hosts of a network.
#pragma once

#include <cluster/process.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <deque>
#include <optional>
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
    const auto until = std::chrono::steady_clock::now() + limit(std::chrono::seconds(90));
    while (!holds()) {
        if (std::chrono::steady_clock::now() >= until) return false;
        std::this_thread::sleep_for(std::chrono::milliseconds(100));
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
        std::string address;
        words in_front;
        words options;
        std::optional<process> running;
    };

    state_cluster() { REQUIRE(peerd({"keygen", key}).wait() == 0); }

    /// Daemon N is named "dN", and joins the first one.
    void add(words options, std::string address = "", const words& in_front = {}) {
        if (address.empty()) {
            address = "127.0.0.1:" + std::to_string(free_port());
            // On loopback a killed daemon refuses connections, so silence only means a busy machine.
            options = options + words{"--set", "suspicion_floor=60s"};
        }
        const std::string name = "d" + std::to_string(daemons.size());
        words all = words{"--name", name, "--bind", address, "--state-dir", files.file(name)} + storage + options;
        if (!daemons.empty()) all = all + words{"--join", daemons[0].address};
        daemons.push_back({address, in_front, all, std::nullopt});
        start(daemons.size() - 1);
    }
    void start(std::size_t i, const words& more = {}) {
        daemon& d = daemons[i];
        d.running.emplace(d.in_front + words{program("peerd"), "up", "--key-file", key} + d.options + more);
        d.running->expect("up at ", std::chrono::seconds(60));
    }
    void kill(std::size_t i) { daemons[i].running.reset(); }

    process begin(std::size_t at, const std::string& command, const words& arguments) const {
        const daemon& d = daemons[at];
        return process(d.in_front + words{program("peerd"), command, "--address", d.address, "--key-file", key} + arguments);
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
    words storage{"--storage", files.file("storage")};  ///< of the next daemon
    std::deque<daemon> daemons;
};

}  // namespace covey_test
