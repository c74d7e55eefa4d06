// tell(): what nobody waits for runs, within the credit, and what it throws is written down where it ran.
#include <covey/call/detail/remote_awaiter.hpp>
#include <covey/call/tell.hpp>

#include <covey/task/scope.hpp>
#include <covey/task/timeout.hpp>

#include <call/support.hpp>

#include <mutex>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_tell {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;

std::mutex lines_mutex;
std::vector<std::string> lines;
counter written;
void write_line(const std::string& text) {
    {
        const std::lock_guard lock(lines_mutex);
        lines.push_back(text);
    }
    written.add();
}
std::vector<std::string> taken_lines() {
    const std::lock_guard lock(lines_mutex);
    written.reset();
    return std::exchange(lines, {});
}

counter held;
counter let_go;
/// Waits until it is asked to stop or `let_go` says so.
task<int> hold(int n) {
    held.add();
    try {
        while (let_go.value() == 0) co_await schedule_after(1ms);
    } catch (const stopped&) {
        held.add(-1);
        throw;
    }
    held.add(-1);
    co_return n;
}
int fails(int n) {
    if (n == 0) throw std::out_of_range("page 7 of 3");
    throw 42;
}
task<void> fails_later() {
    co_await schedule();
    throw std::out_of_range("page 8 of 3");
}
std::string large_result(int n) { return std::string(static_cast<std::size_t>(n), 'x'); }
struct unreadable {
    template <class Archive>
    void save(Archive&) const {}
    template <class Archive>
    void load(Archive&) {
        throw std::runtime_error("I do not load");
    }
};
void takes_unreadable(unreadable) {}
struct unwritable {
    template <class Archive>
    void save(Archive&) const {
        throw std::runtime_error("this does not travel");
    }
    template <class Archive>
    void load(Archive&) {}
};
void takes_unwritable(unwritable) {}

counter caller_seen;
void note_caller(context& ctx, std::uint64_t caller, std::uint64_t here) {
    if (ctx.caller().value == caller && ctx.self().value == here && ctx.deadline() == never) caller_seen.add();
}

struct told_counts {
    std::uint64_t told = 0;
    std::uint64_t told_failed = 0;
};
/// Of peers that serve nothing but what is told.
told_counts counts(peer& p) {
    const call_statistics all = p.call_statistics();
    told_counts sum;
    for (const function_statistics& f : all.functions) {
        sum.told += f.served.calls();
        sum.told_failed += f.served.calls() - f.served.values() - f.served.stops();
    }
    for (const std::uint64_t n : all.refused) {
        sum.told += n;
        sum.told_failed += n;
    }
    return sum;
}
/// Waits until the peer has counted so many, and gives how many those are.
std::uint64_t counted(peer& p, std::uint64_t told_counts::* what, std::uint64_t n) {
    const auto end = std::chrono::steady_clock::now() + patience;
    while (counts(p).*what < n && std::chrono::steady_clock::now() < end) std::this_thread::sleep_for(1ms);
    return counts(p).*what;
}
bool counts_failures(peer& p, std::uint64_t n) { return counted(p, &told_counts::told_failed, n) == n; }

counter traces_seen;
/// Adds 101 when it runs in that trace, and 1 when it runs in another one.
void note_trace(context& ctx, std::uint64_t high, std::uint64_t low) {
    if (!ctx.trace()) return;
    traces_seen.add(ctx.trace().trace_high == high && ctx.trace().trace_low == low ? 101 : 1);
}

}  // namespace covey_test_tell

template struct covey::expose<covey_test_tell::note_trace>;
template struct covey::expose<covey_test_tell::write_line>;
template struct covey::expose<covey_test_tell::hold>;
template struct covey::expose<covey_test_tell::fails>;
template struct covey::expose<covey_test_tell::fails_later>;
template struct covey::expose<covey_test_tell::large_result>;
template struct covey::expose<covey_test_tell::takes_unreadable>;
template struct covey::expose<covey_test_tell::takes_unwritable>;
template struct covey::expose<covey_test_tell::note_caller>;

