// Runs steps on batches, through Arrow's compute kernels. Nothing here does I/O or uses another thread.
#pragma once

#include <covey/data/detail/source.hpp>
#include <covey/data/detail/step.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <span>

namespace covey::data::detail {

/// Approximate sizes in bytes, which follow from the memory budget.
struct size_limits {
    std::int64_t block = 0;

    std::int64_t batch_bytes() const noexcept { return block / 8 + 1; }
    /// What one task sorts, hashes or aggregates at a time.
    std::int64_t partition() const noexcept { return 2 * block; }
};

/// Knows where the rows of an operator's input come from.
class input_origins {
public:
    virtual ~input_origins() = default;
    /// Returns the file and position of a row of the batch that was pushed last. Either may be empty.
    virtual bad_record place_of(std::int64_t row) = 0;
    /// Lists a failed_row of the operator. `row` has its values, or is null.
    virtual void list_failed(std::uint64_t hash, bad_record record, const batch& row) = 0;
};

/// A row for which a user's function has thrown.
struct failed_row {
    std::uint32_t id = 0;    ///< of the operator
    std::uint64_t hash = 0;  ///< of its values in that operator's input, by which another attempt finds it
    bad_record record{};
    std::string values{};  ///< saved, if the program has asked for them
};

/// Returns that hash.
std::uint64_t hash_row(const batch& rows, std::int64_t row);
/// Returns an IPC stream, which `from_ipc` reads.
std::string save_rows(const batch& rows);

/// The input rows of a function or a scan.
struct row_outcomes {
    std::int64_t passed = 0;
    std::int64_t skipped = 0;

    bool has_only_failures() const noexcept { return passed == 0 && skipped != 0; }
    void add(const row_outcomes& more) noexcept { *this = {passed + more.passed, skipped + more.skipped}; }
};

/// The caller pushes a batch and pulls until it gets null, any number of times. Then it calls `finish` and pulls the rest.
/// Batches without rows carry the columns through a pipeline that has no data.
class batch_operator {
public:
    virtual ~batch_operator() = default;
    virtual void push(batch rows) = 0;
    virtual void finish() {}
    virtual batch pull() = 0;

    /// Returns which row of the batch pushed last gave a row of the batch pulled last. Returns -1 if any of them may have, and nothing if
    /// it may come from other input.
    virtual std::optional<std::int64_t> origin_of(std::int64_t /*row*/) { return std::nullopt; }
    /// Returns how many rows a user's function has completed since the last call, and for how many it has thrown.
    virtual row_outcomes take_outcomes() { return {}; }
    /// They must outlive the operator.
    virtual void use_origins(input_origins* /*origins*/) {}
};

/// `stop` is read at each `pull`.
std::unique_ptr<batch_operator> make_operator(const step::operation& what, size_limits sizes, const stop_token* stop);

/// One of several consecutive partitions of a sort that a task runs. Their inputs overlap, and the task reads each row once.
struct sort_round {
    std::int64_t first = -1;  ///< as in sort_step
    std::int64_t last = -1;
    std::vector<std::uint32_t> kept{};   ///< for each block: how many of its last rows in the round before are needed again
    std::vector<std::uint32_t> added{};  ///< for each block: the rows that follow those
};
/// Its input is a batch without rows, and then the added rows of each round and block. The rounds must outlive it.
std::unique_ptr<batch_operator> make_merger(std::vector<sort_key> keys, std::span<const sort_round> rounds, size_limits sizes);

/// Returns the tests that a reader of these columns may apply before the steps.
std::vector<row_test> leading_tests(const std::vector<step>& steps, const schema_ptr& schema);

/// Returns the columns of a source whose types do not depend on the files' contents.
schema_ptr known_columns(const source& from, const listing& files);

/// Returns true if the schema has columns of exactly the names in the condition.
bool has_columns_of(const arrow::Schema& schema, const expression& condition);
/// Returns true if statistics could show that no row with these columns passes the filter.
bool can_prune(const expression& filter, const schema_ptr& schema);

/// As inspect_files, with one of our expressions. Other than partition columns are pruned only if the row type or the listing gives their
/// final types, on which the meaning of a constant depends.
inspection inspect_with_filter(const source& from, const listing& files, std::int64_t split_bytes, const std::optional<expression>& filter,
                               const std::optional<ranking>& order);

}  // namespace covey::data::detail
