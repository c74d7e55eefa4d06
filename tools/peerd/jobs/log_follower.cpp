#include <peerd/jobs/log_follower.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/kept_logs.hpp>
#include <peerd/jobs/task_set.hpp>

#include <algorithm>
#include <csignal>
#include <cstdio>

#include <unistd.h>

namespace peerd {

namespace {

constexpr covey::duration log_page_deadline = std::chrono::seconds(15);

std::size_t count_lines(const log_piece& piece) { return static_cast<std::size_t>(std::ranges::count(piece.text, '\n')); }

}  // namespace

log_follower::log_follower(bool json, log_options options) : m_printer(json), m_options(std::move(options)) {
    const bool wants_lines = json || m_options.tail || m_options.has_timestamps || m_options.reader || isatty(STDOUT_FILENO) != 0;
    m_passes_bytes = m_options.is_exact || !wants_lines;
}

log_follower::source& log_follower::source_of(daemon_id id) {
    const auto [found, is_new] = m_sources.try_emplace(id, source{log_lines(m_min_segment, m_passes_bytes)});
    if (is_new) found->second.bytes_left = m_max_poll_bytes;
    return found->second;
}

void log_follower::queue(source& from, std::vector<log_piece> pieces) const {
    for (log_piece& piece : pieces) {
        const bool is_of_daemon = piece.peer == 0 && piece.is_error && piece.text.starts_with("peerd: ");
        if (is_of_daemon || m_options.task.value_or(piece.peer) == piece.peer) from.ready.push_back(std::move(piece));
    }
}

void log_follower::take(source& from, const log_page& page) {
    std::size_t bytes = 1;
    for (const log_piece& piece : page.pieces) bytes += piece.text.size();
    from.bytes_left -= std::min(bytes, from.bytes_left);
    m_polled_bytes += bytes;
    from.cursor = page.next;
    queue(from, from.lines.add(page));
    std::set<std::uint64_t> starts = from.lines.take_starts();
    const std::vector<std::uint32_t> tasks = from.lines.take_tasks();
    if (m_options.tail) return;
    m_starts.merge(starts);
    for (const std::uint32_t each : tasks) {
        if (m_options.task.value_or(each) != each) continue;
        m_tasks.add(each, each);
        ++m_task_runs;
    }
}

void log_follower::read_own(observer& looking, const covey::member& daemon, bool is_last) {
    source& from = source_of(daemon_id_of(daemon));
    from.is_in_mesh = true;
    if (!is_last && from.failed_peer == daemon.id() && steady_ms() < from.retry_at) return;
    try {
        while (from.has_more && from.needs_page()) {
            const log_page page =
                ask_daemon(looking, daemon.id(), log_page_deadline, follow_job_log, m_id, from.cursor, m_options.task, m_options.hold);
            from.has_failed = false;
            from.has_more = !page.pieces.empty();
            take(from, page);
        }
    } catch (const std::exception& e) {
        if (from.failed_peer != daemon.id())
            std::fprintf(stderr, "peerd: no output from %s: %s\n", daemon.name().c_str(), words_of(e).c_str());
        from.has_more = false;
        from.has_failed = true;
        from.failed_peer = daemon.id();
        from.retry_at = steady_ms() + std::chrono::seconds(10);
    }
}

/// Continues the logs of other daemons, from the copies that this one keeps.
void log_follower::read_kept(observer& looking, const covey::member& keeper) {
    constexpr log_cursor beyond_all{UINT64_MAX, 0};
    const source& itself = source_of(daemon_id_of(keeper));
    if (keeper.label(worker_label) || (itself.failed_peer == keeper.id() && steady_ms() < itself.retry_at)) return;
    try {
        for (;;) {
            std::map<daemon_id, log_cursor> cursors;
            for (const auto& [id, from] : m_sources) {
                // Without a cursor, the keeper also reports a copy that is empty.
                const bool is_unknown = from.is_out_of_reach() && from.cursor.segment == 0;
                if (!is_unknown) cursors[id] = from.needs_page() ? from.cursor : beyond_all;
            }
            const std::map<daemon_id, log_page> pages = ask_daemon(looking, keeper.id(), log_page_deadline, tell_kept_logs, m_id, cursors);
            if (pages.empty()) break;
            for (const auto& [id, page] : pages) {
                source& from = source_of(id);
                take(from, page);
                from.has_copy = true;
                from.has_more = !from.has_failed;  // its daemon has what a copy may lack
            }
        }
    } catch (const std::exception&) {
        // Its failure is reported with its own log.
    }
}

void log_follower::poll(observer& looking, const job_record& job, const std::vector<covey::member>& daemons, bool is_last) {
    const array_settings& array = job.spec.settings.array;
    m_id = job.spec.id;
    if (task_set::parse(array.tasks.value_or("")).take(1).text() == "0") m_printer.number_all();
    m_passes_bytes = m_passes_bytes && max_peers_of(job.spec) == 1 && !is_array(job.spec) && !is_replica_id(m_id);
    m_min_segment = job.spec.settings.history.first_log_segment();
    // A job may write faster than this reads, so a poll ends after twice as much as a daemon keeps.
    m_max_poll_bytes = job.has_ended() ? SIZE_MAX : std::clamp<std::size_t>(array.total.value_or(1), 1, 128) << 24;
    m_polled_bytes = 0;
    for (auto& [id, from] : m_sources) {
        from.bytes_left = m_max_poll_bytes;
        from.has_more = true;
        from.is_drained = false;
    }
    const auto needs_page = [](const auto& each) { return each.second.needs_page(); };
    const auto is_open = [](const auto& each) { return !each.second.is_drained; };
    for (bool is_first = true; is_first || (std::ranges::any_of(m_sources, is_open) && (is_last || !is_given_up())); is_first = false) {
        for (const covey::member& each : daemons) read_own(looking, each, is_last);
        for (const covey::member& each : daemons) {
            if (is_first || std::ranges::any_of(m_sources, needs_page)) read_kept(looking, each);
        }
        for (auto& [id, from] : m_sources) {
            if (from.ready.empty() && !std::exchange(from.is_drained, true) && is_last) queue(from, from.lines.finish(job.has_ended()));
        }
        print_ready();
    }
    if (m_options.tail) m_earlier_daemons = daemons_used_by(job);
    print_tail();
    for (const auto& [id, from] : m_sources) {
        if (m_options.reader || m_options.has_timestamps || m_options.task || from.lines.token() != job.token) continue;
        for (const auto& [stream, start] : from.lines.unfinished())
            m_printer.preview(stream.first, stream.second, start, max_peers_of(job.spec) == 1);
    }
}

/// Stops when a source that may have an earlier piece needs its next page.
void log_follower::print_ready() {
    for (;;) {
        source* first = nullptr;
        for (auto& [id, from] : m_sources) {
            if (from.ready.empty() && !from.is_drained) return;
            if (!from.ready.empty() && (first == nullptr || from.ready.front().time_ms < first->ready.front().time_ms)) first = &from;
        }
        if (first == nullptr) return;
        m_options.tail ? keep_for_tail(std::move(first->ready.front())) : print(first->ready.front());
        first->ready.pop_front();
    }
}

void log_follower::keep_for_tail(log_piece piece) {
    m_tail_lines += count_lines(m_tail.emplace_back(std::move(piece)));
    for (; !m_tail.empty() && m_tail_lines - count_lines(m_tail.front()) >= *m_options.tail; m_tail.pop_front())
        m_tail_lines -= count_lines(m_tail.front());
}

void log_follower::print_tail() {
    const std::size_t wanted = std::exchange(m_options.tail, std::nullopt).value_or(0);
    if (m_tail.empty()) return;
    std::string& first = m_tail.front().text;
    std::size_t at = 0;
    for (; m_tail_lines > wanted; --m_tail_lines) at = first.find('\n', at) + 1;
    first.erase(0, at);
    for (const log_piece& each : std::exchange(m_tail, {})) print(each);
}

void log_follower::print(const log_piece& piece) {
    if (m_options.reader) return m_options.reader(piece.text);
    const bool is_exact = m_passes_bytes && piece.peer == 0 && !piece.is_error;
    m_has_binary_lines = m_has_binary_lines || (!piece.is_error && !is_exact && piece.text.contains('\0'));
    if (is_exact) {
        m_printer.print_bytes(piece.text);
        if (m_printer.has_lost_reader()) kill(getpid(), SIGPIPE);  // this thread has blocked its own
        return;
    }
    if (!m_options.has_timestamps) return m_printer.print(piece.peer, piece.is_error, piece.text);
    for (std::size_t at = 0, end = 0; at != piece.text.size(); at = end + 1) {
        end = piece.text.find('\n', at);
        m_printer.print_timed(piece.peer, piece.is_error, piece.text.substr(at, end - at), timestamp_text(piece.time_ms));
    }
}

bool log_follower::has_repeated(const job_record& job) const {
    if (is_replica_id(job.spec.id) || m_options.reader || m_options.accepts_all_starts) return false;
    return m_task_runs != m_tasks.size() || m_starts.size() > m_starts.count(job.token);
}

void log_follower::finish(const job_record& job) {
    m_printer.finish();
    if (has_repeated(job) && (job.phase != job_phase::succeeded || isatty(STDOUT_FILENO) != 0))
        std::fprintf(stderr, "peerd: warning: job %s, or a task of it, started more than once; this is the output of all starts\n",
                     job.spec.id.c_str());
    if (m_printer.has_failed())
        throw_failure(failure_code::failed, "the output of job " + job.spec.id + " could not be written to standard output");
    std::map<std::string, std::string> absent = daemons_used_by(job);
    for (const auto& [daemon, from] : m_sources) {
        // A copy is made when a start ends, so it lacks one that was lost with its daemon.
        const bool has_last_start = std::ranges::contains(job.shares, daemon, &job_share::daemon);
        const bool may_lack_start = has_last_start ? from.lines.token() != job.token : job.requeues != 0;
        auto name = absent.extract(std::to_string(daemon));
        if (name && !from.is_in_mesh && from.lines.token() != 0 && may_lack_start)
            std::fprintf(stderr, "peerd: output from %s may be missing: that daemon is down\n", printable(name.mapped()).c_str());
    }
    for (const auto& [daemon, name] : absent)
        std::fprintf(stderr, "peerd: no output from %s: the job ran there, but that daemon is down, or was replaced\n",
                     printable(name).c_str());
}

/// A start that was lost is repeated with its output, so such a gap counts only if the output must be exact.
void log_follower::require_whole(const job_record& job) const {
    const std::string name = "the output of job " + job.spec.id;
    const auto fail = [&](const std::string& cause) {
        const char* const although = job.phase == job_phase::succeeded ? ", although it has succeeded" : "";
        throw_failure(failure_code::failed, name + " is incomplete" + although + ": " + cause, "write results to files");
    };
    const auto main = job.shares.empty() ? m_sources.end() : m_sources.find(job.shares[0].daemon);
    const bool has_no_log = main != m_sources.end() && !main->second.has_failed && main->second.cursor == no_log_cursor;
    if (job.has_ended() && has_no_log && job.phase != job_phase::stopped)
        fail("daemon " + printable(job.shares[0].name) + " keeps the logs of only its last 256 jobs");
    if (m_is_partial || is_replica_id(job.spec.id)) return;
    for (const auto& [id, from] : m_sources) {
        if (from.lines.was_trimmed() || (m_options.is_exact && from.lines.gap() != nullptr)) fail(from.lines.gap());
        if (from.lines.was_dropped()) fail("a daemon could not write to its disk");
    }
    const bool was_split = std::ranges::any_of(m_sources, [](const auto& each) { return each.second.lines.has_split_output(); });
    if ((was_split || m_has_binary_lines) && isatty(STDOUT_FILENO) == 0) {
        const char* const change = was_split ? " has a line above 1 MiB, which was split" : " is binary, and was printed as lines";
        throw_failure(failure_code::failed, name + change,
                      "write results to files; only a job of one process passes its output on unchanged");
    }
    if (job.phase != job_phase::succeeded) return;
    if (has_repeated(job) && isatty(STDOUT_FILENO) == 0)
        throw_failure(failure_code::failed, name + " also has that of an earlier start, although the job has succeeded",
                      "write results to files, or accept it with --all-starts");
    std::map<std::string, std::string> writers = is_array(job.spec) ? daemons_used_by(job) : std::map<std::string, std::string>();
    for (const job_share& each : job.shares) {
        if (has_ranks(job.spec)) writers[std::to_string(each.daemon)] = each.name;
    }
    for (const auto& [id, from] : m_sources) {
        if (!from.is_out_of_reach() || from.lines.token() != 0) writers.erase(std::to_string(id));
    }
    std::erase_if(writers, [this](const auto& each) { return m_earlier_daemons.contains(each.first); });
    if (!writers.empty()) fail("daemon " + printable(writers.begin()->second) + " is down or was replaced, and no other has a copy");
    if (job.shares.empty() || is_array(job.spec)) return;
    const auto is_of_last_start = [&job](const log_lines& lines) { return lines.token() == job.token || lines.token() == 0; };
    if (main != m_sources.end() && main->second.lines.lacks_end() && is_of_last_start(main->second.lines))
        fail("its daemon was lost, or could not write to its disk");
    if (!m_options.is_exact && main != m_sources.end() && !main->second.is_out_of_reach()) return;
    const bool is_read =
        main != m_sources.end() && (main->second.lines.token() == job.token || (main->second.is_in_mesh && !main->second.has_failed));
    if (!is_read) fail("its daemon does not answer");
}

}  // namespace peerd
