// Every collective against the serial model, on real peers and each transport. COVEY_SIM_SEED selects another seed.
#include "model.hpp"
#include "ranks.hpp"

#include <covey/group/detail/transport.hpp>
#include <covey/object/carrier.hpp>
#include <covey/object/detail/rdma_service.hpp>
#include <covey/task/timeout.hpp>

#include <call/support.hpp>
#include <support/bin_dir.hpp>

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <bit>
#include <cfenv>
#include <fstream>
#include <limits>
#include <numeric>
#include <thread>

namespace covey_test_group_model {

using namespace covey;
using covey_test_call::patience;
using namespace std::chrono_literals;

task<void> check_everything(cpu_group* g, layout how) {
    const detail::group_ops::transport& links = g->state()->links();
    const bool has_neighbour = links.hosts().neighbours(static_cast<std::uint32_t>(g->rank())).size() > 1;
    require((links.rings() != nullptr) == (how != layout::links && has_neighbour), "shared memory is used where it can be");
    require((links.hosts().hosts() > 1) == (how == layout::hosts && g->size() > 1), "addresses tell hosts apart");
    const std::uint64_t seed = hash_combine(chosen_seed(), g->size());
    for (const std::size_t bytes : usual_sizes) co_await check_all_kinds(g, bytes, seed);
    if (g->size() <= 3) co_await check_all_kinds(g, windowed_size, seed);
    co_await check_split(g, seed);
}

void check_1_to_9(layout how) {
    for (std::size_t n = 1; n <= 9; ++n) ranks(n, how).check([how](cpu_group* g) { return check_everything(g, how); });
}

TEST_CASE("collectives in shared memory match the serial model for 1 to 9 ranks", "[group][model]") { check_1_to_9(layout::memory); }
TEST_CASE("collectives over TCP match the serial model for 1 to 9 ranks", "[group][model]") { check_1_to_9(layout::links); }
TEST_CASE("collectives across hosts match the serial model for 1 to 9 ranks", "[group][model]") { check_1_to_9(layout::hosts); }

TEST_CASE("processes match the serial model before and after one is killed", "[group][model]") {
    const std::string program = covey_test::in_bin_dir("group_killed_rank");
    for (const char* links : {"memory", "network"}) {
        for (const int n : {2, 3, 5, 9}) {
            std::array<std::string, 4> words{program, links, std::to_string(n), std::to_string(chosen_seed())};
            INFO(words[0] << ' ' << words[1] << ' ' << words[2] << ' ' << words[3]);
            std::array<char*, 5> argv{words[0].data(), words[1].data(), words[2].data(), words[3].data(), nullptr};
            pid_t child = 0;
            REQUIRE(posix_spawn(&child, program.c_str(), nullptr, nullptr, argv.data(), environ) == 0);
            int status = -1;
            REQUIRE(waitpid(child, &status, 0) == child);
            CHECK(status == 0);
        }
    }
}

task<void> overlap(cpu_group* g) {
    random_source random(chosen_seed());
    for (int round = 0; round < 4; ++round) {
        std::vector<std::vector<std::uint32_t>> all;
        all.reserve(80);
        for (std::uint32_t i = 0; i < 80; ++i) all.emplace_back(random.chance(0.1) ? 400'001 : 1 + random.below(3000), i);
        std::vector<task<void>> sums;
        sums.reserve(all.size());
        for (auto& each : all) sums.push_back(g->all_reduce(each, sum));
        // The first is awaited last, and a receive sleeps throughout.
        task<void> first = std::move(sums.front());
        sums.erase(sums.begin());
        std::array<int, 1> token{};
        task<void> waiting = g->receive(token, (g->rank() + 1) % g->size());
        const auto rest = [](cpu_group* in, std::vector<task<void>> others, task<void> last) -> task<void> {
            co_await when_all(std::move(others));
            co_await std::move(last);
            const std::array<int, 1> done{1};
            co_await in->send(done, (in->rank() + in->size() - 1) % in->size());
        };
        co_await when_all(std::move(waiting), rest(g, std::move(sums), std::move(first)));
        for (std::uint32_t i = 0; i < all.size(); ++i)
            require(all[i] == std::vector<std::uint32_t>(all[i].size(), i * static_cast<std::uint32_t>(g->size())), "the sums are right");
    }
}

TEST_CASE("large and small operations overlap on several threads", "[group][model]") {
    ranks(3, GENERATE(layout::memory, layout::links, layout::hosts), 3).check(&overlap);
}

task<void> move_huge_elements(cpu_group* g) {
    using huge = std::array<std::uint8_t, 300'001>;  // larger than a ring and than a fragment
    std::vector<huge> all(9);
    for (huge& each : g->part(all)) each.fill(static_cast<std::uint8_t>(g->rank() + 1));
    co_await g->all_gather(all);
    for (std::size_t i = 0; i < all.size(); ++i) require(all[i].front() == i / 3 + 1 && all[i].back() == i / 3 + 1, "each part arrives");
}

TEST_CASE("elements may be larger than any fragment", "[group][model]") { ranks(3, layout::memory).check(&move_huge_elements); }

task<void> add_odd_reals(cpu_group* g) {
    const auto nan = std::bit_cast<float>(0x7fc00001U + static_cast<std::uint32_t>(g->rank()));
    const float tiny = std::numeric_limits<float>::denorm_min();
    const std::array<float, 5> mine{nan, g->rank() % 2 == 0 ? 0.0F : -0.0F, g->rank() == 1 ? nan : 1, tiny, g->rank() == 0 ? 1 : 1e-10F};
    for (int how = 0; how < 3; ++how) {
        std::array<float, 5> data = mine;
        if (g->rank() == 1) std::fesetround(FE_UPWARD);  // this peer has one worker
        task<void> reducing = how == 0 ? g->all_reduce(data, sum) : how == 1 ? g->all_reduce(data, minimum) : g->all_reduce(data, maximum);
        co_await std::move(reducing);
        std::fesetround(FE_TONEAREST);
        std::array<float, 5> first = data;
        co_await g->broadcast(first);
        using bits = std::array<std::uint32_t, 5>;
        require(std::bit_cast<bits>(first) == std::bit_cast<bits>(data), "all ranks have the same bits");
    }
}

TEST_CASE("NaNs, signed zeros and rounding modes do not make ranks disagree", "[group][model]") {
    ranks(GENERATE(2U, 3U, 4U), layout::memory).check(&add_odd_reals);
}

template <class T, class Reduction>
void check_kernel(Reduction how) {
    random_source random(chosen_seed());
    for (const std::size_t count : {1U, 15U, 16U, 17U, 1001U}) {
        std::vector<T> a(count), b(count), expected(count);
        for (std::size_t i = 0; i < count; ++i) {
            a[i] = static_cast<T>(static_cast<std::int64_t>(random.below(200)) - 100);
            b[i] = static_cast<T>(static_cast<std::int64_t>(random.below(200)) - (std::is_signed_v<T> ? 100 : 0));
            expected[i] = how(a[i], b[i]);
        }
        const detail::combination kernel =
            detail::builtin_combination(detail::operation_on<T, Reduction>(detail::collective::reduce, count));
        kernel.function(nullptr, std::as_writable_bytes(std::span(a)).data(), std::as_bytes(std::span(b)).data(), count * sizeof(T), false);
        CHECK(a == expected);
    }
}
template <class... T>
void check_kernels() {
    (..., (check_kernel<T>(sum), check_kernel<T>(product), check_kernel<T>(minimum), check_kernel<T>(maximum)));
}

TEST_CASE("the vectorized reductions equal the scalar ones", "[group][model]") {
    check_kernels<std::int8_t, std::uint8_t, std::int16_t, std::uint16_t, std::int32_t, std::uint32_t, std::int64_t, std::uint64_t, float,
                  double>();
}

// ---- mistakes

/// Rank 1 makes mistake number `which`; the others do it right.
task<void> make_mistake(cpu_group* g, int which) {
    const bool errs = g->rank() == 1;
    std::vector<float> small(8), large(100'000);
    std::vector<int> integers(8);
    std::vector<std::size_t> counts(g->size(), 2), other{3, 1, 2, 2};
    const std::span<float> two(small.data(), 2), three(small.data(), 3), in(large.data(), 8);
    task<void> call;
    switch (which) {
        case 0: call = errs ? g->all_reduce(large, sum) : g->all_reduce(small, sum); break;
        case 1: call = errs ? g->all_reduce(integers, sum) : g->all_reduce(small, sum); break;
        case 2: call = errs ? g->all_reduce(small, maximum) : g->all_reduce(small, sum); break;
        case 3: call = errs ? g->barrier() : g->all_reduce(small, sum); break;
        case 4: call = g->reduce(large, sum, errs ? 2 : 3); break;
        case 5: call = g->broadcast(small, errs ? 0 : 1); break;
        case 6: call = errs ? g->scan(small, sum) : g->gather(two, in); break;
        case 7: call = g->all_gather(errs ? two.first(1) : two, in, errs ? other : counts); break;
        case 8: call = g->gather(two, errs ? three : in, 1); break;
        case 9: call = errs ? g->all_to_all(small, small) : g->all_to_all(small, in); break;
        case 10: call = g->all_to_all(small, errs ? std::span(counts).first(3) : counts, in, counts); break;
        default: call = g->gather(errs ? three : two, in, counts); break;
    }
    co_await std::move(call);
    require(which == 11, "it succeeded");  // where only the root knows the counts, others may succeed
    co_await g->barrier();
}

TEST_CASE("every rank learns the cause of one rank's mistake", "[group][model]") {
    const std::array causes{"all_reduce of 100000 real numbers",
                            "all_reduce of 8 integers",
                            "(maximum)",
                            "barrier",
                            "to rank 2",
                            "from rank 0",
                            "scan of 8",
                            "with counts whose hash is",
                            "`all` has 3 elements, but must have 8",
                            "`out` and `in` overlap",
                            "`out` has 3 counts",
                            "rank 1 sends 3 elements, but rank 0 expects 2"};
    ranks four(4, GENERATE(layout::memory, layout::links, layout::hosts));
    for (std::size_t i = 0; i < causes.size(); ++i) {
        for (const std::string& each : four.run([i](cpu_group* g) { return make_mistake(g, static_cast<int>(i)); }))
            CHECK_THAT(each, Catch::Contains(causes[i]));
    }
}

task<void> send_too_much(cpu_group* g) {
    std::vector<int> data(g->rank() == 0 ? 100'000 : 10);
    task<void> call = g->rank() == 0 ? g->send(data, 1, 3) : g->receive(data, 0, 3);
    co_await std::move(call);
    co_await g->barrier();
}

TEST_CASE("a message of the wrong size or with too large a tag is refused", "[group][model]") {
    ranks two(2, GENERATE(layout::memory, layout::links));
    for (const std::string& each : two.run(&send_too_much))
        CHECK_THAT(each, Catch::Contains("a message of 100000") && Catch::Contains("of 10 "));
    const std::array<int, 1> data{};
    for (const std::string& each : two.run([&](cpu_group* g) { return g->send(data, 0, 65536); }))
        CHECK_THAT(each, Catch::Contains("use 0 to 65535"));
}

/// The memory is freed as soon as the operation has ended, which a sanitizer checks.
task<void> cancel_midway(cpu_group* g) {
    for (int i = 0; i < 10'000; ++i) {
        std::vector<float> data(1'000'000);
        co_await timeout(g->all_reduce(data, sum), g->rank() == 0 && i > 0 ? 500us : duration(patience));
    }
}

TEST_CASE("a large operation that is cancelled midway ends on all ranks", "[group][model]") {
    const std::vector<std::string> errors = ranks(3, GENERATE(layout::memory, layout::links), 2).run(&cancel_midway);
    CHECK_FALSE(errors[0].empty());
    CHECK_THAT(errors[1], Catch::Contains("was asked to stop"));
    CHECK_THAT(errors[2], Catch::Contains("was asked to stop"));
}

task<void> break_one_half(cpu_group* g) {
    cpu_group half = co_await g->split(static_cast<std::int64_t>(g->rank() % 2));
    if (g->rank() % 2 == 0) {
        try {
            std::vector<int> uneven(1 + half.rank());
            co_await half.all_reduce(uneven, sum);
        } catch (const error&) {
            // Checked below by the epoch.
        }
        if (half.state()->broken()) half = co_await half.again(patience);
    }
    require(half.size() == 2 && half.epoch() == 2 - g->rank() % 2, "only the broken half has a new epoch");
    co_await check_all_kinds(&half, 100, 1);
    co_await check_all_kinds(g, 100, 1);
}

TEST_CASE("a subgroup breaks and forms again by itself", "[group][model]") { ranks(4, layout::memory).check(&break_one_half); }

// ---- shared memory

std::size_t mapped_segments() {
    std::ifstream maps("/proc/self/maps");
    std::size_t count = 0;
    for (std::string line; std::getline(maps, line);) count += line.find("memfd:covey-group") != std::string::npos ? 1U : 0U;
    return count;
}

template <class Condition>
bool eventually(Condition is_met) {
    const auto end = std::chrono::steady_clock::now() + patience;
    while (!is_met() && std::chrono::steady_clock::now() < end) std::this_thread::sleep_for(1ms);
    return is_met();
}

task<void> look_at_segment(cpu_group* g) {
    co_await g->barrier();
    require(mapped_segments() == 2, "both ranks map the segment");
    require(g->state()->links().rings()->address().descriptor < 0, "no rank keeps a descriptor that could be opened");
    co_await g->barrier();
}

TEST_CASE("the segment cannot be opened once the group has formed, and ends with the group", "[group][model]") {
    ranks two(2, layout::memory);
    two.check(&look_at_segment);
    CHECK(eventually([] { return mapped_segments() == 0; }));
}

/// Rank 0 arrives only when it has seen that rank 1 sleeps.
task<void> arrive_late(cpu_group* g, std::atomic<detail::group_state*>* waiter) {
    if (g->rank() == 1) *waiter = g->state().get();
    while (g->rank() == 0 && (*waiter == nullptr || waiter->load()->links().box().sleepers() == 0)) co_await schedule_after(1ms);
    co_await check_all_kinds(g, 300'000, 1);
}

TEST_CASE("a rank that waits in shared memory goes to sleep and is woken", "[group][model]") {
    std::atomic<detail::group_state*> waiter{nullptr};
    ranks(2, layout::memory).check([&](cpu_group* g) { return arrive_late(g, &waiter); });
}

// ---- RDMA

/// Copies within this process. If told to, it fails every third time.
class copying_carrier final : public carrier {
public:
    std::atomic<bool> fails_to_share{false}, fails_to_read{false};
    std::atomic<int> attempts{0};

    std::string name() const override { return "copying"; }
    shared share(std::span<std::byte> memory) override {
        if (fails_to_share && ++attempts % 3 == 0) throw error(errc::out_of_memory, "no locked memory");
        const std::byte* const first = memory.data();
        std::vector<std::byte> where(sizeof first);
        std::memcpy(where.data(), static_cast<const void*>(&first), sizeof first);
        return {std::move(where), nullptr};
    }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void>) override {
        co_await schedule();
        if (fails_to_read && ++attempts % 3 == 0) throw error(errc::link_lost, "the card is down");
        const std::byte* from = nullptr;
        std::memcpy(static_cast<void*>(&from), where.data(), sizeof from);
        std::memcpy(to.data(), from, to.size());
    }
};

task<void> move_large(cpu_group* g) {
    co_await check_all_kinds(g, 300'000, chosen_seed());
    step beyond_window(*g, kind::broadcast, 11'000'000, chosen_seed());
    co_await beyond_window.run();
    const std::size_t next = (g->rank() + 1) % g->size(), previous = (g->rank() + g->size() - 1) % g->size();
    std::vector<std::size_t> message(1'400'000);
    std::iota(message.begin(), message.end(), g->rank());
    co_await g->send(message, next);
    co_await g->receive(message, previous);
    for (std::size_t i = 0; i < message.size(); ++i) require(message[i] == previous + i, "the message");
}

TEST_CASE("large payloads use the RDMA transport of objects, and the link where it fails", "[group][model]") {
    const std::string fault = GENERATE("", "share_failed", "read_failed");
    const auto by = std::make_shared<copying_carrier>();
    by->fails_to_share = fault == "share_failed";
    by->fails_to_read = fault == "read_failed";
    carrier::set(by);
    ranks three(3, layout::links);
    three.check(&move_large);
    carrier::set(nullptr);
    std::uint64_t bytes = 0;
    std::string reasons;
    for (std::size_t i = 0; i < 3; ++i) {
        const rdma_statistics counted = three[i].run(detail::tell_rdma_statistics());
        bytes += counted.bytes;
        for (const rdma_fallback& each : counted.fallbacks) reasons = each.reason;
    }
    CHECK(bytes > (fault.empty() ? 55'000'000U : 0U));
    CHECK(reasons == fault);
}

}  // namespace covey_test_group_model
