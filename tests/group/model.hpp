// A serial model of every collective. Each rank derives all ranks' inputs from a seed, and so knows what its result must be.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/core/random.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdint>
#include <cstring>
#include <numeric>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace covey_test_group_model {

using covey::cpu_group;
using covey::task;

/// x -> a x + b. Twelve bytes divide no fragment evenly.
struct affine {
    std::uint32_t a = 0, b = 0, count = 0;
};
/// Associative, but not commutative.
inline affine compose(const affine& f, const affine& g) { return {g.a * f.a, g.a * f.b + g.b, f.count + g.count}; }
inline affine mix(const affine& f, const affine& g) { return {f.a ^ g.a, f.b + g.b, f.count + g.count}; }

struct record {
    std::string name;
    std::vector<std::uint32_t> numbers;

    friend bool operator==(const record&, const record&) = default;
};

enum class kind : std::uint8_t {
    all_reduce,
    all_reduce_function,
    all_reduce_reals,
    reduce,
    reduce_scatter,
    reduce_scatter_counts,
    scan,
    scan_function,
    broadcast,
    all_gather,
    all_gather_counts,
    gather,
    gather_counts,
    scatter,
    scatter_counts,
    all_to_all,
    all_to_all_counts,
    messages,
    all_reduce_ordered,
    reduce_ordered,
    reduce_scatter_ordered,
    values,
    any_source,
    barrier
};
inline constexpr std::size_t kind_count = static_cast<std::size_t>(kind::barrier) + 1;

/// One operation with random arguments. All ranks construct it alike.
class step {
public:
    step(const cpu_group& g, kind what, std::size_t bytes, std::uint64_t seed)
        : m_group(g), m_what(what), m_seed(seed), m_random(seed), m_bytes(bytes), m_root(m_random.below(m_n)) {}

    /// Throws std::logic_error if the result is wrong.
    task<void> run() {
        switch (m_what) {
            case kind::all_reduce: return all_reduce<std::uint32_t>(covey::sum);
            case kind::all_reduce_function: return all_reduce<affine>(&mix);
            case kind::all_reduce_reals: return all_reduce_reals();
            case kind::reduce: return reduce();
            case kind::reduce_scatter:
            case kind::reduce_scatter_counts: return reduce_scatter(m_what == kind::reduce_scatter_counts);
            case kind::scan: return scan<std::uint32_t>(covey::sum);
            case kind::scan_function: return scan<affine>(&compose);
            case kind::broadcast: return broadcast();
            case kind::all_gather: return all_gather();
            case kind::all_gather_counts: return all_gather_counts();
            case kind::gather:
            case kind::gather_counts: return gather(m_what == kind::gather_counts);
            case kind::scatter:
            case kind::scatter_counts: return scatter(m_what == kind::scatter_counts);
            case kind::all_to_all:
            case kind::all_to_all_counts: return all_to_all(m_what == kind::all_to_all_counts);
            case kind::messages: return messages();
            case kind::all_reduce_ordered: return all_reduce<affine>(&compose);
            case kind::reduce_ordered: return reduce_ordered();
            case kind::reduce_scatter_ordered: return reduce_scatter_ordered();
            case kind::values: return values();
            case kind::any_source: return any_source();
            case kind::barrier: break;
        }
        return m_group.barrier();
    }

private:
    using word = std::uint32_t;
    using words = std::vector<word>;
    using sizes = std::vector<std::size_t>;
    /// Inputs repeat after this prime number of elements, which keeps large cases fast without optimization.
    static constexpr std::size_t period = 251;

    template <class T>
    T input(std::size_t source, std::size_t i) const {
        const std::uint64_t bits = covey::hash_combine(m_seed + source * period, i);
        if constexpr (std::is_same_v<T, affine>) {
            return {static_cast<word>(bits) | 1U, static_cast<word>(bits >> 32), 1};
        } else if constexpr (std::is_same_v<T, double>) {
            return static_cast<double>(bits >> 11) * 0x1.0p-53;
        } else {
            return static_cast<T>(bits);
        }
    }
    /// Returns the serial reduction of sources `first` to `last`.
    template <class T, class Reduction>
    std::vector<T> folded(std::size_t first, std::size_t last, std::size_t count, Reduction how) const {
        std::vector<T> all(count);
        for (std::size_t i = 0; i < std::min(count, period); ++i) {
            all[i] = input<T>(first, i);
            for (std::size_t source = first + 1; source <= last; ++source) all[i] = how(all[i], input<T>(source, i));
        }
        for (std::size_t filled = period; filled < count; filled *= 2)
            std::memcpy(&all[filled], all.data(), std::min(filled, count - filled) * sizeof(T));
        return all;
    }
    template <class T = word>
    std::vector<T> inputs(std::size_t source, std::size_t count) const {
        return folded<T>(source, source, count, [](T a, T) { return a; });
    }
    /// Returns the inputs of sources `first`, `first + stride` and so on, one after the other.
    words joined(const sizes& counts, std::size_t first = 0, std::size_t stride = 1) const {
        words all;
        for (std::size_t i = 0; i < m_n; ++i) {
            const words part = inputs(first + i * stride, counts[i]);
            all.insert(all.end(), part.begin(), part.end());
        }
        return all;
    }

