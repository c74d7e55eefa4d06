// Follows the files in which a command states its metrics.
#pragma once

#include <covey/tune/detail/metric_formats.hpp>

#include <cstdint>
#include <filesystem>
#include <map>

namespace covey::tune::detail {

/// Reads a file again whenever it has changed, because programs also rewrite theirs. Its methods block. Not thread-safe.
class metric_files {
public:
    /// Notes the files of earlier attempts, which count only once this one has changed them.
    metric_files(std::filesystem::path folder, std::string pattern, metric_names names);

    /// Returns the new records. `is_last` says that the command has ended.
    std::vector<metric_record> poll(bool is_last);
    /// Returns true if no file has matched the pattern.
    bool empty() const noexcept { return m_files.empty(); }

private:
    struct known_file {
        std::pair<std::int64_t, std::uintmax_t> version{};  // time and size
        std::vector<metric_record> records{};
        bool is_old = false;  // the records are those of an earlier attempt
        bool is_changed = false;
    };

    std::vector<metric_record> read(const std::filesystem::path& file, bool is_complete) const;
    static std::vector<metric_record> update(known_file& known, std::vector<metric_record> now, bool is_last);

    std::filesystem::path m_folder;
    std::string m_pattern;
    metric_names m_names;
    std::map<std::filesystem::path, known_file> m_files;
};

}  // namespace covey::tune::detail
