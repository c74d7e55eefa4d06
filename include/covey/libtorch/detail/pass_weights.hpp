// Matches the backward passes of one step with the batches that a cursor gave to the rank.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <span>

namespace covey::libtorch::detail {

/// `Tensor::backward` carries no weight, so each pass is presumed to belong to the next batch. The weight of the last pass is known, and
/// tests that presumption. A state machine without I/O.
class pass_weights {
public:
    enum class verdict : std::uint8_t {
        confirmed,  ///< the presumed weights are right
        uniform,    ///< all passes have the same weight, which is that of the last
        unknown,
    };

    /// `equal` is the weight to presume without a cursor.
    explicit pass_weights(double equal) noexcept : m_equal(equal) {}

    void add_batches(std::span<const double> weights);
    /// Returns the presumed weight of the next pass.
    double next();
    /// Ends the step with a pass of known weight.
    verdict finish(double weight);

private:
    static constexpr std::size_t batches_max = 1024;

    /// What has happened since the last pass of known weight.
    struct step {
        std::optional<double> first;  // weight
        bool is_uniform = true;
        std::size_t passes = 0;
        std::size_t passes_after_batch = 0;  // that directly followed a new batch
        bool has_new_batch = false;
        bool has_dropped = false;  // a batch was presumed to be skipped
    };

    void note(double weight) noexcept;

    double m_equal;
    step m_step;
    std::deque<double> m_unused;       // batches without a pass
    std::optional<double> m_latest;    // the weight of the batch that was used last
    std::optional<double> m_previous;  // the known weight of the previous step
    bool m_was_presumed = false;       // that weight was the presumed one
    bool m_alternates = false;         // the program has shown that it draws one batch for each pass, just before it
    bool m_may_prefetch = false;       // a step has left batches unused, so each pass may belong to an earlier batch
    bool m_is_in_doubt = false;        // batches of an earlier step may still be waiting for their passes
};

}  // namespace covey::libtorch::detail
