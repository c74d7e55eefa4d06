// Hangs in the way that its argument names.
#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include <string>
#include <vector>

using namespace std::chrono_literals;

struct account {
    int balance = 0;
    int add(int n) { return balance += n; }
    covey::task<void> audit() { co_await covey::schedule_after(1h); }
    covey::task<int> transfer(covey::actor<account> to) {
        co_await covey::schedule_after(2s);
        co_return co_await to.call<&account::add>(1);
    }
    covey::task<void> flood(covey::actor<account> to) {
        for (;;) co_await to.tell<&account::add>(1);
    }
};

covey::task<void> be_rank(std::string mode) {
    const covey::cpu_group group = co_await covey::cpu_group::join("ranks", 3, 100s);
    std::vector<int> values(4);
    if (mode == "collective" && group.rank() != 1) co_await group.all_reduce(values, covey::sum);
    if (mode == "tag" && group.rank() == 0) co_await group.receive(values, 2, 7);
    if (mode == "tag" && group.rank() == 2) co_await group.receive(values, 0, 8);
    co_await covey::schedule_after(1h);
}

covey::task<int> app(covey::peer& self) {
    const std::string mode = self.args()[1];
    if (mode == "run") co_return self.run(covey::remote([] { return 0; }));
    if (mode == "collective" || mode == "tag" || mode == "join") co_await covey::on_every(self.members(), covey::fn<be_rank>, mode);

    const covey::actor_options here{.target = self.id()}, there{.target = self.members().back().id(), .name = "bank"};
    const auto near = co_await covey::spawn_actor<account>(here);
    const auto far = co_await covey::spawn_actor<account>(there);
    if (mode == "cycle") co_await covey::when_all(near.call<&account::transfer>(far), far.call<&account::transfer>(near));
    co_await far.tell<&account::audit>();
    if (mode == "mailbox") co_await near.call<&account::flood>(far);
    co_return co_await near.call<&account::transfer>(far);
}

int main(int argc, char** argv) { return covey::run(argc, argv, app); }
