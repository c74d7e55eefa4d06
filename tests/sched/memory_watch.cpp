// Memory that others write to while workers look at it, sleep, and compute.
#include <covey/sched/detail/pool_context.hpp>
#include <covey/sched/memory_watch.hpp>
#include <covey/sched/pool.hpp>
#include <covey/task/deque.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/work.hpp>

#include <task/support.hpp>

#include <asio/io_context.hpp>
#include <asio/post.hpp>

#include <array>
#include <atomic>
#include <memory>
#include <thread>
#include <vector>

namespace covey_test_sched_memory_watch {

using namespace covey;
using namespace std::chrono_literals;
using covey_test::repeats;
using covey_test::wait_until;

namespace {

/// Another process's words, and what handles them here.
struct source : memory_handler {
    explicit source(pool& on) : threads(on), place(on.reserve_memory()) {
        REQUIRE(place != nullptr);
        on.add_io();
        on.watch_memory(*place, {&written, &nobody_looks}, 0, *this);
    }
    virtual ~source() = default;
    /// As another process does.
    void write() {
        written.fetch_add(1);
        full_fence();
        if (nobody_looks.load() != 0 && nobody_looks.exchange(0) != 0) {
            ++rung;
            asio::post(threads.io(), [] {});
        }
    }
    /// Before it may go, `ended` must be true.
    void end() {
        ending = true;
        threads.call_memory(*place);
    }
    std::optional<std::uint64_t> on_memory() noexcept override {
        if (inside.exchange(true)) ++wrong;
        const bool is_last = ending;
        const std::uint64_t now = written.load();
        if (now < seen) ++wrong;
        if (now != seen) on_change();
        seen = now;
        inside = false;
        if (!is_last) return now;
        threads.remove_io();
        ended = true;
        return std::nullopt;
    }
    virtual void on_change() noexcept {}

