// More objects than memory, than the stack has frames, and than are fetched at a time.
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/recipe.hpp>
#include <covey/object/wait.hpp>
#include <covey/sched/detail/cgroup.hpp>

#include <call/support.hpp>

#include <filesystem>
#include <fstream>
#include <sstream>

namespace covey_test_object_many {

using namespace covey;
using covey_test_call::group;
using state_ptr = std::shared_ptr<detail::object_state>;

constexpr std::size_t mib = std::size_t{1} << 20;

detail::objects& objects_of(peer& p) { return *detail::objects::of(service_of<call_service>(p)); }

TEST_CASE("a peer's memory is its share, capped by a control group of either version", "[object]") {
    std::string root = (std::filesystem::temp_directory_path() / "covey-test.XXXXXX").string();
    REQUIRE(::mkdtemp(root.data()) != nullptr);
    const bool is_v1 = GENERATE(false, true);
    const std::string job = root + (is_v1 ? "/memory/slurm/job" : "/slurm/job");
    std::filesystem::create_directories(job + "/step");
    std::ofstream(job + (is_v1 ? "/memory.limit_in_bytes" : "/memory.max")) << 512 * mib;
    std::istringstream groups(is_v1 ? "4:memory:/slurm/job/step" : "0::/slurm/job/step");
    const std::uint32_t granted = detail::cgroup_memory_mib(groups, root);
    std::filesystem::remove_all(root);
    CHECK(detail::peer_memory(0, granted) == 512 * mib);
    CHECK(detail::peer_memory(4096, granted) == 512 * mib);
    CHECK(detail::peer_memory(100, granted) == 100 * mib);
}

TEST_CASE("objects beyond half of the peer's memory share are spilled", "[object]") {
    const std::size_t backed_before = detail::store::of_process()->count().backed;
    peer_config config;
    config.memory_mib = 4;
    group peers(1, config);
    CHECK(detail::store::of_process()->count().budget == 2 * mib);
    std::vector<object<std::string>> all;
    for (char c = 'a'; c <= 'l'; ++c) all.push_back(peers[0].run(put(std::string(mib / 2, c))));
    CHECK(detail::store::of_process()->count().backed <= std::max(2 * mib, backed_before));
    CHECK(peers[0].run(all[1].get())->back() == 'b');
}

TEST_CASE("small objects beyond their share of the heap are spilled too", "[object]") {
    peer_config config;
    config.memory_mib = 16;
    group peers(1, config);
    const auto letter = [](std::size_t i) { return static_cast<char>('a' + i % 26); };
    std::vector<object<std::string>> all;
    while (all.size() < 1024) all.push_back(peers[0].run(put(std::string(mib / 32, letter(all.size())))));
    const auto is_spilled = [](const object<std::string>& each) { return each.state()->only_on_disk() != nullptr; };
    CHECK(std::count_if(all.begin(), all.end(), is_spilled) >= 512);
    for (std::size_t i = 0; i < all.size(); i += 31) CHECK(peers[0].run(all[i].get())->back() == letter(i));
}

/// Lineage that keeps its inputs alive, and whose recomputation takes the given time.
class slow_recipe final : public detail::recipe {
public:
    slow_recipe(const detail::inner_objects& inputs, duration time) : recipe(ingredients(byte_buffer(), inputs)), m_time(time) {}
    task<state_ptr> make() const override {
        co_await schedule_after(m_time);
        const object<int> made = co_await put(7);
        co_return made.state();
    }
    bool has_handles() const noexcept override { return false; }

private:
    duration m_time;
};

TEST_CASE("a long chain of nested handles and lineage is freed without recursion", "[object]") {
    constexpr std::size_t length = 20'000;
    group peers(1);
    detail::objects& table = objects_of(peers[0]);
    const detail::object_memory memory = detail::take_memory_blocking(1);
    std::uintptr_t frame_at_end = 0;
    detail::object_memory last = memory;
    last.keeper.reset(&frame_at_end, [](std::uintptr_t* to) { *to = reinterpret_cast<std::uintptr_t>(__builtin_frame_address(0)); });
    state_ptr head = table.add(std::make_shared<const detail::content>(std::move(last)));
    for (std::size_t i = 1; i < length; ++i) {
        const detail::inner_objects previous{head};
        head = table.add(std::make_shared<const detail::content>(memory, i % 2 == 0 ? previous : detail::inner_objects()));
        if (i % 2 != 0) head->set_made_by(std::make_shared<slow_recipe>(previous, duration::zero()));
    }
    CHECK(table.size() == length);
    head.reset();
    CHECK(table.size() == 0);
    CHECK(reinterpret_cast<std::uintptr_t>(__builtin_frame_address(0)) - frame_at_end < mib / 8);
}

TEST_CASE("wait_any finds the only available object, wherever it is in the list", "[object]") {
    const std::size_t available = GENERATE(0U, 128U, 299U);
    group peers(1);
    std::vector<object<int>> all;
    for (std::size_t i = 0; i < 300; ++i) {
        const detail::object_info about{{peers.id(0), 1000 + i}, sizeof(int), {}};
        const auto how = std::make_shared<slow_recipe>(detail::inner_objects(), std::chrono::hours(i == available ? 0 : 1));
        all.emplace_back(objects_of(peers[0]).revive(about, how));
    }
    CHECK(peers[0].run(wait_any(all)) == available);
    CHECK(all[available].is_here());
    for (const std::size_t n : {0U, 1U})
        CHECK(covey_test_call::outcome_of(peers[0], wait_any(std::vector<object<int>>(n))).code == errc::bad_argument);
}

}  // namespace covey_test_object_many
