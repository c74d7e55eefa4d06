// Runs a physical plan. The caller's peer coordinates as control work, so that its own tasks do not keep other peers waiting.
#pragma once

#include <covey/actor/pool.hpp>
#include <covey/core/function.hpp>
#include <covey/data/detail/input_parts.hpp>
#include <covey/data/detail/model_columns.hpp>
#include <covey/data/detail/partitioning.hpp>
#include <covey/data/detail/stages.hpp>
#include <covey/task/async_mutex.hpp>

#include <atomic>
#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

namespace covey::data::detail {

/// What decides how the rows are partitioned. A resumed write uses that of the first run.
struct run_layout {
    std::int64_t workers = 1;
    size_limits sizes{};
};

/// Returns the live members that run this program, this peer first.
std::vector<member> members_of_program(const task_context& here);

/// Runs `work(index)` for each index from `begin` up to `end`, starting them in order, with at most `lanes` at a time.
task<void> for_each_index(std::size_t begin, std::size_t end, std::size_t lanes, function_ref<task<void>(std::size_t)> work);

template <class T>
task<T> as_control(task<T> work) {
    const task_context& here = co_await get_context();
    co_return co_await starts_on(*service_host::of(here).control_context().scheduler, std::move(work));
}

/// The instances of one `map_batches` class.
using running_pool = actor_pool<model_instance>;

/// The pools of a plan. Thread-safe.
class pool_set {
public:
    /// Throws data_error if the members cannot hold the min instances of all pools at once.
    pool_set(const physical_plan& what, const std::vector<member>& members);

    /// Starts the min instances of every pool before any can grow, and keeps them until `stop`.
    task<void> start();
    task<void> stop();
    /// Starts the pool again if it has stopped, for as long as the result exists.
    task<std::shared_ptr<running_pool>> get(std::uint32_t id);

private:
    struct entry {
        const pool_node* what = nullptr;
        std::uint32_t max_instances = 0;
        std::weak_ptr<running_pool> running{};
    };

    async_mutex m_mutex;
    std::map<std::uint32_t, entry> m_pools;
    std::vector<std::shared_ptr<running_pool>> m_kept;
};

/// The result of running one partition through a stage.
struct partition_result {
    std::int64_t rows = 0;
    std::vector<block> blocks{};  ///< if the sink stores them
    std::vector<written_file> files{};
    std::vector<operator_counts> counts{};
    std::vector<bad_record> skipped{};  ///< bad input
    std::vector<failed_row> failed{};
};

/// Some first rows of a stream.
struct row_prefix {
    std::int64_t count = 0;
    std::uint64_t digest = 0;
};

/// The rows that a stream's consumer has from all attempts of a partition.
struct delivered_rows {
    row_prefix all{};
    /// The last time at which they were exactly the results of some first rows of a user's code. A new attempt starts after those. @{
    row_prefix complete{};
    row_prefix pool_input{};                ///< up to the end of the block that a pool was reading
    std::vector<operator_counts> counts{};  ///< of that code and what follows it
    std::vector<failed_row> failed{};       ///< the same
    /// @}
};

/// What a run takes over from its earlier starts.
struct run_history {
    int divergences = 0;
    int type_changes = 0;
    std::shared_ptr<model_columns> columns = std::make_shared<model_columns>();
};

/// The input of a partition that tries the rows of a gap in the ledger again.
struct gap_splits {
    std::size_t gap = 0;  ///< its index
    std::vector<split> splits{};
    std::uint64_t hash = 0;  ///< of the gap
};

/// A source whose columns and splits are known.
struct inspected_scan {
    scan_input input{};           ///< without splits
    std::vector<split> splits{};  ///< that no filter has ruled out
    std::int64_t split_bytes = 0;
    std::size_t conditions = 0;  ///< that filter it
    std::string file_columns{};  ///< saved; see united_columns
    std::vector<gap_splits> gaps{};
};

/// What all stages of a run share. Thread-safe.
class execution {
public:
    /// Derives the limits from the peers that are there now.
    execution(const task_context& here, physical_plan what, const run_options& options, const run_history& history);

