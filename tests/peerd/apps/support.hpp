// Shared by the tests of bundles, schedules, secrets and apps.
#pragma once

#include <cluster/process.hpp>
#include <peerd/remote/libraries.hpp>
#include <support/skip.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <string>
#include <vector>

namespace covey_test_apps {

namespace fs = std::filesystem;
using namespace std::chrono_literals;
using Catch::Contains;
using covey_test::has;
using covey_test::read_file;
using covey_test::temporary_directory;
using words = std::vector<std::string>;

inline words operator+(words first, const words& second) {
    first.insert(first.end(), second.begin(), second.end());
    return first;
}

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

}  // namespace covey_test_apps
