#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/group/detail/plan.hpp>
#include <covey/group/impl/doubling.hpp>

#include <algorithm>
#include <bit>
#include <functional>
#include <map>
#include <numeric>
#include <string_view>

namespace covey::detail::group_ops {

COVEY_INLINE topology::topology(std::uint32_t ranks) : m_order(ranks), m_host_of(ranks), m_first(std::size_t{ranks} + 1) {
    std::iota(m_order.begin(), m_order.end(), 0U);
    std::iota(m_host_of.begin(), m_host_of.end(), 0U);
    std::iota(m_first.begin(), m_first.end(), std::size_t{0});
}

COVEY_INLINE topology::topology(std::span<const std::uint64_t> host_by_rank) : m_host_of(host_by_rank.size()) {
    std::map<std::uint64_t, std::uint32_t> filling;
    std::vector<std::vector<std::uint32_t>> all;
    for (std::uint32_t rank = 0; rank < host_by_rank.size(); ++rank) {
        const auto [at, is_new] = filling.try_emplace(host_by_rank[rank]);
        if (is_new || all[at->second].size() == max_host_ranks) {
            at->second = static_cast<std::uint32_t>(all.size());
            all.emplace_back();
        }
        all[at->second].push_back(rank);
        m_host_of[rank] = at->second;
    }
    m_first.push_back(0);
    for (const std::vector<std::uint32_t>& each : all) {
        m_order.insert(m_order.end(), each.begin(), each.end());
        m_first.push_back(m_order.size());
    }
}

/// Some ranks in a cycle, as one of them sees it.
struct circle {
    circle(std::span<const std::uint32_t> all, std::uint32_t self) noexcept : ranks(all), size(all.size()), me(position_of(self)) {}

    std::size_t position_of(std::uint32_t rank) const noexcept {
        return static_cast<std::size_t>(std::find(ranks.begin(), ranks.end(), rank) - ranks.begin());
    }
    std::uint32_t ahead(std::size_t distance) const noexcept { return ranks[(me + distance) % size]; }
    std::uint32_t behind(std::size_t distance) const noexcept { return ranks[(me + size - distance % size) % size]; }
    /// Returns how many steps this rank is ahead of that one.
    std::size_t steps_from(std::uint32_t rank) const noexcept { return (me + size - position_of(rank)) % size; }

    std::span<const std::uint32_t> ranks;
    std::size_t size;
    std::size_t me;
};

/// Two rules hold for every collective, so that ranks which disagree about an operation find out and neither hang nor succeed.
/// A rank's plan ends only after it has heard, directly or not, from all ranks. And each plan begins with an ungated send to the next
/// rank of a cycle, except for recursive doubling and the hierarchy. Within a host, the hierarchy's first steps are the same for all sizes,
/// or else all but the tree begin with such a send.
class planner {
public:
    planner(const group_request& request, const topology& hosts, std::uint32_t rank)
        : m_request(request), m_hosts(hosts), m_all(hosts.order(), rank), m_rank(rank), m_each(request.of.element_bytes) {
        m_plan.transfers.reserve(8);
    }

    plan make() && {
        if (m_request.of.root >= m_all.size) refuse(concat({"the root does not exist in a group of ", m_all.size}));
        const bytes data = m_request.data;
        switch (m_request.only_compares ? collective::barrier : m_request.of.what) {
            case collective::barrier: barrier(); break;
            case collective::all_reduce: all_reduce(data); break;
            case collective::reduce_scatter: reduce_scatter(data); break;
            case collective::broadcast: broadcast(data, m_request.of.root); break;
            case collective::all_gather:
            case collective::split: all_gather(data); break;
            case collective::message: refuse("a message has no plan");
            case collective::reduce: reduce(data, m_request.of.root); break;
            case collective::gather: gather(m_request.of.root); break;
            case collective::scatter: scatter(m_request.of.root); break;
            case collective::all_to_all: all_to_all(); break;
            case collective::scan: scan(data); break;
        }
        return std::move(m_plan);
    }

private:
    using bytes = std::span<std::byte>;
    using const_bytes = std::span<const std::byte>;
    using action = transfer::action;
    using offsets = std::vector<std::size_t>;  // in bytes: where each part begins, and the end
    static constexpr std::uint32_t no_gate = transfer::no_gate;
    static constexpr std::size_t kib = 1024;

