// Large values that are sent from where they lie: lent to a link until it has written them.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/wire/apart.hpp>
#include <covey/wire/frame.hpp>

#include <coroutine>
#include <cstddef>

namespace covey::net {

class link;

/// The large values of one frame (`values`, filled while its body is encoded). The link sends them behind it in parts, with other
/// frames between, so that nobody waits long for the largest message. They must stay where they are, and so must this object, until
/// `link::wait_sent` says that they are not needed any more, or `link::take_back` has returned.
class lent_parts {
public:
    lent_parts() noexcept = default;
    lent_parts(const lent_parts&) = delete;
    lent_parts& operator=(const lent_parts&) = delete;

    wire::apart_output values;  ///< the ranges that follow the frame

private:
    friend class link;

    // Guarded by the link's mutex.
    bool m_is_lent = false;
    wire::frame_header m_header;  // of each part
    std::size_t m_value = 0;      // the one that is being sent
    std::size_t m_sent = 0;       // bytes of it that have been given to the writer
    lent_parts* m_next = nullptr;
    std::coroutine_handle<> m_waiter;
    scheduler* m_resume_on = nullptr;
};

}  // namespace covey::net