    /// Returns an odd number of elements of about `bytes`; below 8 bytes, none.
    template <class T = word>
    std::size_t count_for(std::size_t bytes) {
        return bytes < 8 ? 0 : (bytes + m_random.below(bytes / 4)) / sizeof(T) | 1U;
    }
    /// Returns equal counts, or uneven ones of which some are 0.
    sizes counts_for(bool vary) {
        sizes all(m_n, count_for(std::max(m_bytes / m_n, std::min<std::size_t>(m_bytes, 8))));
        if (!vary) return all;
        for (std::size_t& each : all) each = m_random.chance(0.2) ? 0 : m_random.below(2 * each + 1);
        return all;
    }
    static std::size_t total(const sizes& counts, std::size_t parts = SIZE_MAX) {
        return std::accumulate(counts.begin(), counts.begin() + static_cast<std::ptrdiff_t>(std::min(parts, counts.size())),
                               std::size_t{0});
    }

    void require(bool is_right) const {
        if (is_right) return;
        throw std::logic_error("wrong result of kind " + std::to_string(static_cast<int>(m_what)) + " at rank " + std::to_string(m_me) +
                               " of " + std::to_string(m_n) + ", about " + std::to_string(m_bytes) + " bytes, seed " +
                               std::to_string(m_seed));
    }
    template <class A, class B>
    void require_equal(const A& a, const B& b) const {
        require(a.size() == b.size() && (a.empty() || std::memcmp(a.data(), b.data(), a.size() * sizeof a[0]) == 0));
    }

