#include <storage/support.hpp>
#include <support/skip.hpp>

#include <sys/stat.h>

#include <atomic>
#include <filesystem>
#include <thread>

namespace covey_test::storage::directory {

using Catch::Contains;
namespace fs = std::filesystem;

TEST_CASE("a directory meets the contract", "[storage]") {
    const temporary_directory folder;
    check_contract(folder.file("new/store"), 25);
}

TEST_CASE("opening and reading create nothing", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.file("./store//"));
    CHECK(blobs.location() == folder.file("store"));
    CHECK(list(blobs).empty());
    sync_wait(blobs.remove("a/b"));
    CHECK(fs::is_empty(folder.path()));
    CHECK(store::open("runs/1").location() == (fs::current_path() / "runs/1").string());
    CHECK(store::open("/").sub("a").location() == "/a");
}

TEST_CASE("removing the last key removes its folders but not the root", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.path());
    put(blobs, "a/b/c", "1");
    put(blobs, "a/d", "2");
    sync_wait(blobs.remove("a/b/c"));
    CHECK_FALSE(fs::exists(folder.file("a/b")));
    sync_wait(blobs.remove("a"));
    CHECK(get(blobs, "a/d") == "2");
    sync_wait(blobs.remove("a/d"));
    CHECK(fs::is_empty(folder.path()));
}

TEST_CASE("removing folders does not disturb concurrent writers", "[storage]") {
    const temporary_directory folder;
    const auto files = covey::storage::open_backend(folder.path());
    std::atomic<int> failures{0};
    const auto churn = [&](const std::string& key) {
        for (int round = 0; round < 150; ++round) {
            try {
                const auto mode = round % 2 == 0 ? covey::storage::write_mode::replace : covey::storage::write_mode::if_absent;
                if (!files->write(key, as_bytes_view("x"), {}, mode) || files->list(key) != keys{key}) ++failures;
                files->remove(key);
            } catch (const storage_error&) {
                ++failures;
            }
        }
    };
    std::thread first(churn, "a/b/c/1"), second(churn, "a/b/c/2"), third(churn, "a/b/3");
    for (std::thread* thread : {&first, &second, &third}) thread->join();
    CHECK(failures == 0);
    CHECK(fs::is_empty(folder.path()));
}

TEST_CASE("listing hides temporary files and removes stale ones", "[storage]") {
    const temporary_directory folder;
    const std::string fresh = folder.write("a/.covey-tmp-1", "partial"), stale = folder.write("b/c/.covey-tmp-2", "partial");
    fs::last_write_time(stale, fs::last_write_time(stale) - std::chrono::hours(2));
    CHECK(list(store::open(folder.path())).empty());
    CHECK(fs::exists(fresh));
    CHECK_FALSE(fs::exists(folder.file("b")));
}

TEST_CASE("a path cannot be both a key and a folder", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.path());
    put(blobs, "a/b", "kept");
    CHECK_THROWS_WITH(put(blobs, "a", "x"), Contains("both a key and a folder"));
    CHECK_THROWS_WITH(create(blobs, "a", "x"), Contains("both a key and a folder"));
    CHECK_THROWS_WITH(put(blobs, "a/b/c/d", "x"), Contains("both a key and a folder"));
    CHECK(get(blobs, "a/b") == "kept");
    fs::create_directory(folder.file("empty"));
    CHECK(create(blobs, "empty", "x"));
}

TEST_CASE("special files neither block nor loop", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.path());
    REQUIRE(::mkfifo(folder.file("pipe").c_str(), 0600) == 0);
    fs::create_directory_symlink(".", folder.file("loop"));
    CHECK(list(blobs) == keys{"pipe"});
    CHECK_THROWS_AS(get(blobs, "pipe"), covey::storage::corrupt);
}

TEST_CASE("a full disk is reported and keeps the old value", "[storage]") {
    const temporary_directory folder;
    const std::string script =
        R"(unshare -Urm sh -c 'mount -t tmpfs -o size=256k none "$0" && echo mounted yes && "$1" "$0" && ls -A "$0"')"
        R"( "$0" "$1" || echo mounted no)";
    process writer({"/bin/sh", "-c", script, folder.path(), program("storage_writer")});
    const auto patience = limit(std::chrono::seconds(60));
    if (writer.expect("mounted ", patience) != "yes") return skip("cannot mount a small file system in a user namespace");
    writer.send("create key old overwrite key get key");
    CHECK(writer.expect("result ", patience) == "true");
    CHECK_THAT(writer.expect("result ", patience), Contains("cannot write " + folder.file("key") + ": No space left on device"));
    CHECK(writer.expect("result ", patience) == "old");
    writer.close_input();
    CHECK(writer.wait(patience) == 0);
    CHECK_THAT(writer.out(), Catch::EndsWith("result old\nkey\n"));
}

TEST_CASE("a file that NFS keeps for a reader is not a key", "[storage]") {
    const temporary_directory folder;
    const store blobs = store::open(folder.path());
    put(blobs, ".nfs-notes", "value");
    folder.write(".nfs0000000000a1b2c300000001", "old value");
    CHECK(list(blobs) == keys{".nfs-notes"});
}

}  // namespace covey_test::storage::directory
