#include <peerd/jobs/job_client.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/log_printer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/kept_logs.hpp>
#include <peerd/jobs/log_lines.hpp>

#include <algorithm>
#include <cstdio>
#include <ctime>
#include <thread>

#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto reconnect_timeout = 10min;

/// Reads the logs that the daemons have of one job, each from where it last stopped.
class log_follower {
public:
    log_follower(bool json, log_options options) : m_printer(json), m_options(std::move(options)) {}

    bool is_given_up() const noexcept { return m_options.gives_up != nullptr && *m_options.gives_up; }
    /// Prints what is new, ordered by time. A daemon that does not answer is reported once, and asked again later or at the last poll.
    void poll(observer& looking, const job_record& job, const std::vector<covey::member>& daemons, bool is_last) {
        m_id = job.spec.id;
        if (task_set::parse(job.spec.settings.array.tasks.value_or("")).take(1).text() == "0") m_printer.number_all();
        m_min_segment = job.spec.settings.history.first_log_segment();
        for (const covey::member& m : daemons) poll_own(looking, m, is_last);
        for (const covey::member& m : daemons) poll_kept(looking, m);
        if (is_last) {
            for (auto& [id, from] : m_sources) collect(from.lines.finish(job.has_ended()));
        }
        print_collected();
        for (const auto& [id, from] : m_sources) {
            if (m_options.reader || m_options.has_timestamps || m_options.task || from.lines.token() != job.token) continue;
            for (const auto& [stream, start] : from.lines.unfinished())
                m_printer.preview(stream.first, stream.second, start, max_peers_of(job.spec) == 1);
        }
    }
    /// Names the daemons that have run the job, but were not in the mesh to be asked.
    void finish(const job_record& job) {
        m_printer.finish();
        std::map<std::string, std::string> absent = daemons_used_by(job);
        for (const auto& [daemon, from] : m_sources) {
            // A copy is made when a start ends, so it lacks one that was lost with its daemon.
            const auto is_there = [id = daemon](const job_share& share) { return share.daemon == id; };
            const bool has_last_start = std::any_of(job.shares.begin(), job.shares.end(), is_there);
            const bool may_lack_start = has_last_start ? from.lines.token() != job.token : job.requeues != 0;
            auto name = absent.extract(std::to_string(daemon));
            if (name && !from.is_in_mesh && from.lines.token() != 0 && may_lack_start)
                std::fprintf(stderr, "peerd: output from %s may be missing: that daemon is down\n", printable(name.mapped()).c_str());
        }
        for (const auto& [daemon, name] : absent)
            std::fprintf(stderr, "peerd: no output from %s: the job ran there, but that daemon is down, or was replaced\n",
                         printable(name).c_str());
    }
    /// Says so if the daemon of an ended job's main peer has no log of it, and nobody has a copy.
    void report_removed_log(const job_record& job) const {
        if (!job.has_ended() || job.shares.empty()) return;
        const auto main = m_sources.find(job.shares[0].daemon);
        if (main != m_sources.end() && main->second.cursor == no_log_cursor)
            std::fprintf(stderr, "peerd: no output from %s: it keeps the logs of only its last 256 jobs\n",
                         printable(job.shares[0].name).c_str());
    }

private:
    static constexpr int pages_max = 256;
    static constexpr std::size_t poll_bytes_max = std::size_t{16} << 20;  // more than a daemon keeps

    struct source {
        log_lines lines;
        log_cursor cursor{};
        bool is_in_mesh = false;
        covey::peer_id failed_peer{};
        std::chrono::milliseconds retry_at{};
    };

    source& source_of(daemon_id id) { return m_sources.try_emplace(id, source{log_lines(m_min_segment)}).first->second; }
    void collect(std::vector<log_piece> pieces) {
        for (log_piece& piece : pieces) {
            const bool is_of_daemon = piece.peer == 0 && piece.is_error && piece.text.starts_with("peerd: ");
            if (is_of_daemon || m_options.task.value_or(piece.peer) == piece.peer) m_collected.emplace(piece.time_ms, std::move(piece));
        }
    }
    void take(source& from, const log_page& page) {
        from.cursor = page.next;
        collect(from.lines.add(page));
    }

