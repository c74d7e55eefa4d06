// stream: work that a device does in order, and coroutines that wait for it.
#pragma once

#include <covey/gpu/arena.hpp>
#include <covey/gpu/buffer.hpp>
#include <covey/gpu/detail/arguments.hpp>
#include <covey/gpu/detail/awaiter.hpp>
#include <covey/gpu/detail/reactor.hpp>
#include <covey/gpu/event.hpp>
#include <covey/task/task.hpp>

#include <array>
#include <concepts>
#include <coroutine>
#include <cstddef>
#include <cstring>
#include <initializer_list>
#include <memory>
#include <tuple>
#include <type_traits>
#include <utility>

namespace covey::gpu {

/// How a stream is made.
struct stream_options {
    bool is_urgent = false;  ///< the device prefers its work where both wait for room
};

/// How a kernel is launched.
struct launch_shape {
    dim3 blocks;                   ///< how many blocks, in three dimensions
    dim3 threads;                  ///< of each block
    std::size_t shared_bytes = 0;  ///< of memory that each block gets besides what the kernel declares
};

/// What putting work into a stream gives. It need not be awaited: the work runs either way. `co_await` waits until the device has done all that
/// is in the stream by then, and does not suspend where it has. It throws what went wrong with any of that (see gpu/README.md), and `stopped`
/// where the coroutine was asked to stop: also then the device has done it, for it cannot leave off; if it has not within the patience of this
/// process, errc::timed_out.
class enqueued {
public:
    /// For the library.
    explicit enqueued(std::shared_ptr<detail::stream_state> in) noexcept : m_in(std::move(in)) {}
    detail::stream_awaiter operator co_await() const noexcept { return detail::stream_awaiter(m_in); }
    /// Makes it a sender. Needs `<covey/task/senders.hpp>`.
    template <class Receiver>
    covey::detail::task_operation<enqueued, Receiver> connect(Receiver receiver) const {
        return {*this, std::move(receiver)};
    }

private:
    std::shared_ptr<detail::stream_state> m_in;
};

/// A copy from a device to a host range. As `enqueued`, but to be awaited: that puts the elements in their place. So nothing is written to the
/// range but while somebody waits for it.
class [[nodiscard("elements from a device are in their place once this has been awaited")]] arriving {
public:
    /// For the library.
    arriving(std::shared_ptr<detail::stream_state> in, std::shared_ptr<const std::byte> from, void* to, std::size_t bytes) noexcept
        : m_in(std::move(in)), m_from(std::move(from)), m_to(to), m_bytes(bytes) {}

    auto operator co_await() const noexcept {
        struct awaiter : detail::stream_awaiter {
            explicit awaiter(const arriving& a) noexcept : stream_awaiter(a.m_in), from(a.m_from), to(a.m_to), bytes(a.m_bytes) {}
            void await_resume() {
                stream_awaiter::await_resume();
                if (bytes != 0) std::memcpy(to, from.get(), bytes);
            }
            const std::shared_ptr<const std::byte> from;
            void* const to;
            const std::size_t bytes;
        };
        return awaiter(*this);
    }
    /// Makes it a sender. Needs `<covey/task/senders.hpp>`.
    template <class Receiver>
    covey::detail::task_operation<arriving, Receiver> connect(Receiver receiver) const {
        return {*this, std::move(receiver)};
    }

private:
    std::shared_ptr<detail::stream_state> m_in;
    std::shared_ptr<const std::byte> m_from;
    void* m_to;
    std::size_t m_bytes;
};

/// How long after a stop awaits go on waiting for a device that does not finish; 10 s if nothing else is said. Holds for the whole process.
inline void set_patience(time_span after_stop) noexcept { detail::reactor::of_process().set_patience(after_stop); }
/// Holds for the whole process and the awaits that begin after it.
inline void set_completion(completion how) noexcept { detail::reactor::of_process().set_way(how); }

class graph;

/// A buffer that is there already. `co_await` gives it, and so does a conversion, for code that is no coroutine.
template <class T>
class allocation {
public:
    /// For the library.
    explicit allocation(buffer<T> b) noexcept : m_buffer(std::move(b)) {}
    operator buffer<T>() && noexcept { return std::move(m_buffer); }  // NOLINT(google-explicit-constructor)

