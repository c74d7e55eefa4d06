// Collects the inputs of one run of a stage.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <mutex>
#include <optional>
#include <tuple>
#include <utility>

namespace covey::flow::detail {

/// Each input waits for the others, so cancelling a run removes its values. Thread-safe.
template <class... Values>
class rendezvous {
public:
    using values = std::tuple<Values...>;

    /// Moves from `*value`. Returns all values to input 0, and nothing to the others.
    template <std::size_t Input>
    task<std::optional<values>> arrive(std::uint64_t run, std::tuple_element_t<Input, values>* value) {
        const visit here(*this, run);
        meeting& all = *here.at;
        {
            const std::lock_guard lock(m_mutex);
            std::get<Input>(all.inputs).emplace(std::move(*value));
            if (++all.arrived == sizeof...(Values)) all.complete.set();
        }
        co_await all.complete.wait();
        std::optional<values> result;
        if constexpr (Input == 0) std::apply([&result](auto&... each) { result.emplace(std::move(*each)...); }, all.inputs);
        co_return result;
    }

private:
    struct meeting {
        std::tuple<std::optional<Values>...> inputs;
        std::size_t arrived = 0;
        std::size_t present = 0;
        event complete;
    };
    struct visit {
        visit(rendezvous& of, std::uint64_t number) : owner(of), run(number) {
            const std::lock_guard lock(owner.m_mutex);
            at = &owner.m_runs[run];
            ++at->present;
        }
        visit(const visit&) = delete;
        visit& operator=(const visit&) = delete;
        ~visit() {
            const std::lock_guard lock(owner.m_mutex);
            if (--at->present == 0) owner.m_runs.erase(run);
        }
        rendezvous& owner;
        std::uint64_t run;
        meeting* at = nullptr;
    };

    std::mutex m_mutex;
    std::map<std::uint64_t, meeting> m_runs;
};

}  // namespace covey::flow::detail
