// What a resumable write tells its transaction about the partitions, besides their names.
#pragma once

#include <covey/data/detail/output.hpp>

namespace covey::data::detail {

/// The files that a partition reads, as in `source_files`.
struct part_files {
    std::size_t source = 0;
    std::vector<std::uint64_t> hashes{};
};

struct partition_facts {
    bool is_ordered = false;                    ///< the partitions that read no files may have an order that was asked for
    std::map<std::size_t, part_files> files{};  ///< of an append, by partition
};

/// Every transaction from `begin_output` is one.
class informed_transaction : public output_transaction {
public:
    /// Comes before `set_parts`.
    virtual void set_facts(partition_facts facts) = 0;
};

}  // namespace covey::data::detail
