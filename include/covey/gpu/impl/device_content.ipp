#pragma once

#include <covey/call/remote.hpp>
#include <covey/gpu/detail/device_content.hpp>
#include <covey/gpu/direct.hpp>
#include <covey/object/detail/handle.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/object/detail/rdma_service.hpp>

#include <algorithm>
#include <cstring>
#include <map>
#include <mutex>
#include <utility>

namespace covey::gpu::detail {

using covey::detail::object_part;
using covey::detail::object_state;

COVEY_INLINE std::shared_ptr<const copy_streams> copy_streams::of(device on) {
    static std::mutex& mutex = *new std::mutex;
    static auto& all = *new std::map<int, std::weak_ptr<const copy_streams>>;
    const std::lock_guard lock(mutex);
    std::weak_ptr<const copy_streams>& known = all[on.index];
    std::shared_ptr<const copy_streams> streams = known.lock();
    if (streams == nullptr) known = streams = std::make_shared<const copy_streams>(on);
    return streams;
}

// ---- making room

/// Objects whose bytes were put on a device: where that has no memory left, those that nobody reads go to the host, first those that were not read for longest.
/// Thread-safe.
class device_residents {
public:
    static device_residents& of_process() {
        static device_residents& one = *new device_residents;
        return one;
    }
    void add(const std::shared_ptr<object_state>& object) {
        const std::lock_guard lock(m_mutex);
        if (m_all.size() >= 2 * m_left) {
            std::erase_if(m_all, [](const auto& each) { return each.expired(); });
            m_left = std::max(least, m_all.size());
        }
        m_all.push_back(object);
    }
    /// Gives whether there is more room now. Blocks.
    static bool make_room(device on, std::size_t bytes) {
        device_residents& all = of_process();
        const std::lock_guard turn(all.m_turn);
        struct idle {
            std::shared_ptr<object_state> object;
            std::uint64_t used;
        };
        std::vector<idle> some;
        std::shared_ptr<const copy_streams> streams;  // in whose order they go
        for (std::shared_ptr<object_state>& object : all.objects()) {
            const auto content = std::static_pointer_cast<const device_content>(object->put_distant());
            if (content == nullptr || content->on() != on) continue;
            streams = content->streams();
            some.push_back({std::move(object), content->used()});
        }
        std::sort(some.begin(), some.end(), [](const idle& a, const idle& b) { return a.used < b.used; });
        std::size_t freed = 0;
        for (const idle& each : some) {
            if (freed >= bytes) break;
            try {
                freed += object_state::withdraw(each.object);
            } catch (const error&) {
                // The host has no room for this one.
            }
        }
        if (freed != 0) static_cast<void>(cudaStreamSynchronize(streams->out.handle()));
        return freed != 0;
    }

private:
    static constexpr std::size_t least = 64;

    std::vector<std::shared_ptr<object_state>> objects() {
        std::vector<std::shared_ptr<object_state>> live;
        const std::lock_guard lock(m_mutex);
        live.reserve(m_all.size());
        for (const std::weak_ptr<object_state>& each : m_all) {
            if (auto object = each.lock()) live.push_back(std::move(object));
        }
        return live;
    }

