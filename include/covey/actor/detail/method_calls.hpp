// Calls of actors' methods. They are instantiated once for each signature, whatever the class and the method.
#pragma once

#include <covey/actor/detail/actor_handle.hpp>
#include <covey/actor/detail/actor_work.hpp>
#include <covey/actor/detail/method_run.hpp>
#include <covey/call/tell.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/task/timeout.hpp>

#include <memory>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::detail {

template <class Result>
struct typed_attempt_result final : attempt_result {
    slot<Result> value;

    static task<Result> read(task<std::shared_ptr<attempt_result>> calling) {
        const std::shared_ptr<attempt_result> answer = co_await std::move(calling);
        co_return static_cast<typed_attempt_result&>(*answer).value.value();
    }
};

/// `Ps` are the parameters without the context.
template <class Signature, class... Ps>
class method_calls {
    using run = typed_method_run<Signature, Ps...>;
    using returned = typename Signature::returned;

public:
    using result = typename Signature::result;
    using values = typename Signature::values;

    /// One constant for each method.
    struct method {
        method_traits traits;
        typename run::thunk invoke;
    };
    /// The remote function that serves a method.
    using server_pointer = task<result> (*)(context&, const actor_call&, Ps...);
    using server = erased_callee<signature_of<server_pointer>, server_pointer>;

    template <class... Args>
    static task<result> call(const actor_handle& to, const method& what, server there, const call_options& options, Args&&... args) {
        if constexpr (needs_snapshot<values>) {
            return route(to, what, there, options, std::forward<Args>(args)...);
        } else {
            // One instantiation serves arguments of all types.
            return route(to, what, there, options, static_cast<wire::kept_t<std::decay_t<Ps>>>(std::forward<Args>(args))...);
        }
    }

    /// `opener` runs the message if the actor is local.
    template <class... Args>
    static task<void> tell(const actor_handle& to, letter::function opener, server there, Args&&... args) {
        static_cast<void>(&announces_actor_code<Signature>);
        if (to.local != nullptr) {
            order_ticket* ticket = nullptr;
            task<void> telling = tell_local(order_ticket(to.local.get(), &ticket), to.local, opener,
                                            with_own_elements(values_at_call<values>(std::forward<Args>(args)...)));
            return as_ordered(std::move(telling), ticket);
        }
        if (to.remote == nullptr) return tell_named(to, request::make(there, values_at_call<values>(std::forward<Args>(args)...)));
        const object_id id = id_of(*to.remote);
        actor_call sent(numbered_actor{id.number, nullptr});
        order_ticket* const ticket = sent.order_by(to.remote.get());
        return as_ordered(start_erased<told_call>(on(id.owner), there, std::move(sent), std::forward<Args>(args)...), ticket);
    }

    static task<result> serve(const method* what, context* about, actor_call* sent, Ps... args) {
        run one(what->traits, what->invoke, static_cast<Ps&&>(args)...);
        task<void> rest = serve_actor_call(*about, *sent, one, Signature::is_coroutine);
        if (rest) co_await std::move(rest);
        co_return one.take();
    }

    /// A call that the actor's background work makes.
    static task<result> call_own(std::shared_ptr<actor_work> work, const method* what, values arguments) {
        wire::detail::unshare_each(arguments);
        run one = bind(*what, arguments);
        co_await actor_work::call(work, &one, Signature::is_coroutine);
        co_return one.take();
    }

    /// See letter::function.
    static task<void> open(const method& what, letter& message, actor_state* actor) {
        auto kept = written_letter<letter_values<values>>::take(message);
        if (actor == nullptr) return {};
        if constexpr (Signature::is_coroutine) {
            actor->set_message_method(what.traits.name);
            return run_message(&what, actor, std::move(kept));
        } else {
            context about(actor->home().self(), actor->home().self(), actor->home().calls()->root_context());
            actor->show_resources(about);
            static_cast<void>(invoke(what, actor->instance(), about, unwrap(kept)));
            return {};
        }
    }

    static returned invoke(const method& what, void* instance, context& about, values& arguments) {
        const auto call_method = [&](auto&... each) -> returned { return what.invoke(instance, about, static_cast<Ps&&>(given(each))...); };
        return std::apply(call_method, arguments);
    }

private:
    class request final : public named_request {
    public:
        COVEY_NOINLINE static owning_ptr<named_request> make(server there, values&& arguments) {
            return owning_ptr<named_request>(new request(there, std::move(arguments)));
        }

    private:
        request(server there, values&& arguments) : m_server(there), m_arguments(with_own_elements(std::move(arguments))) {}