    // ---- transfers

    std::uint32_t add(transfer::kind what, action how, std::uint32_t peer, std::uint32_t gate, const std::byte* from, std::byte* into,
                      std::size_t size) {
        std::vector<transfer>& all = m_plan.transfers;
        const auto last = std::find_if(all.rbegin(), all.rend(), [&](const transfer& e) { return e.what == what && e.peer == peer; });
        const std::uint32_t step = last == all.rend() ? 0 : last->step + 1;
        all.emplace_back() = {what, how, peer, step, m_phase, gate, from, into, size};
        return static_cast<std::uint32_t>(all.size() - 1);
    }
    std::uint32_t send(std::uint32_t to, const_bytes what, std::uint32_t gate = no_gate) {
        return add(transfer::kind::send, action::copy, to, gate, what.data(), nullptr, what.size());
    }
    std::uint32_t receive(std::uint32_t from, bytes into, action how = action::copy, std::uint32_t gate = no_gate) {
        return add(transfer::kind::receive, how, from, gate, nullptr, into.data(), into.size());
    }
    std::uint32_t local(const_bytes from, bytes into, action how = action::copy, std::uint32_t gate = no_gate) {
        return add(transfer::kind::local, how, 0, gate, from.data(), into.data(), from.size());
    }
    void next_phase() noexcept { ++m_phase; }
    bytes scratch(std::size_t size) {
        m_plan.scratch = std::make_unique_for_overwrite<std::byte[]>(size);
        return {m_plan.scratch.get(), size};
    }

    // ---- sizes

    /// Small data is sent whole in log n rounds. Larger data is worth the n steps of an algorithm that sends each byte once or twice.
    /// The bound stays below the window of a transfer, because these algorithms receive into what they have just sent.
    bool is_small(std::size_t size, const circle& c) const noexcept {
        if (m_hosts.is_one_segment) return size <= max_doubling_bytes_in_segment;
        return size < std::clamp(8 * kib * c.size, 64 * kib, 512 * kib);
    }

    /// On a long path, sending small data to every rank takes less time than a second round. The shortcut in one segment needs
    /// recursive doubling, whatever the links are.
    bool prefers_one_round(std::size_t size, const circle& c) const noexcept {
        return !m_hosts.is_one_segment && m_hosts.round_trip != duration::zero() && c.size > 2 && c.size <= 16 && size * c.size <= 64 * kib;
    }

    offsets even_parts(std::size_t size, std::size_t parts) const {
        offsets all(parts + 1, size);
        for (std::size_t i = 0; i < parts; ++i) all[i] = share_of(size / m_each, i, parts).first * m_each;
        return all;
    }
    /// Divides a buffer among all ranks, by the counts if the operation has them.
    offsets parts_of(std::size_t size, const std::vector<std::size_t>& counts, std::string_view name) const {
        if (!m_request.of.has_counts) return even_parts(size, m_all.size);
        if (counts.size() != m_all.size)
            refuse(concat({"`", name, "` has ", counts.size(), " counts; give one for each of the ", m_all.size, " ranks"}));
        offsets all{0};
        for (const std::size_t count : counts) {
            if (count > (size - all.back()) / m_each)
                refuse(concat({"the counts add up to more than the ", size / m_each, " elements of `", name, "`"}));
            all.push_back(all.back() + count * m_each);
        }
        if (all.back() != size)
            refuse(concat({"the counts add up to ", all.back() / m_each, " elements, but `", name, "` has ", size / m_each}));
        return all;
    }
    template <class Byte>
    static std::span<Byte> part(std::span<Byte> all, const offsets& at, std::size_t i) noexcept {
        return all.subspan(at[i], at[i + 1] - at[i]);
    }
    void expect_size(std::size_t size, std::size_t expected, std::string_view name) const {
        if (size != expected) refuse(concat({"`", name, "` has ", size / m_each, " elements, but must have ", expected / m_each}));
    }
    [[noreturn]] void refuse(const std::string& why) const {
        throw error(errc::bad_argument, concat({describe(m_request.of), " at rank ", m_rank, ": ", why}));
    }