    environment& env;  ///< of the caller's peer
    const physical_plan what;
    const std::vector<member> members;
    const bool shows_progress;
    const bool saves_failed_rows;
    std::int64_t workers = 0;
    std::int64_t budget = 0;  ///< bytes on each peer
    run_layout layout;
    std::map<const scan_plan*, listing> listings;
    std::map<const scan_plan*, inspected_scan> inspected;     ///< the sources of a write
    std::map<const scan_plan*, std::string> earlier_columns;  ///< saved; of the files that an append has taken out of a listing
    std::set<const branch*> omitted;                          ///< the inputs other than files whose rows an append has added before
    std::vector<std::string> mixed_columns;                   ///< of the sources; see mixed_key
    std::string appended_columns;                             ///< saved; of the output, if it is appended to or is a Delta table
    std::vector<std::string> typed_keys;                      ///< the Hive keys that have the type that is stored or inferred
    std::vector<std::string> plain_keys;                      ///< those that the plan needs as their folders spell them
    std::uint64_t fingerprint = 0;                            ///< of the plan and all its input, if the result is written or stored
    std::optional<input_parts> parts;
    pool_set pools;
    bool needs_columns = false;  ///< also of an empty result, because it is written
    bool is_iterated = false;    ///< the program gets the rows while it runs, so it cannot start again
    const std::shared_ptr<model_columns> columns_of_models;

    /// Counts a partition's work. Throws data_error if too much input was skipped.
    void record(const partition_result& result);
    /// The same for another try of rows that are missing from committed output. They count against no limit.
    void record_repeated(partition_result result);
    /// Returns true if a user's code has skipped a row so far.
    bool has_failed_rows() const noexcept { return m_has_failed_rows; }
    /// Warns of what a listing has left out.
    void record(const listing& found);
    /// Counts the rows that were skipped in the finished partitions of a resumed write.
    void record(const skipped_counts& earlier);
    /// Returns the error of a function or source for which all rows were skipped, if the result has nothing else.
    std::optional<bad_record> total_failure();
    /// Fails the run, because two attempts of a partition do not agree.
    [[noreturn]] void diverge(std::size_t stage, std::size_t partition);
    /// Throws data_error if the columns of a pool have changed after rows were passed on.
    void check_model_columns() const;
    /// Returns true, and warns, if the run has failed in one of those ways and another should begin.
    bool should_start_again(run_history& history);
    void update(function_ref<void(run_statistics&)> change);
    /// Gives the statistics to the caller, once.
    void report();

private:
    void keep_values(const failed_row& row);

    std::mutex m_mutex;
    run_statistics m_statistics;
    run_statistics* m_report_to;
    std::vector<batch>* m_report_rows_to;
    std::map<std::uint32_t, std::vector<batch>> m_failed_rows;  // by operator
    std::size_t m_skipped_count = 0;
    std::atomic<bool> m_has_failed_rows = false;
    std::map<std::uint32_t, row_outcomes> m_outcomes;     // by operator
    std::map<std::uint32_t, std::int64_t> m_skip_limits;  // the same
    std::string m_divergence;
    std::chrono::steady_clock::time_point m_start = std::chrono::steady_clock::now();
};

class block_set;

struct stored_rows {
    std::shared_ptr<block_set> set{};
    row_ranges ranges{};
};

struct partition_input {
    std::optional<scan_input> scan{};
    std::optional<range_input> range{};
    std::vector<stored_rows> stored{};
    std::optional<step::operation> first_step{};  ///< replaces that of the branch
    std::vector<sort_round> rounds{};
};

/// A branch whose input is known.
struct bound_branch {
    std::size_t partitions = 0;
    mutable unique_function<partition_input(std::size_t)> input_of{};
    std::string schema{};        ///< saved; of the input, if known
    std::int64_t bytes = 0;      ///< an estimate of the input's size
    std::int64_t rows = 0;       ///< the same
    std::size_t conditions = 0;  ///< that filter a scan
    std::uint32_t input_id = 0;
    std::vector<segment> segments{};
    std::vector<std::shared_ptr<block_set>> shuffled{};   ///< the inputs that only this branch's stage reads
    std::vector<std::shared_ptr<block_set>> broadcast{};  ///< the build side of each broadcast join, all in the first segment
    part_names parts{};                                   ///< empty unless the run is a resumable write
    std::vector<std::size_t> gaps{};                      ///< that its last partitions try again
};

/// Takes the output of a partition whose sink streams it or writes a file.
class partition_consumer {
public:
    virtual ~partition_consumer() = default;
    /// Returns the path for a new attempt.
    virtual std::string new_path() { return {}; }
    /// Takes each row once, in order. The partition pauses until this returns.
    virtual task<void> take(std::size_t /*partition*/, std::vector<batch> /*rows*/, std::int64_t /*bytes*/) { co_return; }
};

/// A stage whose partitions can be run, any number of times. Thread-safe.
class stage {
public:
    stage(std::shared_ptr<execution> run, std::size_t number, std::vector<bound_branch> branches, std::uint64_t set_id);

