// What peerd keeps of programs that others have sent.
#include <cluster/process.hpp>
#include <peerd/bundles/program_store.hpp>

#include <catch2/catch.hpp>

#include <chrono>
#include <cstddef>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <optional>
#include <stdexcept>
#include <string>

#include <sys/stat.h>

namespace covey_test_cluster_program_store {  // so that test files can be compiled together

using covey_test::read_file;
using covey_test::temporary_directory;
using peerd::program_store;
namespace fs = std::filesystem;

namespace {

std::string hash_of(const std::string& text) {
    peerd::hasher h;
    h.add(text);
    return h.finish();
}

/// Gives its hash.
std::string add(program_store& store, const std::string& text) {
    const std::string hash = hash_of(text);
    program_store::arrival arriving = store.receive(hash, text.size());
    arriving.add(text.substr(0, text.size() / 2));
    arriving.add(text.substr(text.size() / 2));
    arriving.keep();
    return hash;
}

std::ptrdiff_t files_in(const std::string& directory) { return std::distance(fs::directory_iterator(directory), fs::directory_iterator()); }

}  // namespace

TEST_CASE("a program is kept under the hash of its bytes, for its owner alone") {
    temporary_directory files;
    const std::string directory = files.file("a/b/programs");
    program_store store(directory, 1000);
    CHECK(hash_of("abc") == "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad");
    CHECK_FALSE(store.find(hash_of("text")));
    const std::string hash = add(store, "text");
    const std::optional<std::string> path = store.find(hash);
    REQUIRE(path);
    CHECK(read_file(*path) == "text");
    CHECK(peerd::hash_of_file(*path) == hash);
    struct stat info{};
    REQUIRE(stat(path->c_str(), &info) == 0);
    CHECK((info.st_mode & 0777) == 0700);
    REQUIRE(stat(directory.c_str(), &info) == 0);
    CHECK((info.st_mode & 0777) == 0700);

    // Others see the same folder, and nobody believes what has changed there.
    program_store another(directory, 1000);
    CHECK(another.find(hash));
    std::ofstream(*path, std::ios::app) << "more";
    CHECK_FALSE(store.find(hash));
    CHECK(files_in(directory) == 0);
}

TEST_CASE("a program that is not what was announced leaves nothing behind") {
    temporary_directory files;
    const std::string directory = files.file("programs");
    program_store store(directory, 1000);
    {
        program_store::arrival other = store.receive(hash_of("text"), 4);
        other.add("test");
        CHECK_THROWS_AS(other.keep(), std::runtime_error);
        program_store::arrival half = store.receive(hash_of("text"), 4);
        half.add("te");
        CHECK_THROWS_AS(half.keep(), std::runtime_error);
        program_store::arrival longer = store.receive(hash_of("text"), 4);
        CHECK_THROWS_AS(longer.add("text and more"), std::runtime_error);
        program_store::arrival given_up = store.receive(hash_of("text"), 4);
        given_up.add("text");
        CHECK(files_in(directory) == 4);
    }
    CHECK(files_in(directory) == 0);
    CHECK_THROWS_AS(store.receive("../../bin/sh", 4), std::runtime_error);
    CHECK_THROWS_AS(store.find("../../bin/sh"), std::runtime_error);
}

TEST_CASE("programs have their bound: those that were not used for longest go first") {
    temporary_directory files;
    const std::string directory = files.file("programs");
    program_store store(directory, 1000);
    const std::string a = add(store, std::string(400, 'a')), b = add(store, std::string(400, 'b'));
    const auto now = fs::file_time_type::clock::now();
    fs::last_write_time(directory + "/" + a, now - std::chrono::hours(3));
    fs::last_write_time(directory + "/" + b, now - std::chrono::hours(2));
    CHECK(store.find(a));
    const std::string c = add(store, std::string(400, 'c'));
    CHECK(store.find(a));
    CHECK_FALSE(store.find(b));
    CHECK(store.find(c));
    CHECK_THROWS_AS(store.receive(hash_of("d"), 1001), std::runtime_error);
    CHECK(store.find(c));

    // What a killed process has begun goes as well, after a while.
    std::ofstream(directory + "/old.part") << "half";
    std::ofstream(directory + "/new.part") << "half";
    fs::last_write_time(directory + "/old.part", now - std::chrono::hours(2));
    add(store, "small");
    CHECK_FALSE(fs::exists(directory + "/old.part"));
    CHECK(fs::exists(directory + "/new.part"));
}

TEST_CASE("programs are not kept where others may write") {
    temporary_directory files;
    REQUIRE(mkdir(files.file("open").c_str(), 0700) == 0);
    REQUIRE(chmod(files.file("open").c_str(), 0770) == 0);
    CHECK_THROWS_AS(program_store(files.file("open"), 1000), std::runtime_error);
    files.write("file", "text");
    CHECK_THROWS_AS(program_store(files.file("file"), 1000), std::runtime_error);
}

}  // namespace covey_test_cluster_program_store
