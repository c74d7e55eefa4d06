// stream<T>: a coroutine that gives many values, one each time it is asked.
#pragma once

#include <covey/core/error.hpp>
#include <covey/task/context.hpp>
#include <covey/task/detail/promise.hpp>
#include <covey/task/detail/stream_state.hpp>

#include <atomic>
#include <concepts>
#include <coroutine>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <optional>
#include <type_traits>
#include <utility>

namespace covey {

template <class T>
class stream;

namespace detail {

/// Lets a pending next() keep a stream's body alive (see subscription.hpp). The body owns it.
struct stream_sharing {
    stop_source closed;
    std::atomic<int> owners{1};
};

/// Returns `stopped{}` for a `co_yield` in a template, where nvcc miscompiles an operand that depends on no parameter.
template <class T>
stopped interruption() noexcept {
    return {};
}

template <class T>
class stream_promise : public stream_state {
public:
    static stream_promise& of(stream<T>& owner) noexcept { return owner.m_handle.promise(); }
    void share(stream_sharing& state) noexcept { m_sharing = &state; }
    stream_sharing* sharing() const noexcept { return m_sharing; }
    /// Drops one owner of a shared body; the last destroys it.
    void release() noexcept {
        if (m_sharing->owners.fetch_sub(1, std::memory_order_acq_rel) == 1)
            std::coroutine_handle<stream_promise>::from_promise(*this).destroy();
    }

    stream<T> get_return_object() noexcept;

    struct initial_awaiter {
        stream_promise* m_promise;
        bool await_ready() const noexcept { return false; }
        void await_suspend(std::coroutine_handle<>) const noexcept {}
        void await_resume() const noexcept { m_promise->m_context->enter(); }
    };
    initial_awaiter initial_suspend() noexcept { return {this}; }

    /// Back to who awaits next(): from a co_yield, and for the last time from the end.
    struct to_consumer {
        stream_promise* m_promise;
        bool await_ready() const noexcept { return false; }
        std::coroutine_handle<> await_suspend(std::coroutine_handle<>) const noexcept {
            return transfer(std::exchange(m_promise->m_consumer, nullptr));
        }
        void await_resume() const noexcept { m_promise->m_context->enter(); }
    };
    to_consumer final_suspend() noexcept {
        m_ended = true;
        return {this};
    }
    template <class U = T>
        requires std::constructible_from<T, U&&>
    to_consumer yield_value(U&& value) noexcept(std::is_nothrow_constructible_v<T, U&&>) {
        m_value.emplace(std::forward<U>(value));
        return {this};
    }
    to_consumer yield_value(stopped) noexcept {
        m_is_interrupted = true;
        return {this};
    }
    void return_void() const noexcept {}

    std::optional<T> take() {
        take_result();
        std::optional<T> value = std::move(m_value);
        m_value.reset();
        return value;
    }

private:
    std::optional<T> m_value;
    stream_sharing* m_sharing = nullptr;
};

[[noreturn]] COVEY_NOINLINE inline void stream_destroyed_while_running() noexcept {
    std::fputs("covey: a stream was destroyed while its next() was being awaited; finish that await first\n", stderr);
    std::abort();
}

}  // namespace detail

/// Values that a coroutine makes as fast as they are asked for, and no faster:
///
///     stream<int> numbers() { for (int i = 0;; ++i) co_yield i; }
///     while (auto n = co_await s.next()) use(*n);
///
/// Nothing runs before the first next(). The body may await whatever a task may; it runs under the context (scheduler,
/// stop token, deadline) of the coroutine that awaits next(), each time anew. So what it starts or borrows from that context
/// (a scope, a stop token) must not outlive the co_yield that follows, while locks and values of its own may.
///
/// So cancelling a next() cancels the body. To survive that, the body catches `stopped` and does `co_yield stopped{}`: the pending next()
/// throws `stopped`, and the following one resumes the body. `resumable` does this for any stream.
///
/// Movable; used by one coroutine at a time. Destroying it destroys the body with its locals, wherever it is suspended;
/// only while a next() is awaited it must stay, which is checked. An empty one, moved from or default-constructed, has ended.
template <class T>
class [[nodiscard("a stream does nothing until its next() is awaited")]] stream {
    static_assert(std::is_object_v<T> && std::is_same_v<T, std::remove_cv_t<T>>, "a stream carries objects: no references, no const");

public:
    using promise_type = detail::stream_promise<T>;
    using value_type = T;
    /// The coroutine that gives the values.
    using handle_type = std::coroutine_handle<promise_type>;

