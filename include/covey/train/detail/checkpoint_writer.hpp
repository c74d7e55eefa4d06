// The collective protocol that saves and restores checkpoints.
#pragma once

#include <covey/group/cpu_group.hpp>
#include <covey/task/future.hpp>
#include <covey/task/scope.hpp>
#include <covey/train/detail/catalog.hpp>

#include <atomic>
#include <optional>

namespace covey::train::detail {

/// One rank's side. It has a group of its own, so that background writes do not disturb the order of the user's collectives.
class checkpoint_writer {
public:
    /// `is_in_io` is true while this rank waits for the store. Writes run in `context`, which is that of control work, so that they
    /// advance while the user's function holds every worker.
    checkpoint_writer(const storage::store& root, retention keep, cpu_group group, const task_context& context, std::atomic<bool>& is_in_io)
        : m_root(root), m_group(std::move(group)), m_catalog(root, keep), m_is_in_io(&is_in_io), m_background(context) {}

    /// Compares the arguments with those of the newest checkpoint, claims a generation, and checks that all ranks see the same store. The
    /// parameters are the same on all ranks.
    task<void> open(writer_id owner, recorded_arguments arguments, bool allows_changes);
    /// Records that the runs at this location have begun their metrics' history, so that they may go back in it without a checkpoint.
    task<void> mark_own_metrics() const { return m_root.put(own_metrics_key, storage::bytes()); }
    task<bool> has_own_metrics() const { return m_root.exists(own_metrics_key); }
    /// Finds the newest checkpoint that is intact, and adds a line to `damaged` for each newer one.
    task<void> restore(saved_checkpoint* found, std::vector<std::string>* damaged);
    /// Waits for the previous write, and starts this one.
    task<void> start(checkpoint contents);
    /// Waits for the write in flight.
    task<void> flush();
    /// Cancels the write in flight. Await it before destroying the writer.
    task<void> close();

private:
    using entries = std::vector<checkpoint::entry>;
    struct blobs {
        std::vector<stored_blob> index;
        std::vector<byte_buffer> contents;
    };
    static constexpr std::string_view own_metrics_key = "own-metrics";
    static constexpr std::size_t blob_bytes_max = std::size_t{64} << 20;

    task<void> in_io(task<void> work);
    task<void> claim(writer_id owner, bool allows_changes, std::string* change);
    task<void> check_shared(writer_id owner);
    task<std::string> verify(std::string name, saved_checkpoint* opened);
    task<std::optional<double>> agree_on_score(std::optional<double> own);
    task<entries> take_share(checkpoint contents);
    blobs pack(entries values) const;
    task<void> write(blobs mine, manifest contents);
    task<void> write_blobs(std::string name, blobs* mine);
    task<void> publish(std::string name, manifest contents, std::vector<std::string> written_by_rank);

    storage::store m_root;
    cpu_group m_group;
    catalog m_catalog;
    std::atomic<bool>* m_is_in_io;
    std::uint64_t m_generation = 0, m_saves = 0, m_run = 0;
    recorded_arguments m_arguments;
    bool m_must_restore = false;  // the store has checkpoints of another run, and this one has not asked for them
    scope m_background;
    std::optional<future<void>> m_in_flight;
};

}  // namespace covey::train::detail
