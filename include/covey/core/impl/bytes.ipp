#pragma once

#include <covey/core/bytes.hpp>

namespace covey {

COVEY_NOINLINE COVEY_INLINE void byte_buffer::make_room(std::size_t n) {
    const std::size_t used = size();
    if (m_observer != nullptr) m_observer->on_growth(used + n);
    // Sliding down is linear in what is kept, so do it only when that is at most half of the buffer.
    if (used + n <= m_capacity && used <= m_capacity / 2) {
        if (used != 0) std::memmove(m_data, data(), used);
    } else {
        std::size_t wanted = m_capacity < 256 ? 256 : m_capacity * 2;
        while (wanted < used + n) wanted *= 2;
        auto* const larger = new std::byte[wanted];
        if (used != 0) std::memcpy(larger, data(), used);
        delete[] m_data;
        m_data = larger;
        m_capacity = wanted;
    }
    m_begin = 0;
    m_end = used;
}

}  // namespace covey