    // ---- patterns

    /// Dissemination (Hensgen, Finkel and Manber, 1988): after the round with distance d a rank has heard of 2d ranks. Binomial
    /// trees, Bruck's gather and the parallel scan use the same pairs.
    void disseminate(const circle& c) {
        for (std::size_t d = 1; d < c.size; d *= 2, next_phase()) {
            send(c.ahead(d), {});
            receive(c.behind(d), {});
        }
    }

    /// `tells_all`: pairs that have no data exchange an empty message, which makes it a barrier too.
    void tree_broadcast(const circle& c, bytes data, std::uint32_t root, bool tells_all) {
        for_each_tree_round(c.size, c.steps_from(root), [&](std::size_t d, bool gives, bool gets) {
            if (gives || tells_all) send(c.ahead(d), gives ? data : bytes());
            if (gets || tells_all) receive(c.behind(d), gets ? data : bytes());
            next_phase();
            return true;
        });
    }

    void tree_reduce(const circle& c, bytes data, std::uint32_t root) {
        const std::size_t r = (c.size - c.steps_from(root)) % c.size;
        for (std::size_t d = 1; d < c.size; d *= 2, next_phase()) {
            const bool gives = r % (2 * d) == d;
            const bool gets = r % (2 * d) == 0 && r + d < c.size;
            send(c.ahead(d), gives ? data : bytes());
            receive(c.behind(d), gets ? data : bytes(), action::combine);
        }
    }

    /// A binomial tree without the empty messages of a barrier, so a rank talks only to its parent and its children. @{
    void reduce_to_first(const circle& c, bytes data) {
        std::uint32_t received = no_gate;
        std::size_t d = 1;
        for (; d < c.size && c.me % (2 * d) == 0; d *= 2) {
            if (c.me + d < c.size) received = receive(c.ahead(d), data, action::combine, received);
        }
        if (c.me != 0) send(c.behind(d), data, received);
    }
    void broadcast_from_first(const circle& c, bytes data) {
        const std::size_t to_parent = c.me == 0 ? std::bit_ceil(c.size) : c.me & (0 - c.me);
        const std::uint32_t received = c.me == 0 ? no_gate : receive(c.behind(to_parent), data);
        for (std::size_t d = to_parent / 2; d != 0; d /= 2) {
            if (c.me + d < c.size) send(c.ahead(d), data, received);
        }
    }
    /// @}

    /// A receive overwrites what the send before it reads, so that is its gate.
    void recursive_doubling(const circle& c, bytes data) {
        std::uint32_t sent = no_gate;
        const auto send_to = [&](std::size_t position) {
            next_phase();
            sent = send(c.ranks[position], data);
            return true;
        };
        const auto receive_from = [&](std::size_t position, action how) {
            receive(c.ranks[position], data, how, sent);
            return true;
        };
        for_each_doubling_step(c.size, c.me, send_to, receive_from);
    }

    /// Every rank sends its data to all others, and combines all operands in the same order.
    void exchange_and_reduce(const circle& c, bytes data) {
        const bytes own = scratch(data.size());
        std::uint32_t last = local(data, own);
        for (std::size_t d = 1; d < c.size; ++d) send(c.ahead(d), own, last);
        for (std::size_t i = 0; i < c.size; ++i) {
            const action how = i == 0 ? action::copy : action::combine;
            last = i == c.me ? local(own, data, how, last) : receive(c.ranks[i], data, how, last);
        }
    }

    /// Part i belongs to the rank at position i, or with `by_rank` to rank i.
    struct division {
        bytes data;
        offsets at;
        bool by_rank = false;

        std::size_t parts() const noexcept { return at.size() - 1; }
        bytes of(const circle& c, std::size_t position) const noexcept {
            return part(data, at, by_rank ? c.ranks[position % c.size] : position % c.size);
        }
    };

