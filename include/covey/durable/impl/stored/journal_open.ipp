#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>

#include <algorithm>
#include <set>
#include <utility>

namespace covey::durable::detail {
namespace {

constexpr int open_attempts = 100;
constexpr int claim_attempts = 100;

/// One attempt to replay a journal and claim its next slot. A concurrent compaction invalidates it, because the slots that it has
/// freed look like the end of the log.
class opener {
public:
    opener(journal_io& io, const journal_options& options) : m_io(io), m_options(options) {}

    /// Returns false if the attempt must be repeated. Unless it `claims`, it only reads.
    task<bool> run(bool claims) {
        co_await survey();
        std::exception_ptr damage;
        bool is_done = false;
        try {
            const bool is_loaded = co_await load_snapshot();
            if (is_loaded && claims) {
                is_done = co_await claim();
            } else if (is_loaded) {
                co_await read_to_end(m_listed_last);
                check_may_claim();
                is_done = true;
            }
            if (is_done) co_await read_tail();
        } catch (const storage::corrupt&) {
            damage = std::current_exception();
        }
        const bool is_outdated = co_await has_new_snapshot();
        if (damage && !is_outdated) std::rethrow_exception(damage);
        if (!is_done || is_outdated) co_return false;
        if (!claims || !m_tail) co_return true;
        // The replaced writer may still append. This batch settles what counts, and needs a claim that is known to end the log.
        const byte_buffer batch = m_history.append_batch(*m_tail);
        co_return co_await write_slot(&m_io, m_history.last, batch, m_options.write_retries);
    }

    task<std::uint64_t> peek_token() {
        co_await survey();
        if (m_listed_last == 0) co_return 0;
        try {
            co_await load_snapshot();
            co_await read_to_end();
        } catch (const storage::corrupt&) {  // NOLINT(bugprone-empty-catch): opening the journal reports the damage
        }
        co_return m_history.token;
    }

    history take() { return std::move(m_history); }

private:
    std::string name_of(const std::string& key) const { return m_io.location() + "/" + key; }

    task<void> survey() {
        const std::vector<std::string> keys = co_await m_io.list();
        std::uint64_t last_tail = 0;
        for (const std::string& key : keys) {
            const auto snapshot = number_in_key(snapshot_prefix, key);
            if (snapshot) m_snapshots.insert(*snapshot);
            m_listed_last = std::max({m_listed_last, snapshot.value_or(0), number_in_key(log_prefix, key).value_or(0)});
            last_tail = std::max(last_tail, number_in_key(tail_prefix, key).value_or(0));
        }
        if (last_tail <= m_listed_last) co_return;
        // A tail stays empty until its batch is durable. So the log must reach one that has changes.
        const std::string key = numbered_key(tail_prefix, last_tail);
        try {
            const std::optional<storage::bytes> changes = co_await m_io.salvage(key);
            if (changes && !changes->empty()) m_listed_last = last_tail;
        } catch (const storage::corrupt&) {  // NOLINT(bugprone-empty-catch): no batch announces it
        }
    }

    task<bool> has_new_snapshot() {
        const std::vector<std::string> keys = co_await m_io.list();
        co_return std::any_of(keys.begin(), keys.end(), [this](const std::string& key) {
            const std::uint64_t slot = number_in_key(snapshot_prefix, key).value_or(0);
            return slot > m_loaded && !m_snapshots.contains(slot);
        });
    }

    /// Loads the newest intact snapshot, if any. Returns false if it has been removed meanwhile.
    task<bool> load_snapshot() {
        for (auto slot = m_snapshots.rbegin(); slot != m_snapshots.rend(); ++slot) {
            const std::string key = numbered_key(snapshot_prefix, *slot);
            std::optional<storage::bytes> stored;
            try {
                stored = co_await m_io.get(key);
            } catch (const storage::corrupt& e) {
                m_snapshot_damage = std::string(", and ") + e.what();
                continue;  // the log may still cover it
            }
            if (!stored) co_return false;
            m_history.read_snapshot(*stored, *slot, name_of(key));
            m_loaded = *slot;
            break;
        }
        co_return true;
    }

