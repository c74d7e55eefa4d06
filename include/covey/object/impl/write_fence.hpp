// Tells when a carrier has stopped writing to a destination, which may be after its read has failed or been cancelled.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/task.hpp>

#include <memory>
#include <utility>

namespace covey::detail {

/// `guard` is thread-safe, and must not be called once `wait` has begun.
class write_fence {
public:
    /// Wraps the keeper of a destination. The carrier is taken to be writing while it holds the result.
    std::shared_ptr<const void> guard(std::shared_ptr<const void> keeper) const {
        using both = std::pair<std::shared_ptr<const void>, std::shared_ptr<const void>>;
        return std::make_shared<both>(m_token, std::move(keeper));
    }

    /// Waits until every guard has been released.
    task<void> wait() {
        m_token = nullptr;
        co_await m_released->wait();
    }

private:
    std::shared_ptr<event> m_released = std::make_shared<event>();
    std::shared_ptr<const void> m_token{m_released.get(), [released = m_released](const void*) { released->set(); }};
};

}  // namespace covey::detail
