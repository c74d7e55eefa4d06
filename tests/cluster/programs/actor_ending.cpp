// A job that ends while its actors have work: `actor_ending MODE main|worker plain|named|replicated`. Each line of output is one thing that ran.
#include <covey/actor/names.hpp>
#include <covey/actor/pool.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/run.hpp>

#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>

namespace {

using covey::task;
using namespace std::chrono_literals;

void say(const std::string& line) {
    std::puts(line.c_str());
    std::fflush(stdout);
}

}  // namespace

struct sink {
    task<void> write(int milliseconds) {
        co_await covey::schedule_after(std::chrono::milliseconds(milliseconds));
        ++count;
    }
    void mute() { is_mute = true; }
    void on_stop() const {
        if (!is_mute) say("sink stopped after " + std::to_string(count));
    }
    int count = 0;
    bool is_mute = false;
};

struct relay {
    explicit relay(covey::actor<sink> to) : next(std::move(to)) {}
    task<void> pass(int milliseconds) const {
        co_await covey::schedule_after(std::chrono::milliseconds(milliseconds));
        co_await next.tell<&sink::write>(milliseconds);
    }
    task<void> on_stop() const { return pass(20); }
    covey::actor<sink> next;
};

struct batcher {
    int batch = 0;
    void add(int amount) { batch += amount; }
    task<void> repeat(covey::actor<batcher> self) const {
        co_await self.tell<&batcher::repeat>(self);
        co_await covey::schedule_after(20ms);
    }
    task<void> on_stop() {
        co_await covey::schedule_after(50ms);
        if (batch < 0) throw std::runtime_error("the disk is full");
        say("flushed " + std::to_string(std::exchange(batch, 0)));
    }
};

struct account {
    int balance = 0;
    void on_start() const { say("started"); }
    void open() { ++balance; }
};

task<void> note_later(int milliseconds) {
    co_await covey::schedule_after(std::chrono::milliseconds(milliseconds));
    say("noted");
}

namespace {

task<int> end_with_batcher(std::string mode, covey::actor_options options) {
    const covey::actor<batcher> one = co_await covey::spawn_actor<batcher>(options);
    co_await one.call<&batcher::add>(mode == "failing" ? -1 : 7);
    if (mode == "endless") co_await one.tell<&batcher::repeat>(one);
    if (mode == "throws") throw std::runtime_error("planned");
    if (mode != "terminated") co_return 0;
    say("ready");
    co_await covey::schedule_after(1h);
    co_return 0;
}

task<void> end_worker(covey::peer* self, covey::peer_id worker, int signal) {
    co_await covey::tell(covey::on(worker), [](int number) { ::kill(::getpid(), number); }, signal);
    const auto is_there = [self, worker] { return std::ranges::count(self->members(), worker, &covey::member::id) != 0; };
    while (is_there()) co_await covey::schedule_after(10ms);
}

/// Loses work long before the job ends.
task<int> lose_early(covey::peer* self, std::string mode, covey::actor_options options) {
    constexpr int hour = 3'600'000;
    const covey::peer_id worker = self->members().back().id();
    covey::actor<sink> idle;
    if (mode == "early_drained") idle = co_await covey::spawn_actor<sink>(covey::on(worker));
    const covey::actor<sink> one = co_await covey::spawn_actor<sink>(options);
    if (mode == "early_stopped") {
        co_await one.stop();
        co_await one.tell<&sink::write>(0);
        co_await covey::schedule_after(1s);
    } else if (mode == "early_function") {
        co_await covey::tell(covey::on(worker), covey::fn<note_later>, hour);
    } else if (mode != "early_nothing") {
        for (int i = 0; i < 5; ++i) co_await one.tell<&sink::write>(options.replicas != 0 ? 200 : hour);
    }
    co_await end_worker(self, worker, mode == "early_drained" || mode == "early_function" ? SIGTERM : SIGKILL);
    if (mode == "early_watched") co_await one.terminated();
    try {
        if (mode == "early_called") co_await one.call<&sink::mute>();
    } catch (const covey::error&) {
        say("caught");
    }
    co_await covey::schedule_after(2s);  // a named actor's messages fail once its keepers know
    co_return 0;
}

task<int> run_job(covey::peer& self, std::optional<covey::actor_pool<sink>>* kept_pool, covey::actor<sink>* kept) {
    const std::string mode = self.args()[1];
    const bool is_on_main = self.args()[2] == "main";
    covey::actor_options options;
    options.target = is_on_main ? self.id() : self.members().back().id();
    if (self.args()[3] == "named") options.name = "sink";
    if (self.args()[3] == "replicated") options.replicas = 1;
    if (mode == "failing" || mode == "endless" || mode == "throws" || mode == "terminated")
        co_return co_await end_with_batcher(mode, options);
    if (mode.starts_with("early_")) co_return co_await lose_early(&self, mode, options);
    if (mode == "functions") {
        for (int i = 1; i <= 6; ++i) co_await covey::tell(covey::on(options.target), covey::fn<note_later>, 500 * i);
        co_return 0;
    }
    if (mode == "virtual") {
        for (int i = 0; i < 1000; ++i) {
            const std::string key = std::to_string(i);
            const covey::actor<account> one = co_await covey::get_actor<account>(key);
            co_await one.call<&account::open>();
        }
        co_return 0;
    }
    if (mode == "pool") {
        covey::actor_pool_options sizes;
        sizes.min_instances = sizes.max_instances = 3;
        *kept_pool = co_await covey::spawn_pool<sink>(sizes);
        for (const covey::actor<sink>& each : (*kept_pool)->instances()) co_await each.tell<&sink::write>(50);
        co_return 0;
    }
    if (mode == "restartable") options.restarts = 1;
    const covey::actor<sink> last = co_await covey::spawn_actor<sink>(options);
    if (mode == "relay") {
        const covey::peer_id other = is_on_main ? self.members().back().id() : self.id();
        const covey::actor<relay> first = co_await covey::spawn_actor<relay>(covey::on(other), last);
        for (int i = 0; i < 99; ++i) co_await first.tell<&relay::pass>(1);
        *kept = co_await covey::spawn_actor<sink>();  // a newer one of the class must not make `last` stop early
        co_await kept->tell<&sink::mute>();
        co_return 0;
    }
    if (mode == "held") *kept = last;
    if (mode == "stuck") co_await last.tell<&sink::write>(3'600'000);
    for (int i = 0; i < 100; ++i) co_await last.tell<&sink::write>(mode == "slow" ? 40 : 2);
    if (mode == "stopped") co_await last.stop();
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) {
    std::optional<covey::actor_pool<sink>> kept_pool;
    covey::actor<sink> kept;
    return covey::run(argc, argv, [&](covey::peer& self) { return run_job(self, &kept_pool, &kept); });
}
