// What a resumable write tells its transaction about the partitions, besides their names.
#pragma once

#include <covey/data/detail/output.hpp>

#include <algorithm>
#include <set>

namespace covey::data::detail {

inline constexpr std::size_t receipt_files_max = 4096;  ///< in one record, which then has the smallest hashes

/// Files that writes have read, as in `source_files`.
struct known_files {
    std::set<std::uint64_t> hashes{};
    std::uint64_t complete_up_to = UINT64_MAX;  ///< larger hashes may be left out

    /// Takes the sorted hashes of one receipt.
    void add(const std::vector<std::uint64_t>& some) {
        hashes.insert(some.begin(), some.end());
        if (some.size() >= receipt_files_max) complete_up_to = std::min(complete_up_to, some.back());
    }
    void add(const known_files& other) {
        hashes.insert(other.hashes.begin(), other.hashes.end());
        complete_up_to = std::min(complete_up_to, other.complete_up_to);
    }
};

/// The files that a load has read, which is any write other than an append with `resume`.
struct loaded_files {
    std::set<std::uint64_t> read{};     ///< as in `source_files`, without those of the output
    std::set<std::uint64_t> done{};     ///< their versions, unless rows have failed or a limit may have left some out
    std::set<std::uint64_t> stamps{};   ///< see partition_facts
    std::set<std::string> rewritten{};  ///< the names of the output's own files whose rows it has all written again
    bool reads_output = false;
};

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
    bool is_ordered = false;                                     ///< the partitions that read no files may have an order that was asked for
    std::map<std::size_t, part_files> files{};                   ///< of an append, by partition
    std::map<std::uint64_t, std::set<std::uint64_t>> omitted{};  ///< those of `appended_files` that no partition reads
    std::set<std::size_t> joined_sources{};                      ///< of an append: those on the right side of a join
    std::map<std::uint64_t, std::uint64_t> stamps{};  ///< of an append: `read_file::hash` by a hash of each file's name, size and time
    std::vector<std::set<std::uint64_t>> unpruned{};  ///< of an append: the `source_files` that no filter has ruled out
    std::map<std::uint64_t, std::string> paths{};     ///< of those, by their versions
    bool reads_table = false;                         ///< a source is a Delta table, whose writers move rows to new files
};

/// Every transaction from `begin_output` is one.
class informed_transaction : public output_transaction {
public:
    /// Returns the versions of the files whose rows earlier appends have all added, by `part_files::reading`, or by 0 for any.
    virtual std::map<std::uint64_t, std::set<std::uint64_t>> appended_files() const = 0;
    /// Comes before `set_parts`.
    virtual void set_facts(partition_facts facts) = 0;
    /// Comes before `commit`.
    virtual void set_sources(loaded_files files) = 0;
};

}  // namespace covey::data::detail
