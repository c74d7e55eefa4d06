// Decides which checkpoint of a command is the best, and which may be deleted. No I/O.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::tune::detail {

/// How sure it is that a checkpoint has the value that was reported with its number.
enum class certainty : std::uint8_t {
    unknown,  ///< something contradicts it, so it is neither linked nor deleted
    assumed,  ///< nothing confirms it, so it may be linked
    certain,  ///< it may be linked or deleted
};

/// What the form of a command's output says about its steps.
struct step_evidence {
    certainty trust = certainty::certain;
    bool may_precede_step = false;  ///< a value came before any step, so each may belong to the step that follows it
};

/// The values of one run of a command. Lower is better.
struct attempt_losses {
    /// All that one step has had.
    struct range {
        double first = 0, low = 0, high = 0;
    };
    void add(std::int64_t step, double loss);

    std::map<std::int64_t, range> by_step;
    step_evidence evidence;
};

struct found_checkpoint {
    std::string path;
    std::int64_t step = 0;
    std::size_t attempt = 0;  ///< the one that wrote it last
};

struct checkpoint_choice {
    std::optional<std::size_t> best;
    double best_loss = 0;
    std::vector<std::size_t> useless;
    std::string doubt;  ///< what the user should know; only after a success
};

/// Returns indices of `found`. Values are certain only if an attempt's checkpoints and its steps match one to one. All attempts but a
/// successful last one were interrupted, so their last checkpoint may be half written. The latest checkpoint, and those that equal the
/// best, are never useless.
checkpoint_choice choose_checkpoints(std::span<const attempt_losses> attempts, std::span<const found_checkpoint> found, bool has_succeeded);

}  // namespace covey::tune::detail
