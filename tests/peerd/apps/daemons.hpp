// Daemons with state directories on loopback, and the commands that talk to them.
#pragma once

#include "support.hpp"

#include <nlohmann/json.hpp>

#include <map>
#include <thread>

namespace covey_test_apps {

struct command_result {
    int code = 0;
    std::string out;
    std::string err;
};

template <class Condition>
bool eventually(Condition holds) {
    const auto deadline = std::chrono::steady_clock::now() + covey_test::limit(150s);
    while (!holds()) {
        if (std::chrono::steady_clock::now() > deadline) return false;
        std::this_thread::sleep_for(200ms);
    }
    return true;
}

class daemons {
public:
    daemons() {
        for (const char* const each : {"key", "secrets.key"}) REQUIRE(covey_test::peerd({"keygen", files.file(each)}).wait() == 0);
        proof = {"--key-file", files.file("key")};
    }

    /// Commands go to the daemon that was started last, unless `address` is changed.
    void start(const std::string& name, const words& options = {}, const words& in_front = {}) {
        running.erase(name);
        words argv = in_front +
                     words{covey_test::program("peerd"), "up", "--deploy", "--name", name, "--bind", "127.0.0.1:0", "--profile", "wan"} +
                     words{"--state-dir", files.file(name), "--secrets-key", files.file("secrets.key")} + proof + options;
        if (!running.empty()) argv = argv + words{"--join", address};
        const std::string line = running.try_emplace(name, argv).first->second.expect("up at ", 60s);
        address = addresses[name] = line.substr(0, line.find(','));
    }

    /// A command waits only seconds for a daemon's first answer, so it is repeated while its exit code says that none came.
    command_result run(const words& command, const words& arguments = {}, const std::string& input = {}) const {
        constexpr int no_answer = 3;
        for (int attempts_left = 10;; --attempts_left) {
            covey_test::process child = covey_test::peerd(command + words{"--address", address} + proof + arguments,
                                                          {"XDG_CACHE_HOME=" + files.file("client"), "COVEY_PROFILE=wan"});
            if (!input.empty()) child.send(input);
            child.close_input();
            const int code = child.wait(120s);
            if (code != no_answer || attempts_left == 0) return {code, child.out(), child.err()};
        }
    }

    /// Returns the output of a command that must succeed.
    std::string ok(const words& command, const words& arguments = {}, const std::string& input = {}) const {
        const command_result result = run(command, arguments, input);
        CAPTURE(command, result.out, result.err);
        REQUIRE(result.code == 0);
        return result.out;
    }

    nlohmann::json list(const words& command, const words& arguments = {}) const {
        return nlohmann::json::parse(ok(command, words{"--json"} + arguments));
    }

    temporary_directory files;
    words proof;
    std::string address;
    std::map<std::string, std::string> addresses;
    std::map<std::string, covey_test::process> running;
};

}  // namespace covey_test_apps
