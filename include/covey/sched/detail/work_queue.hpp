// The queue of what threads outside a pool, and events, bring it.
#pragma once

#include <coroutine>
#include <cstddef>
#include <vector>

namespace covey::detail {

/// First in, first out, in memory that it keeps; but not that of a burst.
class work_queue {
public:
    bool empty() const noexcept { return m_begin == m_works.size(); }
    std::size_t size() const noexcept { return m_works.size() - m_begin; }
    void push(std::coroutine_handle<> work) {
        // What has gone makes room once it is the larger part: then fewer are moved than have come since.
        if (m_works.size() == m_works.capacity() && m_begin > m_works.size() / 2) {
            m_works.erase(m_works.begin(), m_works.begin() + static_cast<std::ptrdiff_t>(m_begin));
            m_begin = 0;
        }
        m_works.push_back(work);
    }
    /// Precondition: not empty.
    std::coroutine_handle<> pop() noexcept {
        const std::coroutine_handle<> work = m_works[m_begin++];
        if (empty()) {
            m_works.clear();
            if (m_works.capacity() > kept_max) m_works = {};
            m_begin = 0;
        }
        return work;
    }

private:
    static constexpr std::size_t kept_max = 8192;

    std::vector<std::coroutine_handle<>> m_works;
    std::size_t m_begin = 0;
};

/// A work_queue that also keeps priorities among the work that collects while no worker takes any.
class injection_queue {
public:
    enum class position : unsigned char {
        front,  ///< before other work, which still gets every ninth turn
        back,
        last  ///< behind everything that is pushed before the next pop
    };

    bool empty() const noexcept { return m_size == 0; }
    std::size_t size() const noexcept { return m_size; }
    void push(std::coroutine_handle<> work, position where = position::back) {
        (where == position::back ? m_back : where == position::front ? m_front : m_last).push(work);
        ++m_size;
    }
    /// Precondition: not empty.
    std::coroutine_handle<> pop() {
        if (m_size-- == m_back.size()) [[likely]]
            return m_back.pop();
        while (!m_last.empty()) m_back.push(m_last.pop());
        const bool is_front = m_back.empty() || (!m_front.empty() && ++m_turn % 9 != 0);
        return (is_front ? m_front : m_back).pop();
    }

private:
    work_queue m_front, m_back, m_last;
    std::size_t m_size = 0;
    unsigned m_turn = 0;
};

}  // namespace covey::detail
