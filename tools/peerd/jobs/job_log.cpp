#include <peerd/jobs/job_log.hpp>

#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>

#include <covey/util/files.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <string_view>
#include <tuple>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

/// Each piece follows as "TIME PEER IS_ERROR BYTES\n" and its text.
constexpr std::string_view log_header = "covey-log 1\n";
constexpr std::size_t log_segment_bytes = std::size_t{1} << 20;
constexpr std::size_t log_segments_max = 64;
constexpr std::uintmax_t closed_log_bytes_max = log_segment_bytes * 15 / 2;  // seven whole segments, each a little over its size
constexpr std::size_t logged_jobs_max = 256;
constexpr std::size_t min_skipped_bytes = 4096;  // a seek discards the stream's buffer

/// Keeps one job from removing the folder of another that runs.
std::mutex log_folders_mutex;
std::multiset<std::string> open_log_folders;

std::string segment_path(const std::string& directory, std::uint64_t segment) { return directory + "/" + std::to_string(segment); }

/// A segment that is read-only is never trimmed. @{
void protect_segment(const std::string& path) { chmod(path.c_str(), S_IRUSR); }
bool is_protected_segment(const std::string& path) {
    struct stat info{};
    return stat(path.c_str(), &info) == 0 && (info.st_mode & S_IWUSR) == 0;
}
/// @}

std::uintmax_t size_of_segment(const std::string& path) {
    std::error_code missing;
    const std::uintmax_t bytes = std::filesystem::file_size(path, missing);
    return missing ? 0 : bytes;
}

std::string encode_piece(const log_piece& piece) {
    return std::to_string(piece.time_ms) + " " + std::to_string(piece.peer) + (piece.is_error ? " 1 " : " 0 ") +
           std::to_string(piece.text.size()) + "\n" + piece.text;
}

std::string encode_mark(log_mark mark, std::uint64_t number = 0, bool flag = false) {
    return encode_piece({static_cast<std::int64_t>(number), static_cast<std::uint32_t>(mark), flag, {}});
}

/// The folders of running jobs are touched, so that they are also among the newest when those jobs or the daemon start again.
void remove_oldest_logs(const std::string& root) {
    std::error_code ignored;
    std::size_t open = 0;
    std::vector<std::tuple<bool, std::filesystem::file_time_type, std::filesystem::path>> jobs;  // those without output first
    for (const auto& each : std::filesystem::directory_iterator(root, ignored)) {
        if (open_log_folders.contains(root + "/" + each.path().filename().string())) {
            utimensat(AT_FDCWD, each.path().c_str(), nullptr, 0);
            ++open;
            continue;
        }
        const std::vector<std::uint64_t> segments = log_segments(each.path());
        std::filesystem::file_time_type used = each.last_write_time(ignored);
        if (!segments.empty()) used = std::max(used, std::filesystem::last_write_time(segment_path(each.path(), segments.back()), ignored));
        jobs.emplace_back(!segments.empty(), used, each.path());
    }
    std::sort(jobs.begin(), jobs.end());
    const std::size_t room = logged_jobs_max - std::min(open, logged_jobs_max / 2);
    for (std::size_t i = 0; i + room < jobs.size(); ++i) std::filesystem::remove_all(std::get<2>(jobs[i]), ignored);
}

