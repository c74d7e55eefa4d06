// How a call gets a link to its target.
#pragma once

#include <covey/call/detail/service_state.hpp>
#include <covey/call/service.hpp>
#include <covey/core/detail/at_exit.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/stop.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <optional>

namespace covey {

/// Waits until a link is made.
class call_service::connect_awaiter : timer {
public:
    connect_awaiter(call_service& service, peer_id peer, time_point deadline, const function_entry& function) noexcept
        : timer(&fired), m_service(service), m_peer(peer), m_deadline(deadline), m_function(function) {}

    bool await_ready() const noexcept { return false; }
    template <class Promise>
    COVEY_NOINLINE bool await_suspend(std::coroutine_handle<Promise> self) {
        m_context = &detail::context_of(self);
        return suspend(self);
    }
    std::shared_ptr<call_channel> await_resume() {
        m_on_stop.reset();
        m_context->enter();
        if (m_failure) rethrow();
        return std::move(m_channel);
    }

private:
    struct on_stop {
        connect_awaiter* self;
        void operator()() const noexcept;
    };

    bool suspend(std::coroutine_handle<> self);
    [[noreturn]] void rethrow() const;
    void take(const std::shared_ptr<net::link>& link, std::error_code why, const std::string& text);
    static void fired(timer& t) noexcept;
    void end() noexcept;
    void arrive(int n) noexcept;

