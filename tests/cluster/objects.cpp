// Objects of other processes: seen where they lie on this machine, brought over the network elsewhere, and what is left when somebody is killed.
#include <cluster/stores.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <fstream>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_cluster_objects {

using namespace covey;
using namespace covey_test_storage;
using namespace std::chrono_literals;

/// Of this process, in words.
std::size_t resident() {
    std::size_t all = 0, here = 0;
    std::ifstream("/proc/self/statm") >> all >> here;
    return here * 4096 / sizeof(std::uint64_t);
}

TEST_CASE("an object of another process is seen where it lies, and stays when that one is killed", "[object]") {
    storage all(1);
    constexpr std::size_t size = 64 * mib_of_words;
    all.call(all[0], fn<make>, size, 17u);
    const auto mine = all.call(all[0], fn<kept>);
    const std::size_t before = resident();
    const object_view<words> view = all.self().run(mine.get());
    CHECK(view->size() == size);
    CHECK(resident() - before < size / 16);  // sanitizers take some of their own meanwhile
    CHECK(all.self().run(check(mine)) == 17);

    all.call(all[0], fn<make>, mib_of_words, 18u);
    const auto not_seen = all.call(all[0], fn<kept>);
    all.of(0).signal(SIGKILL);
    CHECK(all.self().run(seed_or_failure(not_seen)) == static_cast<std::uint64_t>(errc::object_lost));
    CHECK(all.self().run(check(mine)) == 17);
}

TEST_CASE("an owner does not collect descriptors of readers that have ended", "[object]") {
    storage all(4);
    all.call(all[0], fn<make>, mib_of_words, 21u);
    const auto data = all.call(all[0], fn<kept>);
    for (std::size_t i = 1; i < 4; ++i) {
        CHECK(all.call(all[i], fn<check>, data) == 21);
        CHECK(all.comes_to(all[i], 0));
        all.of(i).signal(SIGKILL);
        REQUIRE(covey_test::all_gone({all.of(i).pid()}, 20s));
    }
    int watched = 0;
    for (const auto& each : std::filesystem::directory_iterator("/proc/" + std::to_string(all.of(0).pid()) + "/fd")) {
        std::error_code closed;
        watched += covey_test::has(std::filesystem::read_symlink(each, closed).string(), "pidfd");
    }
    CHECK(watched <= 1);
}

TEST_CASE("without shared memory an object comes in parts, also from who has read it", "[object]") {
    storage all(3, false);
    constexpr std::size_t size = 40 * mib_of_words + 12345;
    all.call(all[0], fn<make>, size, 19u);
    auto mine = all.call(all[0], fn<kept>);
    std::vector<task<std::uint64_t>> readers;
    readers.push_back(check(mine));
    for (std::size_t i = 1; i < 3; ++i) readers.push_back(remote(on(all[i], {.deadline = limit(60s)}), fn<check>, mine));
    CHECK(all.self().run(all_of(std::move(readers))) == std::vector<std::uint64_t>{19, 19, 19});

    all.call(all[0], fn<drop>);
    CHECK(all.self().run(check(mine)) == 19);
    mine.release();
    for (std::size_t i = 0; i < 3; ++i) CHECK(all.comes_to(all[i], 0));
}

TEST_CASE("an owner that is killed in the middle is an error that says so", "[object]") {
    const auto wait = GENERATE(0ms, 1ms, 4ms, 10ms, 30ms, 100ms);
    storage all(1, false);
    all.call(all[0], fn<make>, 64 * mib_of_words, 20u);
    const auto mine = all.call(all[0], fn<kept>);
    // From before the first question to after the last part.
    std::vector<task<std::uint64_t>> both;
    both.push_back(seed_or_failure(mine));
    both.push_back(kill_after(all.of(0), wait));
    const std::uint64_t seed = all.self().run(all_of(std::move(both))).front();
    CHECK((seed == 20 || seed == static_cast<std::uint64_t>(errc::object_lost)));
}

TEST_CASE("objects for which there is no memory lie on disk, and everybody can read them", "[object][busy]") {
    const bool shares_memory = GENERATE(true, false);
    constexpr std::uint64_t budget = std::uint64_t{64} << 20, count = 24;
    storage all(2, shares_memory, {"COVEY_OBJECT_MEMORY=" + std::to_string(budget)});
    all.call(all[0], fn<make_many>, 1u, count + 1, 16 * mib_of_words);
    {
        const auto objects = all.call(all[0], fn<many>);
        constexpr std::uint64_t sum = count * (count + 1) / 2;
        CHECK(all.self().run(check_many(objects)) == sum);  // this peer has mapped some of them then, or has copies
        CHECK(all.call(all[1], fn<check_many>, objects) == sum);
        CHECK(all.call(all[0], fn<check_many>, objects) == sum);
        const memory_in_use now = all.call(all[0], fn<used>);
        CHECK(now.in_store <= budget);
        CHECK(now.on_disk > 0);
    }
    all.call(all[0], fn<drop_many>);
    CHECK(all.comes_to(all[0], 0));
    CHECK(all.call(all[0], fn<used>).on_disk == 0);
}

TEST_CASE("where the disk is full as well, who asks for more is told so, and nobody else", "[object]") {
    constexpr std::uint64_t mib = std::uint64_t{1} << 20;
    storage all(1, true, {"COVEY_OBJECT_MEMORY=" + std::to_string(64 * mib), "COVEY_SPILL_MAX=" + std::to_string(40 * mib)});
    using Catch::Matchers::Contains;
    CHECK_THROWS_WITH(all.call(all[0], fn<make_many>, 1u, 20u, 16 * mib_of_words),
                      Contains("out of memory") && Contains("COVEY_SPILL_MAX"));
    auto objects = all.call(all[0], fn<many>);
    CHECK(objects.size() == 6);
    CHECK(all.self().run(check_many(objects)) == 21);
    objects.clear();
    all.call(all[0], fn<drop_many>);
    CHECK(all.comes_to(all[0], 0));
    all.call(all[0], fn<make_many>, 1u, 7u, 16 * mib_of_words);
    CHECK(all.call(all[0], fn<check_many>, all.call(all[0], fn<many>)) == 21);
}

}  // namespace covey_test_cluster_objects
