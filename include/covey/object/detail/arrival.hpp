// The bytes of an object on their way here, in parts that others may read as soon as they are there.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/object/detail/content.hpp>
#include <covey/object/detail/distant.hpp>
#include <covey/task/event.hpp>
#include <covey/task/task.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <atomic>
#include <cstddef>
#include <vector>

namespace covey::detail {

/// Where the parts of an object lie among its bytes.
struct object_part {
    static constexpr std::size_t most_bytes = object_memory::step;

    std::size_t first = 0;
    std::size_t bytes = 0;

    static std::size_t count(std::size_t all) noexcept { return (all + most_bytes - 1) / most_bytes; }
    /// Without bytes where there is no such part; other peers may ask for any.
    static object_part at(std::size_t index, std::size_t all) noexcept {
        const std::size_t first = index < count(all) ? index * most_bytes : all;
        return {first, std::min(most_bytes, all - first)};
    }
};

/// Runs `each(index)`, a task<void>, for all indices below `count`, several at a time and starting them in order.
template <class Each>
task<void> for_indices(std::size_t count, std::size_t at_once, Each each) {
    std::atomic<std::size_t> next{0};
    const auto some = [&]() -> task<void> {
        for (;;) {
            const std::size_t i = next.fetch_add(1, std::memory_order_relaxed);
            if (i >= count) co_return;
            co_await each(i);
        }
    };
    std::vector<task<void>> all;
    for (std::size_t i = 0; i < std::min(at_once, count); ++i) all.push_back(some());
    co_await when_all(std::move(all));
}

/// Runs `each(index, where)`, a task<void>, for all parts of so many bytes, several at a time.
template <class Each>
task<void> for_parts(std::size_t bytes, std::size_t at_once, const Each& each) {
    return for_indices(object_part::count(bytes), at_once, [bytes, &each](std::size_t i) { return each(i, object_part::at(i, bytes)); });
}

/// One attempt to bring an object: who brings it writes, anybody reads. Thread-safe.
class arrival final : public part_taker {
public:
    // For who brings it.

    /// There is room for it.
    void begin(object_memory memory) {
        m_parts = std::vector<event>(object_part::count(memory.bytes));
        m_memory = std::move(memory);
        m_has_begun.set();
    }
    bool has(std::size_t part) const noexcept override { return m_parts[part].is_set(); }
    room make_room(std::size_t part) override {
        const object_part where = object_part::at(part, m_memory.bytes);
        m_memory.back(where.first + where.bytes);
        return {m_memory.data + where.first, m_memory.keeper};
    }
    task<void> take(std::size_t part, room) override {
        m_parts[part].set();
        co_return;
    }
    void give_up() noexcept override { m_is_spoiled.store(true, std::memory_order_relaxed); }
    /// Then no bytes of it can be relied on any more.
    bool is_spoiled() const noexcept { return m_is_spoiled.load(std::memory_order_relaxed); }
    /// All of it is here, perhaps elsewhere than it was to come: who waits for a part goes on.
    void end(const object_memory& all) {
        if (!m_has_begun.is_set()) {  // with no parts, for there may be thousands, and nobody waits for them as a rule
            m_memory = all;
            m_has_begun.set();
        } else if (m_memory.data != all.data) {
            fail();
        }
    }
    /// No more comes of what is missing.
    void fail() noexcept {
        m_has_failed.store(true, std::memory_order_release);
        m_has_begun.set();
        for (event& each : m_parts) each.set();
    }
    bool has_begun() const noexcept { return m_has_begun.is_set(); }
    const object_memory& memory() const noexcept { return m_memory; }

    /// Waits for a part. Empty: it does not come.
    task<bytes_view> wait(std::size_t part) {
        co_await m_has_begun.wait();
        if (part < m_parts.size()) co_await m_parts[part].wait();
        if (m_has_failed.load(std::memory_order_acquire)) co_return bytes_view{};
        const object_part where = object_part::at(part, m_memory.bytes);
        co_return bytes_view(m_memory.data + where.first, where.bytes);
    }

private:
    event m_has_begun;
    object_memory m_memory;
    std::vector<event> m_parts;
    std::atomic<bool> m_has_failed{false}, m_is_spoiled{false};
};

}  // namespace covey::detail
