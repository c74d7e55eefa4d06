// Gives each result of a recording to a rank, which computes it. No I/O.
#pragma once

#include <covey/flow/detail/recorded_graph.hpp>

#include <algorithm>
#include <cstdint>
#include <map>
#include <unordered_map>
#include <vector>

namespace covey::flow::detail {

/// The first of these decides: the user's part; the owner of a value that only this call updates; the call's position among those of its
/// level and function, which the ranks share in blocks; the rank with the least work in that level. Serial loops usually visit
/// neighbours in turn, so blocks keep most values on their rank.
class owner_chooser {
public:
    owner_chooser(const recorded_graph& graph, std::uint32_t ranks) : m_ranks(ranks), m_owners(graph.values.size(), none) {
        for (const recorded_stage& stage : graph.stages) {
            m_updates.clear();
            for (const recorded_call& call : stage.calls) ++m_updates[call.updated];
            for (const std::vector<std::uint32_t>& level : levels_of(stage)) place_level(stage, level);
            place_state(stage);
        }
    }

    /// Returns the owner of each value; `none` for those that have none.
    std::vector<std::uint32_t> take() && noexcept { return std::move(m_owners); }

private:
    std::uint32_t in_block(std::uint64_t index, std::uint64_t count) const noexcept {
        return static_cast<std::uint32_t>(index * m_ranks / count);
    }

    void place_level(const recorded_stage& stage, const std::vector<std::uint32_t>& level) {
        std::vector<std::size_t> load(m_ranks);
        const auto give = [&](const recorded_call& call, std::uint32_t rank) { ++load[m_owners[call.output] = rank]; };
        std::map<std::uint64_t, std::vector<const recorded_call*>> by_kernel;
        for (const std::uint32_t i : level) {
            const recorded_call& call = stage.calls[i];
            if (call.is_copy) continue;
            if (call.parts != 0) {
                give(call, in_block(call.part, call.parts));
            } else if (call.updated != none && m_updates[call.updated] == 1 && m_owners[call.updated] != none) {
                give(call, m_owners[call.updated]);
            } else {
                by_kernel[call.kernel].push_back(&call);
            }
        }
        for (const auto& [kernel, calls] : by_kernel) {
            for (std::size_t i = 0; calls.size() >= m_ranks && i < calls.size(); ++i) give(*calls[i], in_block(i, calls.size()));
        }
        for (const std::uint32_t i : level) {
            const recorded_call& call = stage.calls[i];
            if (call.is_copy || m_owners[call.output] != none) continue;
            const auto idlest = std::ranges::min_element(load);
            const auto near =
                std::ranges::find_if(call.inputs, [&](value_id each) { return m_owners[each] != none && load[m_owners[each]] == *idlest; });
            give(call, near != call.inputs.end() ? m_owners[*near] : static_cast<std::uint32_t>(idlest - load.begin()));
        }
    }

    /// A state lives where its next value is computed, or else where it is first read.
    void place_state(const recorded_stage& stage) {
        std::unordered_map<value_id, std::uint32_t> first_reader;
        for (const recorded_call& call : stage.calls) {
            for (std::size_t i = 0; stage.is_loop() && !call.is_copy && i < call.inputs.size(); ++i)
                first_reader.try_emplace(call.inputs[i], m_owners[call.output]);
        }
        for (const carried_value& each : stage.carried) {
            if (m_owners[each.next] == none) m_owners[each.next] = first_reader[each.state];
            m_owners[each.state] = m_owners[each.next];
        }
    }

    const std::uint32_t m_ranks;
    std::vector<std::uint32_t> m_owners;
    std::unordered_map<value_id, std::uint32_t> m_updates;  // how many calls of the stage update a value
};

}  // namespace covey::flow::detail
