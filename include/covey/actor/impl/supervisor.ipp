#pragma once

#include <covey/actor/detail/actor_ends.hpp>
#include <covey/actor/supervisor.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/scope.hpp>

#include <algorithm>
#include <cstddef>
#include <deque>
#include <exception>
#include <optional>

namespace covey {

namespace detail {

/// What is new of one of the actors.
struct family_news {
    std::size_t who = 0;
    name_news what;
    start_cause cause = start_cause::failure;  ///< of its latest start
};

inline task<void> watch_one(std::shared_ptr<named_handle> a, std::size_t who, channel<family_news>& to) {
    for (std::uint64_t seen = 1;;) {
        family_news news{who, co_await next_news(a, seen)};
        seen = news.what.starts;
        const bool is_last = news.what.has_ended;
        if (!is_last) news.cause = co_await cause_of_start(a, seen);
        co_await to.send(std::move(news));
        if (is_last) co_return;
    }
}

inline task<void> look_after(const supervision& options, const std::vector<std::shared_ptr<named_handle>>& all,
                             channel<family_news>& news) {
    const task_context& context = co_await get_context();
    const covey::scheduler& clock = *context.scheduler;
    std::vector<std::uint64_t> starts(all.size(), 1);  // of each, with those that were asked for here
    std::deque<time_point> failures;
    for (std::size_t left = all.size(); left != 0;) {
        const std::optional<family_news> next = co_await news.receive();
        const auto& [who, what, cause] = *next;
        if (what.has_ended && what.end.why == actor_end::reason::stopped) --left;
        if (what.has_ended ? what.end.why == actor_end::reason::stopped : what.starts <= starts[who]) continue;
        // It may have begun more than once since somebody looked.
        const std::uint64_t failed = what.has_ended ? 1 : what.starts - starts[who] - (cause == start_cause::failure ? 0 : 1);
        failures.insert(failures.end(), failed, clock.now());
        starts[who] = std::max(starts[who], what.starts);
        while (!failures.empty() && after(failures.front(), options.within) < clock.now()) failures.pop_front();
        if (what.has_ended || failures.size() > options.restarts) {
            const std::string why = concat({"the actors of a supervisor fail too often: ", failures.size(),
                                            " recent failures, the last of \"", all[who]->name(), "\""});
            throw error(errc::actor_lost, why);
        }
        if (options.strategy == restart_strategy::one_for_one || (failed == 0 && cause == start_cause::move)) continue;
        for (std::size_t i = 0; i < all.size(); ++i) {
            if (i == who) continue;
            ++starts[i];
            co_await restart_named(all[i], "another actor of its supervisor has failed");
        }
    }
}

inline task<void> stop_all(const std::vector<std::shared_ptr<named_handle>>& all) {
    for (const std::shared_ptr<named_handle>& each : all) {
        try {
            co_await end_named(each);
        } catch (const error&) {
            // Nobody has it.
        }
    }
}

}  // namespace detail

COVEY_INLINE task<void> supervisor::run() {
    channel<detail::family_news> news(m_all.size());
    scope watchers;
    for (std::size_t i = 0; i < m_all.size(); ++i) watchers.spawn(detail::watch_one(m_all[i], i, news));
    std::exception_ptr failure;
    bool have_failed = false;
    try {
        co_await detail::look_after(m_options, m_all, news);
    } catch (const error&) {
        failure = std::current_exception();
        have_failed = true;
    } catch (...) {
        failure = std::current_exception();
    }
    watchers.request_stop();
    co_await watchers.join();
    if (have_failed) co_await detail::stop_all(m_all);
    if (failure != nullptr) std::rethrow_exception(failure);
}

}  // namespace covey
