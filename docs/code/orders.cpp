// The program of getting-started.md.
// [program]
#include <covey/covey.hpp>

#include <csignal>
#include <cstdio>
#include <vector>

// A class that is sent between peers needs serialize() if it has private members.
class order {
public:
    order(int quantity, int price) : m_quantity(quantity), m_price(price) {}
    int cost() const { return m_quantity * m_price; }

    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_quantity, m_price);
    }

private:
    int m_quantity = 0;
    int m_price = 0;
};

// An ordinary function. `expose` lets other peers call it.
int cost_of(const order& o) { return o.cost(); }
template struct covey::expose<cost_of>;

// An actor. Plain structs are serializable as they are, so its state can be replicated.
struct ledger {
    long total = 0;
    long add(int amount) { return total += amount; }
};

covey::task<int> app(covey::peer& self) {
    const covey::peer_id other = self.members().back().id();  // members() starts with this peer
    const auto sales = co_await covey::spawn_actor<ledger>({.target = other, .name = "sales", .replicas = 1});

    const std::vector<order> orders(100, order(2, 5));
    const std::vector<int> costs = co_await covey::map(orders, cost_of);  // on any peer
    for (const int cost : costs) co_await sales.call<&ledger::add>(cost);

    if (other != self.id()) {
        try {
            co_await covey::remote(covey::on(other), [] { std::raise(SIGKILL); });
        } catch (const covey::error&) {
            std::puts("killed the ledger's peer");
        }
    }

    const long total = co_await sales.call<&ledger::add>(1);  // waits for the actor to restart
    std::printf("total: %ld\n", total);
    co_return total == 1001 ? 0 : 1;
}

int main(int argc, char** argv) { return covey::run(argc, argv, app); }
// [/program]