    /// Patarasuk and Yuan (2009). Returns the transfer that completes this rank's part.
    std::uint32_t ring_reduce(const circle& c, const division& parts) {
        std::uint32_t received = no_gate;
        for (std::size_t step = 1; step < c.size; ++step) {
            send(c.ahead(1), parts.of(c, c.me + c.size - step), received);
            received = receive(c.behind(1), parts.of(c, c.me + c.size - step - 1), action::combine);
        }
        return received;
    }
    void ring_gather(const circle& c, const division& parts, std::uint32_t received) {
        for (std::size_t step = 0; step + 1 < c.size; ++step) {
            send(c.ahead(1), parts.of(c, c.me + c.size - step), received);
            received = receive(c.behind(1), parts.of(c, c.me + c.size - step - 1));
        }
    }

    /// Every rank sends each part straight to its owner, which reduces in a fixed order. Only the first ranks own one if there are
    /// fewer parts than ranks. Two steps instead of a ring's 2n suit shared memory, where ranks may wait for a core.
    std::uint32_t direct_reduce(const circle& c, const division& parts) {
        std::uint32_t received = no_gate;
        for (std::size_t d = 1; d < c.size; ++d) {
            if ((c.me + d) % c.size < parts.parts()) send(c.ahead(d), parts.of(c, c.me + d));
            if (c.me < parts.parts()) received = receive(c.behind(d), parts.of(c, c.me), action::combine, received);
        }
        return received;
    }
    void direct_gather(const circle& c, const division& parts, std::uint32_t received) {
        for (std::size_t d = 1; d < c.size; ++d) {
            if (c.me < parts.parts()) send(c.ahead(d), parts.of(c, c.me), received);
            if ((c.me + c.size - d) % c.size < parts.parts()) receive(c.behind(d), parts.of(c, c.me + c.size - d));
        }
    }

    /// Bruck et al. (1997). The scratch buffer has the parts of this rank and of those behind it, nearest first.
    void bruck_gather(const circle& c, const division& parts) {
        const bytes held = scratch(parts.data.size());
        offsets at{0};
        for (std::size_t i = 0; i < c.size; ++i) at.push_back(at.back() + parts.of(c, c.me + c.size - i).size());
        local(parts.of(c, c.me), part(held, at, 0));
        next_phase();
        for (std::size_t d = 1; d < c.size; d *= 2, next_phase()) {
            const std::size_t count = std::min(d, c.size - d);
            send(c.ahead(d), held.first(at[count]));
            receive(c.behind(d), held.subspan(at[d], at[d + count] - at[d]));
        }
        for (std::size_t i = 1; i < c.size; ++i) local(part(held, at, i), parts.of(c, c.me + c.size - i));
    }

    // ---- reductions in the order of ranks

    /// A user's function, or a standard one on a user's type, need not be commutative.
    bool keeps_order() const noexcept { return m_request.how.f != nullptr; }

    /// Every rank sends each part straight to its owner, which prepends the lower ranks' operands and then appends the higher ones'.
    /// Returns the transfer that completes this rank's part.
    std::uint32_t ordered_direct_reduce(const division& parts) {
        const auto ranks = static_cast<std::uint32_t>(m_all.size);
        for (std::uint32_t d = 1; d < ranks; ++d) send((m_rank + d) % ranks, part(parts.data, parts.at, (m_rank + d) % ranks));
        const bytes mine = part(parts.data, parts.at, m_rank);
        std::uint32_t received = no_gate;
        for (std::uint32_t rank = m_rank; rank-- > 0;) received = receive(rank, mine, action::combine_reversed, received);
        for (std::uint32_t rank = m_rank + 1; rank < ranks; ++rank) received = receive(rank, mine, action::combine, received);
        return received;
    }

