// What both sides of the benchmark share: the cases, their buffers and how they are timed.
#pragma once

#include <support/report.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdio>
#include <string>
#include <string_view>
#include <vector>

namespace bench {

enum class operation : unsigned char {
    all_reduce,
    reduce,
    reduce_scatter,
    scan,
    broadcast,
    all_gather,
    gather,
    scatter,
    all_to_all,
    all_to_all_counts,
    send_receive,
    barrier
};

inline constexpr std::array<std::string_view, 12> operation_names{
    "all_reduce",       "reduce", "reduce_scatter", "scan",       "broadcast",
    "all_gather",       "gather", "scatter",        "all_to_all", "all_to_all with counts",
    "send and receive", "barrier"};

struct test_case {
    operation what = operation::barrier;
    std::size_t bytes = 0;  ///< of the largest buffer, unless that would leave a rank without an element

    std::string_view name() const { return operation_names[static_cast<std::size_t>(what)]; }
};

/// `only`: the name of an operation, or "all".
inline std::vector<test_case> cases_of(std::string_view only) {
    std::vector<test_case> all;
    for (std::size_t i = 0; i < operation_names.size(); ++i) {
        if (only != "all" && only != operation_names[i]) continue;
        const auto what = static_cast<operation>(i);
        for (const std::size_t bytes : {8U, 2U << 10, 32U << 10, 512U << 10, 8U << 20}) {
            all.push_back({what, bytes});
            if (what == operation::barrier) break;
        }
    }
    return all;
}

/// One rank's floats.
struct buffers {
    buffers(const test_case& c, std::size_t own_rank, std::size_t rank_count)
        : what(c.what), rank(own_rank), ranks(rank_count), part(std::max<std::size_t>(1, c.bytes / sizeof(float) / ranks)) {
        const bool has_parts = what == operation::reduce_scatter || (what >= operation::all_gather && what <= operation::all_to_all_counts);
        data.resize(has_parts ? part * ranks : c.bytes / sizeof(float));
        other.resize(data.size());
        // Each rank sends half a part less to even ranks and as much more to odd ones.
        for (std::size_t i = 0; i < ranks; ++i)
            out_counts.push_back(i % 2 == 1 ? part + part / 2 : i + 1 == ranks ? part : part - part / 2);
        in_counts.assign(ranks, out_counts[rank]);
        if (what == operation::all_to_all_counts) other.resize(out_counts[rank] * ranks);
        std::fill(data.begin(), data.end(), static_cast<float>(rank + 1));
    }

    /// Checks the first operation, and then zeroes the data so that repeated sums stay finite.
    void check() {
        const auto n = static_cast<float>(ranks), mine = static_cast<float>(rank + 1);
        bool is_right = true;
        switch (what) {
            case operation::all_reduce: is_right = data.back() == n * (n + 1) / 2; break;
            case operation::reduce: is_right = rank != 0 || data.back() == n * (n + 1) / 2; break;
            case operation::reduce_scatter: is_right = data[scattered_at] == n * (n + 1) / 2; break;
            case operation::scan: is_right = data.back() == mine * (mine + 1) / 2; break;
            case operation::broadcast: is_right = data.back() == 1; break;
            case operation::all_gather: is_right = data.front() == 1 && data.back() == n; break;
            case operation::gather: is_right = rank != 0 || other.back() == n; break;
            case operation::scatter: is_right = other.front() == 1; break;
            case operation::all_to_all:
            case operation::all_to_all_counts: is_right = other.front() == 1 && other.back() == n; break;
            case operation::send_receive: is_right = other.back() == static_cast<float>((rank + ranks - 1) % ranks + 1); break;
            case operation::barrier: break;
        }
        require(is_right, std::string(operation_names[static_cast<std::size_t>(what)]).c_str());
        std::fill(data.begin(), data.end(), 0.0F);
    }

    operation what;
    std::size_t rank, ranks, part;
    std::size_t scattered_at = 0;  ///< where reduce_scatter leaves this rank's result
    std::vector<float> data, other;
    std::vector<std::size_t> out_counts, in_counts;
};

/// Times batches of operations that follow each other without a pause. All ranks give it the slowest rank's time, so they stay in step.
class batches {
public:
    /// The first case warms up for longer, while the kernel spreads the new processes over the CPUs.
    explicit batches(bool is_first) noexcept : m_warm_up(is_first ? 0.1 : 0) {}

    bool has_more() const noexcept { return m_kept < kept_batches; }
    /// Returns the number of operations in the batch that begins now.
    std::size_t begin() noexcept {
        m_begin = std::chrono::steady_clock::now();
        return m_length;
    }
    double elapsed() const noexcept { return std::chrono::duration<double>(std::chrono::steady_clock::now() - m_begin).count(); }
    /// Batches grow until they are long enough, which also warms up.
    void end(double slowest) {
        if (m_is_warm) {
            m_times.add(1e6 * slowest / static_cast<double>(m_length));
            ++m_kept;
        } else if (slowest < min_seconds) {
            m_length *= slowest < min_seconds / 4 ? 4 : 2;
        } else {
            m_warm_up -= slowest;
            m_is_warm = m_warm_up <= 0;
        }
    }
    /// Rank 0 prints the median in microseconds, which the driver reads.
    void print(std::size_t rank) const {
        if (rank != 0) return;
        std::printf("%g\n", m_times.median());
        std::fflush(stdout);
    }

private:
    static constexpr int kept_batches = 5;
    static constexpr double min_seconds = 0.001;

    double m_warm_up;  // seconds
    std::chrono::steady_clock::time_point m_begin;
    std::size_t m_length = 1;
    bool m_is_warm = false;
    int m_kept = 0;
    samples m_times;
};

/// The `main` of each side's ranks. @{
int run_covey_ranks(std::size_t ranks, bool polls, std::string_view only);
int run_mpi_rank(std::string_view only);
/// @}

}  // namespace bench
