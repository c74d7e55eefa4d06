// Steps: the operators that a task runs on its rows, in serializable form.
#pragma once

#include <covey/call/portable_function.hpp>
#include <covey/data/detail/columns.hpp>
#include <covey/data/detail/user_code.hpp>
#include <covey/data/expression.hpp>
#include <covey/object/packed.hpp>
#include <covey/task/stop.hpp>

#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <variant>
#include <vector>

namespace covey::data::detail {

/// Tells a user's function what to do with the rows for which it throws, and learns where its results come from.
class row_tracker {
public:
    virtual ~row_tracker() = default;
    /// Is called while an exception is being handled. Returns true, after a pause, if the function is to be called again.
    virtual bool tries_again(std::int32_t earlier_retries) = 0;
    /// Is called while the exception for these rows of the input is being handled. Throws unless errors are skipped. One row is then
    /// listed as skipped, and several must be tried one at a time.
    virtual void on_error(std::int64_t row, std::int64_t count) = 0;

    std::vector<std::int64_t> origins;  ///< the input row of each result; empty if the function takes several at once
};

/// When a function of single rows returns.
struct apply_limits {
    std::int64_t rows_max = 0;   ///< of input
    std::int64_t bytes_max = 0;  ///< of output, approximately
    stop_token stop{};
    row_tracker* tracker = nullptr;  ///< never null in a call

    /// Returns where to end in a batch.
    std::int64_t end_from(std::int64_t offset, const batch& rows) const noexcept { return std::min(offset + rows_max, row_count(rows)); }
    void throw_if_stopped() const {
        if (stop.stop_requested()) throw stopped{};
    }
    /// Returns what the user's function does, and retries it as the tracker decides.
    template <class Function, class Input>
    decltype(auto) call(const Function& function, const Input& input) const {
        for (std::int32_t retries = 0;; ++retries) {
            try {
                return function(input);
            } catch (...) {
                if (!tracker->tries_again(retries)) throw;
            }
        }
    }
};

/// A user's function without its type.
class batch_function {
public:
    virtual ~batch_function() = default;
    /// Processes rows from `offset` on, which it advances, and returns null for no result. For a batch without rows it returns an empty
    /// batch of the result's type, which may take a call of the user's function.
    virtual batch apply(const batch& rows, std::int64_t& offset, const apply_limits& limits) = 0;
};

struct function_step {
    portable_function<std::unique_ptr<batch_function>(const packed& state)> make{};
    packed state{};
    bool is_filter = false;
    column_type input{};  ///< without children if the function takes record batches
    error_policy on_error{};
    column_type output{};  ///< without children if it returns record batches
    user_code code{};
};

struct filter_step {
    expression condition{};
    /// A later step applies the condition too. This one does nothing unless the rows have columns of exactly its names, and it cannot fail.
    bool is_early = false;
};

struct column_step {
    std::string name{};
    expression value{};
};

struct select_step {
    std::vector<std::string> columns{};
    bool is_lenient = false;  ///< keeps those that exist, in the batch's order
};

struct drop_step {
    std::vector<std::string> columns{};
};

struct rename_step {
    std::string from{};
    std::string to{};
};

struct conform_step {
    column_type type{};
};

struct aggregate_step {
    /// `partial` turns rows into states and `merge` turns states into results. `expand` may come before both: it yields the
    /// keys and the input of each result, under the result's name, with each `count_distinct` in rows of its own.
    enum class phase : std::uint8_t { partial, merge, expand };

    std::vector<std::string> keys{};
    std::vector<aggregation> results{};
    phase part = phase::partial;
    bool is_distinct = false;  ///< all columns are keys
};

/// Sorts all input, and keeps the rows from `first` up to but not including `last`. Both are positions in the input, or negative for
/// no limit.
struct sort_step {
    std::vector<sort_key> keys{};
    std::int64_t first = -1;
    std::int64_t last = -1;
};

/// Drops rows that cannot be among the first `rows` of a sort. Equal rows keep their order.
struct top_step {
    std::vector<sort_key> keys{};
    std::int64_t rows = 0;
};

/// Collects all input, and yields one batch for each group.
struct group_step {
    std::vector<std::string> keys{};
};

/// A random order follows from the seed and the rows' values, so it does not depend on how the input is divided.
struct permute_step {
    /// `assign` appends a column with a hash of each row. `spread` gives equal rows different hashes, and needs them in one task.
    /// `order` sorts by that column, and drops it.
    enum class phase : std::uint8_t { assign, spread, order };

    std::uint64_t seed = 0;
    phase part = phase::order;
};

/// Sorts as many rows at a time as a task may hold, so that a write with `partition_by` needs no shuffle.
struct cluster_step {
    std::vector<sort_key> keys{};
};

/// Yields a row for each element of a list.
struct explode_step {
    std::string column{};
};

/// Selects rows of a partition that runs again. It is in no plan.
struct pick_step {
    /// `matching` keeps a row for each of the hashes, and lists as failed those that have none. `places` lists the rows instead of keeping
    /// them. `rest` drops the first rows.
    enum class kind : std::uint8_t { matching, places, rest };

    kind what = kind::matching;
    std::vector<std::uint64_t> hashes{};  ///< of the rows' values
    std::int64_t dropped_rows = 0;
};

/// The first `build_rows` rows of the input are one side, and the rest is the other.
struct join_step {
    /// Which rows of the result a task produces. `unmatched` are those of the probe side, for which it keeps only the other side's keys.
    enum class share : std::uint8_t { all, pairs, unmatched };

    join_kind kind = join_kind::inner;
    std::vector<std::string> left_keys{};
    std::vector<std::string> right_keys{};
    std::string left_schema{};  ///< saved; empty if unknown, because that side produced no batch
    std::string right_schema{};
    bool builds_left = false;
    std::int64_t build_rows = 0;
    share part = share::all;
    bool is_broadcast = false;  ///< the build side is given to the task separately, and the other has the columns of the first batch

    bool has_pairs() const noexcept { return kind != join_kind::semi && kind != join_kind::anti; }
    /// Returns true if the build side's unmatched rows are part of the result, so that one task must see the whole probe side.
    bool keeps_build_rows() const noexcept {
        return part == share::all && (kind == join_kind::full || kind == (builds_left ? join_kind::left : join_kind::right));
    }
    bool keeps_probe_rows() const noexcept {
        return part != share::pairs &&
               (kind == join_kind::full || kind == join_kind::anti || kind == (builds_left ? join_kind::right : join_kind::left));
    }
};

/// The id of a step that has no statistics.
constexpr std::uint32_t not_counted = ~std::uint32_t{0};

struct step {
    using operation =
        std::variant<function_step, filter_step, column_step, select_step, conform_step, aggregate_step, sort_step, permute_step, join_step,
                     drop_step, rename_step, top_step, group_step, cluster_step, explode_step, pick_step>;

    operation what{};
    std::uint32_t id = 0;  ///< its index in run_statistics::operators
};

template <class... Kinds>
bool is_any_of(const step::operation& what) noexcept {
    return (std::holds_alternative<Kinds>(what) || ...);
}

inline bool is_function(const step& one) noexcept { return is_any_of<function_step>(one.what); }

}  // namespace covey::data::detail
