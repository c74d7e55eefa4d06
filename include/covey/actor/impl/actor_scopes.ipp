// Scopes that an actor keeps. Their tasks are its background work. See task/detail/scope_tie.hpp.
#pragma once

#include <covey/actor/detail/actor_state.hpp>
#include <covey/actor/detail/actor_work.hpp>
#include <covey/call/trace.hpp>
#include <covey/task/detail/scope_tie.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>

#include <atomic>
#include <chrono>
#include <exception>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>
#include <vector>

namespace covey::detail {

/// What a scope shares with the method and the actor, either of which may end first. Thread-safe.
class scope_link : public std::enable_shared_from_this<scope_link> {
public:
    /// `method` is the token that the scope follows until the actor adopts it.
    void attach(stop_source& stop, const std::atomic<std::size_t>& left, stop_token method) {
        const std::lock_guard lock(m_mutex);
        m_stop = &stop;
        m_left = &left;
        if (method.stop_possible()) m_forward.emplace(method, stop_forwarder<stop_source>{&stop});
    }
    /// The scope is being destroyed.
    void detach() noexcept {
        {
            const std::lock_guard lock(m_mutex);
            m_forward.reset();
            m_stop = nullptr;
        }
        m_detached.set();
    }

    /// The tasks of an actor's scope follow no method, so one that is cancelled in `join` would otherwise keep its turn.
    void set_joiner(stop_token joiner) noexcept {
        const std::lock_guard lock(m_mutex);
        m_of_joiner.reset();
        if (m_owner != nullptr && joiner.stop_possible()) m_of_joiner.emplace(joiner, stop_forwarder<stop_source>{m_stop});
    }

    /// From now on the scope's tasks end with the actor.
    void adopt(const std::shared_ptr<actor_work>& owner) {
        {
            const std::lock_guard lock(m_mutex);
            m_forward.reset();
            m_owner = owner;
        }
        if (!owner->spawn(watch(shared_from_this()), false)) request_stop();
    }
    std::shared_ptr<actor_work> owner() {
        const std::lock_guard lock(m_mutex);
        return m_owner;
    }

    std::atomic<bool> has_method_ended{false};
    bool has_deadline = false;

private:
    static task<void> watch(std::shared_ptr<scope_link> self) {
        try {
            co_await self->m_detached.wait();
        } catch (const stopped&) {
            self->request_stop();
        }
        while (self->has_tasks()) co_await shield(schedule_after(std::chrono::milliseconds(1)));
    }
    void request_stop() noexcept {
        const std::lock_guard lock(m_mutex);
        if (m_stop != nullptr) m_stop->request_stop();
    }
    bool has_tasks() noexcept {
        const std::lock_guard lock(m_mutex);
        return m_stop != nullptr && m_left->load(std::memory_order_acquire) > 1;
    }

    event m_detached;
    std::mutex m_mutex;             // guards the rest
    stop_source* m_stop = nullptr;  // null: the scope is not bound, or gone
    const std::atomic<std::size_t>* m_left = nullptr;
    std::optional<stop_callback<stop_forwarder<stop_source>>> m_forward, m_of_joiner;
    std::shared_ptr<actor_work> m_owner;
};

/// The scopes that were bound during one turn.
struct turn_scopes {
    std::vector<std::weak_ptr<scope_link>> links;
};

class linked_tie : public scope_tie {
public:
    ~linked_tie() override { m_link->detach(); }

    void set_joiner(stop_token joiner) noexcept override { m_link->set_joiner(joiner); }
    void report(const std::exception_ptr& failure) noexcept override {
        try {
            std::rethrow_exception(failure);
        } catch (...) {
            if (const std::shared_ptr<actor_work> owner = m_link->owner()) owner->warn_of_failure("a task in a scope");
        }
    }
    const std::shared_ptr<scope_link>& link() const noexcept { return m_link; }

private:
    const std::shared_ptr<scope_link> m_link = std::make_shared<scope_link>();
};

/// The scope is known to be the actor's, so its tasks inherit nothing from a method.
class member_tie final : public linked_tie {
public:
    explicit member_tie(actor_state& owner, stop_token of_method = {}) : m_owner(owner.background()), m_of_method(of_method) {}