    template <class T, class Reduction>
    task<void> all_reduce(Reduction how) {
        std::vector<T> data = inputs<T>(m_me, count_for<T>(m_bytes));
        co_await m_group.all_reduce(data, how);
        require_equal(data, folded<T>(0, m_n - 1, data.size(), how));
    }
    /// The order of additions is the algorithm's, but all ranks must get the same bits.
    task<void> all_reduce_reals() {
        std::vector<double> data = inputs<double>(m_me, count_for<double>(m_bytes));
        co_await m_group.all_reduce(data, covey::sum);
        const std::vector<double> expected = folded<double>(0, m_n - 1, period, covey::sum);
        for (std::size_t i = 0; i < data.size(); i += 1 + i / 1000) require(std::abs(data[i] - expected[i % period]) < 1e-12);
        std::vector<double> roots = data;
        co_await m_group.broadcast(roots, m_root);
        require_equal(data, roots);
    }
    task<void> reduce() {
        std::vector<std::int16_t> data = inputs<std::int16_t>(m_me, count_for<std::int16_t>(m_bytes));
        co_await m_group.reduce(data, covey::minimum, m_root);
        require_equal(data, folded<std::int16_t>(m_me == m_root ? 0 : m_me, m_me == m_root ? m_n - 1 : m_me, data.size(), covey::minimum));
    }
    task<void> reduce_scatter(bool vary) {
        const sizes counts = counts_for(true);
        words data = inputs(m_me, vary ? total(counts) : count_for(m_bytes));
        const words expected = folded<word>(0, m_n - 1, data.size(), covey::product);
        if (vary) {
            co_await m_group.reduce_scatter(data, counts, covey::product);
            require_equal(std::span(data).subspan(total(counts, m_me), counts[m_me]),
                          std::span(expected).subspan(total(counts, m_me), counts[m_me]));
        } else {
            co_await m_group.reduce_scatter(data, covey::product);
            require_equal(m_group.part(data), m_group.part(expected));
        }
    }
    template <class T, class Reduction>
    task<void> scan(Reduction how) {
        std::vector<T> data = inputs<T>(m_me, count_for<T>(m_bytes));
        co_await m_group.scan(data, how);
        require_equal(data, folded<T>(0, m_me, data.size(), how));
    }
    task<void> broadcast() {
        std::vector<std::uint8_t> data = inputs<std::uint8_t>(m_me, count_for<std::uint8_t>(m_bytes));
        co_await m_group.broadcast(data, m_root);
        require_equal(data, inputs<std::uint8_t>(m_root, data.size()));
    }
    task<void> all_gather() {
        const std::size_t count = count_for(m_bytes);
        sizes counts(m_n);
        for (std::size_t i = 0; i < m_n; ++i) counts[i] = count * (i + 1) / m_n - count * i / m_n;
        words data(count);
        std::ranges::copy(inputs(m_me, counts[m_me]), m_group.part(data).begin());
        co_await m_group.all_gather(data);
        require_equal(data, joined(counts));
    }
    task<void> all_gather_counts() {
        const sizes counts = counts_for(true);
        const words mine = inputs(m_me, counts[m_me]);
        words all(total(counts));
        co_await m_group.all_gather(mine, all, counts);
        require_equal(all, joined(counts));
    }
    task<void> gather(bool vary) {
        const sizes counts = counts_for(vary);
        const sizes given = m_me == m_root ? counts : sizes();
        const words mine = inputs(m_me, counts[m_me]);
        words all(total(given));
        task<void> gathering = vary ? m_group.gather(mine, all, given, m_root) : m_group.gather(mine, all, m_root);
        co_await std::move(gathering);
        if (m_me == m_root) require_equal(all, joined(counts));
    }
    task<void> scatter(bool vary) {
        const sizes counts = counts_for(vary);
        const sizes given = m_me == m_root ? counts : sizes();
        const words all = m_me == m_root ? joined(counts) : words();
        words mine(counts[m_me]);
        task<void> scattering = vary ? m_group.scatter(all, given, mine, m_root) : m_group.scatter(all, mine, m_root);
        co_await std::move(scattering);
        require_equal(mine, inputs(m_me, counts[m_me]));
    }
    /// Source i n + j is what rank i has for rank j.
    task<void> all_to_all(bool vary) {
        std::vector<sizes> matrix(m_n, counts_for(false));
        for (sizes& row : matrix) row = vary ? counts_for(true) : row;
        sizes in_counts(m_n);
        for (std::size_t i = 0; i < m_n; ++i) in_counts[i] = matrix[i][m_me];
        const words out = joined(matrix[m_me], m_me * m_n);
        words in(total(in_counts));
        task<void> exchange = vary ? m_group.all_to_all(out, matrix[m_me], in, in_counts) : m_group.all_to_all(out, in);
        co_await std::move(exchange);
        require_equal(in, joined(in_counts, m_me, m_n));
    }
    task<void> reduce_ordered() {
        std::vector<affine> data = inputs<affine>(m_me, count_for<affine>(m_bytes));
        co_await m_group.reduce(data, &compose, m_root);
        require_equal(data, folded<affine>(m_me == m_root ? 0 : m_me, m_me == m_root ? m_n - 1 : m_me, data.size(), &compose));
    }
    task<void> reduce_scatter_ordered() {
        sizes counts = counts_for(true);
        for (std::size_t& each : counts) each /= sizeof(affine) / sizeof(word);
        std::vector<affine> data = inputs<affine>(m_me, total(counts));
        const std::vector<affine> expected = folded<affine>(0, m_n - 1, data.size(), &compose);
        if (m_random.chance(0.5)) {
            co_await m_group.reduce_scatter(data, counts, &compose);
            require_equal(std::span(data).subspan(total(counts, m_me), counts[m_me]),
                          std::span(expected).subspan(total(counts, m_me), counts[m_me]));
        } else {
            co_await m_group.reduce_scatter(data, &compose);
            require_equal(m_group.part(data), m_group.part(expected));
        }
    }
    /// The four operations run together, on values of different sizes.
    task<void> values() {
        const sizes counts = counts_for(true);
        std::vector<record> expected(m_n);
        for (std::size_t i = 0; i < m_n; ++i) expected[i] = {std::string(i, 'x'), inputs(i, counts[i])};
        const std::vector<record> untouched(1);
        std::vector<record> everywhere = untouched, at_root = untouched;
        record shared = expected[m_me], dealt = expected[m_root];
        std::vector<task<void>> all;
        all.reserve(4);
        all.push_back(m_group.broadcast(shared, m_root));
        all.push_back(m_group.all_gather(expected[m_me], everywhere));
        all.push_back(m_group.gather(expected[m_me], at_root, m_root));
        all.push_back(m_group.scatter(m_me == m_root ? expected : untouched, dealt, m_root));
        co_await covey::when_all(std::move(all));
        require(shared == expected[m_root] && everywhere == expected && dealt == expected[m_me]);
        require(at_root == (m_me == m_root ? expected : untouched));
    }
    /// The root calls its receives before it sends to itself, and awaits them afterwards.
    task<void> any_source() {
        constexpr std::size_t tag = 9;
        const std::size_t count = count_for(m_bytes / m_n);
        const words out = inputs(m_me, count);
        std::vector<words> in(m_me == m_root ? m_n : 0, words(count));
        std::vector<task<std::size_t>> receives;
        receives.reserve(in.size());
        for (words& each : in) receives.push_back(m_group.receive_any(each, tag));
        co_await m_group.send(out, m_root, tag);
        sizes senders = co_await covey::when_all(std::move(receives));
        for (std::size_t i = 0; i < in.size(); ++i) require_equal(in[i], inputs(senders[i], count));
        std::ranges::sort(senders);
        for (std::size_t i = 0; i < in.size(); ++i) require(senders[i] == i);
        co_await m_group.barrier();
    }
    task<void> receive_backwards(std::array<words, 3>* in, std::size_t from) {
        co_await m_group.receive((*in)[2], from, cpu_group::max_tag);
        co_await m_group.receive((*in)[0], from, 7);
        co_await m_group.receive((*in)[1], from, 7);
    }
    /// Messages keep their order within a tag, and overtake those of other tags. The partner may be this rank itself.
    task<void> messages() {
        const std::size_t to = (m_me + m_root) % m_n, from = (m_me + m_n - m_root) % m_n;
        std::array<words, 3> out, in;
        for (std::size_t i = 0; i < 3; ++i) {
            out[i] = inputs(3 * m_me + i, count_for(i == 1 ? 8 : m_bytes));
            in[i].resize(out[i].size());
        }
        std::vector<task<void>> all;
        all.reserve(4);
        for (std::size_t i = 0; i < 3; ++i) all.push_back(m_group.send(out[i], to, i == 2 ? cpu_group::max_tag : 7));
        all.push_back(receive_backwards(&in, from));
        co_await covey::when_all(std::move(all));
        for (std::size_t i = 0; i < 3; ++i) require_equal(in[i], inputs(3 * from + i, in[i].size()));
    }

