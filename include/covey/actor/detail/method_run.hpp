// One execution of an actor's method, as the code that is compiled once sees it.
#pragma once

#include <covey/actor/detail/actor_call.hpp>
#include <covey/actor/detail/actor_state.hpp>
#include <covey/call/context.hpp>
#include <covey/call/detail/refusal.hpp>
#include <covey/core/detail/maybe.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/task/detail/untyped_task.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/detail/unshare.hpp>

#include <optional>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::detail {

/// The properties of a method that its signature does not give.
struct method_traits {
    const std::type_info* actor_type;
    bool is_const;
    bool is_concurrent;  ///< see covey::methods
    const char* name;    ///< see method_title
};

/// Holds an actor while a method runs: exclusively, unless the method is concurrent. The call must be at the front of the queue.
class method_access {
public:
    /// Throws errc::actor_lost if the actor has ended.
    method_access(actor_state& actor, bool has_own_turn, const method_traits& method)
        : m_turn(actor, has_own_turn), m_instance(actor.instance()) {
        if (method.is_concurrent) m_shared.emplace(actor, m_turn);
    }

    void* instance() const noexcept { return m_instance; }

private:
    held_turn m_turn;
    void* m_instance;
    std::optional<company> m_shared;
};

/// A method with its arguments, and then its result.
class method_run {
public:
    method_run(const method_run&) = delete;
    method_run& operator=(const method_run&) = delete;

    /// Calls the method. If it is a coroutine, the caller awaits the returned task and then calls `finish`.
    virtual untyped_task start(void* instance, context& about) = 0;
    virtual void finish() = 0;
    /// Encode the result for a caller of a named actor that may ask again, and decode it when it does.
    virtual void save(byte_buffer& out) const = 0;
    virtual void load(bytes_view saved) = 0;

    const method_traits& traits() const noexcept { return *m_traits; }

protected:
    explicit method_run(const method_traits& of) noexcept : m_traits(&of) {}
    ~method_run() = default;

private:
    const method_traits* m_traits;
};

/// In a handler: rethrows what a method threw, as its caller gets it. A local caller sees the same errors as a remote one.
[[noreturn]] void rethrow_from_method(peer_id self, bool is_local);

/// Runs a method that is a coroutine. The caller has access to the actor, and the arguments must outlive the task.
task<void> run_in_turn(actor_state* actor, void* instance, method_run* run, const actor_turn* outer, peer_id caller, bool is_local);

/// Serves a call from another peer, or any call of a named actor. Returns an empty task if the method has already returned.
task<void> serve_actor_call(context& about, actor_call& call, method_run& run, bool is_coroutine);

/// Detaches a result from the actor's state. A failure is that of the call, not of the method.
template <class T>
void unshare_result([[maybe_unused]] T& result) {
    if constexpr (wire::detail::may_share<T>) {
        try {
            wire::detail::unshare(result);
        } catch (const error& e) {
            throw refused_result(errc::bad_argument, without_code(e.code(), e.what()));
        }
    }
}

/// `Ps` are the method's parameters without the context. The constructor's arguments must outlive it.
template <class Signature, class... Ps>
class typed_method_run final : public method_run {
    using returned = typename Signature::returned;
    using result = typename Signature::result;

public:
    using thunk = returned (*)(void* instance, context& about, Ps&&...);

    typed_method_run(const method_traits& of, thunk method, Ps&&... arguments) noexcept
        : method_run(of), m_method(method), m_arguments(static_cast<Ps&&>(arguments)...) {}

    /// Once, after the method has returned.
    result take() {
        if constexpr (!std::is_void_v<result>) return std::move(*m_result);
    }

private:
    untyped_task start(void* instance, context& about) override {
        const auto call = [&](auto&... each) -> returned { return m_method(instance, about, static_cast<Ps&&>(each)...); };
        if constexpr (Signature::is_coroutine) {
            return {std::apply(call, m_arguments), m_returned};
        } else if constexpr (std::is_void_v<result>) {
            std::apply(call, m_arguments);
            return {};
        } else if constexpr (wire::detail::may_share<result>) {
            result value = std::apply(call, m_arguments);
            detail::unshare_result(m_result.emplace(std::move(value)));  // before the next method can change it
            return {};
        } else {
            m_result.emplace(std::apply(call, m_arguments));
            return {};
        }
    }
    void finish() override {
        if constexpr (Signature::is_coroutine && !std::is_void_v<result>) detail::unshare_result(m_result.emplace(m_returned.value()));
    }
    void save([[maybe_unused]] byte_buffer& out) const override {
        if constexpr (!std::is_void_v<result>) wire::encode(out, *m_result);
    }
    void load([[maybe_unused]] bytes_view saved) override {
        if constexpr (!std::is_void_v<result>) wire::decode_into(saved, wire::detail::emplace_placeholder(m_result));
    }

    thunk m_method;
    std::tuple<Ps&&...> m_arguments;
    slot<typename Signature::awaited> m_returned;
    maybe<value_or_monostate<result>> m_result;
};

}  // namespace covey::detail