        bool can_repeat() const noexcept override { return wire::copyable<values>; }
        void unshare() override { wire::detail::unshare_each(m_arguments); }
        untyped_task attempt(const call_options& options, actor_call&& sent, owning_ptr<attempt_result>& place) override {
            auto* const typed = new typed_attempt_result<result>;
            place.reset(typed);
            values copy = copied_or_moved(m_arguments, true);
            const auto send = [&](auto&... each) {
                return start_erased<awaited_call>(options, m_server, std::move(sent), std::move(each)...);
            };
            return {std::apply(send, copy), typed->value};
        }

        server m_server;
        values m_arguments;
    };

    template <class... Args>
    static task<result> route(const actor_handle& to, const method& what, server there, const call_options& options, Args&&... args) {
        const bool has_effect = !what.traits.is_const && !options.idempotent;
        if (to.local != nullptr) {
            order_ticket* ticket = nullptr;
            task<result> running = call_local(order_ticket(to.local.get(), &ticket), to.local, &what, has_effect,
                                              values_at_call<values>(std::forward<Args>(args)...));
            if (options.deadline != duration::zero()) return as_ordered(with_deadline(std::move(running), options.deadline), ticket);
            return as_ordered(std::move(running), ticket);
        }
        if (to.remote == nullptr) {
            owning_ptr<named_request> made = request::make(there, values_at_call<values>(std::forward<Args>(args)...));
            made->gate().has_effect = has_effect;
            task<std::shared_ptr<attempt_result>> calling = call_named(to, options, std::move(made));
            order_ticket* const ticket = ticket_of(calling);
            return as_ordered(typed_attempt_result<result>::read(std::move(calling)), ticket);
        }
        const task_context* const caller = running_context();
        const object_id id = id_of(*to.remote);
        actor_call sent(numbered_actor{id.number, caller != nullptr ? caller->turn : nullptr});
        order_ticket* const ticket = sent.order_by(to.remote.get());
        sent.gate()->has_effect = has_effect;
        return as_ordered(start_erased<awaited_call>(on(id.owner, options), there, std::move(sent), std::forward<Args>(args)...), ticket);
    }

    static task<result> call_local(order_ticket ticket, std::shared_ptr<actor_state> actor, const method* what, bool has_effect,
                                   values arguments) {
        wire::detail::unshare_each(arguments);
        const task_context& caller = co_await get_context();
        if (has_effect && is_guarded(caller)) [[unlikely]]
            co_await permit_effect();
        if (!ticket.try_start(caller.turn)) [[unlikely]]
            co_await wait_for_local_turn(&ticket);
        bool has_own_turn = true;
        std::shared_ptr<actor_place> place = actor->enter_call();
        ticket.leave();
        if (place != nullptr) has_own_turn = co_await actor->wait(std::move(place), true, what->traits.name);
        const method_access access(*actor, has_own_turn, what->traits);
        const peer_id self = actor->home().self();
        if constexpr (Signature::is_coroutine) {
            run one = bind(*what, arguments);
            co_await run_in_turn(actor.get(), access.instance(), &one, caller.turn, self, true);
            co_return one.take();
        } else {
            context about(self, self, caller);
            actor->show_resources(about);
            try {
                if constexpr (wire::detail::may_share<result>) {
                    result value = invoke(*what, access.instance(), about, arguments);
                    detail::unshare_result(value);  // before the next method can change it
                    co_return value;
                } else {
                    co_return invoke(*what, access.instance(), about, arguments);
                }
            } catch (...) {
                rethrow_from_method(self, true);
            }
        }
    }
    static run bind(const method& what, values& arguments) {
        return std::apply([&](auto&... each) { return run(what.traits, what.invoke, static_cast<Ps&&>(given(each))...); }, arguments);
    }

    static task<void> tell_local(order_ticket ticket, std::shared_ptr<actor_state> actor, boxed<letter::function> opener,
                                 values arguments) {
        wire::detail::unshare_each(arguments);
        const task_context& caller = co_await get_context();
        if (is_guarded(caller)) [[unlikely]]
            co_await permit_effect();
        if (!ticket.try_start(caller.turn)) [[unlikely]]
            co_await wait_for_local_turn(&ticket);
        if (!actor->room().try_acquire()) co_await actor->wait_for_room();
        actor->write(opener.value, for_letter(std::move(arguments)));
        ticket.leave();
    }
    static task<void> run_message(const method* what, actor_state* actor, letter_values<values> kept) {
        context about(actor->home().self(), actor->home().self(), co_await get_context());
        actor->show_resources(about);
        static_cast<void>(co_await invoke(*what, actor->instance(), about, unwrap(kept)));
    }
    static values& unwrap(values& kept) noexcept { return kept; }
    static values& unwrap(std::unique_ptr<values>& kept) noexcept { return *kept; }
};

}  // namespace covey::detail