    execution& run() const noexcept { return *m_run; }
    const sink& output() const noexcept { return m_output; }
    std::size_t partitions() const noexcept;
    /// Returns the columns that its partitions have reported, or an empty string.
    std::string schema() const;
    /// Throws data_error unless they are the same as before.
    void report_schema(const std::string& saved);

    /// Notes the columns of the rows that a pool would get, if there were any.
    void report_pool_input(const bound_branch* of, std::size_t segment, const std::string& saved);
    /// If all partitions have run and none has columns, takes those that a pool gives for no rows.
    task<void> find_columns();
    [[noreturn]] void diverge(std::size_t partition) const { m_run->diverge(m_number, partition); }

    /// Frees the blocks of the earlier stages that it reads.
    void release_inputs();

    /// Runs a partition, or `only` some of its rows. If a peer is lost, it recomputes the lost input and starts again.
    task<partition_result> run_partition(std::size_t index, partition_consumer* to, const retried_rows* only = nullptr);
    /// Calls `work(index)` for the partitions from `begin` up to `end`, as many at a time as keep the workers busy, and shows the progress.
    task<void> for_partitions(std::size_t begin, std::size_t end, function_ref<task<void>(std::size_t)> work);

private:
    const std::shared_ptr<execution> m_run;
    const std::size_t m_number;
    const std::vector<bound_branch> m_branches;
    sink m_output;
    mutable std::mutex m_mutex;
    std::string m_schema;
    struct pool_input {
        const bound_branch* of = nullptr;
        std::size_t segment = 0;
        std::string schema{};
    } m_pool_input;  // the last one that is known
};

/// The stored output of a stage, which recomputes the blocks that are lost. Thread-safe.
class block_set {
public:
    /// `from` is null for rows that cannot be lost, because they are the caller's own.
    block_set(std::shared_ptr<stage> from, std::string schema, std::vector<std::vector<block>> partitions);

    const std::string& schema() const noexcept { return m_schema; }
    /// Return those of the run that made it. @{
    std::uint64_t fingerprint() const noexcept { return m_from != nullptr ? m_from->run().fingerprint : 0; }
    std::vector<std::string> mixed_columns() const { return m_from != nullptr ? m_from->run().mixed_columns : std::vector<std::string>(); }
    std::vector<std::string> typed_keys() const { return m_from != nullptr ? m_from->run().typed_keys : std::vector<std::string>(); }
    /// @}
    /// Returns the sizes and indices of all blocks in order, without their data.
    const block_list& blocks() const noexcept { return m_list; }
    /// Returns the rows of each partition that has some.
    std::vector<row_ranges> partitions() const;

    /// Returns a slice for each range. It first recomputes the blocks that were released, and those of `stale` that `lost_owner` had.
    /// `stale` is empty, or an earlier result for the same ranges.
    task<slice_group> locate(const row_ranges* ranges, std::vector<slice> stale = {}, peer_id lost_owner = {});
    /// Frees the blocks, which are recomputed if they are needed again.
    void release();

private:
    std::vector<slice> slices_of(const row_ranges& ranges) const;
    task<void> recompute(std::size_t number, byte_object stale);

    const std::shared_ptr<stage> m_from;
    const std::string m_schema;
    std::vector<block> m_layout;
    block_list m_list;
    std::vector<std::size_t> m_ends;        // of each partition's blocks
    std::deque<async_mutex> m_recomputing;  // for each partition
    mutable std::mutex m_mutex;
    std::vector<block> m_current;  // without their indices
};

/// Lists the inputs, starts the pools, runs the stages that the last one needs, and returns that one.
task<std::shared_ptr<stage>> prepare_last_stage(std::shared_ptr<execution> run);
/// Runs a stage whose sink stores its rows.
task<std::shared_ptr<block_set>> store_stage(std::shared_ptr<stage> from);

}  // namespace covey::data::detail
