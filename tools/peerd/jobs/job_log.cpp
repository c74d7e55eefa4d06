#include <peerd/jobs/job_log.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <stdexcept>
#include <string_view>
#include <tuple>

#include <fcntl.h>
#include <unistd.h>

namespace peerd {

namespace {

/// Each piece follows as "TIME PEER IS_ERROR BYTES\n" and its text.
constexpr std::string_view log_header = "covey-log 1\n";
constexpr std::size_t log_segment_bytes = std::size_t{1} << 20;
constexpr std::size_t log_segments_max = 8;
constexpr std::size_t logged_jobs_max = 256;

/// Keeps one job from removing the empty folder in which another starts its first segment.
std::mutex log_folders_mutex;

std::vector<std::uint64_t> log_segments(const std::string& directory) {
    std::vector<std::uint64_t> numbers;
    std::error_code missing;
    for (const auto& each : std::filesystem::directory_iterator(directory, missing))
        numbers.push_back(std::strtoull(each.path().filename().c_str(), nullptr, 10));
    std::sort(numbers.begin(), numbers.end());
    return numbers;
}

/// Stops at an incomplete piece, which is being written or was cut by a crash.
void read_log_segment(const std::string& path, log_page& page) {
    std::ifstream file(path, std::ios::binary);
    std::string header;
    if (!std::getline(file, header) || file.eof()) return;
    if (header + "\n" != log_header && header.starts_with("covey-log ")) throw std::runtime_error(path + " needs a newer peerd");
    file.seekg(static_cast<std::streamoff>(std::max<std::uint64_t>(page.next.offset, log_header.size())));
    log_piece piece;
    std::size_t bytes = 0;
    while (file >> piece.time_ms >> piece.peer >> piece.is_error >> bytes && file.get() == '\n' && bytes <= log_segment_bytes) {
        piece.text.resize(bytes);
        if (!file.read(piece.text.data(), static_cast<std::streamsize>(bytes))) return;
        page.pieces.push_back(piece);
        page.next.offset = static_cast<std::uint64_t>(static_cast<std::streamoff>(file.tellg()));
    }
}

}  // namespace

job_log_writer::job_log_writer(const std::string& root, const std::string& id) : m_directory(root + "/" + id) {
    const std::lock_guard lock(log_folders_mutex);
    std::error_code ignored;
    std::vector<std::tuple<bool, std::filesystem::file_time_type, std::filesystem::path>> jobs;  // those without output first
    for (const auto& each : std::filesystem::directory_iterator(root, ignored)) {
        const std::vector<std::uint64_t> segments = log_segments(each.path());
        const std::filesystem::path newest = segments.empty() ? each.path() : each.path() / std::to_string(segments.back());
        jobs.emplace_back(!segments.empty(), std::filesystem::last_write_time(newest, ignored), each.path());
    }
    std::sort(jobs.begin(), jobs.end());
    for (std::size_t i = 0; i + logged_jobs_max <= jobs.size(); ++i) std::filesystem::remove_all(std::get<2>(jobs[i]), ignored);
    std::filesystem::create_directories(m_directory, ignored);
}

void job_log_writer::start_segment() {
    const std::lock_guard lock(log_folders_mutex);
    std::error_code ignored;
    std::filesystem::create_directories(m_directory, ignored);
    const std::vector<std::uint64_t> segments = log_segments(m_directory);
    for (std::size_t i = 0; i + log_segments_max <= segments.size(); ++i)
        std::filesystem::remove(m_directory + "/" + std::to_string(segments[i]), ignored);
    const std::string path = m_directory + "/" + std::to_string(segments.empty() ? 1 : segments.back() + 1);
    m_file = covey::detail::descriptor(open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    m_bytes = 0;
}

void job_log_writer::append(const log_piece& piece) {
    if (!m_file || m_bytes >= log_segment_bytes) start_segment();
    const std::string bytes = std::string(m_bytes == 0 ? log_header : "") + std::to_string(piece.time_ms) + " " +
                              std::to_string(piece.peer) + (piece.is_error ? " 1 " : " 0 ") + std::to_string(piece.text.size()) + "\n" +
                              piece.text;
    if (pwrite(m_file.get(), bytes.data(), bytes.size(), static_cast<off_t>(m_bytes)) == static_cast<ssize_t>(bytes.size())) {
        m_bytes += bytes.size();
    } else if (ftruncate(m_file.get(), static_cast<off_t>(m_bytes)) != 0) {
        m_file.reset();
    }
}

log_page read_job_log(const std::string& root, const std::string& id, log_cursor from) {
    const std::string directory = root + "/" + id;
    log_page page{{}, from};
    for (const std::uint64_t segment : log_segments(directory)) {
        if (segment < page.next.segment) continue;
        if (segment > page.next.segment) page.next = {segment, 0};
        read_log_segment(directory + "/" + std::to_string(segment), page);
        if (!page.pieces.empty()) break;
    }
    return page;
}

}  // namespace peerd
