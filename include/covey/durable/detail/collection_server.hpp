// Serves the requests of one dictionary or queue from its journal.
#pragma once

#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/operations.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>

#include <memory>
#include <mutex>

namespace covey::durable::detail {

/// Thread-safe. Opens the journal on demand, and again after a failure or a takeover, which its token may forbid.
class collection_server {
public:
    collection_server(std::shared_ptr<journal_io> io, journal_options options);

    /// Replies once the effect, and all that the reply shows, is durable. `asked` must outlive the task.
    task<reply> serve(const request* asked);

private:
    task<std::shared_ptr<journal>> current();
    task<reply> commit(const request* asked);
    std::shared_ptr<event> next_arrival();
    void announce_arrival();

    const std::shared_ptr<journal_io> m_io;
    const journal_options m_options;
    async_mutex m_opening;
    std::mutex m_mutex;  // guards the members below
    std::shared_ptr<journal> m_journal;
    std::shared_ptr<event> m_arrival;
};

}  // namespace covey::durable::detail