/// Stops at an incomplete piece, which is being written or was cut by a crash.
void read_log_segment(const std::string& path, log_page& page, std::optional<std::uint32_t> task) {
    std::ifstream file(path, std::ios::binary);
    std::string header;
    if (!std::getline(file, header) || file.eof()) return;
    if (header + "\n" != log_header && header.starts_with("covey-log "))
        throw_failure(failure_code::too_old, path + " needs a newer peerd");
    file.seekg(static_cast<std::streamoff>(std::max<std::uint64_t>(page.next.offset, log_header.size())));
    log_piece piece;
    std::size_t bytes = 0;
    const std::uintmax_t size = task ? size_of_segment(path) : 0;
    while (file >> piece.time_ms >> piece.peer >> piece.is_error >> bytes && file.get() == '\n' && bytes <= log_segment_bytes) {
        const bool may_be_of_daemon = piece.peer == 0 && piece.is_error;
        if (task && bytes != 0 && piece.peer != *task && !may_be_of_daemon) {
            const std::streamoff end = static_cast<std::streamoff>(file.tellg()) + static_cast<std::streamoff>(bytes);
            if (std::cmp_greater(end, size)) return;
            bytes < min_skipped_bytes ? file.ignore(static_cast<std::streamsize>(bytes)) : file.seekg(end);
            if (page.pieces.empty()) page.pieces.push_back({0, static_cast<std::uint32_t>(log_mark::filtered), false, {}});
            page.next.offset = static_cast<std::uint64_t>(end);
            continue;
        }
        piece.text.resize(bytes);
        if (!file.read(piece.text.data(), static_cast<std::streamsize>(bytes))) return;
        page.pieces.push_back(piece);
        page.next.offset = static_cast<std::uint64_t>(static_cast<std::streamoff>(file.tellg()));
    }
}

}  // namespace

std::vector<std::uint64_t> log_segments(const std::string& directory) {
    std::vector<std::uint64_t> numbers;
    std::error_code missing;
    for (const auto& each : std::filesystem::directory_iterator(directory, missing))
        numbers.push_back(std::strtoull(each.path().filename().c_str(), nullptr, 10));
    std::sort(numbers.begin(), numbers.end());
    return numbers;
}

void trim_log(const std::string& directory, std::size_t max_segments, std::uintmax_t max_bytes, std::size_t kept) {
    const std::vector<std::uint64_t> segments = log_segments(directory);
    std::size_t count = segments.size();
    std::uintmax_t bytes = 0;
    for (const std::uint64_t segment : segments) bytes += size_of_segment(segment_path(directory, segment));
    for (std::size_t i = kept; i + 1 < segments.size() && (count > max_segments || bytes > max_bytes); ++i) {
        const std::string path = segment_path(directory, segments[i]);
        if (is_protected_segment(path)) continue;
        bytes -= std::min(bytes, size_of_segment(path));
        --count;
        unlink(path.c_str());
    }
}

job_log_writer::job_log_writer(const std::string& root, const std::string& id, log_start start)
    : m_directory(root + "/" + id), m_start(start) {
    const std::lock_guard lock(log_folders_mutex);
    std::error_code ignored;
    std::filesystem::create_directories(m_directory, ignored);
    open_log_folders.insert(m_directory);
    remove_oldest_logs(root);
    for (const std::uint64_t segment : log_segments(m_directory)) {
        const std::string path = segment_path(m_directory, segment);
        if (segment < start.min_segment && (segment >= min_instance_segment || is_protected_segment(path))) unlink(path.c_str());
    }
}

job_log_writer::~job_log_writer() {
    const std::lock_guard lock(log_folders_mutex);
    open_log_folders.erase(open_log_folders.find(m_directory));
}