    stream() noexcept = default;
    /// For the library.
    explicit stream(handle_type handle) noexcept : m_handle(handle) {}
    stream(stream&& other) noexcept : m_handle(std::exchange(other.m_handle, nullptr)) {}
    stream& operator=(stream&& other) noexcept {
        stream(std::move(other)).swap(*this);
        return *this;
    }
    ~stream() {
        if (!m_handle) return;
        if (detail::stream_sharing* const sharing = m_handle.promise().sharing()) {
            sharing->closed.request_stop();
            m_handle.promise().release();
            return;
        }
        if (m_handle.promise().running()) [[unlikely]]
            detail::stream_destroyed_while_running();
        m_handle.destroy();
    }
    void swap(stream& other) noexcept { std::swap(m_handle, other.m_handle); }

    class [[nodiscard("next() does nothing until it is awaited")]] next_awaiter {
    public:
        explicit next_awaiter(handle_type body) noexcept : m_body(body) {}

        bool await_ready() const {
            if (!m_body) return true;
            if (m_body.promise().running())
                throw error(errc::bad_argument, "stream::next() was called while the previous next() is still pending");
            return m_body.promise().is_exhausted();
        }
        template <class Promise>
        std::coroutine_handle<> await_suspend(std::coroutine_handle<Promise> consumer) {
            const task_context& context = detail::context_of(consumer);
            if (context.stop.stop_requested()) {
                m_stopped = true;
                return detail::transfer_from(consumer, std::coroutine_handle<>(consumer));
            }
            promise_type& body = m_body.promise();
            const std::uint32_t flags = detail::inherited_flags(consumer);
            std::coroutine_handle<> next = consumer;
            if (detail::contender* const entry = detail::begin_take(context.stop)) [[unlikely]] {
                next = detail::start_for(body.advance_in_race(m_body, entry), consumer, context, flags, m_failure);
            } else if (!body.has_result()) {
                body.bind(consumer, context, flags);
                next = m_body;
            }
            if (detail::stream_sharing* const sharing = body.sharing()) {
                sharing->owners.fetch_add(1, std::memory_order_relaxed);
                m_is_owner = true;
            }
            return detail::transfer_from(consumer, next);
        }
        std::optional<T> await_resume() {
            if (m_stopped) throw stopped{};
            if (!m_body) return std::nullopt;
            struct guard {
                promise_type* body;
                ~guard() {
                    if (body != nullptr) body->release();
                }
            };
            const guard owner{m_is_owner ? &m_body.promise() : nullptr};
            if (m_failure) [[unlikely]]
                detail::rethrow(m_failure);
            return m_body.promise().take();
        }

    private:
        handle_type m_body;
        std::exception_ptr m_failure;  // of a wait for the claim
        bool m_stopped = false;
        bool m_is_owner = false;
    };

    /// `co_await s.next()`: runs the body to its next co_yield and gives that value. std::nullopt once it has ended, then
    /// and ever after. Throws `stopped` if its caller is asked to stop: before the body goes on, which then stays where it is, or from
    /// an await in the body. An item that comes for the loser of a `when_any` is kept for the following next().
    ///
    /// Rethrows the exception that ended the body: the producer's own once, and a covey::error every time. After `stopped` or
    /// errc::timed_out has ended the body, later calls throw errc::bad_argument with the cause.
    next_awaiter next() noexcept { return next_awaiter(m_handle); }

private:
    friend promise_type;

    handle_type m_handle;
};

namespace detail {

template <class T>
stream<T> stream_promise<T>::get_return_object() noexcept {
    return stream<T>(std::coroutine_handle<stream_promise>::from_promise(*this));
}

template <class T>
inline constexpr bool is_stream = false;
template <class T>
inline constexpr bool is_stream<stream<T>> = true;

}  // namespace detail

}  // namespace covey
