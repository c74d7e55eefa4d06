// The tutorial of simulation.md. The build chooses one of the two versions of bank.hpp.
// [program]
#include "bank.hpp"

#include <covey/covey.hpp>

#include <cstdio>
#include <string>
#include <vector>

covey::task<void> pay(covey::actor<bank> books, payment p) { co_await books.call<&bank::transfer>(p); }

covey::task<int> payroll(covey::peer& self) {
    const auto books = co_await covey::spawn_actor<bank>({.target = self.id()});
    std::vector<covey::task<void>> payments;
    for (int id = 0; id < 20; ++id) {
        const payment p{id, "employee " + std::to_string(id), 100};
        payments.push_back(covey::remote({.retries = 3}, covey::fn<pay>, books, p));  // on any peer
    }
    co_await covey::when_all(std::move(payments));
    const long left = co_await books.call<&bank::balance>("company");
    std::printf("the company has %ld left\n", left);
    co_return left == 8000 ? 0 : 1;
}

int main(int argc, char** argv) { return covey::run(argc, argv, payroll); }
// [/program]