    /// A user's function may give different bits on different ranks, so only one rank evaluates each expression.
    void ordered_all_reduce(bytes data) {
        if (is_small(data.size(), m_all)) {
            m_plan.chosen = algorithm::tree;
            // In this circle the ranks behind a rank are the higher ones, whose operands the tree appends.
            std::vector<std::uint32_t> descending(m_all.size);
            std::iota(descending.rbegin(), descending.rend(), 0U);
            const circle c(descending, m_rank);
            tree_reduce(c, data, 0);
            return tree_broadcast(c, data, 0, false);
        }
        m_plan.chosen = algorithm::direct;
        const division parts{data, even_parts(data.size(), m_all.size), true};
        const std::uint32_t received = ordered_direct_reduce(parts);
        if (m_hosts.is_one_segment) return direct_gather(m_all, parts, received);
        next_phase();
        ring_gather(m_all, parts, no_gate);
    }

    /// The ranks below the root and those above it each form a binomial tree or a chain that leads to the root.
    void ordered_reduce(bytes data, std::uint32_t root) {
        const bool is_tree = prefers_tree(data);
        m_plan.chosen = is_tree ? algorithm::tree : algorithm::chain;
        disseminate(m_all);
        const bool is_below = m_rank < root;
        const std::uint32_t distance = is_below ? root - m_rank : m_rank - root;
        const std::uint32_t to_parent = is_tree ? distance & (0U - distance) : 1;
        // Children are 1, 2, 4... ranks further from the root, up to this bound.
        const std::size_t bound = !is_tree ? 2 : m_rank == root ? m_all.size : to_parent;
        std::vector<std::uint32_t> children;
        for (std::uint32_t d = 1; d < bound; d *= 2) {
            if (m_rank <= root && d <= m_rank) children.push_back(m_rank - d);
            if (m_rank >= root && m_rank + d < m_all.size) children.push_back(m_rank + d);
        }
        bytes partial = data;
        std::uint32_t last = no_gate;
        if (m_rank != root && !children.empty()) {
            partial = scratch(data.size());
            last = local(data, partial);
        }
        for (const std::uint32_t child : children)
            last = receive(child, partial, child < m_rank ? action::combine_reversed : action::combine, last);
        if (m_rank != root) send(is_below ? m_rank + to_parent : m_rank - to_parent, partial, last);
    }

    // ---- operations

    void barrier() {
        const bool is_direct = prefers_one_round(0, m_all);
        m_plan.chosen = is_direct ? algorithm::direct : algorithm::dissemination;
        if (!is_direct) return disseminate(m_all);
        for (std::size_t d = 1; d < m_all.size; ++d) {
            send(m_all.ahead(d), {});
            receive(m_all.behind(d), {});
        }
    }

    algorithm flat_all_reduce(const circle& c, bytes data) {
        if (prefers_one_round(data.size(), c)) {
            exchange_and_reduce(c, data);
            return algorithm::direct;
        }
        if (is_small(data.size(), c)) {
            recursive_doubling(c, data);
            return algorithm::recursive_doubling;
        }
        const division parts{data, even_parts(data.size(), c.size)};
        if (m_hosts.is_one_segment) {
            direct_gather(c, parts, direct_reduce(c, parts));
            return algorithm::direct;
        }
        ring_gather(c, parts, ring_reduce(c, parts));
        return algorithm::ring;
    }

    void all_reduce(bytes data) {
        if (keeps_order()) return ordered_all_reduce(data);
        if (m_hosts.hosts() == 1 || m_hosts.hosts() == m_all.size) {
            m_plan.chosen = flat_all_reduce(m_all, data);
            return;
        }
        // The first ranks of each host reduce one part each, first within the host and then with their counterparts on the others.
        m_plan.chosen = algorithm::hierarchical;
        std::size_t owners = is_small(data.size(), m_all) ? 1 : topology::max_host_ranks;
        for (std::size_t i = 0; i < m_hosts.hosts(); ++i) owners = std::min(owners, m_hosts.host(i).size());
        const circle host(m_hosts.neighbours(m_rank), m_rank);
        const division parts{data, even_parts(data.size(), owners)};
        const bool is_crowded = host.size > topology::max_direct_ranks;
        const bool is_tree = is_crowded && is_small(data.size(), m_all);
        if (is_tree) {
            reduce_to_first(host, data);
        } else {
            if (is_crowded) {  // for ranks that disagree about the size, and are in the tree
                send(host.ahead(1), {});
                receive(host.behind(1), {});
            }
            direct_reduce(host, parts);
        }
        next_phase();
        if (host.me < owners) {
            std::vector<std::uint32_t> counterparts(m_hosts.hosts());
            for (std::size_t i = 0; i < counterparts.size(); ++i) counterparts[i] = m_hosts.host(i)[host.me];
            flat_all_reduce(circle(counterparts, m_rank), parts.of(host, host.me));
            next_phase();
        }
        if (is_tree) return broadcast_from_first(host, data);
        direct_gather(host, parts, no_gate);
    }

