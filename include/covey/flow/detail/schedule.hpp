// The flat list of steps that one rank takes in a stage of a recording. No I/O.
#pragma once

#include <covey/flow/detail/recorded_graph.hpp>

#include <algorithm>
#include <cstdint>
#include <map>
#include <set>
#include <unordered_map>
#include <unordered_set>
#include <utility>
#include <vector>

namespace covey::flow::detail {

struct planned_step {
    enum class kind : std::uint8_t { run, send, receive };

    kind what = kind::run;
    std::uint32_t partner = 0;
    std::vector<std::uint32_t> items{};  ///< the values of a message, or calls that do not depend on each other
    std::vector<value_id> movable{};     ///< sorted; this step reads them once, and no later one does
    std::vector<value_id> released{};    ///< after this step
};

struct stage_schedule {
    std::vector<planned_step> entry;  ///< of a loop: the messages of the values that it does not change
    std::vector<planned_step> body;
};

/// The results of one level go to each other rank in one message, and a rank receives a message just before it needs it. Within a
/// level, the calls that others wait for come first, and those that wait for others last. A rank waits only for lower levels, and a send
/// waits for nothing, so there is no deadlock.
class schedule_maker {
public:
    schedule_maker(const recorded_graph& graph, const std::vector<std::uint32_t>& owners, std::uint32_t stage, std::uint32_t rank,
                   std::uint32_t ranks)
        : m_graph(graph), m_owners(owners), m_index(stage), m_stage(graph.stages[stage]), m_rank(rank) {
        const std::vector<std::vector<std::uint32_t>> levels = levels_of(m_stage);
        for (const carried_value& each : m_stage.carried) m_round_of[each.state] = first_round;
        for (std::uint32_t level = 0; level < levels.size(); ++level) {
            for (const std::uint32_t i : levels[level]) m_round_of[m_stage.calls[i].output] = first_round + 1 + level;
        }
        for (const recorded_call& call : m_stage.calls) {
            for (const value_id input : call.inputs) note_reader(input, owners[call.output]);
        }
        for (std::uint32_t each = 0; m_stage.stop != none && each < ranks; ++each) note_reader(m_stage.stop, each);

        send_round(entry_round);
        receive_until(entry_round);
        m_result.entry = std::exchange(m_result.body, {});
        send_round(first_round);
        for (std::uint32_t level = 0; level < levels.size(); ++level) run_level(levels[level], first_round + 1 + level);
        receive_until(none);
        find_last_uses();
    }

    stage_schedule take() && noexcept { return std::move(m_result); }

private:
    // A value is sent in the round in which it comes to exist.
    static constexpr std::uint32_t entry_round = 0, first_round = 1;
    using messages = std::map<std::uint32_t, std::map<std::uint32_t, std::set<value_id>>>;

    std::uint32_t round_of(value_id value) const {
        const auto found = m_round_of.find(value);
        return found != m_round_of.end() ? found->second : m_stage.is_loop() ? entry_round : first_round;
    }
    bool is_remote(value_id value) const noexcept { return m_owners[value] != none && m_owners[value] != m_rank; }

    void note_reader(value_id value, std::uint32_t reader) {
        if (m_owners[value] == m_rank && reader != m_rank) {
            m_outgoing[round_of(value)][reader].insert(value);
            m_is_sent.insert(value);
        }
        if (is_remote(value) && reader == m_rank) m_incoming[m_owners[value]][round_of(value)].insert(value);
    }

    void send_round(std::uint32_t round) {
        for (const auto& [to, values] : m_outgoing[round])
            m_result.body.push_back({planned_step::kind::send, to, {values.begin(), values.end()}});
    }
    /// Messages from one rank are received in the order in which they are sent.
    void receive_from(std::uint32_t from, std::uint32_t last_round) {
        auto& rounds = m_incoming[from];
        for (; !rounds.empty() && rounds.begin()->first <= last_round; rounds.erase(rounds.begin()))
            m_result.body.push_back({planned_step::kind::receive, from, {rounds.begin()->second.begin(), rounds.begin()->second.end()}});
    }
    void receive_until(std::uint32_t last_round) {
        for (const auto& each : m_incoming) receive_from(each.first, last_round);
    }
    bool is_missing(value_id value) { return is_remote(value) && m_incoming[m_owners[value]].contains(round_of(value)); }

    void run_calls(const std::vector<std::uint32_t>& calls) {
        std::vector<std::uint32_t> ready, waiting;
        for (const std::uint32_t i : calls)
            (std::ranges::any_of(m_stage.calls[i].inputs, [this](value_id each) { return is_missing(each); }) ? waiting : ready)
                .push_back(i);
        if (!ready.empty()) m_result.body.push_back({planned_step::kind::run, 0, std::move(ready)});
        for (const std::uint32_t i : waiting) {
            for (const value_id input : m_stage.calls[i].inputs) {
                if (is_remote(input)) receive_from(m_owners[input], round_of(input));
            }
        }
        if (!waiting.empty()) m_result.body.push_back({planned_step::kind::run, 0, std::move(waiting)});
    }
    void run_level(const std::vector<std::uint32_t>& level, std::uint32_t round) {
        std::vector<std::uint32_t> awaited, others;
        for (const std::uint32_t i : level) {
            const value_id output = m_stage.calls[i].output;
            if (m_owners[output] == m_rank) (m_is_sent.contains(output) ? awaited : others).push_back(i);
        }
        run_calls(awaited);
        send_round(round);
        run_calls(others);
    }

    void find_last_uses() {
        std::unordered_set<value_id> needed{m_stage.stop}, replaced;
        for (const carried_value& each : m_stage.carried) {
            needed.insert(each.next);
            replaced.insert(each.state);
        }
        const auto outlives_body = [&](value_id value) {
            const recorded_value& about = m_graph.values[value];
            if (about.is != recorded_value::kind::result || round_of(value) == entry_round) return true;
            return about.last_stage > m_index && !is_remote(value) && !replaced.contains(value);
        };
        for (auto step = m_result.body.rbegin(); step != m_result.body.rend(); ++step) {
            std::map<value_id, std::size_t> reads;
            for (const std::uint32_t item : step->items) {
                if (step->what == planned_step::kind::send) ++reads[item];
                if (step->what != planned_step::kind::run) continue;
                reads.try_emplace(m_stage.calls[item].output, 0);
                for (const value_id input : m_stage.calls[item].inputs) ++reads[input];
            }
            for (const auto& [value, count] : reads) {
                if (outlives_body(value) || !needed.insert(value).second) continue;
                step->released.push_back(value);
                if (count == 1) step->movable.push_back(value);
            }
        }
    }

    const recorded_graph& m_graph;
    const std::vector<std::uint32_t>& m_owners;
    const std::uint32_t m_index;
    const recorded_stage& m_stage;
    const std::uint32_t m_rank;
    std::unordered_map<value_id, std::uint32_t> m_round_of;  // of the values that change in the body
    std::unordered_set<value_id> m_is_sent;
    messages m_outgoing;  // by round and receiver
    messages m_incoming;  // by sender and round; those that no step receives yet
    stage_schedule m_result;
};

}  // namespace covey::flow::detail
