// What a stream is made of. Whoever relies on its order holds it: streams, buffers, awaits.
#pragma once

#include <covey/gpu/detail/events.hpp>
#include <covey/gpu/detail/passages.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <utility>
#include <vector>

namespace covey {
class context;
namespace detail {
class resource_place;
}
}  // namespace covey

namespace covey::gpu::detail {

/// What is needed until the device has passed the place where it was put. A link of the list of those of one stream.
struct kept {
    explicit kept(std::shared_ptr<const void> what) noexcept : owner(std::move(what)) {}

    std::shared_ptr<const void> owner;
    std::uint64_t number = 0;
    std::unique_ptr<kept> next;
};

class stream_state;

/// What a graph needs besides the work itself, while that is put together and as long as it may run.
struct captured {
    std::vector<std::shared_ptr<const void>> owners;
    std::vector<std::shared_ptr<stream_state>> homes;  // of the buffers that are used
};

class stream_state : public std::enable_shared_from_this<stream_state> {
public:
    static constexpr std::size_t kept_max = 256;  // beyond, the reactor has them, for it may be that nobody awaits this stream

    /// A stream of its own. `is_urgent`: the device prefers its blocks to those of others.
    stream_state(device on, bool is_urgent);
    /// On the GPU that a call has, and with no more of its memory than the call's part of it.
    stream_state(std::shared_ptr<covey::detail::resource_place> part, bool is_urgent);
    /// Somebody else's, who destroys it later than this.
    stream_state(device on, cudaStream_t theirs) noexcept : m_device(on), m_handle(theirs), m_is_ours(false) {}
    /// What is put into it does not run, but is written down for a graph, until `end_capture`.
    stream_state(device on, captured& into);
    ~stream_state();

    device on() const noexcept { return m_device; }
    cudaStream_t handle() const noexcept { return m_handle; }

    /// Nobody puts work into it any more. What is kept may hold the stream itself, so others see to it from now on.
    void close() noexcept;

    /// Until the device has passed all that is in the stream now.
    void keep(std::unique_ptr<kept> what);
    /// What comes into this stream from now on waits for all that is in `other` now. While it is captured: the graph does whenever it runs.
    void follow(stream_state& other);
    /// The same; where there is no event for it, this thread waits.
    void follow_or_block(const stream_state& other) noexcept;

    /// Buffers take so much memory here. Throws errc::overloaded if a call has but a part of the device, and that is less.
    void charge(std::size_t bytes);
    void discharge(std::size_t bytes) noexcept;

    bool is_captured() const noexcept { return m_capture != nullptr; }
    cudaGraph_t end_capture();

    /// Whether the device has passed everything. Throws what went wrong, and errc::bad_argument while the stream is being captured.
    bool is_idle();
    struct mark {
        borrowed_event event;
        std::uint64_t place = 0;
        std::uint64_t kept_before = 0;
        const std::atomic<std::uint64_t>* written = nullptr;  // see passage
    };
    /// Behind all that is in the stream now. `tells`: as `set_completion` says; otherwise the reactor has to ask.
    mark record(bool is_timed = false, bool tells = true);
    /// The device has passed a mark.
    void passed(std::uint64_t kept_before) noexcept;

    passage_line line;  // for the reactor

private:
    struct parting;
    void create(bool is_urgent);
    void part() noexcept;
    void follow_now(const stream_state& other);
    const std::atomic<std::uint64_t>* write_place();
    std::unique_ptr<kept> take_kept(std::uint64_t before) noexcept;

    const std::shared_ptr<covey::detail::resource_place> m_part;  // null: nobody's
    const device m_device;
    cudaStream_t m_handle = nullptr;
    const bool m_is_ours = true;
    std::mutex m_mutex;
    std::uint64_t m_places = 0;
    std::unique_ptr<kept> m_kept;  // earliest first
    kept* m_kept_last = nullptr;
    std::uint64_t m_kept_ever = 0;
    std::uint64_t m_parted = 0;            // lists that the reactor has
    std::shared_ptr<std::byte> m_written;  // pinned memory, where the device writes the place that it has passed
    captured* m_capture = nullptr;
};

std::shared_ptr<stream_state> stream_of(const covey::context& call, bool is_urgent);

/// Device memory from here on. Throws errc::overloaded.
void* allocate_in_order(stream_state& in, std::size_t count, std::size_t element_bytes);
void free_in_order(stream_state& in, void* memory, std::size_t bytes) noexcept;
void free_in_order(stream_state& in, std::shared_ptr<const void> owner, std::size_t bytes) noexcept;
/// Where a device has no memory left this is asked to free so much; false: it cannot. Null: nobody can. See device_content.
inline constinit std::atomic<bool (*)(device on, std::size_t bytes)> makes_room{nullptr};

}  // namespace covey::gpu::detail

#ifndef COVEY_COMPILED
#include <covey/gpu/impl/stream_state.ipp>
#endif
