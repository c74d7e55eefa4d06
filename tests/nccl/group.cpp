#include "fake_nccl.hpp"

#include <covey/nccl/group.hpp>

#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>
#include <covey/util/cgroup.hpp>

#include <call/support.hpp>
#include <gpu/support.hpp>

#include <atomic>
#include <latch>
#include <numeric>
#include <string>
#include <thread>
#include <vector>

#include <sys/mman.h>

namespace covey_test_nccl {

using namespace covey;
using covey_test_call::outcome;
using covey_test_call::outcome_of;
using covey_test_call::patience;
using covey_test_gpu::devices;
using namespace std::chrono_literals;

/// Nothing is left of groups either.
class connected_devices : devices {
public:
    explicit connected_devices(int count) : devices(count) {}
    ~connected_devices() {
        const auto end = std::chrono::steady_clock::now() + 20s;
        while (fake_nccl::living() != 0 && std::chrono::steady_clock::now() < end) std::this_thread::yield();
        CHECK(fake_nccl::living() == 0);
    }
};

/// `f(group)` on each peer, with a device for each.
template <class F>
std::vector<outcome> each(covey_test_call::group& peers, std::size_t ranks, gpu::group_options options, F f) {
    std::vector<outcome> ended(ranks);
    std::vector<std::thread> threads;
    for (std::size_t i = 0; i < ranks; ++i) {
        options.on = {static_cast<int>(i)};
        threads.emplace_back([&, i, options] {
            ended[i] = outcome_of(peers[i], [](std::size_t n, gpu::group_options o, F run) -> task<void> {
                gpu::group g = co_await gpu::group::join("gpus", n, o);
                co_await run(std::move(g));
            }(ranks, options, f));
        });
    }
    for (std::thread& t : threads) t.join();
    return ended;
}
void check_all_ended(const std::vector<outcome>& all) {
    for (const outcome& o : all) {
        INFO(o.text);
        CHECK(o.ended);
    }
}

template <class T>
task<gpu::buffer<T>> on_device(const gpu::stream& s, std::vector<T> from) {
    gpu::buffer<T> b = co_await s.allocate<T>(from.size());
    s.copy(b, from);
    co_return b;
}
template <class T>
task<std::vector<T>> on_host(const gpu::stream& s, const gpu::buffer<T>& from) {
    std::vector<T> to(from.size());
    co_await s.copy(to, from);
    co_return to;
}
void require(bool holds, const char* what) {
    if (!holds) throw std::runtime_error(what);
}

TEST_CASE("devices reduce, gather, broadcast and send", "[nccl]") {
    const connected_devices d(3);
    covey_test_call::group peers(3);
    const std::size_t count = GENERATE(std::size_t{9}, std::size_t{10});  // in equal parts, and in others
    const bool are_compared = GENERATE(false, true);
    check_all_ended(each(peers, 3, {.on = {}, .are_compared = are_compared}, [count](gpu::group g) -> task<void> {
        const gpu::stream s(g.on());
        const int rank = static_cast<int>(g.rank());
        const auto sums = co_await on_device(s, std::vector<float>(count, static_cast<float>(rank + 1)));
        co_await g.all_reduce(sums, gpu::sum);
        require(co_await on_host(s, sums) == std::vector<float>(count, 6), "all have the sum");

        const auto most = co_await on_device(s, std::vector<int>(count, rank));
        co_await g.reduce_scatter(most, gpu::maximum);
        std::vector<int> part(g.part(most).size);
        co_await s.copy(part, g.part(most));
        require(part == std::vector<int>(part.size(), 2), "each has its part of the maximum");

        s.fill(g.part(most), rank * 10);
        s.wait_for(s);
        co_await s.idle();  // views tell nobody whose they are
        co_await g.all_gather(most);
        const std::vector<int> all = co_await on_host(s, most);
        for (std::size_t i = 0; i < 3; ++i) {
            const auto share = covey::detail::share_of(count, i, 3);
            for (std::size_t k = 0; k < share.count; ++k) require(all[share.first + k] == static_cast<int>(i) * 10, "all have all parts");
        }

        const auto from_one = co_await on_device(s, std::vector<double>(count, rank == 1 ? 4.5 : 0));
        co_await g.broadcast(from_one, 1);
        require(co_await on_host(s, from_one) == std::vector<double>(count, 4.5), "all have what rank 1 had");

        const auto mine = co_await on_device(s, std::vector<int>(count, rank)), theirs = co_await on_device(s, std::vector<int>(count, -1));
        co_await g.batch([&](gpu::batch& b) {
            b.send(mine, (g.rank() + 1) % 3);
            b.receive(theirs, (g.rank() + 2) % 3);
        });
        require(co_await on_host(s, theirs) == std::vector<int>(count, (rank + 2) % 3), "each has what the one before sent");
    }));
}

TEST_CASE("many operations are under way, in the order of their streams", "[nccl]") {
    const connected_devices d(2);
    covey_test_call::group peers(2, {}, 2);
    check_all_ended(each(peers, 2, {}, [](gpu::group g) -> task<void> {
        const gpu::stream s(g.on());
        const gpu::buffer<float> b = s.allocate<float>(1000);
        s.fill(b, 1.0f);
        for (int i = 0; i < 60; ++i) {
            co_await g.all_reduce(b, gpu::sum);
            s.launch(&covey_test_gpu::scale, 1, 1000, 0.5f, b, 1000);
        }
        require(co_await on_host(s, b) == std::vector<float>(1000, 1), "each step came after the one before");
    }));
}

TEST_CASE("when a peer dies the devices of the others leave off, and go on in the next epoch", "[nccl]") {
    const connected_devices d(3);
    covey_test_call::group peers(3);
    std::latch all_joined(3);
    std::thread death([&] {
        all_joined.wait();
        peers[2].close();
    });
    const auto ended = each(peers, 3, {}, [&](gpu::group g) -> task<void> {
        all_joined.count_down();
        const gpu::stream s(g.on());
        const gpu::buffer<int> b = s.allocate<int>(100);
        try {
            for (;;) co_await g.all_reduce(b, gpu::sum);
        } catch (const error& e) {
            if (e.code() != errc::group_broken) throw;
        }
        g = co_await g.again();
        require(g.size() == 2 && g.host().epoch() == 2, "two go on");
        s.fill(b, 7);
        co_await g.all_reduce(b, gpu::sum);
        require(co_await on_host(s, b) == std::vector<int>(100, 14), "they have their sum");
    });
    death.join();
    for (std::size_t i = 0; i < 2; ++i) {
        INFO(ended[i].text);
        CHECK(ended[i].ended);
    }
    CHECK(!ended[2].ended);
}

TEST_CASE("an operation that is stopped ends the group of devices for all", "[nccl]") {
    const connected_devices d(2);
    covey_test_call::group peers(2);
    const auto ended = each(peers, 2, {}, [](gpu::group g) -> task<void> {
        const gpu::stream s(g.on());
        const gpu::buffer<int> b = s.allocate<int>(100);
        if (g.rank() == 0) co_await timeout(g.all_reduce(b, gpu::sum), 50ms);  // the other one does not come
        co_await g.receive(b, 1 - g.rank());
    });
    int timed_out = 0, broken = 0;
    for (const outcome& o : ended) {
        INFO(o.text);
        timed_out += o.code == errc::timed_out;
        broken += o.code == errc::group_broken;
    }
    CHECK(timed_out == 1);
    CHECK(broken == 1);
}

TEST_CASE("ranks that are at different operations are told so where they compare", "[nccl]") {
    const connected_devices d(2);
    covey_test_call::group peers(2);
    const auto ended = each(peers, 2, {.on = {}, .are_compared = true}, [](gpu::group g) -> task<void> {
        const gpu::stream s(g.on());
        const gpu::buffer<int> b = s.allocate<int>(10 * (g.rank() + 1));
        co_await g.all_reduce(b, gpu::sum);
    });
    for (const outcome& o : ended) {
        INFO(o.text);
        CHECK((o.code == errc::group_broken || o.code == errc::bad_argument));
        CHECK_THAT(o.text, Catch::Contains("all_reduce of 10 ") && Catch::Contains("all_reduce of 20 "));
    }
}

TEST_CASE("devices that do not connect are given up", "[nccl]") {
    const connected_devices d(2);
    covey_test_call::group peers(2);
    const auto nothing = [](gpu::group) -> task<void> { co_return; };
    SECTION("for it takes too long") {
        fake_nccl::set_connects(false);
        for (const outcome& o : each(peers, 2, {.on = {}, .limit = 2s}, nothing)) {
            INFO(o.text);
            CHECK((o.code == errc::timed_out || o.code == errc::group_broken));
        }
        fake_nccl::set_connects(true);
    }
    SECTION("for NCCL says that something is wrong") {
        fake_nccl::set_error(2);  // ncclSystemError
        for (const outcome& o : each(peers, 2, {}, nothing)) {
            INFO(o.text);
            CHECK((o.code == errc::gpu_failed || o.code == errc::group_broken));
            CHECK_THAT(o.text, Catch::Contains("NCCL: what went wrong"));
        }
        fake_nccl::set_error(0);
    }
}

TEST_CASE("an abort that hangs holds up the others no longer than they said", "[nccl]") {
    gpu::set_patience(50ms);
    {
        const connected_devices d(2);
        covey_test_call::group peers(2);
        fake_nccl::set_aborts(false);
        const auto ended = each(peers, 2, {}, [](gpu::group g) -> task<void> {
            const gpu::stream s(g.on());
            const gpu::buffer<int> b = s.allocate<int>(100);
            if (g.rank() == 0) co_await timeout(g.all_reduce(b, gpu::sum), 50ms);
            co_await g.receive(b, 1 - g.rank());
        });
        for (const outcome& o : ended) CHECK(!o.ended);
        fake_nccl::set_aborts(true);
    }
    gpu::set_patience(10s);
}

task<void> until_reaches(std::size_t (*counter)(), std::size_t n) {
    while (counter() < n) co_await schedule_after(1ms);
}
task<void> stop_when(task<void> operation, task<void> condition) { co_await when_any(std::move(operation), std::move(condition)); }
task<bool> breaks(task<void> operation) {
    try {
        co_await std::move(operation);
    } catch (const error& e) {
        co_return e.code() == errc::group_broken;
    }
    co_return false;
}

TEST_CASE("a collective fails when another one aborts the communicator", "[nccl]") {
    const connected_devices d(2);
    covey_test_call::group peers(2);
    const std::size_t before = fake_nccl::launched();
    event done;
    bool has_failed = false;
    check_all_ended(each(peers, 2, {}, [&](gpu::group g) -> task<void> {
        if (g.rank() == 1) co_return co_await done.wait();  // joins neither operation
        const gpu::stream s(g.on());
        const gpu::buffer<int> a = s.allocate<int>(100), b = s.allocate<int>(100);
        task<bool> first = breaks(g.all_reduce(a, gpu::sum));
        task<void> second = stop_when(g.all_reduce(b, gpu::sum), until_reaches(fake_nccl::launched, before + 2));
        const auto both = co_await when_all(std::move(first), std::move(second));
        has_failed = std::get<0>(both);
        done.set();
    }));
    CHECK(has_failed);
}

TEST_CASE("a collective that is stopped during its launch ends after the launch", "[nccl]") {
    const connected_devices d(1);
    covey_test_call::group peers(1);
    const std::size_t accepted = fake_nccl::accepted(), launched = fake_nccl::launched();
    fake_nccl::set_launches(false);
    const auto launch_later = [&]() -> task<void> {
        co_await until_reaches(fake_nccl::accepted, accepted + 1);
        co_await schedule_after(50ms);
        fake_nccl::set_launches(true);
    };
    std::size_t launched_at_end = 0;
    const auto reduce = [&](gpu::group g) -> task<void> {
        const gpu::stream s(g.on());
        const gpu::buffer<int> b = s.allocate<int>(100);
        co_await stop_when(g.all_reduce(b, gpu::sum), until_reaches(fake_nccl::accepted, accepted + 1));
        launched_at_end = fake_nccl::launched();
    };
    check_all_ended(each(peers, 1, {}, [&](gpu::group g) -> task<void> { co_await when_all(reduce(std::move(g)), launch_later()); }));
    CHECK(launched_at_end == launched + 1);
}

TEST_CASE("buffers stay allocated while an abort hangs, and are freed after it", "[nccl]") {
    const bool has_launched = GENERATE(false, true), is_view = GENERATE(false, true), is_in_arena = GENERATE(false, true);
    CAPTURE(has_launched, is_view, is_in_arena);
    const connected_devices d(2);  // checks at its end that all memory is freed
    covey_test_call::group peers(2);
    const auto progress = has_launched ? fake_nccl::launched : fake_nccl::accepted;
    const std::size_t before = progress();
    gpu::set_patience(20ms);
    fake_nccl::set_launches(has_launched);
    fake_nccl::set_aborts(false);
    event done;
    std::size_t blocks = 0;
    check_all_ended(each(peers, 2, {}, [&](gpu::group g) -> task<void> {
        if (g.rank() == 1) co_return co_await done.wait();
        const gpu::stream other(g.on());
        {
            const gpu::stream s(g.on());
            const gpu::buffer<int> unrelated = other.allocate<int>(100);
            const gpu::buffer<int> b = is_in_arena ? s.allocate<int>(100, gpu::arena(1024, g.on())) : s.allocate<int>(100);
            task<void> reducing = is_view ? g.all_reduce(b.part(50, 50), gpu::sum) : g.all_reduce(b, gpu::sum);
            co_await stop_when(std::move(reducing), until_reaches(progress, before + 1));
        }
        co_await other.idle();
        co_await schedule_after(30ms);  // time for a premature free
        blocks = fake_cuda::living().device_blocks;
        done.set();
    }));
    CHECK(blocks == 1);
    fake_nccl::set_launches(true);
    fake_nccl::set_aborts(true);
    gpu::set_patience(10s);
}

TEST_CASE("the owner of a view lives while an abort hangs, and ends after it", "[nccl]") {
    const bool has_launched = GENERATE(false, true);
    const connected_devices d(2);
    covey_test_call::group peers(2);
    const auto progress = has_launched ? fake_nccl::launched : fake_nccl::accepted;
    const std::size_t before = progress();
    gpu::set_patience(20ms);
    fake_nccl::set_launches(has_launched);
    fake_nccl::set_aborts(false);
    event done;
    std::weak_ptr<void> watched;
    check_all_ended(each(peers, 2, {}, [&](gpu::group g) -> task<void> {
        if (g.rank() == 1) co_return co_await done.wait();
        void* memory = nullptr;
        gpu::check(cudaMalloc(&memory, 400), "allocating");
        const std::shared_ptr<void> owner(memory, [](void* block) { static_cast<void>(cudaFreeAsync(block, nullptr)); });
        watched = owner;
        task<void> reducing = g.batch([&](gpu::batch& b) {
            b.all_reduce(gpu::view<int>{static_cast<int*>(memory), 100, g.on()}, gpu::sum);
            b.keep(owner);
        });
        co_await stop_when(std::move(reducing), until_reaches(progress, before + 1));
        done.set();
    }));
    CHECK(!watched.expired());
    fake_nccl::set_launches(true);
    fake_nccl::set_aborts(true);
    gpu::set_patience(10s);  // `d` checks at its end that the memory is freed
}

TEST_CASE("a connection that NCCL cannot make or keep is reported as such", "[nccl]") {
    const bool is_connected = GENERATE(false, true);
    const connected_devices d(1);
    covey_test_call::group peers(1);
    if (!is_connected) fake_nccl::set_error(ncclRemoteError);
    const outcome ended = each(peers, 1, {}, [](gpu::group g) -> task<void> {
        const gpu::stream s(g.on());
        const gpu::buffer<int> b = s.allocate<int>(100);
        fake_nccl::set_error(ncclRemoteError);
        co_await g.all_reduce(b, gpu::sum);
    })[0];
    fake_nccl::set_error(0);
    CHECK(ended.code == (is_connected ? errc::group_broken : errc::gpu_failed));
    CHECK_THAT(ended.text, Catch::Contains("the last error; the connection to another rank failed") && !Catch::Contains("aborted"));
}

// Source: NCCL's user guide, "Environment Variables".
TEST_CASE("a group warns if NCCL_COMM_BLOCKING overrides its configuration", "[nccl]") {
    const bool blocks = GENERATE(true, false);
    ::setenv("NCCL_COMM_BLOCKING", blocks ? "1" : "0", 1);
    const detail::descriptor log(::memfd_create("log", MFD_CLOEXEC)), errors(::dup(STDERR_FILENO));
    ::dup2(log.get(), STDERR_FILENO);
    {
        const connected_devices d(1);
        covey_test_call::group peers(1);
        check_all_ended(each(peers, 1, {}, [](gpu::group) -> task<void> { co_return; }));
    }
    ::dup2(errors.get(), STDERR_FILENO);
    ::unsetenv("NCCL_COMM_BLOCKING");
    const std::string text = util::read_kernel_file("/proc/self/fd/" + std::to_string(log.get()));
    CHECK((text.find("NCCL_COMM_BLOCKING=1") != std::string::npos) == blocks);
}

TEST_CASE("NCCL before 2.27 is refused", "[nccl]") {
    const connected_devices d(1);
    covey_test_call::group peers(1);
    fake_nccl::set_version(22606);
    const outcome joined = each(peers, 1, {}, [](gpu::group) -> task<void> { co_return; })[0];
    fake_nccl::set_version(22800);
    CHECK(joined.code == errc::gpu_failed);
    CHECK_THAT(joined.text, Catch::Contains("NCCL 2.26") && Catch::Contains("install NCCL 2.27"));
}

}  // namespace covey_test_nccl
