// peerd run -n 3 cluster_spinning SECONDS STOP_FILE
// Every worker of every peer spins. A thread outside the pool watches the mesh, reads an object, kills a peer and reports each step.
#include <covey/covey.hpp>

#include <csignal>
#include <cstdio>
#include <future>
#include <thread>

#include <unistd.h>

namespace {

using namespace covey;
using namespace std::chrono_literals;
using blob = object<std::vector<char>>;

std::atomic<unsigned> spinners{0};

void spin(context& ctx) {
    ++spinners;
    while (!ctx.stop_token().stop_requested()) {}
}
unsigned count_spinners() { return spinners; }
pid_t process_id() { return getpid(); }

void report(const std::string& line) {
    std::puts(line.c_str());
    std::fflush(stdout);
}

void observe(peer& self, const lease& held, const blob& stored) {
    const task_context& control = self.services().control_context();
    for (const member& m : self.members()) {
        while (sync_wait(control, remote(on(m.id()), control_fn<count_spinners>())) != m.threads()) std::this_thread::sleep_for(10ms);
    }
    bool was_suspected = false;
    const time_point end = self.env().now() + std::stoi(self.args()[1]) * 1s;
    for (; self.env().now() < end; std::this_thread::sleep_for(10ms)) {
        for (const member& m : self.members()) was_suspected = was_suspected || m.state() != member_state::alive;
    }
    report("members " + std::to_string(self.members().size()));
    report(was_suspected ? "suspected some" : "suspected none");
    report(held.is_held() ? "lease held" : "lease lost");
    report("object " + std::to_string(sync_wait(control, stored.get())->size()));
    report("address " + to_string(self.address()));
    while (access(self.args()[2].c_str(), F_OK) != 0) std::this_thread::sleep_for(10ms);

    kill(sync_wait(control, remote(on(stored.owner()), control_fn<process_id>())), SIGKILL);
    const time_point killed = self.env().now();
    while (self.members().size() == 3) std::this_thread::sleep_for(1ms);
    report("noticed the kill after " + std::to_string((self.env().now() - killed) / 1ms) + " ms");
}

task<int> spin_everywhere(peer* self) {
    std::vector<peer_id> voters;
    for (const member& m : self->members()) voters.push_back(m.id());
    const lease held = co_await hold_lease("spinning", voters);
    const blob stored = co_await remote_object(on(voters.back()), [] { return std::vector<char>(1'000'000, 1); });
    std::vector<future<void>> calls(voters.size() * self->threads());  // one too many, because this coroutine spins as well
    for (future<void>& each : calls) each = spawn(fn<spin>);
    std::future<void> observer = std::async(std::launch::async, [&] { observe(*self, held, stored); });
    ++spinners;
    while (observer.wait_for(0s) != std::future_status::ready) {}
    observer.get();
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) {
    return covey::run(argc, argv, [](peer& self) { return spin_everywhere(&self); });
}
