// Exports functions to Python, for test_cpp.py. Some of them call Python in turn.
#include <covey/covey.hpp>
#include <covey/python.hpp>

#include <csignal>
#include <cstdio>
#include <map>
#include <numeric>
#include <set>

#include <unistd.h>

namespace {

namespace python = covey::python;

// [export]
struct point {
    double x = 0;
    double y = 0;
};

std::vector<point> scale(std::vector<point> points, double factor) {
    for (point& each : points) each = {each.x * factor, each.y * factor};
    return points;
}
const python::exported<scale> exported_scale("scale", "points", "factor");
// [/export]

enum class colour : std::uint8_t { red, green };

struct everything {
    bool flag = false;
    std::int8_t tiny = 0;
    std::int64_t wide = 0;
    std::uint64_t huge = 0;
    float single = 0;
    double real = 0;
    std::string text;
    std::vector<std::byte> bytes;
    colour shade = colour::red;
    std::optional<int> maybe;
    std::vector<point> points;
    std::vector<bool> bits;
    std::array<int, 2> couple{};
    std::tuple<int, std::string> mixed;
    std::set<int> distinct;
    std::map<std::string, std::vector<double>> named;
    std::map<std::pair<int, int>, std::string> keyed;
    std::variant<int, std::string> either;
};

everything echo(everything all) { return all; }
const python::exported<echo> exported_echo("echo", "all");

covey::task<everything> echo_through(std::string function, everything all) { co_return co_await python::call<everything>(function, all); }
const python::exported<echo_through> exported_echo_through("echo_through", "function", "all");

std::string greet(std::string_view name, const std::optional<std::string>& greeting) {
    return greeting.value_or("hello") + " " + std::string(name);
}
const python::exported<greet> exported_greet("greet", "name", "greeting");

double total(std::span<const double> values) { return std::accumulate(values.begin(), values.end(), 0.0); }
const python::exported<total> exported_total("total", "values");

python::array<float> same(python::array<float> values) { return values; }
const python::exported<same> exported_same("same", "values");

covey::task<python::array<std::int32_t>> ramp(std::size_t rows, std::size_t columns) {
    covey::buffer<std::int32_t> cells = covey::allocate<std::int32_t>(rows * columns);
    std::iota(cells.begin(), cells.end(), 0);
    co_return co_await python::share(std::move(cells), rows, columns);
}
const python::exported<ramp> exported_ramp("ramp", "rows", "columns");

void fail(const std::string& text) { throw std::out_of_range(text); }
const python::exported<fail> exported_fail("fail", "text");

int process_id() { return ::getpid(); }
const python::exported<process_id> exported_process_id("process_id");

void crash() { std::raise(SIGKILL); }
const python::exported<crash> exported_crash("crash");

// ---- As the main program, with helpers.py.

int failures = 0;

void expect(bool holds, const std::string& what) {
    std::printf("%s: %s\n", holds ? "ok" : "FAILED", what.c_str());
    failures += holds ? 0 : 1;
}

/// Returns the exception's kind and text.
template <class T>
covey::task<std::string> failure_of(covey::task<T> call) {
    try {
        co_await std::move(call);
    } catch (const python::exception& e) {
        co_return "python " + e.type_name() + " / " + e.what();
    } catch (const covey::error& e) {
        co_return "covey " + std::to_string(e.code().value()) + " / " + e.what();
    }
    co_return "none";
}

void expect_text(const std::string& text, const std::string& start, const std::string& part) {
    expect(text.starts_with(start) && text.find(part) != std::string::npos, start + " with \"" + part + "\" in: " + text);
}

std::string kind(covey::errc code) { return "covey " + std::to_string(static_cast<int>(code)) + " "; }

covey::task<void> functions() {
    // [call]
    const double length = co_await python::call<double>("math.hypot", 3, 4);
    const point from{.x = 1, .y = 2};
    const point to = co_await python::call<point>({.retries = 1}, "helpers.mirror", from);
    // [/call]
    expect(length == 5 && to.x == 2 && to.y == 1, "numbers and structs");
    expect(co_await python::call<std::string>("helpers.call_back", "Ada") == "hello Ada", "Python calls this program");
    expect(co_await python::call<int>("helpers.sum_of_squares", 4) == 14, "the function has tasks of its own");

    expect_text(co_await failure_of(python::call("helpers.divide", 1, 0)), "python ZeroDivisionError", "in divide");
    expect_text(co_await failure_of(python::call("helpers.divide", 1, "two")), "python TypeError", "argument 'b' of helpers.divide");
    expect_text(co_await failure_of(python::call("helpers.divide", 1)), "python TypeError", "missing a required argument: 'b'");
    const std::map<std::string, double> other{{"x", 1}, {"z", 2}};
    expect_text(co_await failure_of(python::call("helpers.mirror", other)), "python TypeError", "argument 'p' of helpers.mirror, at .z");
    expect_text(co_await failure_of(python::call<int>("helpers.divide", 1, 2)), kind(covey::errc::bad_argument),
                "the result of helpers.divide: expected an int, got a float");
    expect_text(co_await failure_of(python::call("missing.f")), kind(covey::errc::unknown_function), "No module named 'missing'");
    expect_text(co_await failure_of(python::call({.retries = 1}, "os._exit", 7)), kind(covey::errc::peer_lost), "exit code 7");
    expect_text(co_await failure_of(python::call({.deadline = std::chrono::seconds(1)}, "time.sleep", 600)), kind(covey::errc::timed_out),
                "time.sleep");
    expect(co_await python::call<bool>("helpers.crash_once", "crashed"), "a crashed process is replaced, and the call repeated");
}

covey::task<void> arrays() {
    const python::array<std::int32_t> cells = co_await ramp(1000, 300);
    const auto back = co_await python::call<python::array<std::int32_t>>("helpers.require_shared", cells);
    expect(back.data() == cells.data() && back.shape()[1] == 300, "an array goes to Python and back without a copy");
    const auto made = co_await python::call<python::array<double>>("numpy.ones", 100'000);
    co_await failure_of(python::call({.retries = 0}, "os._exit", 0));
    expect(co_await python::call<double>("numpy.sum", made) == 100'000, "an array outlives the process that has made it");
    expect_text(co_await failure_of(python::call("helpers.require_shared", made)), "python TypeError", "argument 'cells'");
    expect_text(co_await failure_of(python::call<python::array<float>>("numpy.ones", 3)), kind(covey::errc::bad_argument), "float64");
    expect_text(co_await failure_of(python::share(covey::allocate<float>(6), 4, 2)), kind(covey::errc::bad_argument), "which is 6");
}

covey::task<int> add_one(const python::actor& counter) { return counter.call<int>("add", 1); }

covey::task<void> actors(covey::peer_id other) {
    const python::actor counter = co_await python::spawn_actor({.name = "counter", .restarts = 2}, "helpers.Counter", 10);
    expect(co_await counter.call<int>("add", 5) == 15, "an actor keeps its state");
    expect(co_await covey::remote(covey::on(other), covey::fn<add_one>, counter) == 16, "its handle can be sent");
    const std::optional<python::actor> found = co_await python::find("counter");
    expect(found.has_value(), "it has a name");
    expect(co_await found->call<int>("add", 1) == 17, "which finds the same one");
    expect_text(co_await failure_of(counter.call("subtract", 1)), "python AttributeError", "subtract");
    expect(co_await counter.call<int>("add", 0) == 17, "an exception does not restart it");
    ::kill(co_await counter.call<int>("process_id"), SIGKILL);
    expect(co_await counter.call<int>("add", 1) == 11, "it restarts after a crash");
    co_await counter.stop();

    const python::actor mortal = co_await python::spawn_actor("helpers.Counter", 0);
    ::kill(co_await mortal.call<int>("process_id"), SIGKILL);
    expect_text(co_await failure_of(mortal.call("add", 1)), kind(covey::errc::actor_lost), "");
    expect_text(co_await failure_of(python::spawn_actor("helpers.Counter", "ten")), "python TypeError", "argument 'start'");
    expect_text(co_await failure_of(python::spawn_actor({.restarts = 1}, "helpers.Counter", -1)), "python ValueError", "negative");
    expect_text(co_await failure_of(python::spawn_actor("missing.Class")), kind(covey::errc::unknown_function), "missing");
    expect_text(co_await failure_of(python::spawn_actor({.restarts = 1}, "missing.Class")), kind(covey::errc::unknown_function), "missing");

    for (const std::uint32_t restarts : {0U, 1U}) {
        const python::actor ordered = co_await python::spawn_actor({.restarts = restarts}, "helpers.Counter", 0);
        std::vector<covey::task<int>> calls;
        calls.reserve(10);
        for (int i = 0; i < 10; ++i) calls.push_back(ordered.call<int>("add", 1));
        expect(std::ranges::is_sorted(co_await covey::when_all(std::move(calls))), "calls run in the order of when_all");
        const std::chrono::milliseconds limit(300);
        expect_text(co_await failure_of(covey::timeout(ordered.call("sleep", 1), limit)), kind(covey::errc::timed_out), "");
        expect_text(co_await failure_of(ordered.call({.deadline = limit}, "sleep", 1)), kind(covey::errc::timed_out), "");
        expect(co_await ordered.call<int>("add", 0) == 10, "a timeout leaves the actor as it is");
    }

    const python::local_object blocking("helpers.Counter", 1);
    expect(blocking.call<int>("add", 2) == 3, "a local object answers while its caller holds the worker");
}

/// The peer has three threads, and sees the GPUs 4 and 5.
covey::task<void> shares() {
    for (const std::uint32_t restarts : {0U, 1U}) {
        const python::actor large = co_await python::spawn_actor({.gpus = 2, .cores = 3, .restarts = restarts}, "helpers.Counter", 0);
        expect(co_await large.call<std::string>("variable", "OMP_NUM_THREADS") == "3", "an actor has threads for its cores");
        expect(co_await large.call<std::string>("variable", "CUDA_VISIBLE_DEVICES") == "4,5", "it sees its GPUs");
        co_await large.stop();
    }
    const python::actor small = co_await python::spawn_actor("helpers.Counter", 0);
    expect((co_await small.call<std::string>("variable", "CUDA_VISIBLE_DEVICES")).empty(), "and no others");
}

/// With the module of fake_driver.py.
covey::task<void> devices() {
    expect_text(co_await failure_of(python::call("cuda.work", "fault")), "python RuntimeError", "INTERNAL");
    expect(co_await python::call<int>("cuda.work") != 0, "a function gets a new process after a fault");
    const python::actor model = co_await python::spawn_actor({.restarts = 1}, "cuda.Model");
    const int first = co_await model.call<int>("work");
    co_await model.call("delay_kills");  // so the next call after the fault still reaches the process
    expect_text(co_await failure_of(model.call("work", "fault")), "python RuntimeError", "INTERNAL");
    const int second = co_await model.call<int>("work");
    expect(second != first, "so does an actor");
    expect_text(co_await failure_of(model.call("work", "shortage")), "python RuntimeError", "ALLOC_FAILED");
    expect(co_await model.call<int>("work") == second, "which outlives a shortage");
}

/// Only one of the peers has a Python.
covey::task<void> uneven(std::vector<covey::member> members) {
    std::vector<covey::task<std::string>> calls;
    calls.reserve(20);
    for (int i = 0; i < 20; ++i) calls.push_back(python::call<std::string>("os.getenv", "HAS_PYTHON"));
    const std::vector<std::string> answers = co_await covey::when_all(std::move(calls));
    expect(std::ranges::count(answers, "yes") == 20, "calls go to the peer that can run them");
    for (int i = 0; i < 4; ++i) {
        const python::actor counter = co_await python::spawn_actor("helpers.Counter", i);
        expect(co_await counter.call<int>("add", 1) == i + 1, "so do actors");
    }
    expect_text(co_await failure_of(python::call(covey::on(members.front().id()), "os.getpid")), kind(covey::errc::unknown_function),
                "COVEY_PYTHON");
}

covey::task<int> run(covey::peer& self) {
    const std::string which = self.args().back();
    if (which == "functions") co_await functions();
    if (which == "arrays") co_await arrays();
    if (which == "actors") co_await actors(self.members().back().id());
    if (which == "shares") co_await shares();
    if (which == "devices") co_await devices();
    if (which == "uneven") co_await uneven(self.members());
    co_return failures;
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, run); }