    void reduce_scatter(bytes data) {
        const division parts{data, parts_of(data.size(), m_request.counts, "all"), true};
        if (!m_hosts.is_one_segment && m_all.size > 2 && is_small(data.size(), m_all)) {
            all_reduce(data);
        } else if (keeps_order()) {
            m_plan.chosen = algorithm::direct;
            ordered_direct_reduce(parts);
        } else if (m_hosts.is_one_segment) {
            m_plan.chosen = algorithm::direct;
            direct_reduce(m_all, parts);
        } else {
            m_plan.chosen = algorithm::ring;
            ring_reduce(m_all, parts);
        }
    }

    void all_gather(bytes data) {
        const division parts{data, parts_of(data.size(), m_request.counts, "all"), true};
        if (m_request.of.has_counts) {
            expect_size(m_request.source.size(), parts.of(m_all, m_all.me).size(), "mine");
            local(m_request.source, parts.of(m_all, m_all.me));
            next_phase();
        }
        if (m_hosts.is_one_segment) {
            m_plan.chosen = algorithm::direct;
            direct_gather(m_all, parts, no_gate);
        } else if (m_all.size > 2 && is_small(data.size(), m_all)) {
            m_plan.chosen = algorithm::dissemination;
            bruck_gather(m_all, parts);
        } else {
            m_plan.chosen = algorithm::ring;
            ring_gather(m_all, parts, no_gate);
        }
    }

    bool prefers_tree(bytes data) const noexcept { return m_all.size == 2 || is_small(data.size(), m_all); }

    void broadcast(bytes data, std::uint32_t root) {
        m_plan.chosen = prefers_tree(data) ? algorithm::tree : algorithm::chain;
        if (m_plan.chosen == algorithm::tree) return tree_broadcast(m_all, data, root, true);
        disseminate(m_all);
        const std::uint32_t received = m_rank == root ? no_gate : receive(m_all.behind(1), data);
        if (m_all.ahead(1) != root) send(m_all.ahead(1), data, received);
    }

    /// Ranks that pass on a partial result keep it in the scratch buffer, so that only the root's data changes.
    void reduce(bytes data, std::uint32_t root) {
        if (keeps_order()) return ordered_reduce(data, root);
        const std::size_t position = m_all.steps_from(root);
        m_plan.chosen = prefers_tree(data) ? algorithm::tree : algorithm::chain;
        if (m_plan.chosen == algorithm::tree) {
            if (position == 0 || (m_all.size - position) % 2 == 1) return tree_reduce(m_all, data, root);
            const bytes partial = scratch(data.size());
            local(data, partial);
            next_phase();
            return tree_reduce(m_all, partial, root);
        }
        disseminate(m_all);
        if (m_all.size == 1) return;
        if (position == 0) {
            receive(m_all.behind(1), data, action::combine);
        } else if (position == 1) {
            send(m_all.ahead(1), data);
        } else {
            const bytes partial = scratch(data.size());
            send(m_all.ahead(1), partial, local(data, partial, action::combine, receive(m_all.behind(1), partial)));
        }
    }

