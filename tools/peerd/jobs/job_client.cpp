#include <peerd/jobs/job_client.hpp>

#include <peerd/common/log_printer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/kept_logs.hpp>

#include <algorithm>
#include <cstdio>
#include <thread>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto reconnect_timeout = 10min;

/// Reads the logs that the daemons have of one job, each from where it last stopped.
class log_follower {
public:
    log_follower(std::string id, bool json) : m_id(std::move(id)), m_printer(json) {}

    /// Prints what is new, ordered by time. A daemon that does not answer is reported once, and asked again later or at the last poll.
    void poll(observer& looking, const std::vector<covey::member>& daemons, bool is_last) {
        constexpr int pages_max = 16;
        std::multimap<std::int64_t, log_piece> pieces;
        for (const covey::member& m : daemons) {
            source& from = m_sources[daemon_id_of(m)];
            if (!is_last && from.failed_peer == m.id() && steady_ms() < from.retry_at) continue;
            try {
                for (int i = 0; i < pages_max; ++i) {
                    log_page page = ask_daemon(looking, m.id(), 5s, tell_job_log, m_id, from.cursor);
                    from.cursor = page.next;
                    if (page.pieces.empty()) break;
                    for (log_piece& piece : page.pieces) {
                        from.latest_ms = std::max(from.latest_ms, piece.time_ms);  // its clock may step back
                        pieces.emplace(from.latest_ms, std::move(piece));
                    }
                }
            } catch (const std::exception& e) {
                if (from.failed_peer != m.id())
                    std::fprintf(stderr, "peerd: no output from %s: %s\n", m.name().c_str(), words_of(e).c_str());
                from.failed_peer = m.id();
                from.retry_at = steady_ms() + 10s;
            }
        }
        for (const covey::member& m : daemons) poll_kept(looking, m, pieces);
        for (const auto& [time, piece] : pieces) m_printer.print(piece.peer, piece.is_error, piece.text);
    }
    /// Names the daemons that have run the job, but were not in the mesh to be asked.
    void finish(const job_record& job) {
        m_printer.finish();
        std::map<std::string, std::string> absent = daemons_used_by(job);
        for (const auto& [daemon, from] : m_sources) absent.erase(std::to_string(daemon));
        for (const auto& [daemon, name] : absent)
            std::fprintf(stderr, "peerd: no output from %s: the job ran there, but that daemon is down\n", printable(name).c_str());
    }

private:
    /// Continues the logs of workers that have left, from the copies that this daemon keeps.
    void poll_kept(observer& looking, const covey::member& keeper, std::multimap<std::int64_t, log_piece>& pieces) {
        const source& itself = m_sources[daemon_id_of(keeper)];
        if (keeper.label(worker_label) || (itself.failed_peer == keeper.id() && steady_ms() < itself.retry_at)) return;
        try {
            for (int pages_left = 256; pages_left != 0; --pages_left) {
                std::map<daemon_id, log_cursor> cursors;
                for (const auto& [id, from] : m_sources) cursors[id] = from.cursor;
                std::map<daemon_id, log_page> pages = ask_daemon(looking, keeper.id(), 5s, tell_kept_logs, m_id, cursors);
                if (pages.empty()) break;
                for (auto& [id, page] : pages) {
                    source& from = m_sources[id];
                    from.cursor = page.next;
                    for (log_piece& piece : page.pieces) {
                        from.latest_ms = std::max(from.latest_ms, piece.time_ms);
                        pieces.emplace(from.latest_ms, std::move(piece));
                    }
                }
            }
        } catch (const std::exception&) {
            // It is too old to keep any, or its failure is reported with its own log.
        }
    }

    struct source {
        log_cursor cursor;
        std::int64_t latest_ms = 0;
        covey::peer_id failed_peer;
        std::chrono::milliseconds retry_at{};
    };
    const std::string m_id;
    log_printer m_printer;
    std::map<daemon_id, source> m_sources;
};

class job_waiter {
public:
    job_waiter(observer& first, mesh_options mesh, std::string id, log_follower* log)
        : m_looking(&first), m_mesh(std::move(mesh)), m_id(std::move(id)), m_log(log), m_addresses{m_mesh.address} {}

    job_record wait() {
        std::chrono::milliseconds answered = steady_ms();
        for (std::chrono::milliseconds pause = 10ms;; pause = std::min<std::chrono::milliseconds>(pause + 10ms, 250ms)) {
            std::optional<job_record> job;
            try {
                job = poll();
            } catch (const std::exception& e) {
                if (steady_ms() - answered > reconnect_timeout) throw covey::error(covey::errc::unreachable, words_of(e));
                if (!std::exchange(m_is_cut_off, true)) std::fprintf(stderr, "peerd: %s; retrying\n", words_of(e).c_str());
                m_looking = nullptr;
                std::this_thread::sleep_for(250ms);
                continue;
            }
            if (!job) throw std::runtime_error("job " + m_id + " is no longer known");
            if (job->has_ended()) return std::move(*job);
            answered = steady_ms();
            m_is_cut_off = false;
            if (job->phase == job_phase::queued && !job->reason.empty() && std::exchange(m_reason, job->reason) != job->reason)
                std::fprintf(stderr, "peerd: job %s is queued: %s\n", m_id.c_str(), printable(job->reason).c_str());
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
        if (m_log != nullptr) m_log->poll(*m_looking, daemons, !job || job->has_ended());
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
    bool m_is_cut_off = false;
};

}  // namespace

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
    return all[0].id();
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

job_record wait_for_job(observer& looking, const mesh_options& mesh, const std::string& id, bool prints_log) {
    log_follower log(id, mesh.json);
    job_record job = job_waiter(looking, mesh, id, prints_log ? &log : nullptr).wait();
    if (prints_log) log.finish(job);
    return job;
}

void print_job_log(observer& looking, const job_record& job, bool json) {
    log_follower log(job.spec.id, json);
    log.poll(looking, state_daemons(looking), true);
    log.finish(job);
}

}  // namespace peerd
