// Every kind of source is read with random timeouts, races and cancellations. The model: each gives 0, 1, 2, ... and then ends.
#include <covey/actor/pool.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/map.hpp>
#include <covey/call/resumable.hpp>
#include <covey/call/spawn.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/scope.hpp>

#include "driven_mesh.hpp"

#include <catch2/catch.hpp>

#include <algorithm>
#include <array>
#include <deque>
#include <numeric>
#include <optional>
#include <string>
#include <vector>

namespace covey_test_sim_waiting {

using namespace covey;
using namespace std::chrono_literals;
using item = std::optional<int>;

/// Few distinct values, so that timers often expire together with deliveries.
duration random_pause(random_source& random) {
    static constexpr std::array<duration, 8> pauses{0ms, 0ms, 0ms, 100us, 1ms, 1ms, 2ms, 20ms};
    return pauses[random.below(pauses.size())];
}

stream<int> numbers(int count, std::uint64_t seed) {
    random_source random(seed);
    for (int i = 0; i <= count; ++i) {
        const duration pause = random_pause(random);
        if (pause != 0ms) co_await schedule_after(pause);
        if (i < count) co_yield i;
    }
}

task<int> delayed(int value, std::uint64_t seed) {
    random_source random(seed + static_cast<std::uint64_t>(value));
    co_await schedule_after(random_pause(random) * value);
    co_return value;
}

/// Returns nothing if the wait timed out.
template <class T>
task<std::optional<T>> within(task<T> wait, duration limit) {
    std::optional<T> result;
    try {
        result.emplace(co_await timeout(std::move(wait), limit));
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
    }
    co_return result;
}

/// Polls its argument, and passes the items back.
stream<int> echo(stream<int> from, std::uint64_t seed) {
    random_source random(seed);
    for (;;) {
        const std::optional<item> next = co_await within(detail::alternative(from.next()), random_pause(random) + 50us);
        if (!next) continue;
        if (!*next) co_return;
        co_yield int(**next);
    }
}

struct counter {
    stream<int> count(int limit, std::uint64_t seed) const { return numbers(limit, seed); }
    task<void> note(int value, duration pause) {
        co_await schedule_after(pause);
        notes.push_back(value);
    }
    std::vector<int> read() const { return notes; }

    std::vector<int> notes;
};

enum class kind : std::uint8_t { channel, generator, resumable, remote, echo, actor, named_actor, pool, map, futures, count };

struct source {
    kind is = kind::channel;
    int count = 0;
    peer_id home;
    std::optional<channel<int>> queue;
    stream<int> items;
    stream<std::pair<std::size_t, int>> results;
    std::deque<future<int>> futures;

    std::vector<int> received;
    bool has_ended = false;
    std::string failure;

    bool is_open() const { return !has_ended && failure.empty(); }

    task<item> next_result() {
        const auto next = co_await results.next();
        if (!next) co_return std::nullopt;
        co_return next->second;
    }
    task<item> next_future() {
        if (futures.empty()) co_return std::nullopt;
        const int value = co_await futures.front();
        futures.pop_front();
        co_return value;
    }
    task<item> next() {
        if (is == kind::channel) return detail::alternative(queue->receive());
        if (is == kind::map) return next_result();
        if (is == kind::futures) return next_future();
        return detail::alternative(items.next());
    }
};

/// What one wait gave. Only this counts as delivered.
struct delivery {
    source* from = nullptr;
    item value{};
    std::string failure{};
};

task<delivery> read(source* from) {
    delivery got{from};
    try {
        got.value = co_await from->next();
    } catch (const error& e) {
        got.failure = e.what();
    }
    co_return got;
}

/// Each send races against a timer. One that lost has sent nothing, and is repeated.
task<void> send_all(source* to, std::uint64_t seed) {
    random_source random(seed);
    for (int i = 0; i < to->count;) {
        const duration pause = random_pause(random);
        if (pause != 0ms) co_await schedule_after(pause);
        const auto first =
            co_await when_any(detail::alternative(schedule_after(random_pause(random))), detail::alternative(to->queue->send(i)));
        if (first.index() == 1) ++i;
    }
    to->queue->close();
}

class scene {
public:
    scene(std::uint64_t seed, std::vector<peer_id> peers) : m_random(seed), m_peers(std::move(peers)) {}

