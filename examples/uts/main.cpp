// Counts the nodes of a tree that nobody can divide beforehand, on all peers. See --help.
#include "search.hpp"

#include <covey/covey.hpp>

#include <chrono>
#include <cinttypes>
#include <cstdio>
#include <cstring>
#include <span>
#include <sstream>
#include <stdexcept>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

namespace {

constexpr const char* help =
    "usage: uts [OPTIONS]\n"
    "\n"
    "Unbalanced Tree Search: counts the nodes of a tree that follows from a seed, on all peers (peerd run -n 4 uts). The flags are those\n"
    "of the benchmark (Olivier et al., LCPC 2006); without any it is its tree T1.\n"
    "\n"
    "  -t TYPE    0 binomial, 1 geometric (1)\n"
    "  -a SHAPE   of a geometric tree: 0 linear, 1 exponential, 2 cyclic, 3 fixed (3)\n"
    "  -d DEPTH   of a geometric tree (10)\n"
    "  -b NUMBER  branching factor of a geometric tree, the root's children of a binomial one (4)\n"
    "  -r SEED    of the root (19)\n"
    "  -q NUMBER  how probable it is that a node of a binomial tree has children (0.25)\n"
    "  -m NUMBER  how many it has then (4); where -q times -m is more than 1 the tree need not end\n"
    "  --serial   count in this process and one thread, without a mesh\n"
    "  --progress write now and then how many nodes were visited, a line \"visited N\" each\n"
    "\n"
    "T1: -t 1 -a 3 -d 10 -b 4 -r 19              4,130,071 nodes\n"
    "T3: -t 0 -b 2000 -q 0.124875 -m 8 -r 42     4,112,897\n"
    "T1L: -t 1 -a 3 -d 13 -b 4 -r 29           102,181,082\n"
    "T3L: -t 0 -b 2000 -q 0.200014 -m 5 -r 7   111,345,631\n";

struct options {
    uts::shape tree;
    bool serial = false;
    bool progress = false;
    bool help = false;
};

template <class Number>
void read(Number& to, const std::string& flag, const std::string& text, double least, double most) {
    Number value{};
    std::istringstream in(text);
    if (!(in >> value) || !in.eof() || (least >= 0 && text.starts_with('-')) || !(value >= static_cast<Number>(least)) ||
        value > static_cast<Number>(most)) {
        throw std::invalid_argument(flag + " needs a number from " + std::to_string(least) + " to " + std::to_string(most) + ", not \"" +
                                    text + "\"");
    }
    to = value;
}

options parse(std::span<const std::string> args) {
    options o;
    for (std::size_t i = 1; i < args.size(); ++i) {
        const std::string& flag = args[i];
        if (flag == "--serial") {
            o.serial = true;
            continue;
        }
        if (flag == "--progress") {
            o.progress = true;
            continue;
        }
        if (flag == "--help" || flag == "-h") {
            o.help = true;
            continue;
        }
        if (flag.size() != 2 || flag[0] != '-' || std::strchr("tadbrqm", flag[1]) == nullptr) {
            throw std::invalid_argument("unknown option " + flag + "; --help lists them");
        }
        if (i + 1 == args.size()) throw std::invalid_argument(flag + " needs a value");
        const std::string& value = args[++i];
        switch (flag[1]) {
            case 't': read(o.tree.type, flag, value, 0, 1); break;
            case 'a': read(o.tree.function, flag, value, 0, 3); break;
            case 'd': read(o.tree.depth, flag, value, 1, 1e6); break;
            case 'b': read(o.tree.branching, flag, value, 0, 1e6); break;
            case 'r': read(o.tree.root_seed, flag, value, 0, 2147483647); break;
            case 'q': read(o.tree.probability, flag, value, 0, 1); break;
            default: read(o.tree.children, flag, value, 0, 1e6); break;
        }
    }
    return o;
}

/// Who has done how much, and how it came there. Work that was lost with a peer, or done again, counts where it was done.
covey::task<void> print_shares(covey::peer& self) {
    const std::vector<covey::member> members = self.members();
    if (members.size() < 2) co_return;
    for (const covey::member& m : members) {
        try {
            const std::uint64_t nodes = co_await covey::remote(covey::on(m.id()), covey::fn<uts::tell_visited>);
            const covey::placement_statistics calls = co_await self.placement_statistics_of(m.id());
            std::printf("%s: %" PRIu64 " nodes, %" PRIu64 " pieces taken from others, %" PRIu64 " given, %" PRIu64 " made again\n",
                        m.name().c_str(), nodes, calls.taken, calls.given, calls.again);
        } catch (const covey::error& e) {
            std::printf("%s: %s\n", m.name().c_str(), e.what());
        }
    }
}

/// Until it is stopped. What a peer has visited that is lost meanwhile is not in it any more.
covey::task<uts::totals> print_progress(covey::peer& self) {
    for (;;) {
        co_await covey::schedule_after(std::chrono::milliseconds(50));
        std::uint64_t sum = 0;
        const std::vector<covey::member> members = self.members();
        const covey::call_options soon{.deadline = std::chrono::milliseconds(500), .priority = covey::priority::high};
        const auto results = co_await covey::try_on_every(soon, members, covey::fn<uts::tell_visited>);
        for (const auto& each : results) {
            if (each) sum += *each;
        }
        std::printf("visited %" PRIu64 "\n", sum);
        std::fflush(stdout);
    }
}

covey::task<int> run(covey::peer& self) {
    const options o = parse(self.args());
    if (o.help) {
        std::fputs(help, stdout);
        co_return 0;
    }
    const auto begin = std::chrono::steady_clock::now();
    uts::walker here(o.tree);
    std::vector<uts::node> open{here.root()};
    uts::totals all;
    if (o.serial) {
        while (!open.empty()) all.add(here.visit(open, 1'000'000));
    } else {
        covey::task<uts::totals> search = covey::remote(covey::fn<uts::search>, o.tree, std::move(open));
        if (o.progress) {
            const auto ended = co_await covey::when_any(std::move(search), print_progress(self));
            all = std::get<0>(ended);
        } else {
            all = co_await std::move(search);
        }
    }
    const std::chrono::duration<double> took = std::chrono::steady_clock::now() - begin;
    if (!o.serial) co_await print_shares(self);
    std::printf("nodes %" PRIu64 " depth %" PRId64 " seconds %.3f\n", all.nodes, all.depth, took.count());
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) {
    uts::walker{uts::shape{}};  // OpenSSL needs two milliseconds to find its SHA-1: not when the first piece is here
    return covey::run(argc, argv, run);
}
