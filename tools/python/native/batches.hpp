// Sends short tasks to an interpreter together, because waking a process takes longer than they do.
#pragma once

#include <python/native/pool.hpp>

#include <array>

namespace pycovey {

/// A peer service. Thread-safe.
class batches {
public:
    /// What has become of a task in a batch.
    struct place {
        job_ptr work;             ///< null: it has not started
        interpreter_ptr process;  ///< if it still runs it, and is now the task's to give back
        bool was_first = false;
        std::unique_ptr<worker_slot> held{};  ///< goes with the process
    };

    /// Returns true if the task's function has been short.
    bool suits(const order& what) const noexcept;
    /// Notes how long a call of that function has taken.
    void learn(const order& what, covey::duration took) noexcept;
    /// Takes a few milliseconds at most, and cannot be stopped.
    covey::task<place> run(order what);

private:
    struct batch {
        interpreter_kind kind;
        std::size_t limit = 0;
        std::vector<job_ptr> jobs;
        std::size_t started = 0;
        interpreter_ptr process;  // of the last one that has started, unless that is done
        std::unique_ptr<worker_slot> held;
        covey::event is_over;
    };

    static std::size_t index_of(const order& what) noexcept { return (what.function >> 2) % table_size; }
    covey::task<void> lead(std::shared_ptr<batch> all);

    static constexpr std::size_t table_size = 64;
    std::array<std::atomic<std::uint32_t>, table_size> m_limits{};  // by function; a collision costs only time
    std::mutex m_mutex;                                             // guards the next, and the jobs of that batch
    std::shared_ptr<batch> m_open;
};

}  // namespace pycovey