    void poll_own(observer& looking, const covey::member& m, bool is_last) {
        source& from = source_of(daemon_id_of(m));
        from.is_in_mesh = true;
        if (!is_last && from.failed_peer == m.id() && steady_ms() < from.retry_at) return;
        try {
            std::size_t bytes = 0;
            for (int i = 0; i < pages_max && bytes < poll_bytes_max; ++i) {
                const log_page page = ask_daemon(looking, m.id(), 5s, tell_job_log, m_id, from.cursor);
                for (const log_piece& piece : page.pieces) bytes += piece.text.size();
                take(from, page);
                if (page.pieces.empty()) break;
            }
        } catch (const std::exception& e) {
            if (from.failed_peer != m.id()) std::fprintf(stderr, "peerd: no output from %s: %s\n", m.name().c_str(), words_of(e).c_str());
            from.failed_peer = m.id();
            from.retry_at = steady_ms() + 10s;
        }
    }

    /// Continues the logs of other daemons, from the copies that this one keeps.
    void poll_kept(observer& looking, const covey::member& keeper) {
        const source& itself = source_of(daemon_id_of(keeper));
        if (keeper.label(worker_label) || (itself.failed_peer == keeper.id() && steady_ms() < itself.retry_at)) return;
        try {
            for (int i = 0; i < pages_max; ++i) {
                std::map<daemon_id, log_cursor> cursors;
                for (const auto& [id, from] : m_sources) cursors[id] = from.cursor;
                const std::map<daemon_id, log_page> pages = ask_daemon(looking, keeper.id(), 5s, tell_kept_logs, m_id, cursors);
                if (pages.empty()) break;
                for (const auto& [id, page] : pages) take(source_of(id), page);
            }
        } catch (const std::exception&) {
            // It is too old to keep any, or its failure is reported with its own log.
        }
    }

    void print_collected() {
        std::size_t lines = 0;
        for (const auto& [time, piece] : m_collected)
            lines += static_cast<std::size_t>(std::count(piece.text.begin(), piece.text.end(), '\n'));
        std::size_t skipped = lines - std::min(lines, std::exchange(m_options.tail, std::nullopt).value_or(lines));
        for (const auto& [time, piece] : std::exchange(m_collected, {})) {
            std::size_t at = 0;
            for (; skipped != 0 && at != piece.text.size(); --skipped) at = piece.text.find('\n', at) + 1;
            if (m_options.reader) {
                m_options.reader(piece.text.substr(at));
                continue;
            }
            if (!m_options.has_timestamps) m_printer.print(piece.peer, piece.is_error, piece.text.substr(at));
            for (std::size_t end = 0; m_options.has_timestamps && at != piece.text.size(); at = end + 1) {
                end = piece.text.find('\n', at);
                m_printer.print_timed(piece.peer, piece.is_error, piece.text.substr(at, end - at), timestamp_text(time));
            }
        }
    }

    std::string m_id;
    std::uint64_t m_min_segment = 0;
    log_printer m_printer;
    log_options m_options;
    std::map<daemon_id, source> m_sources;
    std::multimap<std::int64_t, log_piece> m_collected;  // whole lines, by time
};

/// Shows on standard error how far an array is: as a bar on a terminal, and otherwise as a line every ten seconds.
class task_progress {
public:
    /// Call it before anything else is printed.
    void hide() {
        if (std::exchange(m_is_drawn, false)) std::fputs("\r\033[K", stderr);
    }

    void show(const job_record& job) {
        constexpr std::uint64_t width = 24;
        const array_settings& tasks = job.spec.settings.array;
        if (!is_array(job.spec)) return;
        if (m_is_terminal && !job.has_ended()) {
            const std::uint64_t ended = tasks.succeeded.value_or(0) + tasks.failed.value_or(0);
            std::string bar(std::min(width, ended * width / std::max<std::uint64_t>(tasks.total.value_or(1), 1)), '#');
            bar.resize(width, '.');
            std::fprintf(stderr, "[%s] %s", bar.c_str(), describe_tasks(job.spec).c_str());
            m_is_drawn = true;
        } else if (job.has_ended() || steady_ms() >= m_next_line) {
            std::fprintf(stderr, "peerd: job %s: %s\n", job.spec.id.c_str(), describe_tasks(job.spec).c_str());
            m_next_line = steady_ms() + 10s;
        }
    }

private:
    const bool m_is_terminal = isatty(STDERR_FILENO) != 0;
    bool m_is_drawn = false;
    std::chrono::milliseconds m_next_line = steady_ms() + 10s;
};

