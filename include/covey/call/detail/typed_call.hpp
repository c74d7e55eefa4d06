// A call as those see it that make it.
#pragma once

#include <covey/call/detail/call_parts.hpp>
#include <covey/call/detail/function_run.hpp>
#include <covey/call/detail/incoming_parts.hpp>
#include <covey/call/detail/locality.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/call/detail/request_ptr.hpp>
#include <covey/call/detail/start_gate.hpp>
#include <covey/call/options.hpp>
#include <covey/core/detail/maybe.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/task/detail/outcome.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>

#include <cstdint>
#include <memory>
#include <type_traits>
#include <utility>

namespace covey::detail {

/// What they need of its types: all else is compiled once, and not for each function that is called. It lies in the frame of the call.
class typed_call {
public:
    typed_call(const typed_call&) = delete;
    typed_call& operator=(const typed_call&) = delete;

    /// What it will read lies there.
    virtual locality near() const = 0;

    /// For this very peer: the function with its arguments. `again`: there may be another attempt.
    virtual owning_ptr<function_run> here(bool again) = 0;
    /// For another one: appends closure and arguments, but for large ones if `apart` is there to name them. May throw.
    virtual void encode(byte_buffer& out, const function_entry& entry, wire::apart_output* apart) const = 0;
    virtual std::uint8_t unused_optionals() const noexcept = 0;
    /// Reads the result; may throw errc::bad_message. See outgoing_call.
    virtual void deliver(bytes_view body) = 0;
    virtual outgoing_call::parts_maker makes_parts() const noexcept = 0;
    virtual void deliver_parts(incoming_parts& parts) = 0;
    virtual abandoned_call::reader discards() const noexcept { return nullptr; }

    const bool is_awaited;           ///< somebody waits for its result
    const bool keeps_arguments;      ///< also when a function has run here with them
    const bool has_large_arguments;  ///< some may be

    /// What has run here, if that was the last attempt.
    owning_ptr<function_run> ran;
    start_gate* gate = nullptr;  ///< optional

protected:
    typed_call(bool awaited, bool keeps, bool large) noexcept : is_awaited(awaited), keeps_arguments(keeps), has_large_arguments(large) {}
    ~typed_call() = default;
};

/// Chooses a peer, and another one after a failure, until the call has ended or there is no other attempt. All must outlive it. `what`: see
/// request_of.
task<void> make_attempts(const attempt_options& options, const resource_request* what, const function_entry& entry, typed_call& call);
/// The same for a call without constraints whose first attempt was made elsewhere, and ended with `failure`. `first`: the guard of
/// that attempt, if it had one.
task<void> continue_attempts(const attempt_options& options, const function_entry& entry, typed_call& call, std::exception_ptr failure,
                             attempt_guard* first);
/// Makes it once, there. `gate`: of the stream among its arguments.
task<void> make_call(std::shared_ptr<call_channel> channel, const function_entry& entry, typed_call& call, const call_terms& terms,
                     argument_gate* gate);

template <class Result>
void discard_result(bytes_view body) {
    maybe<Result> result;
    wire::decode_into(body, wire::detail::emplace_placeholder(result));
}

/// `Arguments`: a value, or a reference where others need them too.
template <class Signature, class F, class Arguments = typename Signature::values>
class call_of final : public typed_call {
public:
    using result = typename Signature::result;

    call_of(const F& f, const std::remove_reference_t<Arguments>& arguments, bool awaited = true) noexcept
        : typed_call(awaited, wire::copyable<std::remove_cvref_t<Arguments>>, Signature::large_arguments), m_f(f), m_arguments(arguments) {}

    locality near() const override { return locality_of(m_arguments); }
    owning_ptr<function_run> here(bool again) override {
        return owning_ptr<function_run>(new run(m_f, m_arguments, std::is_reference_v<Arguments> || again, !is_awaited));
    }
    void encode(byte_buffer& out, const function_entry& entry, [[maybe_unused]] wire::apart_output* apart) const override {
        encode_call(out, entry, m_f, m_arguments, Signature::large_arguments ? apart : nullptr);
    }
    std::uint8_t unused_optionals() const noexcept override { return Signature::unused_optionals(m_arguments); }
    void deliver(bytes_view body) override {
        if constexpr (std::is_void_v<result>) {
            wire::decode_into(body);
        } else {
            wire::decode_into(body, wire::detail::emplace_placeholder(m_result));
        }
    }
    outgoing_call::parts_maker makes_parts() const noexcept override {
        if constexpr (Signature::large_result) return &make_parts;
        return nullptr;
    }
    void deliver_parts([[maybe_unused]] incoming_parts& parts) override {
        if constexpr (Signature::large_result) m_result.emplace(std::move(static_cast<given&>(parts).values));
    }
    abandoned_call::reader discards() const noexcept override {
        if constexpr (!std::is_void_v<result> && !std::is_trivially_destructible_v<result>) return &discard_result<result>;
        return nullptr;
    }

    /// Once, when it has ended.
    result get_result() {
        if constexpr (!std::is_void_v<result>) return ran != nullptr ? static_cast<run&>(*ran).get_result() : std::move(*m_result);
    }

private:
    using run = run_of<Signature, F>;
    using given = incoming_values<value_or_monostate<result>>;

    static std::shared_ptr<incoming_parts> make_parts(bytes_view body, std::uint64_t bytes_apart) {
        auto* const parts = new given(bytes_apart);
        std::shared_ptr<incoming_parts> owner = adopt_parts(parts);
        wire::decode_apart(body, parts->input(), parts->values);
        return owner;
    }

    const F& m_f;
    const std::remove_reference_t<Arguments>& m_arguments;
    maybe<value_or_monostate<result>> m_result;
};

}  // namespace covey::detail
