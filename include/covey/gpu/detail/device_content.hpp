// The bytes of an object in the memory of a device.
#pragma once

#include <covey/gpu/stream.hpp>
#include <covey/object/detail/arrival.hpp>
#include <covey/object/detail/object_state.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <utility>
#include <vector>

namespace covey::gpu::detail {

/// The streams of a device in which objects are copied: out of it and into it, side by side.
struct copy_streams {
    explicit copy_streams(device on) : out(on), in(on) {}
    /// Shared by all who use them at the time.
    static std::shared_ptr<const copy_streams> of(device on);

    const stream out, in;
};

/// Complete, or on its way there in parts, each of which can be read as soon as it has come: so devices, too, pass on what they are still getting. Between host
/// and device a part lies in pinned memory; as many of those are in use as are read or brought at a time. Thread-safe.
class device_content final : public covey::detail::distant_content,
                             public covey::detail::part_taker,
                             public std::enable_shared_from_this<device_content> {
public:
    /// All that is in `home` has been done.
    explicit device_content(buffer<std::byte> all);
    /// Room for so many that are to come. `is_direct`: in an arena of its own if there is room for one, so that cards can write to it.
    device_content(std::size_t bytes, device on, bool is_direct);
    ~device_content() override;

    device on() const noexcept { return m_streams->in.on(); }
    const std::shared_ptr<const copy_streams>& streams() const noexcept { return m_streams; }
    /// Its memory is the driver's, and of use for other buffers once it is given back.
    bool is_pooled() const noexcept { return m_all.m_block == nullptr; }
    view<const std::byte> all() const noexcept { return {m_all.data(), m_all.size(), on()}; }
    bool is_whole() const noexcept override { return m_is_whole.load(std::memory_order_acquire); }

    task<std::pair<bytes_view, std::shared_ptr<const void>>> read(std::size_t part) const override;
    void read_all(std::byte* to) const override;
    task<carrier::shared> share(std::shared_ptr<carrier> by, std::size_t first, std::size_t bytes) const override;

    // For who brings it.

    task<void> copy_from(const device_content& other);
    bool has(std::size_t part) const noexcept override { return m_parts[part].is_set(); }
    room make_room(std::size_t part) override;
    std::shared_ptr<const device_memory> expose(std::size_t first, std::size_t bytes) override;
    task<void> take(std::size_t part, room in) override;
    void give_up() noexcept override {}  // a late link writes to pinned memory that it keeps
    /// No more comes.
    void end(bool is_whole) noexcept;

    /// Somebody reads it: the device has others make room before.
    void use() const noexcept { m_used.store(clock.fetch_add(1, std::memory_order_relaxed), std::memory_order_relaxed); }
    std::uint64_t used() const noexcept { return m_used.load(std::memory_order_relaxed); }

private:
    static inline std::atomic<std::uint64_t> clock{1};

    const std::shared_ptr<const copy_streams> m_streams;
    buffer<std::byte> m_all;
    mutable std::vector<covey::event> m_parts;         // that have come; empty for what was there from the beginning
    std::vector<pinned_buffer<std::byte>> m_arriving;  // where a link writes them
    std::atomic<bool> m_is_whole{false}, m_has_failed{false};
    mutable std::atomic<std::uint64_t> m_used{0};
};

/// A new object of the awaiting coroutine's peer. Waits for what is in the buffer's stream.
task<std::shared_ptr<covey::detail::object_state>> put_on_device(buffer<std::byte> all);
/// The bytes of any object on this device, whole.
task<std::shared_ptr<const device_content>> get_on_device(std::shared_ptr<covey::detail::object_state> of, device on);

}  // namespace covey::gpu::detail

#ifndef COVEY_COMPILED
#include <covey/gpu/impl/device_content.ipp>
#endif
