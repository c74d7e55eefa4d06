// The work that peers do for a run: tasks, and the instances of users' classes.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/captured_error.hpp>
#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/time.hpp>
#include <covey/data/detail/block.hpp>
#include <covey/data/detail/operators.hpp>
#include <covey/data/detail/output.hpp>
#include <covey/data/detail/plan.hpp>
#include <covey/task/on.hpp>

#include <cstdint>
#include <exception>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace covey::data::detail {

/// A run fails if it skips more records.
constexpr std::size_t skipped_max = 100'000;

/// The files that a task reads.
struct scan_input {
    source from{};  ///< without the paths
    file_format format = file_format::automatic;
    std::string schema{};
    std::vector<int> columns{};
    std::vector<split> splits{};
};

/// The numbers that a task generates.
struct range_input {
    std::int64_t begin = 0;
    std::int64_t end = 0;
};

/// What a task does with its rows.
struct sink {
    enum class kind : std::uint8_t {
        stream,  ///< returns a block at a time, and pauses until it is asked for the next
        store,   ///< returns all blocks at the end, and spills those beyond `resident_max`
        count,
        file,
    };

    kind what = kind::stream;
    std::uint32_t id = 0;  ///< for statistics
    ordering order{};
    std::int64_t rows_max = -1;  ///< the task ends after this many; negative: no limit
    std::uint64_t set = 0;       ///< identifies the stored blocks that share `resident_max` on each peer
    std::int64_t resident_max = 0;
    output_format format{};
    std::string path{};
    bool has_digests = false;    ///< its blocks may be compared with those of another attempt
    std::int64_t first_row = 0;  ///< the position of its first row in those digests
};

/// Fused steps, with their input and output. The input is the scan, the range, and then whatever is fed to the task.
struct task_spec {
    std::optional<scan_input> scan{};
    std::optional<range_input> range{};
    std::uint32_t input_id = 0;  ///< for statistics
    std::vector<step> steps{};
    sink output{};
    size_limits sizes{};
    std::uint64_t partition = 0;
    std::vector<sort_round> rounds{};  ///< if there are any, the first step is a sort that runs in these
    /// The index of a function. A block of a stream then ends, if it can, with all results of the rows that this function has taken.
    std::optional<std::uint64_t> drained_step{};
    bool saves_failed_rows = false;
};

struct task_feed {
    std::vector<slice_group> groups{};
    bool is_last = false;
    std::vector<slice_group> broadcast{};  ///< in the first feed: the build side of each broadcast join
};

struct operator_counts {
    std::uint32_t id = 0;
    std::int64_t rows = 0;
    std::int64_t bytes = 0;
    duration busy{};
    row_outcomes outcomes{};
};

/// Work could not go on because a peer was lost or is leaving.
struct interruption {
    std::string cause{};
    peer_id lost_owner{};  ///< of an input block that is gone, if that is the cause
};

/// What one call has produced.
struct task_output {
    enum class state : std::uint8_t { has_more, needs_input, done };

    state then = state::done;
    std::optional<interruption> interrupted{};  ///< if set, the task has ended and the rest is empty
    std::string schema{};                       ///< of the sink's rows; empty while it has seen no batch
    std::int64_t rows = 0;
    std::vector<block> blocks{};
    std::vector<operator_counts> counts{};
    std::vector<bad_record> skipped{};  ///< bad input
    std::vector<failed_row> failed{};   ///< the rows that users' code has skipped
    std::vector<written_file> files{};
    std::optional<captured_error> failure{};  ///< of a user's function, with its row's place. If set, the rest is empty
    /// From a pool, which does not know the places: the first of the rows that fail the run. It has the cause unless `failure` is set. @{
    std::optional<failed_row> culprit{};
    std::int64_t culprit_rows = 1;
    /// @}
    std::string shown{};      ///< from a pool; see `unify_batches`
    bool is_drained = false;  ///< see `task_spec::drained_step`
};

/// Returns true for an error that running the work again may cure.
bool is_transient(const error& e) noexcept;

