// An actor with its instance.
#pragma once

#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/hooks.hpp>
#include <covey/call/service.hpp>
#include <covey/task/detail/scope_tie.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::detail {

/// A hook may be a coroutine or not.
template <class T, class Hook>
task<void> run_hook(T& instance, Hook hook) {
    if constexpr (is_task<decltype(hook(instance))>) {
        static_cast<void>(co_await hook(instance));
    } else {
        static_cast<void>(hook(instance));
        co_return;
    }
}
/// `about` must outlive it. `token`: of the lease that it runs under; 0: none.
template <class T>
task<void> run_on_start(T& instance, context& about, std::uint64_t token) {
    return run_hook(instance, [&about, token](auto& t) {
        static_cast<void>(token);
        const scope_owner mark(about.actor());
        if constexpr (takes_context<T>) {
            return t.on_start(about);
        } else if constexpr (takes_token<T>) {
            return t.on_start(token);
        } else if constexpr (takes_context_and_token<T>) {
            return t.on_start(about, token);
        } else {
            return t.on_start();
        }
    });
}
template <class T>
task<void> run_on_stop(T& instance) {
    return run_hook(instance, [](T& t) { return t.on_stop(); });
}

template <class T>
class actor_cell final : public actor_state {
    static_assert(check_hooks<T>());
    static_assert(
        !requires(T& t) { T::restore(t.snapshot()); } || requires(const T& t) { t.snapshot(); },
        "covey: snapshot() must be const to keep the actor's state: add `const`");

public:
    actor_cell(std::shared_ptr<actors> home, const std::type_info& type, std::size_t mailbox_max)
        : actor_state(std::move(home), type, mailbox_max) {
        static_cast<void>(&announces_actor_code<T>);
        if constexpr (requires { requires T::is_reentrant; }) set_reentrant();
        if constexpr (requires { requires T::refuses_when_full; }) set_refusing();
    }
    /// The last handle has gone.
    ~actor_cell() override {
        if constexpr (ends_with_user_code) {
            std::shared_ptr<actor_work> tasks = take_background();
            if (!has_on_stop<T> && tasks == nullptr && !on_standby_thread()) return;  // the destructor can run here
            call_service* const calls = home().calls();
            if (calls == nullptr || !m_value) return;
            calls->run_detached(end(std::move(m_value), std::move(tasks), calls, count_stop()), actor_context(*calls));
        }
    }

    template <class... Args>
    void construct(Args&&... args) {
        const scope_owner mark(this);
        if constexpr (ends_with_user_code) {
            m_value = std::make_unique<T>(std::forward<Args>(args)...);
        } else {
            m_value.emplace(std::forward<Args>(args)...);
        }
        set_instance(&*m_value);
        if constexpr (has_on_stop<T>) set_has_stop_hook();
    }
    bool contains(const void* address) const noexcept override {
        return m_value && reinterpret_cast<std::uintptr_t>(address) - reinterpret_cast<std::uintptr_t>(&*m_value) < sizeof(T);
    }
    void destroy() noexcept override {
        abandon_background();
        close_streams();
        set_instance(nullptr);
        m_value.reset();
        keep({});
    }
    task<void> start_stop_hook() override {
        if constexpr (has_on_stop<T>) return run_on_stop(*m_value);
        return {};
    }

private:
    static constexpr bool ends_with_user_code = has_on_stop<T> || !std::is_trivially_destructible_v<T>;

    static task<void> end(std::unique_ptr<T> last, std::shared_ptr<actor_work> tasks, call_service* calls,
                          [[maybe_unused]] pending_stop pending) {
        try {
            if constexpr (has_on_stop<T>) co_await run_on_stop(*last);
        } catch (...) {
            note_failed_stop(calls, typeid(T));
        }
        if (tasks != nullptr) co_await end_background(std::move(tasks));
        last.reset();
    }

    // One that is to live on for a while when the last handle has gone lies apart.
    std::conditional_t<ends_with_user_code, std::unique_ptr<T>, std::optional<T>> m_value;
};

/// Makes an actor that has no instance yet.
template <class T>
std::shared_ptr<actor_cell<T>> make_actor_cell(std::shared_ptr<actors> home, std::size_t mailbox_max) {
    auto made = std::make_shared<actor_cell<T>>(std::move(home), typeid(T), mailbox_max);
    made->enlist();
    return made;
}

}  // namespace covey::detail
