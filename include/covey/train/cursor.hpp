// cursor: divides a dataset into global batches that do not depend on the number of ranks.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace covey::train {

/// How far training has got in its data. Store it in each checkpoint.
struct position {
    std::uint64_t step = 0;         ///< batches taken in all passes
    std::uint64_t pass = 0;         ///< complete passes over the data
    std::uint64_t offset = 0;       ///< where the next batch starts in the current pass
    std::uint64_t fingerprint = 0;  ///< identifies the size and order of the data
};

/// The data and its order.
struct cursor_options {
    std::uint64_t samples = 0;  ///< the size of the dataset
    std::uint64_t batch = 0;    ///< samples per step on all ranks together; the last batch of a pass may be smaller
    std::uint64_t seed = 0;     ///< selects the order of each pass
    bool shuffle = true;        ///< false visits the samples in index order
    bool drop_last = false;     ///< skips the samples at the end of each pass that do not fill a batch
};

/// One rank's share of a global batch.
struct batch {
    std::vector<std::int64_t> indices;  ///< may be empty
    std::uint64_t total = 0;            ///< the size of the global batch

    /// Returns the factor that turns the sum of the ranks' means into the mean of the global batch.
    double weight() const noexcept { return static_cast<double>(indices.size()) / static_cast<double>(total); }
};

/// Visits each index once per pass, in constant memory. Every rank has its own cursor and advances it once per step.
class cursor {
public:
    /// Throws errc::bad_argument if `samples` or `batch` is zero, or if `drop_last` would leave no batch.
    explicit cursor(const cursor_options& options);

    /// Advances by one global batch, and returns the share of one of `ranks` ranks. Shares are consecutive and differ in size by at most 1.
    batch next(std::size_t rank, std::size_t ranks);
    /// Returns the position of the next batch.
    const position& where() const noexcept { return m_position; }
    /// Continues from a stored position. The batch size may differ. Throws errc::bad_argument if the other options do.
    void seek(const position& to);

private:
    void skip_short_batch() noexcept;

    cursor_options m_options;
    position m_position;
};

namespace detail {

struct index_range {
    std::uint64_t begin = 0, end = 0;
};
/// Divides [0, count) among ranks. Throws errc::bad_argument for a rank out of range.
index_range share_of(std::uint64_t count, std::size_t rank, std::size_t ranks);
/// Moves by one batch in a pass of `length`.
void advance(position& at, std::uint64_t batch_size, std::uint64_t length) noexcept;
/// Throws errc::bad_argument unless `to` belongs to the same data as `current`.
void check_position(const position& to, const position& current, std::uint64_t length);

/// While it lives, records the weights of the batches that the cursors of this process give to one rank. They are the only evidence of
/// the weight of a backward pass that the program runs by itself. Thread-safe.
class weight_log {
public:
    weight_log(std::size_t rank, std::size_t ranks);
    weight_log(const weight_log&) = delete;
    weight_log& operator=(const weight_log&) = delete;
    ~weight_log();

    /// Adds a batch to the logs of that rank. A batch of other data replaces the weights that have not been taken.
    static void record(std::size_t rank, std::size_t ranks, const position& data, double weight);
    /// Removes and returns the latest weights, oldest first.
    std::vector<double> take();

private:
    static constexpr std::size_t size_max = 1024;

    std::size_t m_rank, m_ranks;
    std::uint64_t m_fingerprint = 0;
    std::vector<double> m_weights;
};

}  // namespace detail
}  // namespace covey::train