/// Returns the rows of a slice. They are read in place if the block is in memory on this host, or if `is_whole`.
task<std::vector<batch>> fetch_slice(slice part, schema_ptr schema, bool is_whole);
/// Stores batches as a block of this peer.
task<block> store_block(std::vector<batch> batches, ordering order, std::uint64_t seed, std::int64_t page_bytes);
/// Throws data_error, which shows both, if they differ.
void check_same_columns(const arrow::Schema& expected, const arrow::Schema& found);

/// Runs a task on the workers. A local actor call would otherwise run on the thread of its caller, which may be control work. @{
scheduler& workers_of(const task_context& here);
template <class T>
task<T> on_workers(task<T> work) {
    const task_context& here = co_await get_context();
    co_return co_await starts_on(workers_of(here), std::move(work));
}
/// @}

/// Passes a pointer to the constructor of an actor in this process, whose arguments must be serializable. @{
class handoff {
public:
    explicit handoff(std::shared_ptr<void> value);
    handoff(const handoff&) = delete;
    handoff& operator=(const handoff&) = delete;
    ~handoff();

    std::uint64_t token() const noexcept { return m_token; }
    static std::shared_ptr<void> find(std::uint64_t token);

private:
    std::uint64_t m_token;
};

template <class Actor>
task<actor<Actor>> spawn_here(std::shared_ptr<void> state) {
    const handoff given(std::move(state));
    const task_context& here = co_await get_context();
    co_return co_await spawn_actor<Actor>(on(service_host::of(here).calls().self()), given.token());
}
/// @}

class task_runner;

/// A task that waits for more input, or for space for its output. It ends with its last handle.
class paused_task {
public:
    explicit paused_task(std::uint64_t token) : m_runner(std::static_pointer_cast<task_runner>(handoff::find(token))) {}
    task<task_output> resume(task_feed feed);

private:
    std::shared_ptr<task_runner> m_runner;
};

struct started_task {
    task_output output{};
    std::optional<actor<paused_task>> rest{};
};

/// `near` is only there to place the call close to its input.
task<started_task> start_task(task_spec spec, task_feed feed, std::vector<byte_object> near);

/// The actor around an instance of a user's class. It constructs another instance when one has lost a process that it uses.
class model_instance {
public:
    model_instance(model_factory make, packed arguments, std::uint32_t batch_size, double cores)
        : m_make(std::move(make)),
          m_arguments(std::move(arguments)),
          m_batch_size(batch_size),
          m_cores(cores),
          m_model(m_make(m_arguments)) {}

    task<void> on_start(context& about) { return m_model->start(&about, m_cores); }
    task<void> on_stop();
    /// Runs the model on the rows, `batch_size` at a time, and returns at most one block. Without a slice, it returns the columns that
    /// the model gives for no rows, if it accepts those.
    task<task_output> run(context& about, slice_group input, size_limits sizes, error_policy on_error) {
        return on_workers(input.slices.empty() ? find_columns(&about, std::move(input.schema))
                                               : run_batches(&about, std::move(input), sizes, on_error));
    }

private:
    struct call_result {
        batch rows{};
        std::exception_ptr thrown{};  // the last exception of the method, if it has no retry left
        std::string loss{};           // set if the rows have lost the model too often
    };

    task<task_output> run_batches(context* about, slice_group input, size_limits sizes, error_policy on_error);
    task<task_output> find_columns(context* about, std::string schema);
    task<call_result> call_model(context* about, batch rows, error_policy on_error, int losses_allowed);
    task<task_output> find_fatal_row(context* about, batch rows, std::string loss);
    task<void> replace_model(context* about);

    model_factory m_make;
    packed m_arguments;
    std::int64_t m_batch_size;
    double m_cores;
    std::unique_ptr<batch_model> m_model;  // null while it cannot be replaced
    bool m_is_broken = false;
    int m_fatal_rows = 0;  // skipped since the last call that has returned, because they lost the model
};

/// Returns the output of a task whose function has thrown. The exception keeps its type.
task_output failed_output(const std::exception_ptr& thrown, const task_context& here);
/// Adds the place to the message.
void add_place(captured_error& failure, const std::string& place);

}  // namespace covey::data::detail
