// journal: a durable table with one writer, group commit, fencing and compaction.
#pragma once

#include <covey/core/function.hpp>
#include <covey/durable/detail/history.hpp>
#include <covey/durable/detail/journal_io.hpp>
#include <covey/durable/detail/location.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <exception>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

namespace covey::durable::detail {

/// Asks the writer whose id it holds to stop, so that an opener can win a slot.
inline constexpr const char* takeover_key = "takeover";

/// Thread-safe. After a commit has failed, memory may be ahead of storage, so every operation throws that failure again.
class journal {
public:
    /// Replays the journal and replaces its writer. Throws `fenced` for an old token, and what storage throws.
    static task<std::shared_ptr<journal>> open(std::shared_ptr<journal_io> io, journal_options options);
    journal(std::shared_ptr<journal_io> io, journal_options options, history replayed);

    /// Calls `use` with exclusive access, and returns a ticket for commit(). Its changes are committed atomically. It must not throw
    /// after a change, and it may see changes that are not durable yet.
    std::uint64_t access(function_ref<void(table&)> use);
    /// Waits until all that the access changed or saw is durable, and this was still the writer afterwards. Ignores stop requests.
    task<void> commit(std::uint64_t ticket);

    /// Returns a random number that was chosen when the journal was created.
    std::uint64_t id() const noexcept { return m_id; }
    journal_io& io() const noexcept { return *m_io; }
    bool has_failed();

private:
    struct flush_plan;
    task<void> flush(std::uint64_t ticket);
    flush_plan plan_flush();
    bool is_compaction_due(std::uint64_t more_bytes) const;
    task<bool> write(flush_plan* plan);
    task<void> compact(const flush_plan* plan);
    task<void> remove_keys(const std::vector<std::string>* keys, std::size_t first);

    const std::shared_ptr<journal_io> m_io;
    const journal_options m_options;
    const std::uint64_t m_id;

    async_mutex m_flushing;                    // guards the next four members
    std::uint64_t m_committed = 0;             // a ticket
    std::unique_ptr<journal_appender> m_tail;  // of the last slot, unless there is none or an append has failed
    byte_buffer m_unbatched;                   // the changes since the last slot
    unsigned m_small_commits = 0;              // in a row

    std::mutex m_mutex;  // guards the members below
    history m_history;
    std::uint64_t m_tickets = 0;
    bool m_is_compacting = false;
    std::exception_ptr m_failure;
};

/// Returns the highest fencing token that has opened the journal, or 0. Changes nothing, and skips what is damaged.
task<std::uint64_t> highest_token(std::shared_ptr<journal_io> io);

/// Returns the contents without replacing the writer. Throws as journal::open.
task<table> read_journal(std::shared_ptr<journal_io> io);

/// Writes a record unless the slot is taken, and returns whether the slot now holds that record.
task<bool> write_slot(journal_io* io, std::uint64_t slot, bytes_view record, unsigned retries);

}  // namespace covey::durable::detail