    task<void> read_to_end(std::uint64_t max_slot = UINT64_MAX) {
        while (m_history.last < max_slot) {
            const std::string key = numbered_key(log_prefix, m_history.last + 1);
            std::optional<storage::bytes> stored;
            try {
                stored = co_await m_io.get(key);
            } catch (const storage::corrupt& e) {
                m_log_damage = e.what();
                m_history.skip_damaged();
                m_last_record.clear();
                continue;
            }
            if (!stored) co_return;
            m_history.read_next(*stored, name_of(key));
            m_last_record = std::move(*stored);
        }
    }

    task<void> read_tail() {
        if (m_history.tail == 0) co_return;
        const std::string key = numbered_key(tail_prefix, m_history.tail);
        std::string damage;
        try {
            m_tail = co_await m_io.get(key);
        } catch (const storage::corrupt& e) {
            damage = e.what();
        }
        if (!damage.empty()) {
            m_tail = co_await m_io.salvage(key);  // throws if an intact commit follows the damage
            if (!m_options.discard_damaged_tail) throw_damaged(damage);
        }
        if (!m_tail) throw storage::corrupt(name_of(key) + " is missing");
        m_history.read_tail(*m_tail, name_of(key));
    }

    [[noreturn]] static void throw_damaged(const std::string& damage) {
        throw storage::corrupt(damage + "; restore it, or set `discard_damaged_tail` to lose the damaged commits and all after them");
    }

    void check_may_claim() const {
        if (m_history.last < m_listed_last) {
            throw storage::corrupt(name_of(numbered_key(log_prefix, m_history.last + 1)) + " is missing" + m_snapshot_damage);
        }
        if (m_history.damaged != 0 && !m_options.discard_damaged_tail) throw_damaged(m_log_damage);
        if (m_options.token != 0 && m_options.token < m_history.token) {
            throw fenced("cannot open " + m_io.location() + " with fencing token " + std::to_string(m_options.token) +
                         ": it has seen token " + std::to_string(m_history.token));
        }
    }

    task<bool> claim() {
        const std::uint64_t writer = m_io.random() | 1;
        for (int attempt = 0; attempt < claim_attempts; ++attempt) {
            co_await read_to_end();
            check_may_claim();
            if (attempt == 2) {
                co_await m_io.put(takeover_key, as_bytes_view(sortable(m_history.writer)));
                co_await read_to_end();
                check_may_claim();
            }
            if (!m_last_record.empty()) {
                // The last slot may be visible but not yet durable. Writing it again makes it so, before anything depends on it.
                if (!co_await write_slot(&m_io, m_history.last, m_last_record, m_options.write_retries)) co_return false;
            }
            const byte_buffer record = m_history.make_claim(writer, m_options.token);
            if (co_await write_slot(&m_io, m_history.last + 1, record, m_options.write_retries)) {
                m_history.read_next(record, m_io.location());
                co_return true;
            }
        }
        co_return false;
    }

    journal_io& m_io;
    const journal_options& m_options;
    history m_history;
    storage::bytes m_last_record;  // the last slot, if it was read from the log
    std::optional<storage::bytes> m_tail;
    std::set<std::uint64_t> m_snapshots;
    std::uint64_t m_listed_last = 0;
    std::uint64_t m_loaded = 0;
    std::string m_snapshot_damage, m_log_damage;
};

}  // namespace

task<std::uint64_t> highest_token(std::shared_ptr<journal_io> io) {
    const journal_options options;
    opener reader(*io, options);
    co_return co_await reader.peek_token();
}

task<table> read_journal(std::shared_ptr<journal_io> io) {
    const journal_options options;
    for (int attempt = 0; attempt < open_attempts; ++attempt) {
        opener reader(*io, options);
        if (co_await reader.run(false)) co_return reader.take().contents;
    }
    throw storage::storage_error("cannot read " + io->location() + ": it changes too fast; try again");
}

task<std::shared_ptr<journal>> journal::open(std::shared_ptr<journal_io> io, journal_options options) {
    for (int attempt = 0; attempt < open_attempts; ++attempt) {
        opener next(*io, options);
        if (co_await next.run(true)) co_return std::make_shared<journal>(io, options, next.take());
    }
    throw fenced("cannot open " + io->location() + ": other processes keep taking it over");
}

}  // namespace covey::durable::detail
