// Starts three peers at each of two loopback addresses, which count as two hosts. A sender leaves on SIGTERM, and then all peers of the
// second host are killed. Exits with 0 if nothing that was acknowledged is lost.
#include <covey/covey.hpp>

#include <array>
#include <csignal>
#include <cstdio>
#include <string>
#include <thread>
#include <vector>

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

using namespace std::chrono_literals;

struct account {
    int balance = 0;
    int add(int n) { return balance += n; }
    void add_slowly() {
        std::this_thread::sleep_for(10ms);
        ++balance;
    }
};

std::size_t count_members(covey::context& here) { return here.members().size(); }
covey::task<covey::object<int>> put_replicated(int value) { co_return co_await covey::put(value, {.replicas = 1}); }
covey::task<void> send_hundred(covey::actor<account> unnamed, covey::actor<account> named) {
    for (int i = 0; i < 100; ++i) {
        co_await unnamed.tell<&account::add_slowly>();
        co_await named.tell<&account::add_slowly>();
    }
}

namespace {

constexpr std::size_t per_host = 3, servers = 2 * per_host;

pid_t start_server(const std::string& name, const std::string& bind, const std::string& seed) {
    const pid_t child = fork();
    if (child != 0) return child;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    execl("/proc/self/exe", "lost_host", "--covey-serve", "--covey-threads", "1", "--covey-name", name.c_str(), "--covey-bind",
          bind.c_str(), "--covey-join", seed.c_str(), nullptr);
    _exit(127);
}

int failures = 0;
void expect(bool is_right, const char* what) {
    if (is_right) return;
    std::printf("wrong: %s\n", what);
    ++failures;
}

covey::task<int> app(covey::peer* self, std::array<pid_t, servers> pids) {
    co_await self->wait_for_members(servers + 1, 60s);
    std::array<covey::peer_id, servers> ids{};
    const std::vector<covey::member> members = self->members();
    for (const covey::member& each : members) {
        if (each.id() != self->id()) ids.at(std::stoul(each.name())) = each.id();
    }
    const auto counts = co_await covey::on_every(members, covey::fn<count_members>);
    for (const auto& each : counts) expect(each.value() == members.size(), "every peer knows the first members");

    const auto unnamed = co_await covey::spawn_actor<account>({.target = ids[0]});
    const auto named = co_await covey::spawn_actor<account>({.target = ids[0], .name = "told"});
    co_await covey::remote(covey::on(ids[1]), covey::fn<send_hundred>, unnamed, named);
    kill(pids[1], SIGTERM);
    while (self->members().size() == members.size()) co_await covey::schedule_after(10ms);
    const int told_unnamed = co_await unnamed.call<&account::add>(0);
    const int told_named = co_await named.call<&account::add>(0);
    expect(told_unnamed == 100 && told_named == 100, "accepted messages run after their sender has left");

    std::vector<covey::actor<account>> accounts(60);
    std::vector<covey::object<int>> objects(accounts.size());
    for (std::size_t i = 0; i < accounts.size(); ++i) {
        const covey::actor_options options{.target = ids.at(per_host + i % per_host), .replicas = 1};
        if (i % 2 == 0) {
            accounts[i] = co_await covey::spawn_actor<account>(options);
        } else {
            accounts[i] = co_await covey::get_actor<account>(std::to_string(i));
        }
        objects[i] = co_await covey::remote(covey::on(options.target), covey::fn<put_replicated>, static_cast<int>(i));
        co_await accounts[i].call<&account::add>(100);
    }
    for (std::size_t i = per_host; i < servers; ++i) kill(pids.at(i), SIGKILL);
    for (std::size_t i = 0; i < accounts.size(); ++i) {
        const int balance = co_await accounts[i].call<&account::add>(0);
        expect(balance == 100, "an actor keeps its state");
        const auto value = co_await objects[i].get();
        expect(*value == static_cast<int>(i), "an object keeps its value");
    }
    co_return failures == 0 ? 0 : 1;
}

}  // namespace

int main(int argc, char** argv) {
    if (argc > 1) return covey::run(argc, argv, [](covey::peer&) -> covey::task<int> { co_return 2; });
    covey::peer_config config;
    config.threads = 1;
    covey::peer self(config);
    std::array<pid_t, servers> pids{};
    for (std::size_t i = 0; i < servers; ++i)
        pids.at(i) = start_server(std::to_string(i), i < per_host ? "127.0.0.1:0" : "127.0.0.2:0", to_string(self.address()));
    const int code = self.run(app(&self, pids));
    self.leave();
    for (const pid_t each : pids) waitpid(each, nullptr, 0);
    return code;
}
