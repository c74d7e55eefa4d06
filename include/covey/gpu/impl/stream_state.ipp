#pragma once

#include <covey/call/context.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/gpu/detail/allocation.hpp>
#include <covey/gpu/detail/driver.hpp>
#include <covey/gpu/detail/memory_holds.hpp>
#include <covey/gpu/detail/pinned.hpp>
#include <covey/gpu/detail/reactor.hpp>
#include <covey/gpu/detail/stream_state.hpp>

#include <algorithm>
#include <bit>
#include <limits>
#include <new>
#include <utility>

namespace covey::gpu::detail {

/// What the reactor ends: it owns itself.
struct stream_state::parting : passage {
    parting(mark at, std::shared_ptr<stream_state> from) : passage(&has_ended), recorded(std::move(at)), home(std::move(from)) {
        event = recorded.event.get();
        device = recorded.event.on().index;
        place = recorded.place;
        written = recorded.written;
        line = home != nullptr ? &home->line : &own_line;
    }
    static void has_ended(passage& p) noexcept {
        const std::unique_ptr<parting> self(static_cast<parting*>(&p));
        self->items.reset();
        if (self->home == nullptr) return;
        const std::lock_guard lock(self->home->m_mutex);
        --self->home->m_parted;
    }

    std::unique_ptr<kept> items;
    mark recorded;
    const std::shared_ptr<stream_state> home;  // null: that has ended
    passage_line own_line;
};

COVEY_INLINE stream_state::stream_state(device on, bool is_urgent) : m_device(on) { create(is_urgent); }

COVEY_INLINE void stream_state::create(bool is_urgent) {
    const device_guard guard(m_device);
    // What is given back stays with the process, as with malloc: otherwise each wait would return it to the driver.
    cudaMemPool_t pool = nullptr;
    std::uint64_t kept_bytes = std::numeric_limits<std::uint64_t>::max();
    check(cudaDeviceGetDefaultMemPool(&pool, m_device.index), "making a stream");
    check(cudaMemPoolSetAttribute(pool, cudaMemPoolAttrReleaseThreshold, &kept_bytes), "making a stream");
    int least = 0, greatest = 0;
    check(cudaDeviceGetStreamPriorityRange(&least, &greatest), "making a stream");
    check(cudaStreamCreateWithPriority(&m_handle, cudaStreamNonBlocking, is_urgent ? greatest : least), "making a stream");
}

COVEY_INLINE stream_state::stream_state(std::shared_ptr<covey::detail::resource_place> part, bool is_urgent)
    : m_part(std::move(part)), m_device{std::countr_zero(m_part->devices())} {
    create(is_urgent);
}

COVEY_INLINE std::shared_ptr<stream_state> stream_of(const covey::context& call, bool is_urgent) {
    if (call.gpus() == 0)
        throw error(errc::bad_argument, "a stream of a call that has no GPU: make it with remote({.gpus = 1}, ...), or name the device");
    return std::make_shared<stream_state>(call.place(), is_urgent);
}

/// Of a device, which does not change.
COVEY_INLINE std::size_t memory_of_device(device on) {
    static std::array<std::atomic<std::size_t>, 64> known{};
    std::atomic<std::size_t>& all = known[static_cast<std::size_t>(on.index) % known.size()];
    if (const std::size_t bytes = all.load(std::memory_order_relaxed); bytes != 0) return bytes;
    const device_guard guard(on);
    std::size_t free = 0, total = 0;
    check(cudaMemGetInfo(&free, &total), "asking how much memory a device has");
    all.store(total, std::memory_order_relaxed);
    return total;
}

COVEY_INLINE void stream_state::charge(std::size_t bytes) {
    if (m_part == nullptr || m_part->gpus() >= 1000) return;
    const std::size_t most = memory_of_device(m_device) / 1000 * m_part->gpus();
    const std::uint64_t before = m_part->device_bytes.fetch_add(bytes, std::memory_order_relaxed);
    if (before + bytes <= most) return;
    m_part->device_bytes.fetch_sub(bytes, std::memory_order_relaxed);
    throw error(errc::overloaded, covey::detail::concat({bytes, " bytes of memory on device ", m_device.index, " for a call that has ",
                                                         m_part->gpus(), " thousandths of it, which is ", most, " bytes, and has taken ",
                                                         before, " of them; free some, or make the call with more of a GPU"}));
}
COVEY_INLINE void stream_state::discharge(std::size_t bytes) noexcept {
    if (m_part != nullptr && m_part->gpus() < 1000) m_part->device_bytes.fetch_sub(bytes, std::memory_order_relaxed);
}

COVEY_INLINE stream_state::stream_state(device on, captured& into) : m_device(on), m_capture(&into) {
    const device_guard guard(on);
    check(cudaStreamCreateWithFlags(&m_handle, cudaStreamNonBlocking), "making a graph");
    // Relaxed, or it would forbid this thread what has nothing to do with it.
    if (const cudaError_t begun = cudaStreamBeginCapture(m_handle, cudaStreamCaptureModeRelaxed); begun != cudaSuccess) {
        static_cast<void>(cudaStreamDestroy(m_handle));
        check(begun, "making a graph");
    }
}

COVEY_INLINE cudaGraph_t stream_state::end_capture() {
    cudaGraph_t graph = nullptr;
    m_capture = nullptr;
    check(cudaStreamEndCapture(m_handle, &graph), "making a graph");
    return graph;
}

COVEY_INLINE stream_state::~stream_state() {
    if (m_kept != nullptr || m_written != nullptr) {
        try {
            auto last = std::make_unique<parting>(record(false, false), nullptr);
            if (m_written != nullptr) {
                // The device may still write there.
                auto words = std::make_unique<kept>(m_written);
                words->next = std::move(m_kept);
                m_kept = std::move(words);
            }
            last->items = std::move(m_kept);
            reactor::of_process().submit(*last);
            static_cast<void>(last.release());
        } catch (const std::exception&) {
            // The program is ending, or has no memory: the memory that the device may still use is given back after that.
            static_cast<void>(cudaStreamSynchronize(m_handle));
        }
    }
    if (m_is_ours) static_cast<void>(cudaStreamDestroy(m_handle));
}

COVEY_INLINE void stream_state::keep(std::unique_ptr<kept> what) {
    if (m_capture != nullptr) return m_capture->owners.push_back(std::move(what->owner));
    {
        const std::lock_guard lock(m_mutex);
        what->number = m_kept_ever++;
        kept* const last = what.get();
        (m_kept_last != nullptr ? m_kept_last->next : m_kept) = std::move(what);
        m_kept_last = last;
        if (m_kept_ever - m_kept->number < kept_max) return;
    }
    part();
}

COVEY_INLINE void stream_state::close() noexcept {
    {
        const std::lock_guard lock(m_mutex);
        if (m_kept == nullptr) return;
    }
    part();
}

/// Hands what is kept to the reactor. Where that cannot be done it stays here, and the next one tries again.
COVEY_INLINE void stream_state::part() noexcept {
    try {
        auto all = std::make_unique<parting>(record(), shared_from_this());
        {
            const std::lock_guard lock(m_mutex);
            all->items = take_kept(all->recorded.kept_before);
            ++m_parted;
        }
        // From here on it is nobody's: if the program is ending it is left as it is, for the device may still use it.
        reactor::of_process().submit(*all.release());
    } catch (const std::exception&) {
        // See above.
    }
}

COVEY_INLINE void stream_state::follow(stream_state& other) {
    if (&other == this) return;
    if (other.m_capture != nullptr) throw error(errc::bad_argument, "cannot wait for a stream that is being captured into a graph");
    if (m_capture == nullptr) return follow_now(other);
    const std::shared_ptr<stream_state> home = other.shared_from_this();
    auto& all = m_capture->homes;
    if (std::find(all.begin(), all.end(), home) == all.end()) all.push_back(home);
}

COVEY_INLINE void stream_state::follow_now(const stream_state& other) {
    const borrowed_event event(other.m_device);
    {
        const device_guard guard(other.m_device);
        check(cudaEventRecord(event.get(), other.m_handle), "an event for another stream");
    }
    check(cudaStreamWaitEvent(m_handle, event.get(), 0), "waiting for another stream");
}

COVEY_INLINE void stream_state::follow_or_block(const stream_state& other) noexcept {
    if (other.m_capture != nullptr) return;  // the graph sees to it
    try {
        follow_now(other);
    } catch (const std::exception&) {
        static_cast<void>(cudaStreamSynchronize(other.m_handle));
    }
}

COVEY_INLINE bool stream_state::is_idle() {
    const capture_guard captures;
    cudaStreamCaptureStatus capture = cudaStreamCaptureStatusNone;
    check(cudaStreamIsCapturing(m_handle, &capture), "awaiting a stream");
    if (capture != cudaStreamCaptureStatusNone) {
        throw error(errc::bad_argument,
                    "a stream was awaited while its work is being captured: nothing of it runs now; await the launch of the graph");
    }
    std::uint64_t kept_before = 0;
    {
        const std::lock_guard lock(m_mutex);
        if (m_parted != 0) return false;
        kept_before = m_kept_ever;
    }
    const cudaError_t now = cudaStreamQuery(m_handle);
    if (now == cudaErrorNotReady) return false;
    check(now, "the work of a stream");  // which may go on: what it needs is kept
    passed(kept_before);
    return true;
}

/// In that order: the place is passed before anybody is told.
COVEY_INLINE stream_state::mark stream_state::record(bool is_timed, bool tells) {
    if (m_capture != nullptr) throw error(errc::bad_argument, "cannot record an event inside a graph: record it after the launch");
    mark here{.event = borrowed_event(m_device, is_timed), .place = 0, .kept_before = 0, .written = nullptr};
    const device_guard guard(m_device);
    const std::lock_guard lock(m_mutex);  // so that places are in the order of events
    check(cudaEventRecord(here.event.get(), m_handle), "awaiting a stream");
    here.place = ++m_places;
    here.kept_before = m_kept_ever;
    // Where that fails the reactor asks, later.
    const completion way = tells ? reactor::of_process().way() : completion::polling;
    if (way == completion::memory) here.written = write_place();
    if (way == completion::callback && cudaLaunchHostFunc(m_handle, [](void*) { reactor::of_process().wake(); }, nullptr) != cudaSuccess)
        static_cast<void>(cudaGetLastError());
    return here;
}

/// With the mutex held. Null: the reactor has to ask.
COVEY_INLINE const std::atomic<std::uint64_t>* stream_state::write_place() {
    using function = int(CUDARTAPI*)(cudaStream_t, unsigned long long address, std::uint64_t value, unsigned flags);
    static const auto write = reinterpret_cast<function>(find_in_driver("cuStreamWriteValue64", 12000));
    if (write == nullptr) return nullptr;
    if (m_written == nullptr) {
        m_written = pinned_blocks::of_process().take(sizeof(std::atomic<std::uint64_t>));
        ::new (static_cast<void*>(m_written.get())) std::atomic<std::uint64_t>{0};
    }
    const auto* const word = std::launder(reinterpret_cast<const std::atomic<std::uint64_t>*>(m_written.get()));
    return write(m_handle, reinterpret_cast<std::uintptr_t>(m_written.get()), m_places, 0) == 0 ? word : nullptr;
}

/// With the mutex held.
COVEY_INLINE std::unique_ptr<kept> stream_state::take_kept(std::uint64_t before) noexcept {
    kept* last = nullptr;
    for (kept* k = m_kept.get(); k != nullptr && k->number < before; k = k->next.get()) last = k;
    if (last == nullptr) return nullptr;
    if (last == m_kept_last) m_kept_last = nullptr;
    return std::exchange(m_kept, std::move(last->next));
}

COVEY_INLINE void stream_state::passed(std::uint64_t kept_before) noexcept {
    std::unique_ptr<kept> ended;  // destroyed without the lock
    const std::lock_guard lock(m_mutex);
    ended = take_kept(kept_before);
}

// ---- memory

COVEY_INLINE void* allocate_in_order(stream_state& in, std::size_t count, std::size_t element_bytes) {
    const std::size_t bytes = bytes_of(count, element_bytes);
    if (bytes == 0) return nullptr;
    if (in.is_captured()) throw error(errc::bad_argument, "cannot allocate inside a graph: allocate the buffer in a stream first");
    const device_guard guard(in.on());
    in.charge(bytes);
    void* memory = nullptr;
    cudaError_t result = allocate_after_frees([&] { return cudaMallocAsync(&memory, bytes, in.handle()); });
    const auto make_room = makes_room.load(std::memory_order_acquire);
    while (result == cudaErrorMemoryAllocation && make_room != nullptr) {
        static_cast<void>(cudaGetLastError());
        // Others may take what was freed, but there are only so many objects.
        if (bytes > memory_of_device(in.on()) || !make_room(in.on(), bytes)) break;
        result = allocate_after_frees([&] { return cudaMallocAsync(&memory, bytes, in.handle()); });
    }
    if (result != cudaSuccess) in.discharge(bytes);
    check(result, [&] { return covey::detail::concat({bytes, " bytes of memory on device ", in.on().index}); });
    return memory;
}

COVEY_INLINE void free_in_order(stream_state& in, void* memory, std::size_t bytes) noexcept {
    if (const auto user = memory_holds::of_process().user_of({static_cast<const std::byte*>(memory), bytes})) {
        // The free goes to the hold's stream, because the program may have destroyed its own by then.
        free_in_order(in, std::shared_ptr<void>(memory, [user](void* held) { static_cast<void>(cudaFreeAsync(held, user->handle())); }),
                      bytes);
    } else {
        static_cast<void>(cudaFreeAsync(memory, in.handle()));
    }
    in.discharge(bytes);
}
COVEY_INLINE void free_in_order(stream_state& in, std::shared_ptr<const void> owner, std::size_t bytes) noexcept {
    memory_holds::of_process().retain({static_cast<const std::byte*>(owner.get()), bytes}, owner);
    try {
        in.keep(std::make_unique<kept>(owner));
    } catch (const std::bad_alloc&) {
        static_cast<void>(cudaStreamSynchronize(in.handle()));
    }
}

}  // namespace covey::gpu::detail
