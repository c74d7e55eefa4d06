// Which differences between the libraries of two processes make them different builds.
#include <cluster/process.hpp>
#include <support/skip.hpp>

#include <covey/core/config.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include <dlfcn.h>
#include <sys/auxv.h>

namespace covey_test_cluster_loaded_code {

using namespace covey_test;
using namespace std::chrono_literals;
using words = std::vector<std::string>;

constexpr const char* linked_name = "libcluster_factor.so.1";

words subject() { return {program("cluster_loaded_code")}; }

/// Starts two peers with these variables and commands, and returns whether they count as one build.
bool share_work(const words& own_variables, words other_variables, words own = subject(), words other = subject()) {
    other_variables.emplace_back("COVEY_READY_FD=1");
    other.insert(other.end(), {"--covey-serve", "--covey-threads=1"});
    process serving(other, {other_variables});
    own.insert(own.end(), {"--covey-join", serving.expect(""), "--covey-threads=1"});
    process calling(own, {own_variables});
    REQUIRE(calling.wait(limit(30s)) == 0);
    REQUIRE(has(calling.out(), " of 2\n"));
    return has(calling.out(), "2 of 2\n");
}

std::string with_other_build_id(std::string bytes) {
    const std::string_view note{"\x03\0\0\0GNU\0", 8};
    if (const std::size_t at = bytes.find(note); at != std::string::npos) bytes[at + note.size()] ^= 1;
    return bytes;
}

/// Returns the library as the linker would write it for another value of its variable.
std::string rebuilt(std::string bytes) {
    const std::string_view text = "factor of this build: 2";
    bytes.at(bytes.find(text) + text.size() - 1) = '3';
    return with_other_build_id(std::move(bytes));
}

/// Returns the library with another SONAME, which must not be longer.
std::string named(std::string bytes, std::string name) {
    name.resize(std::string_view(linked_name).size());
    return bytes.replace(bytes.find(linked_name), name.size(), name);
}

std::string library(const std::string& kind) { return read_file(program(kind + "/" + linked_name)); }

/// A file in a folder of its own.
struct installed {
    installed(const std::string& name, const std::string& bytes) : path(folder.write(name, bytes)) {}
    std::string linked() const { return "LD_LIBRARY_PATH=" + folder.path(); }
    std::string opened() const { return "PLUGIN=" + path; }

    temporary_directory folder;
    std::string path;
};

TEST_CASE("a linked library with a versioned name is part of the build, wherever it is") {
    const std::string bytes = library(GENERATE("with_id", "without_id"));
    const installed original(linked_name, bytes), copy(linked_name, bytes), other(linked_name, rebuilt(bytes));
    CHECK(share_work({original.linked()}, {copy.linked()}));
    CHECK_FALSE(share_work({original.linked()}, {other.linked()}));
    CHECK(share_work({original.linked(), "COVEY_BUILD_TAG=v1"}, {other.linked(), "COVEY_BUILD_TAG=v1"}));
}

TEST_CASE("a library that is replaced after it was loaded does not count as the new file") {
    const std::string bytes = library(GENERATE("with_id", "without_id"));
    const installed loaded(linked_name, bytes), replacement(linked_name, rebuilt(bytes)), other(linked_name, rebuilt(bytes));
    CHECK_FALSE(share_work({other.linked()}, {loaded.linked(), "REPLACEMENT=" + replacement.path, "REPLACED=" + loaded.path}));
}

TEST_CASE("an executable without a build ID is recognized by its code, however it is started") {
    std::string bytes = read_file(subject().front());
    if (const std::size_t note = bytes.find(std::string_view("\x03\0\0\0GNU\0", 8)); note != std::string::npos) bytes[note] = 0;
    std::string changed = bytes;
    changed.at(changed.find("REPLACEMENT")) = 'r';
    const installed original("job", bytes), padded("job", bytes + "not loaded"), other("job", changed), replaced("job", bytes);
    for (const installed* const each : {&original, &padded, &other, &replaced})
        std::filesystem::permissions(each->path, std::filesystem::perms::owner_all);
    CHECK(share_work({}, {}, {original.path}, {padded.path}));
    CHECK_FALSE(share_work({}, {}, {original.path}, {other.path}));

    // The process's executable is then the loader.
    Dl_info loader{};
    REQUIRE(::dladdr(reinterpret_cast<void*>(::getauxval(AT_BASE)), &loader) != 0);  // NOLINT(performance-no-int-to-ptr)
    if (!COVEY_SANITIZED) {  // a sanitizer may start its process again, and expects the usual addresses
        CHECK(share_work({}, {}, {original.path}, {loader.dli_fname, padded.path}));
        CHECK_FALSE(share_work({}, {}, {loader.dli_fname, original.path}, {loader.dli_fname, other.path}));
    }

    CHECK(share_work({}, {"REPLACEMENT=" + other.path, "REPLACED=" + replaced.path}, {original.path}, {replaced.path}));
}

TEST_CASE("a library that is opened before the peer starts is part of the build, also with a system library's name") {
    const std::string name = GENERATE("plugin", "libutil.so.7", "libssl.so.9", "libcuda_ops.so.1");
    CAPTURE(name);
    const std::string bytes = named(library("with_id"), name);
    const installed original(name, bytes), copy(name, bytes), other(name, rebuilt(bytes));
    CHECK(share_work({original.opened()}, {copy.opened()}));
    CHECK_FALSE(share_work({original.opened()}, {other.opened()}));
}

TEST_CASE("a preloaded library is part of the build") {
    if (COVEY_SANITIZED) return skip("a sanitizer's runtime must be loaded first");
    const installed preloaded("libpatch.so.1", named(rebuilt(library("with_id")), "libpatch.so.1"));
    CHECK_FALSE(share_work({}, {"LD_PRELOAD=" + preloaded.path}));
    CHECK(share_work({"LD_PRELOAD=" + preloaded.path}, {"LD_PRELOAD=" + preloaded.path}));
}

TEST_CASE("hosts may differ in their C and C++ runtimes, OpenSSL and GPU driver") {
    const temporary_directory patched;
    int count = 0;
    std::ifstream maps("/proc/self/maps");
    for (std::string line; std::getline(maps, line);) {
        for (const std::string name : {"libc.so.6", "libm.so.6", "libstdc++.so.6", "libgcc_s.so.1", "libssl.so.3", "libcrypto.so.3"}) {
            if (!has(line, "/" + name) || std::filesystem::exists(patched.file(name))) continue;
            patched.write(name, with_other_build_id(read_file(line.substr(line.find('/')))));
            ++count;
        }
    }
    if (count == 0) return skip("this program is not linked to glibc");
    CHECK(share_work({}, {"LD_LIBRARY_PATH=" + patched.path()}));

    const std::string driver = named(library("with_id"), "libcuda.so.1");
    const installed older("libcuda.so.1", driver), newer("libcuda.so.1", rebuilt(driver));
    CHECK(share_work({older.opened()}, {newer.opened()}));
    CHECK(share_work({}, {newer.opened()}));
}

}  // namespace covey_test_cluster_loaded_code