class job_waiter {
public:
    job_waiter(observer& first, mesh_options mesh, std::string id, log_follower* log)
        : m_looking(&first), m_mesh(std::move(mesh)), m_id(std::move(id)), m_log(log), m_addresses{m_mesh.address} {}

    job_record wait(const std::function<bool(const job_record*)>& is_enough) {
        std::chrono::milliseconds answered = steady_ms();
        for (std::chrono::milliseconds pause = 10ms;; pause = std::min<std::chrono::milliseconds>(pause + 10ms, 250ms)) {
            if (m_log != nullptr && m_log->is_given_up()) throw std::runtime_error("job " + m_id + " has not ended");
            std::optional<job_record> job;
            try {
                job = poll();
            } catch (const std::exception& e) {
                m_progress.hide();
                if (const auto* const refusal = dynamic_cast<const covey::error*>(&e);
                    refusal != nullptr && refusal->code() == covey::errc::auth_failed)
                    throw;
                if (is_enough) is_enough(nullptr);
                if (steady_ms() - answered > reconnect_timeout) throw covey::error(covey::errc::unreachable, words_of(e));
                if (!std::exchange(m_is_cut_off, true)) std::fprintf(stderr, "peerd: %s; retrying\n", words_of(e).c_str());
                m_looking = nullptr;
                std::this_thread::sleep_for(250ms);
                continue;
            }
            if (!job) throw_failure(failure_code::not_found, "job " + m_id + " is no longer known");
            answered = steady_ms();
            m_is_cut_off = false;
            if (job->phase == job_phase::queued && !job->reason.empty() && std::exchange(m_reason, job->reason) != job->reason)
                std::fprintf(stderr, "peerd: job %s is queued: %s\n", m_id.c_str(), printable(job->reason).c_str());
            m_progress.show(*job);
            if (job->has_ended() || (is_enough && is_enough(&*job))) return std::move(*job);
            std::this_thread::sleep_for(pause);
        }
    }

private:
    std::optional<job_record> poll() {
        if (m_looking == nullptr) {
            m_mesh.address = m_addresses[++m_attempt % m_addresses.size()];
            m_looking = &m_own.emplace(m_mesh, "peerd-wait", following_members());
        }
        const std::vector<covey::member> daemons = state_daemons(*m_looking);
        if (daemons.empty()) throw std::runtime_error("no daemon with a state directory answers");
        for (const covey::member& m : daemons) {
            const std::string address = to_string(m.address());
            if (std::count(m_addresses.begin(), m_addresses.end(), address) == 0) m_addresses.push_back(address);
        }
        std::optional<job_record> job = ask_daemon(*m_looking, daemons[0].id(), records_deadline, find_job, m_id);
        m_progress.hide();
        if (m_log != nullptr && job) m_log->poll(*m_looking, *job, daemons, job->has_ended());
        return job;
    }

    observer* m_looking;
    std::optional<observer> m_own;
    mesh_options m_mesh;
    const std::string m_id;
    log_follower* const m_log;
    std::vector<std::string> m_addresses;
    std::size_t m_attempt = 0;
    std::string m_reason;
    task_progress m_progress;
    bool m_is_cut_off = false;
};

}  // namespace

std::string timestamp_text(std::int64_t time_ms) {
    const std::time_t seconds = time_ms / 1000;
    std::tm parts{};
    gmtime_r(&seconds, &parts);
    char text[64];
    const std::string whole(text, std::strftime(text, sizeof text, "%Y-%m-%dT%H:%M:%S.", &parts));
    return whole + std::to_string(1000 + time_ms % 1000).substr(1) + "Z";
}

std::optional<job_record> find_submitted(observer& looking, const std::string& id) {
    const std::vector<covey::member> daemons = state_daemons(looking);
    if (daemons.empty()) return std::nullopt;
    return ask_daemon(looking, daemons[0].id(), records_deadline, find_job, id);
}