    std::mutex m_turn;  // of who makes room: what one has freed is not for the next
    std::mutex m_mutex;
    std::vector<std::weak_ptr<object_state>> m_all;
    std::size_t m_left = least;  // when it was last looked through
};

// ---- one of them

COVEY_INLINE device_content::device_content(buffer<std::byte> all)
    : m_streams(copy_streams::of(static_cast<view<std::byte>>(all).on)), m_all(std::move(all)), m_is_whole(true) {
    m_all.move_to(m_streams->out.state());
}

inline buffer<std::byte> allocate_for_object(const stream& in, std::size_t bytes, bool is_direct) {
    try {
        if (is_direct) return in.allocate<std::byte>(bytes, arena(bytes, in.on()));
    } catch (const error& e) {
        if (e.code() != errc::overloaded) throw;  // the pool may have room, or can evict objects
    }
    return in.allocate<std::byte>(bytes);
}

COVEY_INLINE device_content::device_content(std::size_t bytes, device on, bool is_direct)
    : m_streams(copy_streams::of(on)),
      m_all(allocate_for_object(m_streams->in, bytes, is_direct)),
      m_parts(object_part::count(bytes)),
      m_arriving(m_parts.size()) {}

COVEY_INLINE device_content::~device_content() {
    const bool is_of_arena = !is_pooled();
    { const buffer<std::byte> ended = std::move(m_all); }
    // That stream has it now, and nobody may await that again.
    if (is_of_arena) (m_parts.empty() ? m_streams->out : m_streams->in).state()->close();
}

COVEY_INLINE task<std::pair<bytes_view, std::shared_ptr<const void>>> device_content::read(std::size_t part) const {
    if (part >= object_part::count(m_all.size())) co_return std::pair<bytes_view, std::shared_ptr<const void>>();
    if (!is_whole()) {
        co_await m_parts[part].wait();
        if (m_has_failed.load(std::memory_order_acquire)) co_return std::pair<bytes_view, std::shared_ptr<const void>>();
    }
    use();
    const object_part where = object_part::at(part, m_all.size());
    const pinned_buffer<std::byte> copy(where.bytes);
    const view<const std::byte> from{m_all.data() + where.first, where.bytes, on()};
    m_streams->out.copy(copy, from);
    m_streams->out.keep(shared_from_this());  // also if the await gives up
    co_await m_streams->out.record();
    const bytes_view bytes(copy.data(), where.bytes);
    co_return std::pair<bytes_view, std::shared_ptr<const void>>(bytes, copy.owner());
}

COVEY_INLINE void device_content::read_all(std::byte* to) const {
    const pinned_buffer<std::byte> copy(std::min(m_all.size(), 8 * object_part::most_bytes));
    for (std::size_t i = 0; i < m_all.size(); i += copy.size()) {
        const std::size_t n = std::min(copy.size(), m_all.size() - i);
        const view<const std::byte> from{m_all.data() + i, n, on()};
        m_streams->out.copy(copy, from);
        check(cudaStreamSynchronize(m_streams->out.handle()), "copying an object to the host");
        static_cast<void>(m_streams->out.state()->is_idle());  // what it has kept for that goes
        std::memcpy(to + i, copy.data(), n);
    }
}

COVEY_INLINE task<carrier::shared> device_content::share(std::shared_ptr<carrier> by, std::size_t first, std::size_t bytes) const {
    if (is_pooled()) throw error(errc::gpu_failed, "GPUDirect needs memory from a gpu::arena");
    const std::string why = co_await why_not_direct(by);
    if (!why.empty()) throw error(errc::gpu_failed, why);
    for (std::size_t i = first / object_part::most_bytes; !is_whole() && i < object_part::count(first + bytes); ++i)
        co_await m_parts[i].wait();
    if (m_has_failed.load(std::memory_order_acquire)) throw error(errc::object_lost, "the copy on this device was given up");
    use();
    co_return by->share_device(show_to_cards(m_all.part(first, bytes)));
}

COVEY_INLINE std::shared_ptr<const device_memory> device_content::expose(std::size_t first, std::size_t bytes) {
    if (is_pooled()) return nullptr;
    using both = std::pair<std::shared_ptr<const device_content>, device_memory>;
    try {
        const auto kept = std::make_shared<both>(shared_from_this(), show_to_cards(m_all.part(first, bytes)));
        return {kept, &kept->second};
    } catch (const error&) {
        return nullptr;  // the parts come through pinned memory
    }
}

COVEY_INLINE task<void> device_content::copy_from(const device_content& other) {
    const view<std::byte> to = m_all;
    m_streams->in.copy(to, other.all());
    m_streams->in.keep(std::pair(shared_from_this(), other.shared_from_this()));
    co_await m_streams->in.record();
}

COVEY_INLINE covey::detail::part_taker::room device_content::make_room(std::size_t part) {
    pinned_buffer<std::byte>& place = m_arriving[part];
    place = pinned_buffer<std::byte>(object_part::at(part, m_all.size()).bytes);
    return {place.data(), place.owner()};
}

COVEY_INLINE task<void> device_content::take(std::size_t part, room in) {
    const pinned_buffer<std::byte> from = std::move(m_arriving[part]);
    if (in.data == nullptr) co_return m_parts[part].set();
    const view<std::byte> to = m_all.part(object_part::at(part, m_all.size()).first, from.size());
    m_streams->in.copy(to, from);
    m_streams->in.keep(shared_from_this());
    co_await m_streams->in.record();
    m_parts[part].set();
}

COVEY_INLINE void device_content::end(bool is_whole) noexcept {
    m_has_failed.store(!is_whole, std::memory_order_release);
    m_is_whole.store(is_whole, std::memory_order_release);
    for (covey::event& each : m_parts) each.set();
}

// ---- objects

COVEY_INLINE task<std::shared_ptr<object_state>> put_on_device(buffer<std::byte> all) {
    if (all.size() == 0) co_return co_await covey::detail::put_bytes({});
    covey::detail::objects& home = *covey::detail::objects::of(covey::detail::calls_of(co_await get_context()));
    const std::size_t bytes = all.size();
    co_await enqueued(all.home()->shared_from_this());
    const auto content = std::make_shared<const device_content>(std::move(all));
    const bool is_pooled = content->is_pooled();
    std::shared_ptr<object_state> made = home.add(content, bytes);
    makes_room.store(&device_residents::make_room, std::memory_order_release);
    if (is_pooled) device_residents::of_process().add(made);
    co_return made;
}

/// On that device; or else on any, which `elsewhere` is then. Null: nowhere.
inline std::shared_ptr<const device_content> find_on_device(const object_state& of, device on,
                                                            std::shared_ptr<const device_content>& elsewhere) {
    for (const std::shared_ptr<const covey::detail::distant_content>& each : of.distant()) {
        auto known = std::static_pointer_cast<const device_content>(each);
        if (!known->is_whole()) continue;
        known->use();
        if (known->on() == on) return known;
        elsewhere = std::move(known);
    }
    return nullptr;
}

/// While it is there somebody brings the bytes.
struct content_in_progress {
    ~content_in_progress() { of.end(is_whole); }
    device_content& of;
    bool is_whole = false;
};

/// Returns true if the object would come over a card that writes to GPUs.
inline task<bool> comes_directly(const object_state& what) {
    const task_context& here = co_await get_context();
    if (what.is_here() || here.peer == nullptr) co_return false;
    auto& calls = covey::detail::calls_of(here);
    std::shared_ptr<carrier> by = carrier::of_process();
    if (by == nullptr) by = covey::detail::rdma_service::of(calls).setup.transport;
    if (by == nullptr || what.bytes() < std::max(by->least_bytes(), covey::detail::rdma_min_bytes)) co_return false;
    co_return (co_await why_not_direct(std::move(by))).empty();
}

COVEY_INLINE task<std::shared_ptr<const device_content>> get_on_device(std::shared_ptr<object_state> of, device on) {
    std::shared_ptr<const device_content> other;
    if (std::shared_ptr<const device_content> there = find_on_device(*of, on, other)) co_return there;
    const async_mutex::guard turn = co_await of->copying().lock();
    if (std::shared_ptr<const device_content> there = find_on_device(*of, on, other)) co_return there;
    const bool is_direct = other == nullptr && co_await comes_directly(*of);
    const auto made = std::make_shared<device_content>(static_cast<std::size_t>(of->bytes()), on, is_direct);
    {
        content_in_progress progress{*made};
        if (other != nullptr) {
            co_await made->copy_from(*other);
        } else {
            of->add_distant_copy(made);  // others may read what has come
            co_await object_state::copy_to(of, *made);
        }
        progress.is_whole = true;
    }
    if (other != nullptr) of->add_distant_copy(made);
    co_return made;
}

}  // namespace covey::gpu::detail
