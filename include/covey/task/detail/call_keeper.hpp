// What outlives a cancelled wait until the work behind it has ended. See call/keep_until_ended.hpp.
#pragma once

#include <atomic>
#include <memory>
#include <utility>

namespace covey::detail {

struct call_keeper {
    explicit call_keeper(std::shared_ptr<const void> kept) noexcept : value(std::move(kept)) {}

    std::shared_ptr<const void> value;
    std::shared_ptr<call_keeper> outer;        ///< that of an enclosing wait
    std::atomic<bool> has_late_result{false};  ///< an abandoned call has succeeded
    std::atomic<bool> was_lost{false};         ///< its link has ended
};

}  // namespace covey::detail