void job_log_writer::start_segment() {
    const std::lock_guard lock(log_folders_mutex);
    std::error_code ignored;
    std::filesystem::create_directories(m_directory, ignored);
    const std::size_t jobs = std::clamp<std::uint64_t>(m_start.tasks, 1, 128);
    trim_log(m_directory, std::max(log_segments_max, 8 * jobs) - 1, closed_log_bytes_max * jobs);
    const std::vector<std::uint64_t> segments = log_segments(m_directory);
    const std::uint64_t last = segments.empty() ? 0 : segments.back();
    const bool is_first = segments.empty() || last < m_start.min_segment;
    m_segment = std::max(last + 1, m_start.min_segment);
    const std::string path = segment_path(m_directory, m_segment);
    m_file = covey::detail::descriptor(open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (is_first) protect_segment(path);
    m_bytes = 0;
    m_top = log_header;
    if (!is_first) m_top += encode_mark(log_mark::follows, size_of_segment(segment_path(m_directory, last)));
}

/// Returns the marks that let a reader continue here after a gap.
std::string job_log_writer::describe_state() const {
    std::string marks;
    if (m_start.token != 0 && !m_is_finished)
        marks += encode_mark(m_has_begun ? log_mark::continued : log_mark::start, m_start.token, m_start.has_main);
    if (m_has_lost) marks += encode_mark(log_mark::lost);
    for (const auto& [peer, is_error] : m_open_lines) marks += encode_mark(log_mark::open_line, peer, is_error);
    return marks;
}

void job_log_writer::write(const std::string& bytes) {
    if (!m_file || m_bytes >= log_segment_bytes) start_segment();
    const std::string all = (m_bytes == 0 || m_has_lost ? m_top + describe_state() : "") + bytes;
    m_first_unsynced = m_first_unsynced.value_or(m_segment);
    m_has_lost = !has_room_for_log(m_directory, all.size()) ||
                 !covey::util::write_all(m_file.get(), covey::as_bytes_view(all), static_cast<std::int64_t>(m_bytes));
    if (!m_has_lost) {
        m_bytes += all.size();
        m_top.clear();
        m_has_begun = true;
    } else if (ftruncate(m_file.get(), static_cast<off_t>(m_bytes)) != 0) {
        m_file.reset();
    }
}

void job_log_writer::append(const log_piece& piece) {
    if (piece.text.empty()) return;
    write(encode_piece(piece));
    if (piece.text.back() == '\n') {
        m_open_lines.erase({piece.peer, piece.is_error});
    } else {
        m_open_lines.emplace(piece.peer, piece.is_error);
    }
}

void job_log_writer::begin_task(std::uint32_t task) { write(encode_mark(log_mark::task_output, task)); }

void job_log_writer::end_lines(std::uint32_t peer, std::int64_t time_ms) {
    for (const bool is_error : {false, true}) {
        if (!m_open_lines.contains({peer, is_error})) continue;
        write(encode_mark(log_mark::added_newline) + encode_piece({time_ms, peer, is_error, "\n"}));
        m_open_lines.erase({peer, is_error});
    }
}

/// Of the seven whole segments that a log has for each task, three can be protected.
bool job_log_writer::is_far_ahead_of(std::uint64_t segment) const noexcept {
    return m_segment >= std::max(segment, m_start.min_segment) + 3 * std::clamp<std::uint64_t>(m_start.tasks, 1, 128);
}

void job_log_writer::finish(bool has_failed) {
    if (m_segment == 0 || m_is_finished) return;
    write(encode_mark(log_mark::end));
    m_is_finished = true;
    if (!has_failed) return;
    const std::lock_guard lock(log_folders_mutex);
    const auto is_protected = [this](std::uint64_t segment) { return is_protected_segment(segment_path(m_directory, segment)); };
    const std::vector<std::uint64_t> segments = log_segments(m_directory);
    if (std::count_if(segments.begin(), segments.end(), is_protected) > 1) return;  // more than the first segment
    protect_segment(segment_path(m_directory, m_segment - 1));                      // the error may begin there
    protect_segment(segment_path(m_directory, m_segment));
}

std::optional<std::uint64_t> job_log_writer::sync() {
    if (!m_first_unsynced) return std::nullopt;
    // Nothing can be done about a failure, and the copy on another daemon may still succeed.
    for (const std::uint64_t segment : log_segments(m_directory)) {
        if (segment >= *m_first_unsynced) static_cast<void>(covey::util::sync_path(segment_path(m_directory, segment)));
    }
    for (const char* const folder : {"", "/..", "/../.."}) static_cast<void>(covey::util::sync_path(m_directory + folder));
    return std::exchange(m_first_unsynced, std::nullopt);
}

log_page read_job_log(const std::string& root, const std::string& id, log_cursor from, std::optional<std::uint32_t> task) {
    const std::string directory = root + "/" + id;
    log_page page{{}, from};
    if (from.segment == 0) page.next = access(directory.c_str(), F_OK) == 0 ? log_cursor{} : no_log_cursor;
    for (const std::uint64_t segment : log_segments(directory)) {
        if (segment < page.next.segment) continue;
        if (segment > page.next.segment) page.next = {segment, 0};
        read_log_segment(directory + "/" + std::to_string(segment), page, task);
        if (!page.pieces.empty()) break;
    }
    return page;
}

}  // namespace peerd
