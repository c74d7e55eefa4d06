#include <peerd/records/state_origin.hpp>

#include <covey/util/files.hpp>

#include <fstream>
#include <system_error>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

/// A copy may get the inode of the file that it replaces, but not its time of creation.
std::string identity_of_state(const std::string& directory) {
    struct statx info{};
    if (statx(AT_FDCWD, (directory + "/state.db").c_str(), 0, STATX_INO | STATX_BTIME, &info) != 0) return "unknown";
    if ((info.stx_mask & STATX_BTIME) == 0) info.stx_btime = {};
    return std::to_string(info.stx_ino) + " " + std::to_string(info.stx_btime.tv_sec) + " " + std::to_string(info.stx_btime.tv_nsec);
}

std::string noted_identity(const std::string& directory) {
    std::string line;
    std::getline(std::ifstream(directory + "/state.origin"), line);
    return line;
}

}  // namespace

bool is_copied_state(const std::string& directory) {
    const std::string noted = noted_identity(directory);
    return !noted.empty() && noted != identity_of_state(directory);
}

bool has_had_store(const std::string& directory) {
    return access((directory + "/cluster/options.json").c_str(), F_OK) == 0 && access((directory + first_start_file).c_str(), F_OK) != 0;
}

void note_state_origin(const std::string& directory) {
    const std::string identity = identity_of_state(directory);
    if (identity == noted_identity(directory)) return;
    try {
        covey::util::replacement(directory + "/state.origin", {.mode = 0600, .single_writer = true}).write(identity + "\n").commit();
    } catch (const std::system_error&) {
        // The daemon works without it.
    }
}

}  // namespace peerd
