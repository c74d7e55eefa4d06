// The logical plan: an immutable tree of what the user has asked for.
#pragma once

#include <covey/call/context.hpp>
#include <covey/data/detail/source.hpp>
#include <covey/data/detail/step.hpp>
#include <covey/data/options.hpp>
#include <covey/task/task.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

namespace covey::data::detail {

class block_set;

/// An instance of a user's class without its type.
class batch_model {
public:
    virtual ~batch_model() = default;
    virtual task<void> start(context* about, double cores) = 0;
    virtual task<void> stop() = 0;
    virtual task<batch> apply(batch rows, context* about) = 0;
};
using model_factory = portable_function<std::unique_ptr<batch_model>(const packed& arguments)>;

struct pool_node {
    model_factory make{};
    packed arguments{};
    batch_options options{};  ///< without the strings
    std::string resources{};
    std::string where{};
    column_type input{};   ///< without children for record batches
    column_type output{};  ///< the same
    error_policy on_error{};
    user_code code{};
};

struct range_node {
    std::int64_t rows = 0;
};

struct memory_node {
    std::vector<batch> batches{};
};

struct stored_node {
    std::shared_ptr<block_set> blocks{};
    user_code code{};  ///< of the plan that made them
};

struct repartition_node {
    std::int64_t partitions = 0;
};

struct limit_node {
    std::int64_t rows = 0;
};

struct offset_node {
    std::int64_t rows = 0;
};

struct union_node {};

struct node;
using plan = std::shared_ptr<const node>;

/// The steps that aggregate, sort, permute and join stand for the whole operation here, including its shuffle.
struct node {
    using operation = std::variant<source, range_node, memory_node, stored_node, step::operation, pool_node, repartition_node, limit_node,
                                   union_node, offset_node>;

    operation what;
    std::string name;  ///< for a user's function or class
    std::vector<plan> inputs;
};

/// Validates the operation and appends it. Throws data_error.
plan make_plan(node::operation what, std::vector<plan> inputs = {}, std::string name = {});
/// Returns the plan with a last step that skips the rows for which it throws. Throws data_error unless that step is a user's.
plan skipping_errors(const plan& what, std::optional<std::int64_t> rows_max);
/// The same for a last step that is retried.
plan retrying_errors(const plan& what, int retries, duration first_pause);
/// Throws data_error for options that only a class can have.
void check_function_options(const batch_options& options);
/// `row_type` is null for record batches.
plan read_plan(file_format format, std::vector<std::string> paths, const read_options& options, const column_type* row_type);

}  // namespace covey::data::detail
