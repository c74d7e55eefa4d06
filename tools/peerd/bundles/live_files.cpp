#include <peerd/bundles/live_files.hpp>

#include <peerd/bundles/named_files.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <map>

#include <sys/stat.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

/// A process may end at any time, or be another user's.
std::vector<fs::path> visible_entries(const fs::path& folder) {
    std::vector<fs::path> found;
    std::error_code failure;
    for (fs::directory_iterator at(folder, failure), end; !failure && at != end; at.increment(failure)) found.push_back(at->path());
    return found;
}

/// Returns their links in /proc, by the file's name. It follows none, because an unrelated network disk may hang.
std::multimap<std::string, fs::path> writing_descriptors() {
    std::multimap<std::string, fs::path> found;
    for (const fs::path& process : visible_entries("/proc")) {
        if (process.filename().string().find_first_not_of("0123456789") != std::string::npos) continue;
        for (const fs::path& link : visible_entries(process / "fd")) {
            struct stat info{};
            if (lstat(link.c_str(), &info) != 0 || (info.st_mode & S_IWUSR) == 0) continue;
            std::error_code closed;
            if (const fs::path file = fs::read_symlink(link, closed); file.is_absolute()) found.emplace(file.filename().string(), link);
        }
    }
    return found;
}

/// Returns the log of SQLite or DuckDB that has changes for the file, or an empty text.
std::string pending_log_of(const std::string& file) {
    for (const std::string suffix : {"-wal", "-journal", ".wal"}) {
        std::string log = file + suffix;
        struct stat info{};
        if (stat(log.c_str(), &info) != 0 || !S_ISREG(info.st_mode) || info.st_size == 0) continue;
        if (suffix != "-journal" || std::ifstream(log).get() != 0) return log;  // a finished journal may stay, with zeros as its header
    }
    return {};
}

}  // namespace

void warn_of_live_files(const std::set<std::string>& paths) {
    if (paths.empty()) return;
    const std::multimap<std::string, fs::path> writers = writing_descriptors();
    std::vector<std::string> written, logs;
    for (const std::string& path : paths) {
        std::error_code gone;
        const fs::path file = fs::is_symlink(path, gone) ? fs::canonical(path, gone) : fs::path(path);
        const auto is_it = [&](const fs::path& link) { return fs::equivalent(link, file, gone); };
        const auto [first, last] = writers.equal_range(file.filename().string());
        const bool is_open = std::any_of(first, last, [&](const auto& each) { return is_it(each.second); });
        if (is_open && !is_it("/proc/self/fd/1") && !is_it("/proc/self/fd/2")) written.push_back(fs::path(path).lexically_normal());
        if (const fs::path log = pending_log_of(file); !log.empty()) logs.push_back(log.lexically_normal());
    }
    if (!written.empty()) {
        std::fprintf(stderr, "peerd: warning: a process has %s open for writing, so what is sent may be incomplete; let it finish first\n",
                     list_of_names(written).c_str());
    }
    if (!logs.empty()) {
        std::fprintf(
            stderr,
            "peerd: warning: a database that is sent has changes in %s, which its copy may lack; close it first, or send a backup\n",
            list_of_names(logs).c_str());
    }
}

}  // namespace peerd