    static owning_ptr<scope_tie> make(actor_state& owner) { return std::make_unique<member_tie>(owner); }

    void adapt(task_context& context) override {
        const task_context* const running = running_context();
        task_context own = m_owner->detached_context();
        // What the program has set in the context itself is not inherited.
        if (running != nullptr && context.scheduler != nullptr) {
            if (context.scheduler != running->scheduler) own.scheduler = context.scheduler;
            if (context.stop != running->stop && context.stop != m_of_method) own.stop = context.stop;
        }
        context = own;
    }
    void attach(stop_source& stop, const std::atomic<std::size_t>& left) override {
        link()->attach(stop, left, {});
        link()->adopt(m_owner);
    }

private:
    const std::shared_ptr<actor_work> m_owner;
    const stop_token m_of_method;
};

/// The scope is part of a method, unless it outlives that. So it refers to copies of what ends with the method.
class method_tie final : public linked_tie {
public:
    method_tie(const actor_turn& turn, stop_token of_method) : m_of_method(of_method), m_marks(marks_of(turn.outer)) {
        m_turn = {.actor = turn.actor, .number = turn.number, .before = &m_marks, .method = turn.method};
        m_turn.has_ended = &link()->has_method_ended;
    }

    static owning_ptr<scope_tie> make(const actor_turn& turn, const void* scope) {
        if (turn.actor == nullptr || turn.has_ended != nullptr) return nullptr;
        const listed_turn* method = nullptr;  // the caller is part of it, so it stays
        turn.actor->for_each_turn([&](const listed_turn& each) { method = &each.turn == &turn ? &each : method; });
        if (method == nullptr) return nullptr;
        if (turn.actor->contains(scope)) return std::make_unique<member_tie>(method->actor(), method->context.stop);
        auto tie = std::make_unique<method_tie>(turn, method->context.stop);
        if (!tie->is_of_stream()) method->add_scope(tie->link());
        return tie;
    }

    void adapt(task_context& context) override {
        context.turn = &m_turn;
        if (context.trace != nullptr) context.trace = &(m_trace = *context.trace);
        if (context.stop == m_of_method && !is_of_stream()) m_followed = std::exchange(context.stop, {});
        link()->has_deadline = context.deadline != never;
    }
    void attach(stop_source& stop, const std::atomic<std::size_t>& left) override { link()->attach(stop, left, m_followed); }

private:
    /// A streaming method continues after each of its turns.
    bool is_of_stream() const noexcept { return m_turn.method == nullptr; }

    const stop_token m_of_method;
    const std::vector<turn_mark> m_marks;
    stop_token m_followed;
    actor_turn m_turn;
    trace_context m_trace;
};

[[maybe_unused]] inline const bool ties_scopes = (tie_to_actor = &member_tie::make, tie_to_turn = &method_tie::make, true);

COVEY_INLINE void listed_turn::add_scope(const std::shared_ptr<scope_link>& link) const {
    const std::lock_guard lock(m_actor.m_lock);
    if (m_scopes == nullptr) m_scopes = new turn_scopes;  // NOLINT(cppcoreguidelines-owning-memory): see hand_over_scopes
    std::vector<std::weak_ptr<scope_link>>& links = m_scopes->links;
    if (links.size() == links.capacity()) std::erase_if(links, [](const auto& each) { return each.expired(); });
    links.push_back(link);
}

COVEY_INLINE void listed_turn::hand_over_scopes() noexcept {
    const std::unique_ptr<turn_scopes> all(m_scopes);
    for (const std::weak_ptr<scope_link>& each : all->links) {
        const std::shared_ptr<scope_link> link = each.lock();
        if (link == nullptr) continue;
        link->has_method_ended = true;
        const std::shared_ptr<actor_work> owner = m_actor.background();
        link->adopt(owner);
        if (link->has_deadline)
            owner->warn("a scope",
                        "outlives the method that made it, but its tasks keep that call's deadline; construct it with the actor");
    }
}

}  // namespace covey::detail
