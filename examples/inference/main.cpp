// Answers questions to a neural network on all peers: many at a time, wherever there is least to do, whoever comes or dies. See --help.
#include "load.hpp"

#include <covey/covey.hpp>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstdio>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>

namespace {

using namespace inference;

constexpr const char* help =
    "usage: inference [OPTIONS]\n"
    "\n"
    "Asks a neural network which of the pictures that it knows a blurred one shows. Each peer has a server with the network\n"
    "(peerd run -n 3 inference), also those that join later. If one dies, others answer what it was asked. The exit code is 1 if\n"
    "an answer was wrong or did not come.\n"
    "\n"
    "  --rate N         questions a second (1000)\n"
    "  --flood N        instead: N callers, each of whom asks again as soon as he has his answer; this shows the throughput\n"
    "  --seconds N      for so long (10)\n"
    "  --max-batch N    questions that a server answers together, at most (32)\n"
    "  --max-wait MS    for so long the first of them waits for others, at most (2)\n"
    "  --launch MS      what the network takes each time, for however many questions (4)\n"
    "  --kill SECONDS   after so long one peer is killed, so that you see what happens\n";

struct options {
    // Each peer offers one "server", which stands for a GPU. With real ones, write `.gpus = 1` instead.
    covey::serve::options servers{.name = "inference", .max_queued = 100'000, .resources = "server=1", .idempotent = true};
    std::chrono::milliseconds launch{4};
    load asked;
};

options parse(std::span<const std::string> args) {
    options o;
    for (std::size_t i = 1; i < args.size(); i += 2) {
        const std::string& name = args[i];
        const auto number = [&](std::size_t least, std::size_t most) {
            if (i + 1 == args.size()) throw std::invalid_argument(name + " needs a value");
            const std::string& value = args[i + 1];
            std::size_t n = 0;
            const auto [end, error] = std::from_chars(value.data(), value.data() + value.size(), n);
            if (error != std::errc{} || end != value.data() + value.size() || n < least || n > most) {
                throw std::invalid_argument(name + " needs a number from " + std::to_string(least) + " to " + std::to_string(most) +
                                            ", not " + value);
            }
            return n;
        };
        if (name == "--rate") {
            o.asked.rate = number(1, 100'000);
        } else if (name == "--flood") {
            o.asked.flood = number(1, 10'000);
        } else if (name == "--seconds") {
            o.asked.seconds = number(1, 600);
        } else if (name == "--max-batch") {
            o.servers.max_batch_size = static_cast<std::uint32_t>(number(1, 1024));
        } else if (name == "--max-wait") {
            o.servers.max_batch_wait = std::chrono::milliseconds(number(0, 1000));
        } else if (name == "--launch") {
            o.launch = std::chrono::milliseconds(number(0, 1000));
        } else if (name == "--kill") {
            o.asked.kill_after = number(1, 600);
        } else {
            throw std::invalid_argument("unknown option " + name + "; see --help");
        }
    }
    return o;
}

std::uint32_t count_workers(const std::vector<covey::member>& members) {
    return static_cast<std::uint32_t>(std::ranges::count_if(members, [](const covey::member& m) { return m.threads() != 0; }));
}

/// Keeps one instance for each peer. To scale with the load instead, set `max_instances`.
covey::task<void> follow_members(covey::peer& self, covey::serve::service<server> servers) {
    for (;;) {
        const std::uint64_t seen = self.change_count();
        const std::uint32_t count = count_workers(self.members());
        co_await servers.resize(count, count);
        co_await self.next_change(seen);
    }
}

covey::task<bool> serve(covey::peer& self, options o) {
    const std::vector<covey::member> members = self.members();
    if (o.asked.kill_after != 0 && members.size() < 2) throw std::invalid_argument("--kill needs two peers: peerd run -n 2 ...");
    if (o.asked.kill_after >= o.asked.seconds) throw std::invalid_argument("--kill is to come before the end, which --seconds says");

    const std::vector<float> known = draw_pictures();
    const auto weights = co_await covey::put(known);
    // It begins with one instance, because `deploy` would wait for that of a peer which dies meanwhile.
    const auto servers = co_await covey::serve::deploy<server>(o.servers, weights, o.launch);

    const auto begin = std::chrono::steady_clock::now();
    report seen;
    crowd people(self, servers, known, o.asked, seen);
    co_await covey::when_any(people.ask(), people.watch(), follow_members(self, servers));  // until all have their answers
    const std::chrono::duration<double> took = std::chrono::steady_clock::now() - begin;
    const covey::metrics::counter retries("covey_serve_retries_total", "", {{"deployment", servers.name()}});
    co_return seen.print_all(took.count(), static_cast<std::size_t>(retries.value()));
}

covey::task<int> run(covey::peer& self) {
    try {
        const bool is_good = co_await serve(self, parse(self.args()));
        co_return is_good ? 0 : 1;
    } catch (const std::exception& e) {
        std::fprintf(stderr, "inference: %s\n", e.what());
        co_return 1;
    }
}

}  // namespace

int main(int argc, char** argv) {
    for (int i = 1; i < argc; ++i) {
        if (std::string_view(argv[i]) == "--help" || std::string_view(argv[i]) == "-h") {
            std::fputs(help, stdout);
            return 0;
        }
    }
    covey::peer_config config;
    config.resources = {{"server", 1}};
    return covey::run(argc, argv, run, config);
}
