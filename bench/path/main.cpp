// The programs that bench_latency runs on its hosts. Each prints one figure.
//   path object|argument|stream MIB        MiB/s from one peer to the other, on a new link
//   path map CALLS                         calls of 1 ms per second
//   path all_reduce|mpi BYTES ROUNDS       microseconds for each
//   path [mpi] ping_pong|exchange|solver DOUBLES ROUNDS    the same; see halo_case
//   path uneven_calls|uneven_ranks US      microseconds for each call or all_reduce while one of two peers computes so long
//   path first                             the time of day at which every peer has answered a call
#include "cases.hpp"

#include <support/report.hpp>

#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include <array>
#include <ctime>
#include <numeric>
#include <optional>
#include <ranges>
#include <span>

namespace bench {

using bytes = std::vector<std::uint8_t>;
constexpr std::size_t mib = 1 << 20, item_bytes = 64 << 10;

covey::task<std::size_t> read_object(covey::object<bytes> from) {
    const auto value = co_await from.get();
    co_return value->size();
}

std::size_t read_argument(const bytes& value) { return value.size(); }

covey::stream<bytes> produce(std::size_t items) {
    const bytes item(item_bytes, 1);
    for (std::size_t i = 0; i < items; ++i) co_yield item;
}

/// CPU time, so that a call which shares its core takes longer.
void compute(std::int64_t microseconds) {
    const auto used_ns = [] {
        timespec now{};
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
        return now.tv_sec * 1'000'000'000 + now.tv_nsec;
    };
    for (const auto end = used_ns() + 1000 * microseconds; used_ns() < end;) {}
}

std::uint32_t compute_1ms(std::uint32_t input) {
    compute(1000);
    return input;
}

constexpr int uneven_rounds = 20'000;  // many periods of a CPU limit

covey::task<double> reduce_unevenly(std::int64_t microseconds) {
    const covey::cpu_group group = co_await covey::cpu_group::join("uneven", 2);
    std::vector<float> values(2);
    const stopwatch watch;
    for (int i = 0; i < uneven_rounds; ++i) {
        if (group.rank() == 0) compute(microseconds);
        co_await group.all_reduce(values, covey::sum);
    }
    co_return watch.seconds() * 1e6 / uneven_rounds;
}

covey::task<double> call_in_turn(covey::peer_id other, std::int64_t microseconds) {
    const stopwatch watch;
    for (int i = 0; i < uneven_rounds; ++i) co_await covey::remote(covey::on(other), covey::fn<compute>, microseconds);
    co_return watch.seconds() * 1e6 / uneven_rounds;
}

covey::task<double> reduce_as_rank(std::size_t ranks, std::size_t size, int rounds) {
    const covey::cpu_group group = co_await covey::cpu_group::join("bench", ranks);
    std::vector<float> values(size / sizeof(float));
    for (int i = 0; i < rounds / 10; ++i) co_await group.all_reduce(values, covey::sum);
    const stopwatch watch;
    for (int i = 0; i < rounds; ++i) co_await group.all_reduce(values, covey::sum);
    co_return watch.seconds() * 1e6 / rounds;
}

bool answer() { return true; }

covey::task<double> transfer(std::string how, covey::peer_id other, std::size_t size) {
    const bytes value(size, 1);
    covey::object<bytes> stored;
    if (how == "object") stored = co_await covey::put(value);
    co_await covey::remote(covey::on(other), covey::fn<answer>);
    const stopwatch watch;
    std::size_t arrived = 0;
    if (how == "object") {
        arrived = co_await covey::remote(covey::on(other), covey::fn<read_object>, stored);
    } else if (how == "argument") {
        arrived = co_await covey::remote(covey::on(other), covey::fn<read_argument>, value);
    } else {
        covey::stream<bytes> items = covey::remote(covey::on(other), covey::fn<produce>, size / item_bytes);
        for (auto item = co_await items.next(); item; item = co_await items.next()) arrived += item->size();
    }
    require(arrived == size, "all bytes arrive");
    co_return static_cast<double>(size) / mib / watch.seconds();
}

std::optional<halo_case> halo_case_of(std::span<const std::string> words) {
    constexpr std::array names{"ping_pong", "exchange", "solver"};
    const auto at = std::ranges::find(names, words.size() == 3 ? words[0] : "");
    if (at == names.end()) return std::nullopt;
    return halo_case{static_cast<halo_case::kind>(at - names.begin()), std::stoul(words[1]), std::stoi(words[2])};
}

covey::task<double> measure(std::vector<std::string> words, std::vector<covey::member> peers) {
    const std::string& what = words.at(0);
    if (what == "first") {
        const auto answers = co_await covey::on_every(peers, covey::fn<answer>);
        require(std::ranges::all_of(answers, [](const auto& each) { return each.value(); }), "all peers answer");
        std::printf("%.6f\n", std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count());
        co_return static_cast<double>(peers.size());
    }
    const std::size_t size = std::stoul(words.at(1));
    if (const std::optional<halo_case> halo = halo_case_of(words)) {
        const auto times = co_await covey::on_every(peers, covey::fn<run_covey_halo>, peers.size(), *halo);
        double at_first_rank = 0;
        for (const auto& each : times) at_first_rank += each.value();
        co_return at_first_rank;
    }
    if (what == "all_reduce") {
        const auto times = co_await covey::on_every(peers, covey::fn<reduce_as_rank>, peers.size(), size, std::stoi(words.at(2)));
        co_return times.front().value();
    }
    if (what == "uneven_calls") co_return co_await call_in_turn(peers.at(1).id(), static_cast<std::int64_t>(size));
    if (what == "uneven_ranks") {
        const auto times = co_await covey::on_every(peers, covey::fn<reduce_unevenly>, static_cast<std::int64_t>(size));
        co_return times.front().value();
    }
    if (what != "map") co_return co_await transfer(what, peers.at(1).id(), size * mib);
    const stopwatch watch;
    const auto results = co_await covey::map(std::views::iota(std::uint32_t{0}, static_cast<std::uint32_t>(size)), covey::fn<compute_1ms>);
    require(std::accumulate(results.begin(), results.end(), std::size_t{0}) == size * (size - 1) / 2, "each input has its result");
    co_return static_cast<double>(size) / watch.seconds();
}

covey::task<int> measure_and_print(std::vector<std::string> words, std::vector<covey::member> peers) {
    const double figure = co_await measure(std::move(words), std::move(peers));
    print_figure(figure);
    co_return 0;
}

}  // namespace bench

int main(int argc, char** argv) {
    const std::vector<std::string> words(argv + 1, argv + argc);
    if (words.size() == 4 && words[0] == "mpi") return bench::run_mpi_halo(bench::halo_case_of(std::span(words).subspan(1)).value());
    if (words.size() == 3 && words[0] == "mpi") return bench::run_mpi_reductions({std::stoul(words[1]), std::stoi(words[2])});
    return covey::run(argc, argv, [&words](covey::peer& self) { return bench::measure_and_print(words, self.members()); });
}
