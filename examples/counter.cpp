// One counter, and all peers count at the same time: an actor does one thing at a time, so nothing is locked and no count is lost.
#include <covey/covey.hpp>

#include <cstdio>

/// Any class can be an actor. Nothing here knows of peers or threads.
class counter {
public:
    int add(int n) { return m_total += n; }
    int total() const { return m_total; }

private:
    int m_total = 0;
};

/// A handle can be given to anybody, and works everywhere.
covey::task<void> count_to(covey::actor<counter> shared, int n) {
    for (int i = 0; i < n; ++i) co_await shared.call<&counter::add>(1);
}
template struct covey::expose<count_to>;

covey::task<int> run(covey::peer& self) {
    const covey::actor<counter> shared = co_await covey::spawn_actor<counter>({.target = self.id()});  // it lives here
    const auto members = self.members();
    co_await covey::on_every(members, count_to, shared, 1000);
    const int total = co_await shared.call<&counter::total>();
    std::printf("%zu peers have counted to 1000 each: %d\n", members.size(), total);
    co_return total == 1000 * static_cast<int>(members.size()) ? 0 : 1;
}

int main(int argc, char** argv) { return covey::run(argc, argv, run); }
