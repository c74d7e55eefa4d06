#include <peerd/apps/access_files.hpp>

#include <cstdio>
#include <cstdlib>
#include <fstream>
#include <utility>

namespace peerd {

namespace {

constexpr std::size_t max_access_file_bytes = std::size_t{16} << 20;
constexpr std::streamoff shown_access_bytes = 64 << 10;

}  // namespace

bool access_files::has_room(const std::string& app) const {
    const std::lock_guard lock(m_mutex);
    const auto found = m_unwritten.find(app);
    return found == m_unwritten.end() || found->second.size() < max_access_file_bytes / 2;
}

void access_files::add(const std::string& app, const std::string& lines) {
    const std::lock_guard lock(m_mutex);
    if (!lines.empty()) m_unwritten[app] += lines;
}

void access_files::remove(const std::string& app) {
    const std::lock_guard lock(m_mutex);
    m_unwritten.erase(app);
    m_removed.insert(app);
}

bool access_files::has_changes() const {
    const std::lock_guard lock(m_mutex);
    return !m_unwritten.empty() || !m_removed.empty();
}

bool access_files::append(const std::string& app, const std::string& lines) const {
    std::error_code ignored;  // the write fails then
    if (std::filesystem::create_directory(m_folder, ignored))
        std::filesystem::permissions(m_folder, std::filesystem::perms::owner_all, ignored);
    const std::uintmax_t size = std::filesystem::file_size(file_of(app), ignored);
    if (!ignored && size + lines.size() > max_access_file_bytes) std::filesystem::rename(file_of(app), file_of(app, ".1"), ignored);
    std::ofstream file(file_of(app), std::ios::app | std::ios::binary);
    return static_cast<bool>(file << lines << std::flush);
}

void access_files::flush() {
    const std::lock_guard alone(m_flushing);
    std::unique_lock lock(m_mutex);
    const std::map<std::string, std::string> unwritten = std::exchange(m_unwritten, {});
    const std::set<std::string> removed = std::exchange(m_removed, {});
    lock.unlock();
    std::error_code missing;
    for (const std::string& app : removed) {
        for (const char* const suffix : {"", ".1"}) std::filesystem::remove(file_of(app, suffix), missing);
    }
    for (const auto& [app, lines] : unwritten) {
        const bool had_failed = std::exchange(m_has_failed, !append(app, lines));
        if (m_has_failed && !had_failed) std::fprintf(stderr, "app %s: cannot write %s\n", app.c_str(), file_of(app).c_str());
    }
}

std::vector<log_piece> access_files::read_end(const std::string& app) const {
    std::vector<log_piece> pieces;
    std::ifstream file(file_of(app), std::ios::binary | std::ios::ate);
    const std::streamoff start = std::max<std::streamoff>(0, std::streamoff(file.tellg()) - shown_access_bytes);
    file.seekg(start);
    std::string line;
    if (start != 0) std::getline(file, line);
    while (std::getline(file, line) && !file.eof())
        pieces.push_back({std::strtoll(line.c_str() + (line.find(':') + 1), nullptr, 10), 0, false, line + "\n"});
    return pieces;
}

}  // namespace peerd
