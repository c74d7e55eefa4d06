// A function with what it is called with and, when it has run, what it has given.
#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/argument_stream.hpp>
#include <covey/call/detail/call_parts.hpp>
#include <covey/call/detail/incoming_parts.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/call/detail/snapshot.hpp>
#include <covey/core/bytes.hpp>
#include <covey/core/detail/maybe.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/task/detail/outcome.hpp>
#include <covey/task/detail/untyped_task.hpp>
#include <covey/task/frame_pool.hpp>
#include <covey/task/task.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/detail/unshare.hpp>
#include <covey/wire/held_view.hpp>

#include <memory>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::detail {

/// For who runs it and need not know its types: what is the same for all functions is compiled once, and not for each that is called.
class function_run : public recycled_frame {
public:
    function_run(bool coroutine, bool large_result) noexcept : m_is_coroutine(coroutine), m_has_large_result(large_result) {}
    function_run(const function_run&) = delete;
    function_run& operator=(const function_run&) = delete;
    virtual ~function_run() = default;

    /// For another peer: reads the arguments, while their frame is there. Not null: large ones follow, to be taken when all is there.
    virtual std::shared_ptr<incoming_parts> read(served_call& call, bytes_view arguments) = 0;
    virtual void take(incoming_parts& all) = 0;
    /// At the caller's own peer: gets them from where the caller keeps them.
    virtual void get_arguments() = 0;
    /// The same for a run that may outlive its caller: views get elements of their own.
    void own_arguments() {
        m_outlives = true;
        get_arguments();
    }

    /// Which of the two runs it.
    bool is_coroutine() const noexcept { return m_is_coroutine; }
    void run(context& about) { static_cast<void>(start(about)); }
    task<void> run_coroutine(context& about);

    bool has_large_result() const noexcept { return m_has_large_result; }
    /// Appends what it has given, but for what is large if `apart` is there to name it.
    virtual void write(byte_buffer& out, wire::apart_output* apart) const = 0;

protected:
    bool m_outlives = false;  ///< it may outlive what the views among its arguments refer to

private:
    /// Calls the function. If it is a coroutine, the caller awaits the returned task and then calls `finish`.
    virtual untyped_task start(context& about) = 0;
    virtual void finish() = 0;

    const bool m_is_coroutine;
    const bool m_has_large_result;
};

/// Serves a call of another peer: every outcome but an exception becomes an answer.
task<void> serve_run(served_call& call, owning_ptr<function_run> run, bytes_view arguments);

/// Values that cannot be copied (a stream is none that can) are never needed again.
template <class Values>
Values copied_or_moved(const Values& values, bool again) {
    if constexpr (wire::copyable<Values>) {
        if (again) return values;
    }
    return std::move(const_cast<Values&>(values));
}

/// A view that is read when its elements may be gone gets elements of its own.
template <class Values>
Values with_own_elements(Values values) {
    std::apply([](auto&... each) { (wire::own_elements(each), ...); }, values);
    return values;
}

/// A stream among the values comes by itself.
template <class Signature>
void begin_argument_stream(served_call& call, typename Signature::values& values) {
    if constexpr (Signature::reads_stream) {
        auto& read = std::get<Signature::stream_place()>(values);
        read = argument_stream<typename std::decay_t<decltype(read)>::value_type>(call.begin_argument());
    }
}

/// While the frame is there.
template <class Signature>
void decode_arguments(served_call& call, bytes_view arguments, typename Signature::values& values) {
    std::apply([&](auto&... each) { wire::decode_into(arguments, each...); }, travelling_of(values));
    begin_argument_stream<Signature>(call, values);
}

[[noreturn]] void throw_takes_no_parts();

/// The same where large ones follow in parts: all of them live in an object that the link can fill, whatever becomes of the call.
template <class Signature>
std::shared_ptr<incoming_parts> decode_parted(served_call& call, bytes_view arguments) {
    if constexpr (Signature::large_arguments) {
        auto* const parts = new incoming_values<typename Signature::values>(call.bytes_apart());
        std::shared_ptr<incoming_parts> owner = adopt_parts(parts);
        const auto decode = [&](auto&... each) { wire::decode_apart(arguments, parts->input(), each...); };
        std::apply(decode, travelling_of(parts->values));
        call.take_parts(owner);
        begin_argument_stream<Signature>(call, parts->values);
        return owner;
    } else {
        throw_takes_no_parts();
    }
}

/// `F` is a function pointer or an erased_closure.
template <class Signature, class F>
class run_of final : public function_run {
public:
    using values = typename Signature::values;
    using result = typename Signature::result;

    /// For another peer.
    explicit run_of(const F& f) : function_run(Signature::is_coroutine, Signature::large_result), m_f(f) {
        wire::detail::emplace_placeholder(m_arguments);
    }
    /// For the caller's own. `again`: he needs them once more. `outlives`: them, and what views among them show.
    run_of(const F& f, const values& arguments, bool again, bool outlives) noexcept
        : function_run(Signature::is_coroutine, Signature::large_result), m_f(f), m_from(&arguments), m_again(again) {
        m_outlives = outlives;
    }
    COVEY_NOINLINE ~run_of() override = default;

    std::shared_ptr<incoming_parts> read(served_call& call, bytes_view arguments) override {
        if (call.bytes_apart() != 0) return decode_parted<Signature>(call, arguments);
        decode_arguments<Signature>(call, arguments, *m_arguments);
        return nullptr;
    }
    void take([[maybe_unused]] incoming_parts& all) override {
        if constexpr (Signature::large_arguments) *m_arguments = std::move(static_cast<incoming_values<values>&>(all).values);
    }
    void get_arguments() override {
        if (!m_arguments) wire::detail::unshare_each(m_arguments.emplace(copied_or_moved(*m_from, m_again)));
        if (m_outlives) std::apply([](auto&... each) { (wire::own_elements(each), ...); }, *m_arguments);
    }
    void write([[maybe_unused]] byte_buffer& out, [[maybe_unused]] wire::apart_output* apart) const override {
        if constexpr (!std::is_void_v<result>) wire::detail::encode(out, Signature::large_result ? apart : nullptr, *m_result);
    }
    /// Once, when it has run.
    value_or_monostate<result> get_result() {
        wire::detail::unshare(*m_result);
        return std::move(*m_result);
    }

private:
    untyped_task start(context& about) override {
        if constexpr (Signature::is_coroutine) {
            return {Signature::invoke(m_f, about, *m_arguments), m_returned};
        } else if constexpr (std::is_void_v<result>) {
            Signature::invoke(m_f, about, *m_arguments);
            m_result.emplace();
            return {};
        } else {
            m_result.emplace(Signature::invoke(m_f, about, *m_arguments));
            return {};
        }
    }
    void finish() override {
        if constexpr (Signature::is_coroutine) m_result.emplace(value_of(m_returned));
    }

    F m_f;
    maybe<values> m_arguments;
    maybe<value_or_monostate<result>> m_result;
    slot<typename Signature::awaited> m_returned;
    const values* const m_from = nullptr;
    const bool m_again = false;
};

}  // namespace covey::detail
