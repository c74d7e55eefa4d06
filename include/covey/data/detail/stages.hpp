// The physical plan: stages of fused steps, with columns and predicates pushed down. No I/O.
#pragma once

#include <covey/data/detail/worker.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

namespace covey::data::detail {

/// The columns that later operators read.
struct column_demand {
    bool wants_all = true;
    std::vector<std::string> wanted{};    ///< unless it wants all; some may not exist
    std::vector<std::string> required{};  ///< must exist
};

struct scan_plan {
    source from{};
    column_demand columns{};
    std::optional<expression> filter{};  ///< only skips input; a later step applies it to the rows
    std::uint32_t id = 0;                ///< of its operator
};

/// Reads the blocks of earlier stages. If they are ordered, the first step combines them.
struct exchange {
    std::vector<std::size_t> stages{};
    std::int64_t partitions = 0;    ///< divides the rows evenly; 0: as the order or the earlier stage's partitions suggest
    std::int64_t skipped_rows = 0;  ///< at the start
};

/// Steps that run in one task, after the pool if there is one.
struct segment {
    std::optional<pool_node> pool{};
    std::uint32_t pool_id = 0;
    std::vector<step> steps{};
};

/// A condition from above a join that is tried on one of its inputs.
struct early_filter {
    expression condition{};
    std::vector<std::size_t> left_stages{};  ///< if one of these has a column that it names, it does not mean this input's
    std::uint32_t step_id = 0;
};

struct branch {
    std::variant<scan_plan, range_node, memory_node, stored_node, exchange> input{};
    std::uint32_t input_id = 0;
    std::vector<segment> segments = std::vector<segment>(1);  ///< all but the first have a pool
    std::vector<early_filter> early_filters{};
    std::vector<std::string> ordered{};  ///< see text_uses
};

/// A union has several branches, whose partitions follow each other.
struct stage_plan {
    std::vector<branch> branches{};
    sink output{};
};

/// Raise this when a plan gets other stages, partitions or values. The partitions that another engine has finished are never kept.
constexpr int engine_version = 10;

struct physical_plan {
    std::vector<stage_plan> stages{};              ///< each reads only earlier ones, and the last gives the result
    std::vector<operator_statistics> operators{};  ///< by id, with their names and stages
    user_code code{};                              ///< also that which made the stored inputs
    std::string shape{};                           ///< of a result that is written or stored: `explain` without the paths of the sources
};

/// Returns the branches of all stages, in order.
inline std::vector<const branch*> branches_of(const physical_plan& what) {
    std::vector<const branch*> all;
    for (const stage_plan& each_stage : what.stages) {
        for (const branch& each : each_stage.branches) all.push_back(&each);
    }
    return all;
}

inline std::vector<const scan_plan*> scans_of(const physical_plan& what) {
    std::vector<const scan_plan*> all;
    for (const branch* const each : branches_of(what)) {
        if (const auto* const scan = std::get_if<scan_plan>(&each->input)) all.push_back(scan);
    }
    return all;
}

/// `write` is null unless the plan is that of a write.
physical_plan optimize(const plan& what, const sink& output, const std::string& output_name, const output_request* write = nullptr);
std::string explain(const physical_plan& what);

}  // namespace covey::data::detail
