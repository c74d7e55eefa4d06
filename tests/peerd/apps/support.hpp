// Shared by the tests of bundles, schedules, secrets and apps.
#pragma once

#include <peerd/bundles/libraries.hpp>
#include <peerd/fixture.hpp>
#include <support/skip.hpp>

#include <catch2/catch.hpp>
#include <nlohmann/json.hpp>

#include <filesystem>
#include <string>
#include <vector>

namespace covey_test_apps {

namespace fs = std::filesystem;
using namespace std::chrono_literals;
using Catch::Contains;
using covey_test::comes_true;
using covey_test::finished;
using covey_test::has;
using covey_test::read_file;
using covey_test::temporary_directory;
using covey_test::words;
using covey_test::operator+;

inline std::string sample(const std::string& name) { return read_file(COVEY_TESTS_DIR "/peerd/apps/samples/" + name); }

/// Runs a shell script with arguments, and returns its exit code.
inline int shell(const std::string& script, const words& arguments = {}) {
    return covey_test::process(words{"/bin/sh", "-ec", script, "sh"} + arguments).wait(120s);
}

/// Writes a root file system that has only the parts of the C library that a program needs.
inline void make_root(const std::string& root, const std::string& program) {
    auto libraries = peerd::find_libraries(program, {});
    std::erase_if(libraries, [](const auto& each) { return peerd::source_of_library(each.first) != peerd::library_source::host; });
    libraries["loader"] = peerd::read_elf(program).interpreter;
    for (const auto& each : libraries) {
        fs::create_directories(fs::path(root + each.second).parent_path());
        fs::copy_file(each.second, root + each.second, fs::copy_options::skip_existing);
    }
}

/// Skips the test case if it returns false.
inline bool has_bubblewrap() {
    if (shell("bwrap --ro-bind / / true") == 0) return true;
    covey_test::skip("bubblewrap is not installed, or may not create namespaces");
    return false;
}

/// Daemons with a key for secrets. Commands go to the one that was added last.
struct app_cluster : covey_test::state_cluster {
    app_cluster() { REQUIRE(covey_test::peerd({"keygen", files.file("secrets.key")}).wait() == 0); }

    /// Kills a daemon of that name first.
    void start(const std::string& name, const words& in_front = {}) {
        for (std::size_t i = 0; i < daemons.size(); ++i) {
            if (daemons[i].name == name) return state_cluster::start(i);
        }
        add({"--profile", "wan", "--secrets-key", files.file("secrets.key")}, "", in_front, name);
        daemons.back().in_front.clear();  // it is for the daemon alone
    }

    /// A command waits only seconds for a daemon's first answer, so it is repeated while its exit code says that none came.
    finished run(const std::string& command, const words& arguments = {}, const std::string& input = {}) const {
        constexpr int no_answer = 3;
        for (int attempts_left = 10;; --attempts_left) {
            covey_test::process child =
                begin(daemons.size() - 1, command, arguments, {{"XDG_CACHE_HOME=" + files.file("client"), "COVEY_PROFILE=wan"}});
            if (!input.empty()) child.send(input);
            child.close_input();
            const int code = child.wait(120s);
            if (code != no_answer || attempts_left == 0) return {code, child.out(), child.err()};
        }
    }

    /// Returns the output of a command that must succeed.
    std::string ok(const std::string& command, const words& arguments = {}, const std::string& input = {}) const {
        const finished result = run(command, arguments, input);
        CAPTURE(command, result.out, result.err);
        REQUIRE(result.code == 0);
        return result.out;
    }

    nlohmann::json list(const std::string& command, const words& arguments = {}) const {
        return nlohmann::json::parse(ok(command + " --json", arguments));
    }
};

}  // namespace covey_test_apps