    /// For co_await. @{
    bool await_ready() const noexcept { return true; }
    void await_suspend(std::coroutine_handle<>) const noexcept {}
    buffer<T> await_resume() noexcept { return std::move(m_buffer); }
    /// @}

private:
    buffer<T> m_buffer;
};

/// `gpu::stream s; s.copy(d, host); s.launch(kernel, blocks, threads, 2.0f, d, n); co_await s.idle();`
///
/// Each member but `idle` puts work into the stream and returns at once. What is in one stream runs in order, what is in several runs side by
/// side. Thread-safe; movable, and may go before its work is done. All throw as gpu/README.md says.
class stream {
public:
    /// Throws errc::no_gpu where there is no such device.
    explicit stream(device on = {}, stream_options options = {}) : m_state(std::make_shared<detail::stream_state>(on, options.is_urgent)) {}
    /// `task<void> f(covey::context& ctx) { gpu::stream s(ctx); ...`: on the GPU that the call has (the first of several), which stays taken as long as the stream
    /// and its buffers are there. A call that has but a part of a GPU gets that part of its memory: more is errc::overloaded, and costs nobody else anything.
    /// Throws errc::bad_argument for a call that has none.
    explicit stream(const covey::context& call, stream_options options = {}) : m_state(detail::stream_of(call, options.is_urgent)) {}
    /// Somebody else's stream, who destroys it later than this and the buffers that were allocated in it.
    static stream borrowed(cudaStream_t handle, device on = {}) { return stream(std::make_shared<detail::stream_state>(on, handle)); }

    stream(stream&&) noexcept = default;
    stream& operator=(stream&& other) noexcept {
        std::swap(m_state, other.m_state);
        return *this;
    }
    ~stream() {
        if (m_state != nullptr) m_state->close();
    }

    /// Its device.
    device on() const noexcept { return m_state->on(); }
    /// For the library.
    const std::shared_ptr<detail::stream_state>& state() const noexcept { return m_state; }
    /// What CUDA knows it by, for other libraries. See `enqueue`.
    cudaStream_t handle() const noexcept { return m_state->handle(); }

    /// Waits until all is done that is in the stream when this is awaited.
    enqueued idle() const noexcept { return enqueued(m_state); }

    /// `gpu::buffer<float> d = co_await s.allocate<float>(n);`, whose memory may be used behind this in the stream.
    template <class T>
    allocation<T> allocate(std::size_t count) const {
        return allocation<T>(buffer<T>(m_state, count));
    }

    /// The same in the memory of an arena.
    template <class T>
    allocation<T> allocate(std::size_t count, const arena& from) const {
        detail::check_home(*m_state, from.on());
        return allocation<T>(buffer<T>(m_state, count, from.m_region->take(detail::bytes_of(count, sizeof(T)))));
    }

    /// Makes a buffer of memory that another library has allocated on this device, without a copy. `owner` keeps that memory, and is released
    /// once the buffer is gone and the stream no longer uses it. Work of other streams on it must have ended, or this one must wait for it.
    template <class T>
    buffer<T> adopt(view<T> memory, const std::shared_ptr<void>& owner) const {
        if (memory.on.index >= 0 && memory.on != on())
            throw error(errc::bad_argument, "the memory is on another GPU than the stream: use a stream of that GPU");
        return buffer<T>(m_state, memory.size, std::shared_ptr<std::byte>(owner, reinterpret_cast<std::byte*>(memory.data)));
    }

    /// Copies all elements of `from` to the beginning of `to`, which has room for them or errc::bad_argument is thrown. One at least is a buffer
    /// or a view; the other one may be a pinned_buffer, or any contiguous range. From a range elements are taken at once, and into one they are
    /// put by the await of this very copy; pinned_buffers are faster, for they need no further copy.
    template <class To, class From>
    auto copy(To&& to, const From& from) const {
        const auto out_of = detail::memory_of(from);
        const auto into = detail::memory_of(to);
        static_assert(std::is_same_v<typename decltype(into)::element, std::remove_const_t<typename decltype(out_of)::element>>,
                      "covey: a copy needs equal element types and a non-const destination");
        static_assert(into.is_device || out_of.is_device, "covey: one side of a copy is in the memory of a device; use std::copy");
        std::shared_ptr<std::byte> block = detail::copy_in_order(*m_state, into.all, out_of.all);
        if constexpr (into.is_device || detail::is_a<std::remove_cvref_t<To>, pinned_buffer>) {
            return idle();
        } else {
            return arriving(m_state, std::move(block), into.all.data, out_of.all.bytes);
        }
    }

