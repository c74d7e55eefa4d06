// The tutorial's actor, after its fix.
// [bank]
#pragma once

#include <map>
#include <set>
#include <string>

struct payment {
    int id = 0;
    std::string to;
    long amount = 0;
};

struct bank {
    std::map<std::string, long> accounts{{"company", 10'000}};
    std::set<int> booked;

    void transfer(const payment& p) {
        if (!booked.insert(p.id).second) return;  // a retry
        accounts["company"] -= p.amount;
        accounts[p.to] += p.amount;
    }
    long balance(const std::string& name) { return accounts[name]; }
};
// [/bank]
