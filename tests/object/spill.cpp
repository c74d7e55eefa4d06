#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/spill.hpp>
#include <covey/sched/detail/side_pool.hpp>

#include <catch2/catch.hpp>

#include <fcntl.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <memory>
#include <random>
#include <shared_mutex>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_spill {

using namespace covey;
using namespace covey::detail;
namespace fs = std::filesystem;

constexpr std::size_t mib = std::size_t{1} << 20;

struct folder {
    folder() : path((fs::temp_directory_path() / "covey-test.XXXXXX").string()) {
        if (::mkdtemp(path.data()) == nullptr) throw std::runtime_error("no directory for a test");
    }
    ~folder() { fs::remove_all(path); }
    folder(const folder&) = delete;
    folder& operator=(const folder&) = delete;

    std::string path;
};

std::vector<std::byte> noise(std::size_t n) {
    std::mt19937_64 random(n);
    std::vector<std::byte> all(n);
    for (std::byte& each : all) each = static_cast<std::byte>(random());
    return all;
}

std::vector<std::byte> read_all(const spilled_bytes& from) {
    std::vector<std::byte> all(from.size());
    for (std::size_t i = 0; i < object_part::count(all.size()); ++i) from.read(i, all.data() + object_part::at(i, all.size()).first);
    return all;
}

errc outcome_of(const auto& f) {
    try {
        f();
    } catch (const error& e) {
        return static_cast<errc>(e.code().value());
    }
    return errc{};
}

/// The file of a disk in that directory, as this process has it open.
int open_file_in(const std::string& directory) {
    for (const auto& each : fs::directory_iterator("/proc/self/fd")) {
        std::error_code none;
        if (fs::read_symlink(each, none).string().starts_with(directory)) return std::stoi(each.path().filename());
    }
    throw std::runtime_error("no file in " + directory);
}

TEST_CASE("what is written to disk can be read again, and takes room as long as it is needed", "[object][spill]") {
    const folder in;
    const auto disk = std::make_shared<spill_disk>(in.path, 100 * mib);
    std::vector<std::vector<std::byte>> all;
    std::vector<std::shared_ptr<const spilled_bytes>> there;
    for (const std::size_t n : {std::size_t{1}, 31 * std::size_t{1001}, mib, 3 * mib + 17}) {
        all.push_back(noise(n));
        there.push_back(disk->write(all.back()));
    }
    CHECK(fs::is_empty(in.path));  // so nothing is left of it when this process is killed
    for (std::size_t i = 0; i < all.size(); ++i) CHECK(read_all(*there[i]) == all[i]);
    const std::shared_ptr<const std::byte> mapped = spilled_bytes::map(there.back());
    CHECK(std::equal(all.back().begin(), all.back().end(), mapped.get()));
    there.erase(there.begin() + 2);
    CHECK(disk->used() == 1 + 31 * 1001 + 3 * mib + 17);
    CHECK(read_all(*there.back()) == all.back());
    there.clear();
    CHECK(disk->used() == all.back().size());
    CHECK(std::equal(all.back().begin(), all.back().end(), mapped.get()));
}

TEST_CASE("disk space is returned by the side pool, not by the thread that frees an object", "[object][spill]") {
    static std::shared_mutex gate;
    struct blocker : side_request {
        blocker() noexcept : side_request(&pass, &pass) {}
        static void pass(side_request&) noexcept { const std::shared_lock lock(gate); }
    };
    static blocker blockers[side_pool::most_threads];

    const folder in;
    const auto disk = std::make_shared<spill_disk>(in.path, 100 * mib);
    const std::vector<std::byte> bytes = noise(100'000);
    std::vector<std::shared_ptr<const spilled_bytes>> all(40);
    for (auto& each : all) each = disk->write(bytes);
    const auto on_disk = [file = open_file_in(in.path)] {
        struct stat about{};
        ::fstat(file, &about);
        return static_cast<std::size_t>(about.st_blocks) * 512;
    };
    const auto kept = all[20];
    {
        const std::lock_guard closed(gate);
        for (blocker& each : blockers) side_pool::of_process().submit(each);
        all.clear();
        CHECK(on_disk() > 3 * mib);
    }
    for (int i = 0; i < 6000 && on_disk() >= mib; ++i) ::usleep(10'000);
    CHECK(on_disk() < mib);
    CHECK(read_all(*kept) == bytes);
}

TEST_CASE("a part that an object does not have is empty, whatever its number", "[object]") {
    constexpr std::size_t part = object_part::most_bytes;
    for (const std::size_t bytes : {std::size_t{0}, std::size_t{1}, part, 2 * part + 5}) {
        const std::size_t n = object_part::count(bytes);
        if (n != 0) CHECK(object_part::at(n - 1, bytes).bytes == (bytes - 1) % part + 1);
        for (const std::size_t beyond : {n, n + 1, std::size_t{1} << 44, SIZE_MAX}) {
            CHECK(object_part::at(beyond, bytes).first == bytes);
            CHECK(object_part::at(beyond, bytes).bytes == 0);
        }
    }
}

TEST_CASE("bytes that changed on disk are an error, not a value", "[object][spill]") {
    const folder in;
    const auto disk = std::make_shared<spill_disk>(in.path, 100 * mib);
    const auto there = disk->write(noise(2 * mib));
    const int file = open_file_in(in.path);
    std::byte one{};
    REQUIRE(::pread(file, &one, 1, mib + 5) == 1);
    one ^= std::byte{1};
    REQUIRE(::pwrite(file, &one, 1, mib + 5) == 1);
    std::vector<std::byte> to(mib);
    there->read(0, to.data());
    CHECK(outcome_of([&] { there->read(1, to.data()); }) == errc::object_lost);
}

TEST_CASE("a disk without room says so, and what is there stays", "[object][spill]") {
    const folder in;
    const auto disk = std::make_shared<spill_disk>(in.path, 5 * mib);
    const std::vector<std::byte> all = noise(3 * mib);
    const auto there = disk->write(all);
    CHECK(outcome_of([&] { disk->write(all); }) == errc::out_of_memory);
    CHECK(disk->used() == all.size());

    // The system lets no file grow beyond this, and says so in the middle of it.
    rlimit before{};
    REQUIRE(::getrlimit(RLIMIT_FSIZE, &before) == 0);
    const rlimit small{4 * mib, before.rlim_max};
    const auto handler = ::signal(SIGXFSZ, SIG_IGN);
    REQUIRE(::setrlimit(RLIMIT_FSIZE, &small) == 0);
    const errc outcome = outcome_of([&] { disk->write(noise(2 * mib)); });
    REQUIRE(::setrlimit(RLIMIT_FSIZE, &before) == 0);
    ::signal(SIGXFSZ, handler);
    CHECK(outcome == errc::out_of_memory);
    CHECK(disk->used() == all.size());
    CHECK(read_all(*there) == all);

    CHECK(outcome_of([&] { std::make_shared<spill_disk>(in.path + "/none", mib)->write(noise(5)); }) == errc::out_of_memory);
}

}  // namespace covey_test_spill
