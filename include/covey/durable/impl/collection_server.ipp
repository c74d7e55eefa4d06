#include <covey/durable/detail/collection_server.hpp>
#include <covey/durable/error.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <utility>

namespace covey::durable::detail {
namespace {

constexpr unsigned takeover_attempts = 10;
/// Limits how late a waiting consumer notices an item that another job has pushed.
constexpr std::uint64_t wait_nanoseconds_max = 1'000'000'000;

}  // namespace

collection_server::collection_server(std::shared_ptr<journal_io> io, journal_options options) : m_io(std::move(io)), m_options(options) {}

task<std::shared_ptr<journal>> collection_server::current() {
    const auto usable = [this] {
        const std::lock_guard lock(m_mutex);
        return m_journal != nullptr && !m_journal->has_failed() ? m_journal : nullptr;
    };
    if (std::shared_ptr<journal> log = usable()) co_return log;
    const async_mutex::guard turn = co_await m_opening.lock();
    if (std::shared_ptr<journal> log = usable()) co_return log;
    std::shared_ptr<journal> log = co_await journal::open(m_io, m_options);
    const std::lock_guard lock(m_mutex);
    m_journal = log;
    co_return log;
}

task<reply> collection_server::commit(const request* asked) {
    for (unsigned attempt = 1;; ++attempt) {
        const std::shared_ptr<journal> log = co_await current();
        try {
            reply given;
            const std::uint64_t ticket = log->access([&](table& contents) { given = apply(contents, *asked, m_io->wall_time()); });
            co_await log->commit(ticket);
            co_return given;
        } catch (const fenced&) {
            if (attempt == takeover_attempts) throw;
        }
        // A random pause lets the other writer make progress.
        co_await schedule_after(std::chrono::nanoseconds(m_io->random() % (std::uint64_t{5'000'000} << attempt)));
    }
}

std::shared_ptr<event> collection_server::next_arrival() {
    const std::lock_guard lock(m_mutex);
    if (m_arrival == nullptr) m_arrival = std::make_shared<event>();
    return m_arrival;
}

void collection_server::announce_arrival() {
    std::unique_lock lock(m_mutex);
    const std::shared_ptr<event> arrival = std::exchange(m_arrival, nullptr);
    lock.unlock();
    if (arrival != nullptr) arrival->set();
}

task<reply> collection_server::serve(const request* asked) {
    std::shared_ptr<event> arrival;
    if (asked->what == operation::wait) arrival = next_arrival();
    reply given = co_await commit(asked);
    if (given.ok && (asked->what == operation::push || asked->what == operation::postpone)) announce_arrival();
    if (arrival != nullptr && !given.ok) {
        const std::uint64_t limit = given.number == 0 ? wait_nanoseconds_max : std::min(given.number, wait_nanoseconds_max);
        co_await when_any(arrival->wait(), schedule_after(std::chrono::nanoseconds(limit)));
    }
    co_return given;
}

}  // namespace covey::durable::detail
