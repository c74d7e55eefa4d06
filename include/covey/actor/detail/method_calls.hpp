// Calls of actors' methods. They are instantiated once for each signature, whatever the class and the method.
#pragma once

#include <covey/actor/detail/actor_handle.hpp>
#include <covey/actor/detail/method_run.hpp>
#include <covey/call/tell.hpp>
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
        if (to.local != nullptr) {
            task<result> running = call_local(to.local, &what, values(std::forward<Args>(args)...));
            if (options.deadline > duration::zero()) return timeout(std::move(running), options.deadline);
            return running;
        }
        if (to.remote == nullptr)
            return typed_attempt_result<result>::read(call_named(to, options, request::make(there, values(std::forward<Args>(args)...))));
        const task_context* const caller = running_context();
        const object_id id = id_of(*to.remote);
        const numbered_actor actor{id.number, caller != nullptr ? caller->turn : nullptr};
        return start_erased<awaited_call>(on(id.owner, options), there, actor, std::forward<Args>(args)...);
    }

    /// `opener` runs the message if the actor is local.
    template <class... Args>
    static task<void> tell(const actor_handle& to, letter::function opener, server there, Args&&... args) {
        if (to.local != nullptr) return tell_local(to.local, opener, with_own_elements(values(std::forward<Args>(args)...)));
        if (to.remote == nullptr) return tell_named(to, request::make(there, values(std::forward<Args>(args)...)));
        const object_id id = id_of(*to.remote);
        const numbered_actor actor{id.number, nullptr};
        return start_erased<told_call>(on(id.owner), there, actor, std::forward<Args>(args)...);
    }

    static task<result> serve(const method* what, context* about, actor_call* sent, Ps... args) {
        run one(what->traits, what->invoke, static_cast<Ps&&>(args)...);
        task<void> rest = serve_actor_call(*about, *sent, one, Signature::is_coroutine);
        if (rest) co_await std::move(rest);
        co_return one.take();
    }

    /// See letter::function.
    static task<void> open(const method& what, letter& message, actor_state* actor) {
        auto kept = written_letter<letter_values<values>>::take(message);
        if (actor == nullptr) return {};
        if constexpr (Signature::is_coroutine) {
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
        COVEY_NOINLINE static std::unique_ptr<named_request> make(server there, values&& arguments) {
            return std::unique_ptr<named_request>(new request(there, std::move(arguments)));
        }

    private:
        request(server there, values&& arguments) : m_server(there), m_arguments(with_own_elements(std::move(arguments))) {}

        bool can_repeat() const noexcept override { return wire::copyable<values>; }
        void unshare() override { wire::detail::unshare_each(m_arguments); }
        untyped_task attempt(const call_options& options, actor_call&& sent, std::unique_ptr<attempt_result>& place) override {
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

    static task<result> call_local(std::shared_ptr<actor_state> actor, const method* what, values arguments) {
        wire::detail::unshare_each(arguments);
        bool has_own_turn = true;
        if (std::shared_ptr<actor_place> place = actor->enter_call()) has_own_turn = co_await actor->wait(std::move(place), true);
        const method_access access(*actor, has_own_turn, what->traits);
        const task_context& caller = co_await get_context();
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

    static task<void> tell_local(std::shared_ptr<actor_state> actor, boxed<letter::function> opener, values arguments) {
        wire::detail::unshare_each(arguments);
        if (!actor->room().try_acquire()) co_await actor->wait_for_room();
        actor->write(opener.value, for_letter(std::move(arguments)));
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
