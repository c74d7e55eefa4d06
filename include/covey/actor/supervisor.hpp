// supervisor: actors that are there together, and what is done when one of them fails.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/core/time.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

namespace covey {

/// Which actors begin anew when one of them has failed.
enum class restart_strategy : std::uint8_t {
    one_for_one,  ///< that one
    all_for_one   ///< all, for what they know of each other is no longer true
};

/// When a supervisor lets actors begin anew, and when it gives up.
struct supervision {
    restart_strategy strategy = restart_strategy::one_for_one;  ///< which ones begin anew
    /// So many failures of all together, within that time, and not more.
    std::uint32_t restarts = 3;
    duration within = std::chrono::seconds(5);  ///< failures that are longer ago do not count
};

/// Looks after actors, as a supervisor of Erlang/OTP does:
///
///     supervisor family({.strategy = restart_strategy::all_for_one});
///     const actor<reader> r = co_await family.spawn<reader>("prices");
///     const actor<writer> w = co_await family.spawn<writer>(r);
///     co_await family.run();
///
/// An actor fails when one of its methods throws, or when its peer dies; then it begins anew, with its handles as good as before, from its arguments or from what
/// it has kept (see actor_options::replicas). One object of this class belongs to one coroutine at a time.
class supervisor {
public:
    /// Of nobody yet.
    explicit supervisor(supervision options = {}) noexcept : m_options(options) {}

    /// As `spawn_actor`, which see. Its `restarts` are those of the supervisor. @{
    template <class T, class... Args>
        requires(!detail::begins_with_options<Args...>)
    task<actor<T>> spawn(Args&&... args) {
        return spawn<T>(actor_options{}, std::forward<Args>(args)...);
    }
    template <class T, class... Args>
    task<actor<T>> spawn(actor_options options, Args&&... args) {
        options.restarts = restarts_of_each;
        options.fails_on_exception = true;
        return keep(spawn_actor<T>(options, std::forward<Args>(args)...));
    }
    /// @}

    /// Watches those that were spawned before, until all of them have been stopped. When they fail too often it stops the others and throws errc::actor_lost, which says
    /// what has failed last: whoever awaits this decides, or fails in his turn. Asked to stop, it leaves them as they are.
    task<void> run();

private:
    /// The limit is the supervisor's.
    static constexpr std::uint32_t restarts_of_each = 1'000'000;

    template <class T>
    task<actor<T>> keep(task<actor<T>> spawning) {
        actor<T> made = co_await std::move(spawning);
        m_all.push_back(made.named());
        co_return made;
    }

    const supervision m_options;
    std::vector<std::shared_ptr<detail::named_handle>> m_all;
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/actor/impl/supervisor.ipp>
#endif