    pool& threads;
    memory_watch* const place;
    std::atomic<std::uint64_t> written{0};
    std::atomic<std::uint32_t> nobody_looks{0};
    std::atomic<std::uint64_t> seen{0};
    std::atomic<std::size_t> rung{0};
    std::atomic<int> wrong{0};
    std::atomic<bool> inside{false};
    std::atomic<bool> ending{false};
    std::atomic<bool> ended{false};
};

/// Runs where it is posted.
struct note final : work_item {
    explicit note(std::atomic<std::size_t>& counts) : work_item(&run), count(counts) {}
    static void run(work_item* self) { ++static_cast<note*>(self)->count; }
    std::atomic<std::size_t>& count;
};

/// Asks for something urgent with each change.
struct urgent_source final : source {
    explicit urgent_source(pool& on) : source(on), urgent(answers) {}
    void on_change() noexcept override { threads.post_first(urgent.handle()); }
    std::atomic<std::size_t> answers{0};
    note urgent;
};

void compute(std::chrono::microseconds duration) {
    const auto until = std::chrono::steady_clock::now() + duration;
    while (std::chrono::steady_clock::now() < until) {}
}

/// Pieces of 100 us, one after the other. Whichever finds that all was answered asks again; `late` counts those that find that it was not, though
/// another piece has asked.
task<void> computes_and_asks(urgent_source& from, std::size_t& late, std::size_t pieces) {
    for (std::size_t i = 0; i < pieces; ++i) {
        if (from.answers == from.written) {
            ++from.written;
        } else {
            ++late;
        }
        compute(100us);
        co_await schedule();
    }
}

/// Pieces of 100 us again, and `late` counts those that begin before what was put off has run. Each comes from the common queue, whose
/// work the worker times. The start of a join's child comes from the worker's own queue, which goes first by design.
task<void> computes(const note& put_off, const std::size_t& times, std::size_t& late, std::size_t pieces) {
    for (std::size_t i = 0; i < pieces; ++i) {
        co_await schedule();
        if (put_off.count != times) ++late;
        compute(100us);
    }
}
task<void> puts_off(pool& on, note& what, std::size_t& times, std::size_t most) {
    compute(100us);
    for (std::size_t i = 0; i < most; ++i) {
        co_await schedule();
        if (on.post_after(what.handle())) ++times;
    }
}

/// Keeps a worker busy for 20 us at a time.
task<void> computes_and_sleeps() {
    for (std::size_t i = 0; i < repeats(500, 50); ++i) {
        compute(20us);
        co_await schedule_after(50us);
    }
}

}  // namespace

TEST_CASE("whatever is written to watched memory is handled, whether workers look, sleep or compute", "[sched]") {
    const unsigned workers = GENERATE(1u, 2u, 3u);
    CAPTURE(workers);
    pool threads({.threads = workers});
    std::vector<std::unique_ptr<source>> all;
    for (int i = 0; i < 3; ++i) all.push_back(std::make_unique<source>(threads));
    std::atomic<std::size_t> late{0};
    std::vector<std::thread> others;
    for (const auto& s : all) {
        others.emplace_back([&late, &s = *s] {
            for (std::size_t i = 1; i <= repeats(3000, 300); ++i) {
                s.write();
                if (!wait_until([&] { return s.seen == i; })) ++late;
                // So that now and then they have gone to sleep, or are about to.
                if (i % 16 == 0) std::this_thread::sleep_for(std::chrono::microseconds(i % 128));
            }
        });
    }
    sync_wait(threads, computes_and_sleeps());
    for (std::thread& t : others) t.join();
    CHECK(late == 0);
    for (const auto& s : all) {
        CHECK(s->wrong == 0);
        s->end();
    }
    for (const auto& s : all) CHECK(wait_until([&s] { return s->ended.load(); }));
}

TEST_CASE("a worker that computes answers what is urgent in memory before it goes on", "[sched]") {
    pool threads({.threads = 1});
    urgent_source from(threads);
    std::size_t late = 0;
    std::vector<task<void>> all;
    for (int i = 0; i < 4; ++i) all.push_back(computes_and_asks(from, late, repeats(100, 20)));
    sync_wait(threads, when_all(std::move(all)));
    CHECK(late == 0);
    CHECK(wait_until([&] { return from.answers == from.written; }));
    from.end();
    CHECK(wait_until([&] { return from.ended.load(); }));
}

TEST_CASE("what a worker puts off does not wait for the next long piece of work", "[sched]") {
    pool threads({.threads = 1});
    std::atomic<std::size_t> ran{0};
    note put_off(ran);
    std::size_t times = 0, late = 0;
    constexpr std::size_t n = repeats(300, 50);
    sync_wait(threads, when_all(puts_off(threads, put_off, times, n), computes(put_off, times, late, n)));
    CHECK(times > 0);
    CHECK(late == 0);
}

TEST_CASE("who sleeps is rung for once", "[sched]") {
    pool threads({.threads = 2});
    source s(threads);
    REQUIRE(wait_until([&] { return s.nobody_looks == 1; }));
    s.write();
    CHECK(wait_until([&] { return s.seen == 1; }));
    CHECK(s.rung == 1);
    s.end();
    CHECK(wait_until([&] { return s.ended.load(); }));
}

TEST_CASE("a pool watches a bounded number of memories, and lends a place again when it is free", "[sched]") {
    pool threads({.threads = 1});
    std::vector<memory_watch*> places;
    while (memory_watch* const place = threads.reserve_memory()) places.push_back(place);
    CHECK(places.size() == pool::memories_max);
    pool::free_memory(*places[7]);
    CHECK(threads.reserve_memory() == places[7]);
    for (memory_watch* const place : places) pool::free_memory(*place);
    pool with_io_thread({.threads = 1, .io_thread = true});
    CHECK(with_io_thread.reserve_memory() == nullptr);
}

}  // namespace covey_test_sched_memory_watch