    call_service& m_service;
    const peer_id m_peer;
    const time_point m_deadline;
    const function_entry& m_function;
    const time_point m_begun = m_service.m_env.now();
    const task_context* m_context = nullptr;
    std::shared_ptr<call_channel> m_channel;
    std::exception_ptr m_failure;
    std::coroutine_handle<> m_self;
    std::shared_ptr<std::atomic<bool>> m_is_over;  // outlives this, for a dial that ends later
    std::atomic<int> m_gate{2};                    // the suspending thread, the end, and the timer if there is one
    std::optional<stop_callback<on_stop>> m_on_stop;
};

COVEY_INLINE std::shared_ptr<call_channel> call_service::find(peer_id peer, const function_entry& function) const {
    if (is_closed()) return nullptr;
    std::shared_ptr<net::link> link = m_state->links.find(peer);
    auto* const channel = link != nullptr ? static_cast<call_channel*>(link->attachment()) : nullptr;
    if (channel == nullptr) return nullptr;
    if (!function.named && !channel->same_table()) detail::throw_build_mismatch(function, *link);
    return {std::move(link), channel};
}

COVEY_INLINE void call_service::expect_silence(peer_id peer, bool expected) {
    for (const std::shared_ptr<net::link>& link : m_state->links.links()) {
        if (link->peer() == peer) link->expect_silence(expected);
    }
}

COVEY_INLINE bool call_service::is_unheard_of(peer_id peer) const {
    return m_state->view()->find(peer) == nullptr && !has_gone(peer) && !is_closed();
}

COVEY_INLINE time_point call_service::news_of(peer_id peer) {
    if (!is_unheard_of(peer)) return {};
    const std::lock_guard lock(m_state->mutex);
    auto& all = m_state->awaited;
    const auto at = std::find_if(all.begin(), all.end(), [peer](const auto& each) { return each.first == peer; });
    if (at != all.end()) return after(at->second, connect_limit);
    constexpr std::size_t most = 64;
    if (all.size() >= most) all.pop_front();
    all.emplace_back(peer, m_env.now());
    return after(all.back().second, connect_limit);
}

COVEY_INLINE task<std::shared_ptr<call_channel>> call_service::connect(peer_id peer, time_point deadline, const function_entry& function) {
    std::shared_ptr<call_channel> channel = find(peer, function);
    if (channel != nullptr) co_return channel;
    // Who chooses meanwhile is to see that this call goes there.
    const std::shared_ptr<std::atomic<int>> load = load_of(peer);
    load->fetch_add(1);
    const detail::at_exit uncount([&load] { load->fetch_sub(1); });
    // Others may name a peer before the news of it is here.
    const time_point news_by = std::min(deadline, news_of(peer));
    constexpr util::backoff pauses{std::chrono::milliseconds(1), std::chrono::milliseconds(50)};
    for (duration pause = pauses.min; m_env.now() < news_by && is_unheard_of(peer); pause = pauses.after(pause)) {
        co_await schedule_after(pause);
        channel = find(peer, function);  // it may have called
        if (channel != nullptr) co_return channel;
    }
    channel = co_await connect_awaiter(*this, peer, deadline, function);
    if (!function.named && !channel->same_table()) detail::throw_build_mismatch(function, channel->link());
    co_return channel;
}

COVEY_INLINE void call_service::connect_awaiter::rethrow() const {
    m_service.m_state->records->counters.made(m_function,
                                              {.how = detail::how_it_ended(m_failure), .took = m_service.m_env.now() - m_begun});
    std::rethrow_exception(m_failure);
}

COVEY_INLINE bool call_service::connect_awaiter::suspend(std::coroutine_handle<> self) {
    if (m_service.is_closed()) {
        m_failure = std::make_exception_ptr(error(errc::shut_down, "this peer has left the mesh"));
        return false;
    }
    const std::shared_ptr<const mesh::view> view = m_service.m_state->view();
    const member* const target = view->find(m_peer);
    if (target == nullptr) {
        const std::string how = m_service.how_it_went(m_peer);
        const std::string text = how.empty() ? detail::concat({"peer ", to_string(m_peer), " is not a member of this mesh"})
                                             : detail::concat({"peer ", to_string(m_peer), " is no longer a member of this mesh: ", how});
        m_failure = std::make_exception_ptr(error(errc::unknown_peer, text, m_peer));
        return false;
    }
    const bool is_timed = m_deadline != never;
    m_self = self;
    m_is_over = std::make_shared<std::atomic<bool>>(false);
    m_gate.store(is_timed ? 3 : 2, std::memory_order_relaxed);
    if (is_timed) m_service.m_env.arm(*this, m_deadline);
    if (m_context->stop.stop_possible()) m_on_stop.emplace(m_context->stop, on_stop{this});
    const auto done = [this, is_over = m_is_over](std::shared_ptr<net::link> link, std::error_code why, const std::string& text) {
        if (!is_over->exchange(true)) take(link, why, text);
    };
    try {
        if (!m_is_over->load()) m_service.m_state->links.connect(target->address(), m_peer, connect_limit, done);
    } catch (...) {
        if (!m_is_over->exchange(true)) {
            m_failure = std::current_exception();
            end();
        }
    }
    return m_gate.fetch_sub(1, std::memory_order_acq_rel) != 1;
}

COVEY_INLINE void call_service::connect_awaiter::take(const std::shared_ptr<net::link>& link, std::error_code why,
                                                      const std::string& text) {
    if (link == nullptr) {
        m_failure = std::make_exception_ptr(error(static_cast<errc>(why.value()), text, m_peer));
    } else if ((m_channel = call_channel::of(*link)) == nullptr) {
        m_failure = std::make_exception_ptr(
            error(errc::unreachable, detail::concat({link->description(), ": the link closed immediately"}), m_peer));
    }
    end();
}

COVEY_INLINE void call_service::connect_awaiter::on_stop::operator()() const noexcept {
    if (self->m_is_over->exchange(true)) return;
    self->m_failure = std::make_exception_ptr(stopped{});
    self->end();
}

/// A timer that cannot be cancelled is firing elsewhere and arrives by itself.
COVEY_INLINE void call_service::connect_awaiter::end() noexcept { arrive(m_deadline != never && m_service.m_env.cancel(*this) ? 2 : 1); }

COVEY_INLINE void call_service::connect_awaiter::fired(timer& t) noexcept {
    auto& self = static_cast<connect_awaiter&>(t);
    if (self.m_is_over->exchange(true)) return self.arrive(1);
    self.m_failure = detail::caught([&self] {
        throw error(
            errc::timed_out,
            detail::concat({"no link to peer ", to_string(self.m_peer), " for ", self.m_function.readable_name(), " within the deadline"}),
            self.m_peer);
    });
    self.arrive(2);
}

COVEY_INLINE void call_service::connect_awaiter::arrive(int n) noexcept {
    scheduler& on = m_context->scheduler != nullptr ? *m_context->scheduler : m_service.m_env;
    const std::coroutine_handle<> self = m_self;
    if (m_gate.fetch_sub(n, std::memory_order_acq_rel) == n) on.post(self);
}

}  // namespace covey