    /// Hillis and Steele (1986) for small data. Operands keep the order of the ranks.
    void scan(bytes data) {
        std::vector<std::uint32_t> ranks(m_all.size);
        std::iota(ranks.begin(), ranks.end(), 0U);
        const circle c(ranks, m_rank);
        m_plan.chosen = is_small(data.size(), c) ? algorithm::dissemination : algorithm::chain;
        if (m_plan.chosen == algorithm::chain) {
            disseminate(c);
            const std::uint32_t received = c.me == 0 ? no_gate : receive(c.behind(1), data, action::combine_reversed);
            if (c.me + 1 != c.size) send(c.ahead(1), data, received);
            return;
        }
        for (std::size_t d = 1; d < c.size; d *= 2, next_phase()) {
            const std::uint32_t sent = send(c.ahead(d), c.me + d < c.size ? data : bytes());
            receive(c.behind(d), c.me >= d ? data : bytes(), action::combine_reversed, sent);
        }
    }

    /// The data travels beside the first round of a barrier.
    void gather(std::uint32_t root) {
        m_plan.chosen = algorithm::direct;
        if (m_rank == root) {
            if (!m_request.of.has_counts) expect_size(m_request.data.size(), m_request.source.size() * m_all.size, "all");
            const offsets at = parts_of(m_request.data.size(), m_request.counts, "all");
            expect_size(m_request.source.size(), part(m_request.data, at, root).size(), "mine");
            local(m_request.source, part(m_request.data, at, root));
            next_phase();
            for (std::size_t d = 1; d < m_all.size; ++d) receive(m_all.behind(d), part(m_request.data, at, m_all.behind(d)));
        } else {
            send(root, m_request.source);
        }
        disseminate(m_all);
    }

    void scatter(std::uint32_t root) {
        m_plan.chosen = algorithm::direct;
        if (m_rank != root) {
            receive(root, m_request.data);
            return disseminate(m_all);
        }
        if (!m_request.of.has_counts) expect_size(m_request.source.size(), m_request.data.size() * m_all.size, "all");
        const offsets at = parts_of(m_request.source.size(), m_request.source_counts, "all");
        expect_size(m_request.data.size(), part(m_request.source, at, root).size(), "mine");
        for (std::size_t d = 1; d < m_all.size; ++d) send(m_all.ahead(d), part(m_request.source, at, m_all.ahead(d)));
        disseminate(m_all);
        local(part(m_request.source, at, root), m_request.data);  // last, because it may overwrite what was sent
    }

    void all_to_all() {
        constexpr std::size_t partners_per_phase = 32;
        m_plan.chosen = algorithm::direct;
        const const_bytes out = m_request.source;
        const bytes in = m_request.data;
        const std::less<const std::byte*> is_before;
        if (!out.empty() && !in.empty() && is_before(out.data(), in.data() + in.size()) && is_before(in.data(), out.data() + out.size()))
            refuse("`out` and `in` overlap; use separate buffers");
        if (!m_request.of.has_counts) {
            if (out.size() / m_each % m_all.size != 0)
                refuse(concat({"`out` cannot be divided evenly among ", m_all.size, " ranks; give counts"}));
            expect_size(in.size(), out.size(), "in");
        }
        const offsets out_at = parts_of(out.size(), m_request.source_counts, "out");
        const offsets in_at = parts_of(in.size(), m_request.counts, "in");
        if (part(out, out_at, m_rank).size() != part(in, in_at, m_rank).size()) refuse("the two counts for this rank itself differ");
        for (std::size_t d = 1; d < m_all.size; ++d) {
            send(m_all.ahead(d), part(out, out_at, m_all.ahead(d)));
            receive(m_all.behind(d), part(in, in_at, m_all.behind(d)));
            if (d % partners_per_phase == 0) next_phase();
        }
        local(part(out, out_at, m_rank), part(in, in_at, m_rank));
    }

    const group_request& m_request;
    const topology& m_hosts;
    const circle m_all;
    const std::uint32_t m_rank;
    const std::size_t m_each;  // bytes of an element
    std::uint32_t m_phase = 0;
    plan m_plan;
};

COVEY_INLINE plan plan_operation(const group_request& request, const topology& hosts, std::uint32_t rank) {
    return planner(request, hosts, rank).make();
}

}  // namespace covey::detail::group_ops
