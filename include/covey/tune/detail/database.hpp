// A study in an SQLite file. docs/reference/formats.md describes the tables.
#pragma once

#include <covey/tune/detail/provenance.hpp>
#include <covey/tune/detail/study.hpp>

#include <functional>
#include <memory>

namespace covey::tune::detail {

/// The contents of a study's file.
struct stored_study {
    std::string id;           ///< random; names the study's folder of checkpoints
    std::string checkpoints;  ///< the storage location; empty: beside the file
    std::vector<direction> directions;
    std::vector<stored_trial> trials{};
    std::string command{};  ///< a hash of the command of the latest run, if any
    provenance history{};
};

/// Keeps other writers out for as long as it lives. Blocks, and throws study_error. Not thread-safe.
class database {
public:
    static constexpr int version = 2;

    using objection = std::function<std::string(const stored_study&)>;

    /// Opens a study for writing. A new one gets the id of `contents`; an existing one must have its directions, and replaces its id,
    /// trials, command and history. It is left unchanged if `objects` returns a reason against it.
    database(const std::string& path, stored_study& contents, const objection& objects = {});
    ~database();
    database(const database&) = delete;
    database& operator=(const database&) = delete;

    /// Reads a study, which may be running.
    static stored_study read(const std::string& path);
    /// Stores what `add_run` has changed, in one transaction.
    void begin_run(const stored_study& contents, std::span<const std::size_t> reopened);
    /// Writes one transaction. It survives a crash of the process, and with new checkpoints also one of the machine.
    void write(const study_changes& changes);

private:
    struct state;
    std::unique_ptr<state> m_state;
};

/// Returns the storage location of a study's checkpoints.
std::string checkpoint_location(const std::string& path, const stored_study& contents);

}  // namespace covey::tune::detail
