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

    /// Claims a generation, and checks that all ranks see the same store. `owner` is the same on all ranks.
    task<void> open(writer_id owner);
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
    static constexpr std::size_t blob_bytes_max = std::size_t{64} << 20;

    task<void> in_io(task<void> work);
    task<void> claim(writer_id owner);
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
    std::uint64_t m_generation = 0, m_saves = 0;
    scope m_background;
    std::optional<future<void>> m_in_flight;
};

}  // namespace covey::train::detail