    const cpu_group& m_group;
    const std::size_t m_n = m_group.size(), m_me = m_group.rank();
    const kind m_what;
    const std::uint64_t m_seed;
    covey::random_source m_random;
    const std::size_t m_bytes, m_root;
};

/// Nothing, fewer elements than ranks, and sizes for the algorithms of small and of large data; see tests/group/plan.cpp.
inline constexpr std::array<std::size_t, 5> usual_sizes{0, 12, 1500, 30'000, 300'000};
/// With two ranks, transfers of this size exceed a window.
inline constexpr std::size_t windowed_size = 2'500'000;

/// Checks every kind of operation once.
inline task<void> check_all_kinds(const cpu_group* g, std::size_t bytes, std::uint64_t seed) {
    for (std::size_t i = 0; i < kind_count; ++i) {
        step one(*g, static_cast<kind>(i), bytes, covey::hash_combine(seed + bytes, i));
        co_await one.run();
    }
}

/// Checks random operations of the usual sizes up to `max_bytes`.
inline task<void> check_random(const cpu_group* g, std::size_t steps, std::size_t max_bytes, std::uint64_t seed) {
    covey::random_source random(seed);
    for (std::size_t i = 0; i < steps; ++i) {
        const auto what = static_cast<kind>(random.below(kind_count));
        const std::size_t bytes = std::min(max_bytes, usual_sizes[random.below(usual_sizes.size())]);
        step one(*g, what, bytes, random.next());
        co_await one.run();
    }
}

/// Splits the group at random, and checks the members and the operations of the subgroups.
inline task<void> check_split(const cpu_group* g, std::uint64_t seed) {
    const auto color_of = [seed](std::size_t rank) { return static_cast<std::int64_t>(covey::hash_combine(seed, rank) % 3) - 1; };
    const auto key_of = [seed](std::size_t rank) { return static_cast<std::int64_t>(covey::hash_combine(~seed, rank) % 4) - 2; };
    const cpu_group part = co_await g->split(color_of(g->rank()), key_of(g->rank()));
    std::vector<covey::peer_id> expected;
    for (std::int64_t key = -2; key < 2; ++key) {
        for (std::size_t rank = 0; rank < g->size(); ++rank) {
            if (key_of(rank) == key && color_of(rank) == color_of(g->rank())) expected.push_back(g->members()[rank]);
        }
    }
    if (!std::ranges::equal(part.members(), expected) || part.members()[part.rank()] != g->members()[g->rank()])
        throw std::logic_error("wrong members after split, seed " + std::to_string(seed));
    co_await covey::when_all(check_random(&part, 10, SIZE_MAX, seed), check_random(g, 5, 1500, seed));
}

/// Checks operations until the group breaks, and then every kind in the next epoch. Returns the number of survivors.
inline task<std::size_t> check_across_failure(cpu_group* g, std::uint64_t seed) {
    constexpr std::size_t max_steps = 1'000'000;
    try {
        co_await check_random(g, max_steps, SIZE_MAX, seed);
        throw std::logic_error("the group never broke");
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::group_broken) throw;
    }
    *g = co_await g->again(std::chrono::seconds(60));
    co_await check_all_kinds(g, 1500, seed);
    co_return g->size();
}

}  // namespace covey_test_group_model