    task<void> open() {
        for (std::uint64_t n = 2 + m_random.below(5); n != 0; --n) co_await open_source(&sources.emplace_back());
        m_notebook = co_await spawn_actor<counter>({.target = any_peer()});
    }

    task<void> read_all() {
        scope senders;
        for (source& each : sources) {
            if (each.is == kind::channel) senders.spawn(send_all(&each, m_random.next()));
        }
        senders.spawn(write_notes(m_random.next()));
        for (int waits = 0; waits < 100'000 && std::ranges::any_of(sources, &source::is_open); ++waits) {
            const delivery got = co_await random_wait(0, open_sources());
            record(got);
            if (m_random.below(8) == 0) co_await schedule_after(random_pause(m_random));
        }
        for (source& each : sources) {
            if (each.queue) each.queue->close();
            if (each.is_open() || each.is == kind::futures) continue;
            const delivery again = co_await read(&each);
            CHECK_FALSE(again.value);
            CHECK(again.failure.empty() == each.failure.empty());
        }
        co_await senders.join();
    }

    /// Calls that returned have run once; one that timed out has run at most once; all in order.
    task<void> check_notes() {
        const std::vector<int> notes = co_await m_notebook.call<&counter::read>();
        CHECK(std::ranges::adjacent_find(notes, std::greater_equal()) == notes.end());
        CHECK(std::ranges::includes(notes, m_confirmed));
    }

    std::deque<source> sources;

private:
    peer_id any_peer() { return m_peers[m_random.below(m_peers.size())]; }

    task<void> open_source(source* made) {
        made->is = static_cast<kind>(m_random.below(static_cast<std::uint64_t>(kind::count)));
        const int count = made->count = static_cast<int>(m_random.below(m_random.below(8) == 0 ? 150 : 20));
        const std::uint64_t seed = m_random.next();
        const peer_id home = made->home = any_peer();
        if (made->is == kind::channel) made->queue.emplace(m_random.below(4));
        if (made->is == kind::generator) made->items = numbers(count, seed);
        if (made->is == kind::resumable) made->items = resumable(numbers(count, seed));
        if (made->is == kind::remote) made->items = remote(on(home), fn<numbers>, count, seed);
        if (made->is == kind::echo) made->items = remote(on(home), fn<echo>, numbers(count, seed), seed + 1);
        if (made->is == kind::actor || made->is == kind::named_actor) {
            actor_options options{.target = home};
            const std::string name = "counter" + std::to_string(sources.size());
            if (made->is == kind::named_actor) options.name = name;
            m_actors.push_back(co_await spawn_actor<counter>(options));
            made->items = m_actors.back().call<&counter::count>(count, seed);
        }
        if (made->is == kind::pool) {
            m_pools.push_back(co_await spawn_pool<counter>({.min_instances = 1}));
            made->items = m_pools.back().call<&counter::count>(count, seed);
        }
        if (made->is == kind::map) {
            std::vector<int> inputs(static_cast<std::size_t>(count));
            std::iota(inputs.begin(), inputs.end(), 0);
            made->results = map_as_completed(inputs, fn<delayed>, seed);
        }
        for (int i = 0; made->is == kind::futures && i < count; ++i) made->futures.push_back(spawn(on(home), fn<delayed>, i, seed));
    }

    std::vector<source*> open_sources() {
        std::vector<source*> all;
        for (source& each : sources) {
            if (!each.is_open()) continue;
            all.push_back(&each);
            std::swap(all.back(), all[m_random.below(all.size())]);
        }
        return all;
    }

