// The tutorial's actor, with its bug.
// [bank]
#pragma once

#include <map>
#include <string>

struct payment {
    int id = 0;
    std::string to;
    long amount = 0;
};

struct bank {
    std::map<std::string, long> accounts{{"company", 10'000}};

    void transfer(const payment& p) {
        accounts["company"] -= p.amount;
        accounts[p.to] += p.amount;
    }
    long balance(const std::string& name) { return accounts[name]; }
};
// [/bank]
