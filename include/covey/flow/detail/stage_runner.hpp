// Takes one rank's steps in a stage of a recording.
#pragma once

#include <covey/flow/detail/kernel.hpp>
#include <covey/flow/detail/recorded_graph.hpp>
#include <covey/flow/detail/schedule.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/task/parallel.hpp>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <utility>
#include <vector>

namespace covey::flow::detail {

/// The cells of one rank, each made when it is first needed.
class cell_table {
public:
    explicit cell_table(const recorded_graph& graph) : m_graph(graph), m_cells(graph.values.size()) {}

    cell* at(value_id id) {
        if (m_cells[id] != nullptr) return m_cells[id].get();
        const recorded_value& about = m_graph.values[id];
        m_cells[id] = kernel_with(about.type).make_output();
        if (about.is == recorded_value::kind::constant) m_cells[id]->decode(as_bytes_view(about.bytes));
        if (about.is == recorded_value::kind::counter) value_in<std::uint64_t>(m_cells[id].get()) = 0;
        return m_cells[id].get();
    }
    std::uint64_t& counter(value_id id) { return *value_in<std::uint64_t>(at(id)); }
    void drop(value_id id) noexcept { m_cells[id].reset(); }

private:
    const recorded_graph& m_graph;
    std::vector<std::unique_ptr<cell>> m_cells;
};

/// The values that one step sends or receives: the total size, and then each value, all but the last after its size.
///
/// A receive must know its size. So a message first takes as many bytes as in the iteration before, and the rest follows if it has grown.
class value_message {
public:
    std::vector<cell*> cells;

    /// Returns the parts to send. The second is usually empty.
    std::pair<std::span<const std::byte>, std::span<const std::byte>> pack() {
        m_bytes.clear();
        extend(word);
        for (cell* const each : cells) {
            const std::size_t at = m_bytes.size();
            if (each != cells.back()) extend(word);
            each->encode(m_bytes);
            if (each != cells.back()) store(at, m_bytes.size() - at - word);
        }
        const std::size_t size = m_bytes.size(), expected = std::exchange(m_expected, size);
        store(0, size);
        if (size < expected) std::ranges::fill(extend(expected - size), std::byte{0});
        return {m_bytes.view().first(expected), m_bytes.view().subspan(expected)};
    }

    std::span<std::byte> first_part() {
        m_bytes.clear();
        return extend(m_expected);
    }
    /// Precondition: the first part has been received.
    std::span<std::byte> second_part() {
        m_expected = load(0);
        return extend(m_expected - std::min(m_expected, m_bytes.size()));
    }
    void unpack() {
        std::size_t at = word;
        for (cell* const each : cells) {
            const std::size_t size = each != cells.back() ? load(std::exchange(at, at + word)) : m_expected - at;
            each->decode(m_bytes.view().subspan(std::exchange(at, at + size), size));
        }
    }

private:
    static constexpr std::size_t word = sizeof(std::uint64_t);

    std::span<std::byte> extend(std::size_t size) {
        const std::span<std::byte> added(m_bytes.prepare(size), size);
        m_bytes.commit(size);
        return added;
    }
    void store(std::size_t at, std::uint64_t number) noexcept { std::memcpy(m_bytes.data() + at, &number, word); }
    std::uint64_t load(std::size_t at) const noexcept {
        std::uint64_t number = 0;
        std::memcpy(&number, m_bytes.data() + at, word);
        return number;
    }

    byte_buffer m_bytes;
    std::size_t m_expected = word;
};

/// A schedule whose values are bound to cells, so that a call costs little more than its function.
class stage_runner {
public:
    /// `iterates`: the steps are the body of the stage, and not its entry.
    stage_runner(const recorded_stage& stage, const std::vector<planned_step>& steps, bool iterates, cell_table& cells,
                 const std::vector<std::uint32_t>& owners, const cpu_group& group)
        : m_group(group), m_steps(steps.size()) {
        for (std::size_t i = 0; i < steps.size(); ++i) bind(m_steps[i], steps[i], stage, cells);
        if (!iterates || !stage.is_loop()) return;
        m_counter = &cells.counter(stage.counter);
        if (stage.stop != none) m_stop = cells.at(stage.stop);
        for (const carried_value& each : stage.carried) {
            if (each.next != each.state && owners[each.state] == group.rank())
                m_carried.emplace_back(cells.at(each.state), cells.at(each.next));
        }
    }

