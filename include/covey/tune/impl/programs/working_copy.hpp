// Gives a trial the files of the working directory, so that it can read them and cannot change them for others.
#pragma once

#include <covey/tune/program.hpp>

#include <filesystem>

namespace covey::tune::detail {

struct working_file {
    enum class form : std::uint8_t { directory, copy, link };
    std::filesystem::path path;  ///< relative
    form kind = form::link;
    std::filesystem::path target{};  ///< of a link
    std::uintmax_t size = 0;
    std::filesystem::file_time_type time{};
};

/// Throws study_error, which names the largest entries, if the directory has too much to copy for each trial. Blocks.
void check_working_directory(const std::filesystem::path& origin, const program_spec& spec);
/// Returns a hash of the scripts and configuration files that a trial would get, or 0 if there are none. Blocks.
std::uint64_t hash_sources(const std::filesystem::path& origin, const program_spec& spec);
bool is_script_name(const std::filesystem::path& path);

/// The files of a directory in a trial's folder, without the inputs, the folder of the trials, and what has the name of a checkpoint or a
/// metrics file. Its methods block. Not thread-safe.
class working_copy {
public:
    /// Adds what the folder lacks. Throws as check_working_directory does, and std::system_error.
    void add(const std::filesystem::path& origin, const std::filesystem::path& folder, const program_spec& spec);
    /// Returns true if the copies are many or large enough to take noticeable time.
    bool is_costly() const noexcept;
    /// Removes all that the trial has left as it was.
    void remove() noexcept;

private:
    std::filesystem::path m_folder;
    std::vector<working_file> m_added;
};

/// Makes a shared file or folder visible at this path. Blocks, and throws std::system_error.
void link_input(const std::filesystem::path& link, const std::filesystem::path& target);

}  // namespace covey::tune::detail
