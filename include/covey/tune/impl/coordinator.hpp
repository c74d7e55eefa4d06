// The shared state of a running study, and the thread that writes it to its file.
#pragma once

#include <covey/storage/store.hpp>
#include <covey/task/event.hpp>
#include <covey/tune/detail/database.hpp>
#include <covey/tune/results.hpp>
#include <covey/util/hex.hpp>

#include <condition_variable>
#include <mutex>
#include <thread>

namespace covey::tune::detail {

/// Thread-safe.
class coordinator {
public:
    /// Changes are written at least this often.
    static constexpr std::chrono::milliseconds write_interval{100};

    /// Opens or creates the study's file, which blocks. `id` is random, and names a new study.
    coordinator(const options& how, std::uint64_t id, run_description run);
    ~coordinator() { close(); }
    coordinator(const coordinator&) = delete;
    coordinator& operator=(const coordinator&) = delete;

    /// Calls `f(study&)` under the lock.
    template <class F>
    auto with_study(const F& f) {
        const std::lock_guard lock(m_mutex);
        return f(*m_study);
    }
    /// Waits until all changes so far are in the file, or writing has failed.
    task<void> flush();
    /// Writes the last changes and releases the file. Blocks.
    void close() noexcept;
    /// Returns the random name of the study, which all its runs share.
    const std::string& id() const noexcept { return m_id; }
    const std::string& preamble() const noexcept { return *m_preamble; }
    /// Returns true if an earlier run created the file.
    bool is_resumed() const noexcept { return m_is_resumed; }

    /// Returns the location of the checkpoints. With `create`, a study without files gets a temporary one; otherwise it may be empty.
    std::string checkpoints(bool create);
    /// Returns the checkpoints that neither the study nor its file refers to any more.
    std::vector<std::string> take_garbage();
    /// Blocks.
    results to_results();

    /// Makes the study end with an error. The first one counts.
    void fail(std::exception_ptr why) noexcept;
    bool has_failed();
    void rethrow_failure();

    event wake;        ///< tells the driver that it may have work
    event cores_held;  ///< see driver::reserve_own_cores

private:
    void write_changes() noexcept;

    std::mutex m_mutex;
    std::optional<study> m_study;
    std::vector<direction> m_directions;
    std::string m_path;
    std::string m_id;
    std::shared_ptr<const std::string> m_preamble;
    provenance m_history;
    bool m_is_resumed = false;
    std::string m_checkpoints;
    std::shared_ptr<const std::string> m_temporary_directory;
    std::vector<std::string> m_garbage;
    std::exception_ptr m_failure;

    bool m_has_file;
    std::optional<database> m_database;  // belongs to the writer
    std::shared_ptr<event> m_written;    // null unless a task waits for the next write
    bool m_is_closing = false;
    std::condition_variable m_writer_wake;
    std::thread m_writer;
};

/// The studies that run on a peer.
class study_registry {
public:
    void add(std::uint64_t run, const std::shared_ptr<coordinator>& added);
    /// Throws study_error if the study has ended.
    static std::shared_ptr<coordinator> find(const task_context& here, std::uint64_t run);

private:
    std::mutex m_mutex;
    std::unordered_map<std::uint64_t, std::weak_ptr<coordinator>> m_studies;
};

}  // namespace covey::tune::detail