    /// Takes the steps so many times. Returns true if the loop has stopped itself. Afterwards no message is pending.
    task<bool> run(std::uint64_t iterations) {
        const auto& context = co_await get_context();
        const scheduler& workers = *context.scheduler;
        const bool has_threads = workers.concurrency() > 1;
        bool has_stopped = false;
        for (std::uint64_t i = 0; i < iterations && !has_stopped; ++i) {
            if (context.stop.stop_requested()) throw stopped{};
            for (step& each : m_steps) {
                if (each.what == planned_step::kind::send) {
                    for (; !each.sending.empty(); each.sending.pop_back()) co_await std::move(each.sending.back());
                    const auto parts = each.message.pack();
                    each.sending.push_back(m_group.send(parts.first, each.partner));
                    if (!parts.second.empty()) each.sending.push_back(m_group.send(parts.second, each.partner));
                    // A large one goes on while this rank receives, so that two of them need no buffers in between.
                    const bool is_small = parts.first.size() + parts.second.size() <= max_awaited_bytes;
                    for (; is_small && !each.sending.empty(); each.sending.pop_back()) co_await std::move(each.sending.back());
                } else if (each.what == planned_step::kind::receive) {
                    co_await m_group.receive(each.message.first_part(), each.partner);
                    if (const std::span<std::byte> rest = each.message.second_part(); !rest.empty())
                        co_await m_group.receive(rest, each.partner);
                    each.message.unpack();
                } else if (has_threads && each.calls.size() > 1 && (each.is_long || i == 0)) {
                    const time_point begin = workers.now();
                    co_await parallel_for(each.calls, [](const bound_call& call) { call.run(call.output, call.inputs, call.ends); });
                    each.is_long = workers.now() - begin > min_shared_time;
                } else {
                    for (const bound_call& call : each.calls) call.run(call.output, call.inputs, call.ends);
                }
                for (cell* const value : each.released) value->reset();
            }
            has_stopped = m_stop != nullptr && *value_in<bool>(m_stop);
            for (const auto& [state, next] : m_carried) state->take(*next);
            if (m_counter != nullptr) ++*m_counter;
        }
        for (step& each : m_steps) {
            for (; !each.sending.empty(); each.sending.pop_back()) co_await std::move(each.sending.back());
        }
        co_return has_stopped;
    }

private:
    static constexpr std::size_t max_awaited_bytes = 16 << 10;
    static constexpr std::chrono::microseconds min_shared_time{20};

    struct bound_call {
        decltype(kernel::run) run;
        cell* output;
        const bound_input* inputs;
        const std::uint32_t* ends;
    };
    struct step {
        planned_step::kind what = planned_step::kind::run;
        bool is_long = false;  // enough for several threads
        std::uint32_t partner = 0;
        std::vector<bound_call> calls;
        std::vector<bound_input> inputs;
        std::vector<cell*> released;
        value_message message;
        std::vector<task<void>> sending;  // ends before the message's bytes
    };

    static void bind(step& to, const planned_step& planned, const recorded_stage& stage, cell_table& cells) {
        to.what = planned.what;
        to.partner = planned.partner;
        for (const value_id each : planned.released) {
            if (cells.at(each)->owns_memory()) to.released.push_back(cells.at(each));
        }
        if (planned.what != planned_step::kind::run) {
            for (const value_id each : planned.items) to.message.cells.push_back(cells.at(each));
            return;
        }
        for (const std::uint32_t i : planned.items) {
            for (const value_id each : stage.calls[i].inputs)
                to.inputs.push_back({cells.at(each), std::ranges::binary_search(planned.movable, each)});
        }
        const bound_input* inputs = to.inputs.data();
        for (const std::uint32_t i : planned.items) {
            const recorded_call& call = stage.calls[i];
            to.calls.push_back({kernel_with(call.kernel).run, cells.at(call.output), inputs, call.ends.data()});
            inputs += call.inputs.size();
        }
    }

    const cpu_group& m_group;
    std::vector<step> m_steps;
    std::vector<std::pair<cell*, cell*>> m_carried;
    std::uint64_t* m_counter = nullptr;
    cell* m_stop = nullptr;
};

}  // namespace covey::flow::detail