    /// Gives each element of a buffer or view this value.
    template <class To>
    enqueued fill(To&& to, const typename detail::memory_type<To>::element& value) const {
        const auto into = detail::memory_of(to);
        static_assert(into.is_device, "covey: gpu::stream::fill is for the memory of a device; use std::fill");
        static_assert(!std::is_const_v<typename decltype(into)::element>, "covey: cannot fill const elements");
        detail::fill_in_order(*m_state, into.all, &value, sizeof value);
        return idle();
    }

    /// Launches a `__global__` function, declared in this file and compiled by nvcc in another one or this. Arguments are converted to its
    /// parameters; a buffer stands for its address. @{
    template <class... Params, class... Args>
        requires(sizeof...(Params) == sizeof...(Args))
    enqueued launch(void (*kernel)(Params...), const launch_shape& shape, Args&&... args) const {
        static_assert((detail::fits_parameter<Params, Args> && ...), "covey: an argument does not convert to the parameter of the kernel");
        for (const detail::stream_state* home : std::initializer_list<const detail::stream_state*>{detail::home_of(args)...}) {
            if (home != nullptr) detail::check_home(*m_state, home->on());
        }
        const detail::users<sizeof...(Args)> order(*m_state, {detail::home_of(args)...});
        std::array<std::unique_ptr<detail::kept>, sizeof...(Args) + 1> constants{detail::keep_constant(*m_state, args)..., nullptr};
        std::tuple<std::remove_cv_t<Params>...> values(detail::kernel_argument<Params>(std::forward<Args>(args))...);
        std::apply(
            [&](auto&... each) {
                std::array<void*, sizeof...(Params) + 1> places{const_cast<void*>(static_cast<const void*>(&each))..., nullptr};
                detail::launch_in_order(*m_state, reinterpret_cast<const void*>(kernel), shape.blocks, shape.threads, places.data(),
                                        shape.shared_bytes);
            },
            values);
        for (std::unique_ptr<detail::kept>& each : constants) {
            if (each != nullptr) m_state->keep(std::move(each));
        }
        return idle();
    }
    template <class... Params, class... Args>
        requires(sizeof...(Params) == sizeof...(Args))
    enqueued launch(void (*kernel)(Params...), dim3 blocks, dim3 threads, Args&&... args) const {
        return launch(kernel, launch_shape{blocks, threads}, std::forward<Args>(args)...);
    }
    /// @}

    /// Calls `f(cudaStream_t)` at once, with this stream's device chosen: for libraries that put work into a stream themselves. What it returns
    /// is checked if that is a cudaError_t; otherwise the last error of CUDA is.
    template <std::invocable<cudaStream_t> F>
    enqueued enqueue(F&& f) const {
        const device_guard guard(on());
        if constexpr (std::is_same_v<std::invoke_result_t<F, cudaStream_t>, cudaError_t>) {
            check(std::forward<F>(f)(handle()), "work put into a stream");
        } else {
            // A kernel launched by <<<>>> says only here that it was not.
            static_cast<void>(cudaGetLastError());
            std::forward<F>(f)(handle());
            check(cudaGetLastError(), "work put into a stream");
        }
        return idle();
    }

    /// Puts the work of a graph into the stream, all of it at once. See graph.hpp.
    enqueued launch(const graph& all) const;

    /// Marks this place: behind all that is in the stream now.
    event record(event_options options = {}) const { return event(m_state, options); }
    /// What comes into this stream from now on waits until the place of the event has been passed.
    void wait_for(const event& e) const {
        if (e.m_state != nullptr) check(cudaStreamWaitEvent(handle(), e.handle(), 0), "waiting for an event");
    }
    /// What comes into this stream from now on waits for all that is in `other` now.
    void wait_for(const stream& other) const { m_state->follow(*other.m_state); }
    /// Destroys the object when the device has done all that is in the stream now, on any thread: for what its work uses, where nobody waits.
    template <class T>
        requires(!std::is_lvalue_reference_v<T>)
    void keep(T&& object) const {
        m_state->keep(std::make_unique<detail::kept>(std::make_shared<T>(std::move(object))));
    }

private:
    friend class graph;
    explicit stream(std::shared_ptr<detail::stream_state> s) noexcept : m_state(std::move(s)) {}

    std::shared_ptr<detail::stream_state> m_state;
};

}  // namespace covey::gpu
