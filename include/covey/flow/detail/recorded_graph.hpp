// A recording as plain data, which every rank gets.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

namespace covey::flow::detail {

using value_id = std::uint32_t;
inline constexpr std::uint32_t none = UINT32_MAX;

struct recorded_value {
    /// Only a result has an owner. Every rank can make the other kinds by itself.
    enum class kind : std::uint8_t { result, constant, counter };

    kind is = kind::result;
    std::uint64_t type = 0;        ///< the kernel that copies it
    std::uint32_t stage = 0;       ///< that computes it
    std::uint32_t last_stage = 0;  ///< that reads it; `none` for an output
    std::string bytes{};           ///< of a constant
};

struct recorded_call {
    std::uint64_t kernel = 0;
    value_id output = none;
    std::vector<value_id> inputs{};
    std::vector<std::uint32_t> ends{};  ///< of each parameter's inputs
    value_id updated = none;            ///< an input whose memory the result may reuse
    std::uint32_t part = 0, parts = 0;  ///< see flow::part; 0 parts: the user has named none
    bool is_copy = false;               ///< into a loop's state

    friend bool operator==(const recorded_call&, const recorded_call&) = default;
};

/// At the end of each iteration, `next` becomes `state`. A copy in the stage before gives `state` its first value.
struct carried_value {
    value_id state = none, next = none;

    friend bool operator==(const carried_value&, const carried_value&) = default;
};

/// Calls that run once, or the body of a loop. Each comes after those whose results it reads.
struct recorded_stage {
    std::vector<recorded_call> calls{};
    value_id counter = none;  ///< a loop has one
    value_id stop = none;
    std::uint64_t max_iterations = 1;
    std::vector<carried_value> carried{};

    bool is_loop() const noexcept { return counter != none; }
};

struct recorded_graph {
    std::vector<recorded_value> values;
    std::vector<recorded_stage> stages;
    std::vector<value_id> outputs;
};

/// Sets `last_stage` of all values.
inline void find_last_stages(recorded_graph& graph) {
    for (recorded_value& each : graph.values) each.last_stage = each.stage;
    for (std::uint32_t s = 0; s < graph.stages.size(); ++s) {
        const recorded_stage& stage = graph.stages[s];
        for (const recorded_call& call : stage.calls) {
            for (const value_id input : call.inputs) graph.values[input].last_stage = s;
        }
        for (const carried_value& each : stage.carried) graph.values[each.state].last_stage = s;
        if (stage.stop != none) graph.values[stage.stop].last_stage = s;
    }
    for (const value_id each : graph.outputs) graph.values[each].last_stage = none;
}

/// Returns the calls of a stage by level. A call reads only results of lower levels, and of earlier stages.
inline std::vector<std::vector<std::uint32_t>> levels_of(const recorded_stage& stage) {
    std::vector<std::vector<std::uint32_t>> levels;
    if (stage.calls.empty()) return levels;
    // The outputs of a stage's calls ascend.
    const value_id first = stage.calls.front().output;
    std::vector<std::uint32_t> above(stage.calls.back().output + 1 - first);
    for (std::uint32_t i = 0; i < stage.calls.size(); ++i) {
        std::uint32_t level = 0;
        for (const value_id input : stage.calls[i].inputs) {
            if (input >= first) level = std::max(level, above[input - first]);
        }
        above[stage.calls[i].output - first] = level + 1;
        if (level == levels.size()) levels.emplace_back();
        levels[level].push_back(i);
    }
    return levels;
}

}  // namespace covey::flow::detail
