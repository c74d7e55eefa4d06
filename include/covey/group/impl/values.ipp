#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/values.hpp>
#include <covey/object/detail/handle.hpp>

#include <algorithm>
#include <exception>
#include <memory>
#include <numeric>
#include <utility>
#include <vector>

namespace covey::detail {

namespace group_ops {

/// One rank's part of a collective on values.
class value_exchange {
public:
    value_exchange(group_state& group, const value_request& request) : m_group(&group), m_request(request) {
        try {
            encode();
        } catch (...) {
            m_failure = std::current_exception();  // thrown by the operation, so that the other ranks learn of it
        }
    }

    operation described() const noexcept {
        return {.what = m_request.what,
                .element = element_kind::value,
                .root = m_request.root,
                .counts_hash = static_cast<std::uint32_t>(m_request.schema)};
    }

    static task<void> run(value_exchange self, place_in_line for_sizes, place_in_line for_bytes) {
        if (self.m_failure) std::rethrow_exception(self.m_failure);
        co_await perform(*self.m_group, std::move(for_sizes), self.request_sizes());
        co_await perform(*self.m_group, std::move(for_bytes), self.request_bytes());
        self.decode();
    }

private:
    struct value_size {
        std::uint64_t bytes = 0;
        std::uint64_t is_per_rank = 0;  // each receiver gets an encoding of its own
    };

    bool is_root() const noexcept { return m_group->rank() == m_request.root; }
    bool has_one_sender() const noexcept { return m_request.what == collective::broadcast || m_request.what == collective::scatter; }

    void append(std::size_t index) {
        const std::size_t before = m_out.size();
        m_request.encode(m_out, m_request.source, index);
        m_out_sizes.push_back({m_out.size() - before});
    }

    void encode() {
        const std::size_t ranks = m_group->ranks();
        if (has_one_sender() && !is_root()) return;
        if (m_request.what == collective::gather) return append(0);
        if (m_request.what == collective::scatter) {
            if (m_request.source_count != ranks) {
                throw error(errc::bad_argument, concat({describe(described()), ": `all` has ", m_request.source_count,
                                                        " values; give one for each of the ", ranks, " ranks"}));
            }
            for (std::size_t rank = 0; rank < ranks; ++rank) append(rank);
            return;
        }
        if (!append_shared()) encode_per_rank();
    }

    /// Returns false if the value contains object handles.
    bool append_shared() {
        writing_handles handles;  // collects them, and keeps no object alive for a reader
        append(0);
        return handles.written().empty();
    }

    /// A serialized handle keeps its object alive for one reader, so each rank needs its own. The root of a broadcast reads none.
    void encode_per_rank() {
        const std::size_t size = m_out.size();
        m_out.clear();
        m_out_sizes.front().is_per_rank = 1;
        for (std::size_t rank = 0; rank < m_group->ranks(); ++rank) {
            if (m_request.what == collective::broadcast && rank == m_request.root) {
                std::fill_n(m_out.prepare(size), size, std::byte{0});
                m_out.commit(size);
            } else {
                m_request.encode(m_out, m_request.source, 0);
            }
            if (m_out.size() != (rank + 1) * size)
                throw error(errc::bad_argument,
                            concat({describe(described()), ": the value's size varies; serialize it the same each time"}));
        }
    }

    group_request request_sizes() {
        const bool gets_all = m_request.what == collective::all_gather || (m_request.what == collective::gather && is_root());
        const bool has_own = !has_one_sender() || (m_request.what == collective::broadcast && is_root());
        m_in_sizes.assign(gets_all ? m_group->ranks() : has_one_sender() ? 1 : 0, has_own ? m_out_sizes.front() : value_size{});
        group_request request{
            .of = described(), .data = std::as_writable_bytes(std::span(m_in_sizes)), .source = std::as_bytes(std::span(m_out_sizes))};
        request.of.element_bytes = sizeof(value_size);
        return request;
    }

    static std::vector<std::size_t> counts_of(const std::vector<value_size>& sizes) {
        std::vector<std::size_t> counts;
        counts.reserve(sizes.size());
        for (const value_size& each : sizes) counts.push_back(each.bytes);
        return counts;
    }

    group_request request_bytes() {
        group_request request{.of = described(), .source = m_out.view(), .counts = counts_of(m_in_sizes)};
        const bool is_per_rank = std::ranges::any_of(m_in_sizes, [](const value_size& each) { return each.is_per_rank != 0; });
        if (m_request.what == collective::broadcast && !is_per_rank && is_root()) {
            request.data = {m_out.data(), m_out.size()};
            return request;
        }
        const std::size_t total = std::accumulate(request.counts.begin(), request.counts.end(), std::size_t{0});
        m_in = std::make_unique_for_overwrite<std::byte[]>(total);
        request.data = {m_in.get(), total};
        if (m_request.what == collective::broadcast) {
            if (is_per_rank) request.of.what = collective::scatter;
            return request;
        }
        request.of.has_counts = true;
        request.source_counts = counts_of(m_out_sizes);
        if (is_per_rank) {
            if (m_out_sizes.front().is_per_rank == 0) repeat_for_each_rank();
            request.of.what = collective::all_to_all;
            request.source = m_out.view();
            request.source_counts.assign(m_group->ranks(), m_out_sizes.front().bytes);
        }
        return request;
    }

    void repeat_for_each_rank() {
        const byte_buffer one = std::exchange(m_out, byte_buffer());
        for (std::size_t rank = 0; rank < m_group->ranks(); ++rank) m_out.append(one.view());
    }

    void decode() const {
        if (m_in_sizes.empty() || (m_request.what == collective::broadcast && is_root())) return;
        std::vector<bytes_view> values;
        values.reserve(m_in_sizes.size());
        const std::byte* next = m_in.get();
        for (const value_size& each : m_in_sizes) {
            values.emplace_back(next, each.bytes);
            next += each.bytes;
        }
        m_request.decode(m_request.target, values);
    }

    group_state* m_group;
    value_request m_request;
    std::exception_ptr m_failure;
    byte_buffer m_out;
    std::unique_ptr<std::byte[]> m_in;
    std::vector<value_size> m_out_sizes, m_in_sizes;
};

}  // namespace group_ops

COVEY_INLINE task<void> exchange_values(group_state& group, const value_request& request) {
    group_ops::value_exchange exchange(group, request);
    const operation of = exchange.described();
    place_in_line for_sizes = group.next_collective();
    place_in_line for_bytes = group.next_collective();
    return group.run(of, group_ops::value_exchange::run(std::move(exchange), std::move(for_sizes), std::move(for_bytes)));
}

}  // namespace covey::detail
