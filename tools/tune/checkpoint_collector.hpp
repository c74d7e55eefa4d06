// Copies the checkpoints of the leading trials here while a study runs, so that they outlast their hosts.
#pragma once

#include <tune/arguments.hpp>

#include <covey/peer.hpp>

#include <map>
#include <mutex>
#include <optional>

namespace covey_tune {

struct best_checkpoint {
    std::string path;  ///< absolute
    double value = 0;
};

/// Returns the trial's best checkpoint if this host has it. Blocks.
std::optional<best_checkpoint> find_best(const covey::tune::trial_record& trial);
/// Makes the link `best` in the folder lead to a checkpoint, and a second one that has its extension. Returns true if it does. Blocks.
bool link_best(const std::string& folder, const best_checkpoint& best);

using checkpoints_by_trial = std::map<std::size_t, best_checkpoint>;

/// Returns the best trial, if any, or with several objectives the Pareto front.
std::vector<covey::tune::trial_record> winners_of(const covey::tune::results& found);

class checkpoint_collector {
public:
    /// The arguments must outlive it.
    checkpoint_collector(covey::peer* self, const settings* study) noexcept : m_self(self), m_study(study) {}

    /// Runs the study.
    covey::task<covey::tune::results> run();
    /// Returns the checkpoints of the winners, and warns of each that is missing.
    covey::task<checkpoints_by_trial> finish(const covey::tune::results* found);

private:
    void add_result(const covey::tune::trial_record& ended);
    std::vector<covey::tune::trial_record> take_changed_leaders();
    covey::task<void> follow();
    covey::task<checkpoints_by_trial> collect(const std::vector<covey::tune::trial_record>* leaders);

    covey::peer* m_self;
    const settings* m_study;
    std::map<std::size_t, std::string> m_copied;  // the folders of the leaders of this run, whose copies go when they are beaten

    std::mutex m_mutex;  // guards the members below
    std::vector<covey::tune::trial_record> m_leaders;
    bool m_has_changed = false;
};

}  // namespace covey_tune
