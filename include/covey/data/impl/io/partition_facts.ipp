// What a resumable write tells its transaction about the partitions, besides their names.
#pragma once

#include <covey/data/detail/output.hpp>

#include <set>

namespace covey::data::detail {

/// A file that an append reads.
struct read_file {
    std::string path{};
    std::uint64_t hash = 0;     ///< as in `source_files`
    std::uint64_t version = 0;  ///< covers its path, size and time
    std::uint64_t time = 0;     ///< of its last change, which a rename or a compression keeps
};

/// The files that a partition reads.
struct part_files {
    std::size_t source = 0;
    std::uint64_t reading = 0;  ///< covers the scan and its options
    std::vector<read_file> files{};
};

struct partition_facts {
    bool is_ordered = false;                    ///< the partitions that read no files may have an order that was asked for
    std::map<std::size_t, part_files> files{};  ///< of an append, by partition
    bool omits_files = false;                   ///< that earlier appends have finished
    bool reads_table = false;                   ///< a source is a Delta table, whose writers move rows to new files
};

/// Every transaction from `begin_output` is one.
class informed_transaction : public output_transaction {
public:
    /// Returns the versions of the files whose rows earlier appends have all added, by `part_files::reading`, or by 0 for any.
    virtual std::map<std::uint64_t, std::set<std::uint64_t>> appended_files() const = 0;
    /// Comes before `set_parts`.
    virtual void set_facts(partition_facts facts) = 0;
};

}  // namespace covey::data::detail
