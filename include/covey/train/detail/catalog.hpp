// Publishes and prunes the checkpoints in a store.
#pragma once

#include <covey/train/detail/manifest.hpp>

#include <map>
#include <set>
#include <utility>

namespace covey::train::detail {

/// One start of a team, as stored in its generation marker.
struct writer_id {
    std::int64_t started = 0;  ///< when the run began, in microseconds of the wall clock
    std::uint64_t run = 0;
    std::uint64_t epoch = 0;
    friend bool operator==(const writer_id&, const writer_id&) = default;
};
/// Returns who holds a generation, or nothing if its marker is gone or unreadable.
task<std::optional<writer_id>> read_marker(storage::store root, std::uint64_t generation);

/// Used by rank 0 alone. Each start of a team claims a new generation, which fences off the writers of earlier ones.
class catalog {
public:
    catalog(storage::store root, retention keep) noexcept : m_root(std::move(root)), m_keep(keep) {}

    /// Returns the newest manifest that can be read, an empty one if all are damaged, or nothing without a complete checkpoint.
    task<std::optional<manifest>> newest() const;
    /// Returns the new generation. A new run always gets one; a team that restarts does not once a later run has taken over.
    task<std::uint64_t> claim(writer_id owner);
    /// Completes a checkpoint whose blobs are stored, and removes those that have expired.
    task<void> publish(std::string name, manifest contents);
    /// Stops a checkpoint from counting as one of those that are kept.
    void mark_damaged(const std::string& name) { m_damaged.insert(name); }

private:
    [[noreturn]] void throw_taken_over() const;
    task<void> check_ownership() const;
    task<void> read_score(checkpoint_folder* folder);
    task<void> prune();

    storage::store m_root;
    retention m_keep;
    std::uint64_t m_generation = 0;
    std::map<std::string, std::pair<std::optional<double>, std::optional<ranking>>> m_scores;
    std::set<std::string> m_damaged;
};

}  // namespace covey::train::detail