std::vector<covey::member> state_daemons(observer& looking) {
    std::vector<covey::member> all = looking.view().members;
    std::erase_if(all, [](const covey::member& m) { return daemon_id_of(m) == 0; });
    if (all.empty()) return all;
    // A suspected daemon stays in the list, because it may be only slow and have a job's output.
    const auto alive = std::find_if(all.begin(), all.end(), [](const covey::member& m) { return m.state() == covey::member_state::alive; });
    if (alive != all.end()) std::rotate(all.begin(), alive, alive + 1);
    looking.wait_for(all[0].id());
    return all;
}

covey::peer_id find_state_daemon(observer& looking) {
    const std::vector<covey::member> all = state_daemons(looking);
    if (all.empty()) throw std::runtime_error("no daemon of that mesh keeps jobs; start `peerd up` with --state-dir DIRECTORY");
    constexpr std::size_t max_asked = 3;
    for (std::size_t i = 0; all.size() > 1 && i < std::min(all.size(), max_asked); ++i) {
        try {
            if (ask_daemon(looking, all[i].id(), 3s, tell_host_fault).empty()) return all[i].id();
        } catch (const std::exception&) {
            break;  // it is too old to know, or the command reports the failure
        }
    }
    return all[0].id();
}

void require_rank_support(observer& looking, covey::peer_id daemon, bool has_per_host) {
    bool is_checked = false;
    for (const covey::member& m : state_daemons(looking)) {
        if (m.id() != daemon && (m.label(worker_label) || m.state() != covey::member_state::alive)) continue;
        try {
            ask_daemon(looking, m.id(), m.id() == daemon ? records_deadline : 3s, has_per_host ? takes_ranks_per_host : takes_ranks);
            is_checked = is_checked || m.id() == daemon;
        } catch (const covey::error& e) {
            if (e.code() == covey::errc::unknown_function)
                throw_failure(failure_code::too_old,
                              "daemon " + printable(m.name()) + " is too old for --ranks" + (has_per_host ? "-per-host" : ""),
                              "upgrade its peerd");
            if (m.id() == daemon) throw;
        }
    }
    if (!is_checked) throw covey::error(covey::errc::unreachable, "the daemon has left the mesh");
}

std::vector<job_record> list_submitted(observer& looking, bool with_ended) {
    const std::vector<covey::member> daemons = state_daemons(looking);
    if (daemons.empty()) return {};
    return ask_daemon(looking, daemons[0].id(), records_deadline, list_jobs, with_ended);
}

std::vector<covey::member> machines_of(observer& looking) {
    std::vector<covey::member> all;
    for (const covey::member& m : looking.view().members) {
        if (!m.label(deploy_label)) continue;
        all.push_back(m);
    }
    std::sort(all.begin(), all.end(), [](const covey::member& a, const covey::member& b) { return a.name() < b.name(); });
    return all;
}

void for_each_machine(observer& looking, const std::function<void(const covey::member&)>& ask) {
    for (const covey::member& m : machines_of(looking)) {
        try {
            ask(m);
        } catch (const std::exception& e) {
            std::fprintf(stderr, "peerd: %s: %s\n", m.name().c_str(), words_of(e).c_str());
        }
    }
}

job_record wait_for_job(observer& looking, const mesh_options& mesh, const std::string& id, const std::optional<log_options>& log,
                        const std::function<bool(const job_record*)>& is_enough) {
    log_follower follower(mesh.json, log.value_or(log_options()));
    job_record job = job_waiter(looking, mesh, id, log ? &follower : nullptr).wait(is_enough);
    if (log) follower.finish(job);
    return job;
}

void print_end_of_job(const job_record& job) {
    if (job.phase == job_phase::succeeded) return;
    const std::string how = job.phase == job_phase::stopped ? job.reason : phase_name(job.phase) + (": " + job.reason);
    std::fprintf(stderr, "peerd: job %s %s\n", job.spec.id.c_str(), printable(how).c_str());
}

void print_job_log(observer& looking, const job_record& job, bool json, const log_options& options) {
    log_follower log(json, options);
    log.poll(looking, job, state_daemons(looking), true);
    log.finish(job);
    log.report_removed_log(job);
}

}  // namespace peerd