namespace covey_test_tell {

TEST_CASE("told functions run, elsewhere and here", "[call][tell]") {
    group peers(2);
    peer& a = peers[0];
    const std::size_t which = GENERATE(0u, 1u);
    const peer_id target = peers.id(which);
    taken_lines();
    for (int i = 0; i < 100; ++i) a.run(tell(on(target), write_line, std::to_string(i)));
    REQUIRE(written.reaches(100));
    const std::vector<std::string> all = taken_lines();
    for (int i = 0; i < 100; ++i) CHECK(std::count(all.begin(), all.end(), std::to_string(i)) == 1);

    caller_seen.reset();
    a.run(tell(on(target), note_caller, a.id().value, target.value));
    CHECK(caller_seen.reaches(1));
    a.run(tell(on(target), [](int n) { written.add(n); }, 7));
    CHECK(written.reaches(7));
    a.run(tell(fn<write_line>, "somewhere"));
    CHECK(written.reaches(8));
    CHECK(a.drain(patience));
    CHECK(peers[1].drain(patience));
    CHECK(counts(a).told + counts(peers[1]).told == 103);
    CHECK(counts(a).told_failed + counts(peers[1]).told_failed == 0);
}

TEST_CASE("telling does not wait for the function, and its result does not travel", "[call][tell]") {
    peer_config config;
    config.links.body_bytes_max = 64 * 1024;
    group peers(2, config);
    const std::size_t which = GENERATE(0u, 1u);
    held.reset();
    let_go.reset();
    peers[0].run(tell(on(peers.id(which)), hold, 1));
    CHECK(held.reaches(1));
    CHECK(held.value() == 1);
    let_go.add();
    CHECK(held.sinks_to(0));
    // Larger than a body may be: nobody encodes it.
    peers[0].run(tell(on(peers.id(which)), large_result, 100'000));
    CHECK(peers[which].drain(patience));
    peers[0].run(remote(on(peers.id(which)), [] {}));
    CHECK(peers[which].drain(patience));
    CHECK(counts(peers[which]).told == 3);  // the one that was called is among them
    CHECK(counts(peers[which]).told_failed == 0);
}

TEST_CASE("what is told is counted on both sides, with its bytes and its time", "[call][tell][statistics]") {
    ::setenv("COVEY_LOG", "error", 1);
    group peers(2);
    ::unsetenv("COVEY_LOG");
    peer& a = peers[0];
    peer& b = peers[1];
    taken_lines();
    for (int i = 0; i < 3; ++i) a.run(tell(on(b.id()), write_line, "seven"));
    a.run(tell(on(b.id()), fails, 0));
    CHECK(counts_failures(b, 1));
    CHECK(b.drain(patience));
    const call_statistics made = a.call_statistics();
    const call_statistics served = b.call_statistics();
    const std::string name(expose<write_line>::entry.readable_name());
    const function_statistics* const here = made.find(name);
    const function_statistics* const there = served.find(name);
    REQUIRE(here != nullptr);
    REQUIRE(there != nullptr);
    CHECK(here->made.values() == 3);
    CHECK(here->made.calls() == 3);
    CHECK(here->served.calls() == 0);
    CHECK(here->made.bytes_out > 3 * (wire::frame_header::bytes + 5));
    CHECK(here->made.bytes_in == 0);  // what gives the slot back is nobody's answer
    CHECK(there->served.values() == 3);
    CHECK(there->served.bytes_in == here->made.bytes_out);
    CHECK(there->served.bytes_out == 3 * wire::frame_header::bytes);
    CHECK(here->made.latency.count() == 3);
    CHECK(there->served.latency.count() == 3);
    const std::string failing(expose<fails>::entry.readable_name());
    CHECK(made.find(failing)->made.values() == 1);  // it was told
    CHECK(served.find(failing)->served.exceptions() == 1);
}

TEST_CASE("what is told belongs to the trace of its teller", "[call][tell][trace]") {
    peer_config config;
    config.spans_max = 100;
    group peers(2, config);
    const std::size_t which = GENERATE(0u, 1u);
    traces_seen.reset();
    peers[0].run([](peer_id to) -> task<void> {
        const trace_context root = co_await get_trace();
        co_await tell(on(to), note_trace, root.trace_high, root.trace_low);
    }(peers.id(which)));
    CHECK(peers[which].drain(patience));
    // Nothing traced it, but the peers keep spans, so it began a trace of its own.
    CHECK(traces_seen.reaches(1));
    peers[0].run([](peer_id to) -> task<void> {
        co_await traced([](peer_id there) -> task<void> {
            const trace_context root = co_await get_trace();
            co_await tell(on(there), note_trace, root.trace_high, root.trace_low);
        }(to));
    }(peers.id(which)));
    CHECK(traces_seen.reaches(102));
    CHECK(peers[which].drain(patience));
    const span_list there = peers[which].spans();
    REQUIRE(there.spans.size() == 2);
    CHECK(there.spans[1].kind == (which == 0 ? span_kind::local : span_kind::served));
    if (which == 0) return;
    const span_list here = peers[0].spans();
    REQUIRE(here.spans.size() == 2);
    CHECK(here.spans[1].kind == span_kind::made);
    CHECK(there.spans[1].parent == here.spans[1].context.span);
    CHECK(there.spans[1].context.trace_low == here.spans[1].context.trace_low);
}

TEST_CASE("what a told function throws is counted where it ran, and harms nobody", "[call][tell]") {
    ::setenv("COVEY_LOG", "error", 1);
    group peers(2);
    ::unsetenv("COVEY_LOG");
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    peer& there = peers[which];
    a.run(tell(on(there.id()), fails, 0));
    a.run(tell(on(there.id()), fails, 1));
    a.run(tell(on(there.id()), fails_later));
    CHECK(counts_failures(there, 3));
    CHECK(counts(there).told == 3);
    if (which == 1) {
        a.run(tell(on(there.id()), takes_unreadable, unreadable{}));
        CHECK(counts_failures(there, 4));
        CHECK(counts(a).told == 0);
    }
    taken_lines();
    a.run(tell(on(there.id()), write_line, "well"));
    CHECK(written.reaches(1));
}

TEST_CASE("tellings wait for the credit that calls wait for", "[call][tell]") {
    peer_config config;
    config.call_credit = 4;
    group peers(2, config);
    const std::size_t which = GENERATE(0u, 1u);
    peer& a = peers[0];
    const peer_id target = peers.id(which);
    held.reset();
    let_go.reset();
    for (int i = 0; i < 4; ++i) a.run(tell(on(target), hold, i));
    REQUIRE(held.reaches(4));

    SECTION("until one is over") {
        std::thread opener([] {
            std::this_thread::sleep_for(5ms);
            let_go.add();
        });
        std::vector<task<void>> more;
        for (int i = 0; i < 50; ++i) more.push_back(tell(on(target), hold, i));
        a.run([](std::vector<task<void>> all) -> task<void> { co_await when_all(std::move(all)); }(std::move(more)));
        opener.join();
        // The last of them may still be on their way.
        CHECK(counted(peers[which], &told_counts::told, 54) == 54);
        CHECK(held.value() == 0);
    }
    SECTION("until the deadline or a stop") {
        const auto impatient = [](peer_id to) -> task<void> { co_await timeout(tell(on(to), hold, 5), 20ms); };
        CHECK(outcome_of(a, impatient(target)).code == errc::timed_out);
        const outcome late = outcome_of(a, tell(on(target, {.deadline = 20ms}), hold, 5));
        CHECK(late.code == errc::timed_out);
        CHECK_THAT(late.text, Catch::Contains("no capacity") && Catch::Contains("hold"));
        if (which == 1) CHECK(outcome_of(a, remote(on(target, {.deadline = 20ms}), hold, 5)).code == errc::timed_out);
        CHECK(held.value() == 4);
        let_go.add();
        CHECK(held.sinks_to(0));
        CHECK(peers[which].drain(patience));
        a.run(tell(on(target), hold, 6));
        CHECK(peers[which].drain(patience));
    }
}

TEST_CASE("what cannot be told is thrown at who tells it", "[call][tell][waits]") {
    peer_config config;
    config.links.body_bytes_max = 64 * 1024;
    group peers(2, config);
    peer& a = peers[0];
    const peer_id b = peers.id(1);
    CHECK(outcome_of(a, tell(on(peer_id{0x1234}), write_line, "x")).code == errc::unknown_peer);
    CHECK(outcome_of(a, tell(on(b), write_line, std::string(70'000, 'x'))).code == errc::message_too_large);
    CHECK(outcome_of(a, tell(on(b), takes_unwritable, unwritable{})).code == errc::bad_argument);
    CHECK(outcome_of(a, tell(on(b), write_line, "fine")).ended);
    peers[1].close();
    // Until the end of the link is known, what is told is lost without a word.
    outcome gone;
    const auto limit = std::chrono::steady_clock::now() + patience;
    do {
        gone = outcome_of(a, tell(on(b), write_line, "x"));
    } while (gone.ended && std::chrono::steady_clock::now() < limit);
    CHECK_FALSE(gone.ended);
    CHECK((gone.code == errc::unknown_peer || gone.code == errc::unreachable || gone.code == errc::peer_lost ||
           gone.code == errc::link_lost));
    a.close();
    CHECK(outcome_of(a, tell(on(a.id()), write_line, "x")).code == errc::shut_down);
}

TEST_CASE("what is told runs though the teller leaves at once, and goes on without its link", "[call][tell]") {
    group peers(2);
    taken_lines();
    held.reset();
    let_go.reset();
    const peer_id b = peers.id(1);
    peers[0].run(tell(on(b), hold, 1));
    REQUIRE(held.reaches(1));
    for (int i = 0; i < 50; ++i) peers[0].run(tell(on(b), write_line, "goodbye"));
    peers.destroy(0);
    CHECK(written.reaches(50));
    CHECK_FALSE(peers[1].drain(100ms));
    CHECK(held.value() == 1);
    let_go.add();
    CHECK(held.sinks_to(0));
    CHECK(peers[1].drain(patience));
    CHECK(counts(peers[1]).told == 51);
    CHECK(counts(peers[1]).told_failed == 0);
}

TEST_CASE("what waited to be sent when the teller left still arrives", "[call][tell]") {
    group peers(2);
    taken_lines();
    const peer_id b = peers.id(1);
    const std::string line(100'000, 'x');  // more than any buffer between the two
    constexpr int many = 40;
    peers[0].run([](peer_id to, const std::string& what) -> task<void> {
        for (int i = 0; i < many; ++i) co_await tell(on(to), write_line, what);
    }(b, line));
    peers.destroy(0);
    CHECK(written.reaches(many));
    CHECK(taken_lines() == std::vector<std::string>(many, line));
}

TEST_CASE("told functions are stopped when their peer closes", "[call][tell]") {
    group peers(1);
    held.reset();
    let_go.reset();
    peers[0].run(tell(on(peers.id(0)), hold, 1));
    REQUIRE(held.reaches(1));
    peers[0].close();
    CHECK(held.sinks_to(0));
    CHECK(peers[0].drain(patience));
}

TEST_CASE("a stranger tells what this program does not have", "[call][tell]") {
    ::setenv("COVEY_LOG", "error", 1);
    group peers(2);
    ::unsetenv("COVEY_LOG");
    // A name that only the caller has: an entry that is not registered.
    static const function_entry unknown{"nobody knows it", 1, 0, true, nullptr, nullptr};
    unknown.index = UINT32_MAX - 1;
    using told = detail::call_of<detail::signature_of<void (*)(int)>, void (*)(int)>;
    peers[0].run([](peer_id to) -> task<void> {
        const task_context& here = co_await get_context();
        call_service& service = service_of<call_service>(*here.peer);
        void (*const f)(int) = nullptr;
        const std::tuple<int> arguments{1};
        std::shared_ptr<call_channel> channel = co_await service.connect(to, never, unknown);
        told call(f, arguments, false);
        co_await detail::remote_awaiter(std::move(channel), unknown, call, detail::call_terms{});
        // Its slot came back, and the link is well.
        co_await remote(on(to), [] {});
    }(peers.id(1)));
    CHECK(counts_failures(peers[1], 1));
    CHECK(peers[1].call_statistics().refused[static_cast<std::size_t>(errc::unknown_function)] == 1);
}

}  // namespace covey_test_tell
