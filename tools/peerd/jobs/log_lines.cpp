#include <peerd/jobs/log_lines.hpp>

#include <peerd/launch/output.hpp>

#include <algorithm>
#include <string_view>

namespace peerd {

namespace {

constexpr std::size_t max_unfinished_line_bytes = std::size_t{1} << 20;
/// How far a daemon's clock may be behind that of the daemon which took the job.
constexpr std::int64_t max_log_clock_skew_ms = 3'600'000;

constexpr const char* trimmed_cause = "a daemon keeps only the start, the first failure and the last 8 MiB of a log";
constexpr const char* unwritten_cause = "the daemon was lost, or could not write to its disk";

bool is_log_mark(const log_piece& piece, log_mark mark) { return piece.text.empty() && piece.peer == static_cast<std::uint32_t>(mark); }

}  // namespace

bool log_lines::is_of_earlier_job(const log_page& page) const {
    if (page.next.segment >= m_min_segment) return false;
    if (page.next.segment >= min_instance_segment) return true;
    const auto is_recent = [this](const log_piece& piece) {
        return !piece.text.empty() && piece.time_ms >= static_cast<std::int64_t>(m_min_segment) - max_log_clock_skew_ms;
    };
    return std::none_of(page.pieces.begin(), page.pieces.end(), is_recent);
}

std::vector<log_piece> log_lines::add(const log_page& page) {
    if (is_of_earlier_job(page)) return {};
    m_ends_unwritten = page.next.segment != 0 && page.next.offset == 0;
    if (page.pieces.empty()) return {};
    const std::uint64_t segment = page.next.segment;
    // A gap before any output gets the time of what follows it.
    const auto first_text = std::find_if(page.pieces.begin(), page.pieces.end(), [](const log_piece& each) { return !each.text.empty(); });
    if (first_text != page.pieces.end() && m_time_ms == 0) m_time_ms = first_text->time_ms;
    // In a stored log without marks, only a missing segment shows a gap.
    const bool is_unmarked = segment < min_instance_segment && !is_log_mark(page.pieces.front(), log_mark::follows);
    if (is_unmarked && segment > m_position.segment + 1) note_gap(trimmed_cause);
    for (const log_piece& piece : page.pieces) {
        if (piece.text.empty()) {
            add_mark(piece, segment);
        } else {
            add_text(piece);
        }
    }
    m_position = page.next;
    return std::exchange(m_ready, {});
}

void log_lines::add_mark(const log_piece& mark, std::uint64_t segment) {
    const auto number = static_cast<std::uint64_t>(mark.time_ms);
    switch (static_cast<log_mark>(mark.peer)) {
        case log_mark::start:
            end_lines();
            end_exact_line();
            if (m_is_running) note_gap(unwritten_cause);
            m_cut.clear();
            [[fallthrough]];
        case log_mark::continued:
            m_token = number;
            m_has_main = mark.is_error;
            m_is_running = true;
            break;
        case log_mark::end: m_is_running = false; break;
        case log_mark::follows:
            if (m_position != log_cursor{segment - 1, number}) note_gap(number == 0 ? unwritten_cause : trimmed_cause);
            break;
        case log_mark::lost:
            m_was_dropped = true;
            note_gap(unwritten_cause);
            break;
        case log_mark::open_line:
            if (m_is_after_gap) m_cut.emplace(static_cast<std::uint32_t>(number), mark.is_error);
            break;
        case log_mark::added_newline: m_is_next_added = true; break;
        case log_mark::task_output: m_tasks.push_back(static_cast<std::uint32_t>(number)); break;
        case log_mark::filtered: break;
    }
}

void log_lines::add_text(const log_piece& piece) {
    m_time_ms = std::max(m_time_ms, piece.time_ms);  // the daemon's clock may step back
    m_is_after_gap = false;
    const stream from{piece.peer, piece.is_error};
    if (!piece.is_error && m_token != 0) m_starts.insert(m_token);
    const bool is_added = std::exchange(m_is_next_added, false);
    std::string_view text = piece.text;
    if (m_cut.contains(from)) {
        const std::size_t end = text.find('\n');
        if (end == text.npos) return;
        text.remove_prefix(end + 1);
        m_cut.erase(from);
    }
    if (m_is_exact && from == stream{0, false}) {
        if (is_added || text.empty()) return;
        m_has_open_line = !text.ends_with('\n');
        return m_ready.push_back({m_time_ms, 0, false, std::string(text)});
    }
    std::string& part = m_parts[from];
    const std::size_t whole = text.rfind('\n') + 1;
    if (whole != 0) m_ready.push_back({m_time_ms, piece.peer, piece.is_error, std::exchange(part, {}).append(text.substr(0, whole))});
    part.append(text.substr(whole));
    if (part.size() <= max_unfinished_line_bytes) return;
    const std::size_t length = character_start(part, max_unfinished_line_bytes);
    m_ready.push_back({m_time_ms, piece.peer, piece.is_error, part.substr(0, length) + "\n"});
    m_ready.push_back({m_time_ms, 0, true, "peerd: a line above 1 MiB was split here\n"});
    m_has_split_output = m_has_split_output || !piece.is_error;
    part.erase(0, length);
}

void log_lines::end_lines() {
    for (const auto& [from, part] : std::exchange(m_parts, {})) {
        if (!part.empty()) m_ready.push_back({m_time_ms, from.first, from.second, part + "\n"});
    }
}

/// What follows another start or a gap must not continue the last line.
void log_lines::end_exact_line() {
    if (std::exchange(m_has_open_line, false)) m_ready.push_back({m_time_ms, 0, false, "\n"});
}

/// Lines that the gap has cut are dropped, because a part of a line can look like a whole one.
void log_lines::note_gap(const char* cause) {
    end_exact_line();
    m_gap = cause;
    m_was_trimmed = m_was_trimmed || std::string_view(cause) == trimmed_cause;
    m_is_next_added = false;
    m_parts.clear();
    m_cut.clear();
    if (!std::exchange(m_is_after_gap, true))
        m_ready.push_back({m_time_ms, 0, true, std::string("peerd: output may be missing here: ") + cause + "\n"});
}

std::vector<log_piece> log_lines::finish(bool has_job_ended) {
    end_lines();
    if (has_job_ended && lacks_end()) note_gap(unwritten_cause);
    return std::exchange(m_ready, {});
}

}  // namespace peerd
