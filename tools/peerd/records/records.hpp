// The vocabulary of the replicated record store: versioned values, changed by compare-and-set.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace peerd {

/// Names a state directory, and so a daemon across its restarts. Never 0.
using daemon_id = std::uint64_t;

/// The label of `peerd up --worker`, which never becomes a voter.
inline constexpr const char* worker_label = "covey.worker";

struct record {
    std::uint64_t version = 0;  ///< grows with each write, also across a removal; 0: there is no such record
    std::string value;

    friend bool operator==(const record&, const record&) = default;
};
using record_map = std::map<std::string, record>;

struct record_write {
    std::string key;
    std::uint64_t expected_version = 0;  ///< 0: the record must not exist
    std::optional<std::string> value;    ///< nothing: remove the record, or leave it absent
};

/// One atomic step: all of its writes or none, and then its reads.
struct record_request {
    static constexpr std::size_t key_bytes_max = 512;
    static constexpr std::size_t value_bytes_max = std::size_t{1} << 20;

    std::vector<record_write> writes;
    std::vector<std::string> keys;      ///< to read
    std::vector<std::string> prefixes;  ///< to read all records below
    std::uint64_t term = 0;             ///< not 0: only the leader of this term may accept the request
};

enum class record_status : std::uint8_t {
    done,       ///< a majority of the voters has it on disk
    conflict,   ///< a version was not the expected one; nothing was written, and the reads are valid
    no_leader,  ///< nothing was written; a retry may succeed
    unknown,    ///< the writes may or may not take effect; read to find out
    disk_full,  ///< as `unknown`, because the leader cannot write to its disk
    too_large,  ///< nothing was written
};

struct record_result {
    record_status status = record_status::no_leader;
    std::uint64_t version = 0;  ///< of the records that were written
    record_map records;         ///< those that were read and exist
};

}  // namespace peerd
