// The tasks that belong to one instance of an actor, and end with it.
#pragma once

#include <covey/actor/detail/actor_home.hpp>
#include <covey/call/context.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string_view>
#include <typeinfo>

namespace covey::detail {

class actor_state;
class method_run;
class named_actor;

/// It does not keep the actor alive. A restart gets a new one. Thread-safe.
class actor_work final : public std::enable_shared_from_this<actor_work> {
public:
    using tick_function = task<void> (*)(std::shared_ptr<actor_work> self);

    actor_work(actor_state& actor, std::shared_ptr<actor_home> home, std::uint64_t job);

    /// Returns that of the actor whose method has this context. Throws errc::bad_argument unless that is of this type.
    static std::shared_ptr<actor_work> of(const context& about, const std::type_info& type);

    /// Starts a task, or drops it and returns false once the work has ended.
    bool spawn(task<void> work, bool keeps_awake);
    /// Throws errc::bad_argument unless the period is positive.
    void repeat(duration period, tick_function tick);
    /// Runs a method in a turn of its own, and waits until its changes are replicated. `run` must outlive the task.
    static task<void> call(std::shared_ptr<actor_work> self, method_run* run, bool is_coroutine);

    /// Returns the context of the actor's tasks, without a stop token. Throws errc::shut_down.
    task_context detached_context() const;
    bool keeps_awake() const noexcept { return m_waking != 0; }
    void request_stop() noexcept;
    /// Stops the tasks and waits for them, even if the caller is asked to stop.
    static task<void> end(std::shared_ptr<actor_work> self);

    /// Logs "<what> of <the actor's class> <text>".
    void warn(std::string_view what, std::string_view text) const noexcept;
    /// In a handler.
    void warn_of_failure(std::string_view what) const noexcept;

private:
    class counted;
    static task<void> run(counted count, task<void> work);
    static task<void> run_timer(std::shared_ptr<actor_work> self, duration period, tick_function tick);
    task<void> call_in_turn(std::shared_ptr<actor_state> actor, std::shared_ptr<named_actor> named, method_run* run, bool is_coroutine);
    /// Returns whether the coroutine is part of one of the tasks.
    bool includes(const task_context& context) noexcept;
    [[noreturn]] void throw_ended(const task_context& caller);

    const std::weak_ptr<actor_state> m_actor;
    const std::shared_ptr<actor_home> m_home;
    const std::type_info* const m_type;
    const std::uint64_t m_job;
    stop_source m_stop;
    std::atomic<bool> m_has_ended{false};
    std::atomic<std::size_t> m_tasks{0};
    std::atomic<std::size_t> m_waking{0};  // those of them that keep the actor from being passivated
};

}  // namespace covey::detail