    /// A random tree of races, timeouts and cancellations over some of the sources.
    task<delivery> random_wait(int depth, std::vector<source*> among) {
        const std::uint64_t shape = depth == 4 ? 0 : m_random.below(depth == 0 ? 7 : 6);
        if (shape == 6) return cancelled_after(random_wait(depth + 1, std::move(among)), random_pause(m_random));
        if (shape == 5) return limited(random_wait(depth + 1, std::move(among)), random_pause(m_random));
        if (shape <= 1) return read(among.front());
        std::vector<task<delivery>> alternatives;
        if (shape == 4) alternatives.push_back(nothing_after(random_pause(m_random)));
        while (!among.empty()) {
            const auto first = among.end() - static_cast<std::ptrdiff_t>(1 + m_random.below(among.size()));
            alternatives.push_back(random_wait(depth + 1, {first, among.end()}));
            among.erase(first, among.end());
        }
        return first_of(std::move(alternatives));
    }
    static task<delivery> first_of(std::vector<task<delivery>> alternatives) {
        const auto winner = co_await when_any(std::move(alternatives));
        co_return winner.second;
    }
    static task<delivery> nothing_after(duration pause) {
        co_await schedule_after(pause);
        co_return delivery();
    }
    static task<delivery> limited(task<delivery> wait, duration limit) {
        const std::optional<delivery> got = co_await within(std::move(wait), limit);
        co_return got.value_or(delivery());
    }
    static task<void> store(task<delivery> wait, delivery* to) { *to = co_await std::move(wait); }
    static task<delivery> cancelled_after(task<delivery> wait, duration pause) {
        delivery got;
        scope waiting;
        waiting.spawn(store(std::move(wait), &got));
        co_await schedule_after(pause);
        waiting.request_stop();
        co_await waiting.join();
        co_return got;
    }

    static void record(const delivery& got) {
        if (got.from == nullptr) return;
        got.from->failure = got.failure;
        if (got.value) got.from->received.push_back(*got.value);
        got.from->has_ended = !got.value && got.failure.empty();
    }

    task<void> write_notes(std::uint64_t seed) {
        random_source random(seed);
        for (int i = 0; i < 10; ++i) {
            try {
                task<void> call = m_notebook.call<&counter::note>(i, random_pause(random));
                co_await timeout(std::move(call), random_pause(random) + 1ms);
                m_confirmed.push_back(i);
            } catch (const error&) {}
        }
    }

    random_source m_random;
    std::vector<peer_id> m_peers;
    std::vector<actor<counter>> m_actors;
    std::vector<actor_pool<counter>> m_pools;
    actor<counter> m_notebook;
    std::vector<int> m_confirmed;
};

bool may_fail(const source& of, peer_id killed) {
    if (of.is == kind::generator) return of.failure.find("producer was cancelled") != std::string::npos;
    if (of.is == kind::channel || of.is == kind::resumable || of.is == kind::map) return false;
    return of.is == kind::pool ? static_cast<bool>(killed) : of.home == killed;
}

TEST_CASE("timeouts, races and cancellations lose no item", "[sim][waiting]") {
    sim_test::run_seeds(COVEY_SANITIZED ? 30 : 100, [](std::uint64_t seed) {
        INFO("COVEY_SIM_SEED=" << seed);
        const std::size_t size = 1 + seed % 3;
        sim_test::driven_mesh mesh(seed, size);
        std::vector<peer_id> peers;
        peers.reserve(size);
        for (std::size_t i = 0; i < size; ++i) peers.push_back(mesh.id(i));
        scene all(seed, peers);
        mesh.run(0, all.open());

        auto& reading = mesh.start(0, all.read_all());
        peer_id killed;
        if (size == 3 && seed % 4 == 0) {
            mesh.sim.run_for(std::chrono::milliseconds(seed % 50));
            killed = peers[2];
            mesh.kill(2);
        }
        mesh.finish(reading);
        if (!killed) mesh.run(0, all.check_notes());

        for (source& each : all.sources) {
            CAPTURE(static_cast<int>(each.is), each.count, each.failure);
            REQUIRE_FALSE(each.is_open());
            if (each.is == kind::map) std::ranges::sort(each.received);
            std::vector<int> expected(each.has_ended ? static_cast<std::size_t>(each.count) : each.received.size());
            std::iota(expected.begin(), expected.end(), 0);
            CHECK(each.received == expected);
            CHECK((each.has_ended || may_fail(each, killed)));
        }
    });
}

}  // namespace covey_test_sim_waiting
