#include <peerd/jobs/job_client.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/log_follower.hpp>
#include <peerd/remote/machines.hpp>

#include <covey/task/schedule.hpp>

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <ctime>
#include <map>
#include <thread>

#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr std::chrono::seconds usual_reconnect_timeout = 10min;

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
        // A pause is about a quarter of the time before it, so the end of a short job is seen soon.
        for (std::chrono::milliseconds pause = 4ms;; pause = std::clamp(pause * 5 / 4, 4ms, 250ms)) {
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
                if (steady_ms() - answered > std::max(reconnect_timeout(), usual_reconnect_timeout))
                    throw covey::error(covey::errc::unreachable, words_of(e));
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
            if (m_log != nullptr && m_log->is_busy()) pause = 0ms;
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
        if (daemons.empty()) throw_failure(failure_code::unreachable, "no daemon with a state directory answers");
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

bool answers(observer& looking, covey::peer_id daemon) try {
    ask_daemon(looking, daemon, 3s, tell_host_fault);
    return true;
} catch (const std::exception& e) {
    return is_from_callee(e);
}

/// The mesh lists a daemon that has started again twice, until it declares the earlier process dead. This keeps the one that answers.
std::vector<covey::member> without_earlier_processes(observer& looking, std::vector<covey::member> all) {
    std::map<daemon_id, std::vector<covey::peer_id>> processes;
    for (const covey::member& m : all) {
        std::vector<covey::peer_id>& same = processes[daemon_id_of(m)];
        same.insert(m.state() == covey::member_state::alive ? same.begin() : same.end(), m.id());
    }
    for (const auto& [daemon, same] : processes) {
        if (daemon == 0 || same.size() == 1) continue;
        const auto current = std::ranges::find_if(same, [&looking](covey::peer_id each) { return answers(looking, each); });
        if (current != same.end())
            std::erase_if(all, [&](const covey::member& m) { return daemon_id_of(m) == daemon && m.id() != *current; });
    }
    return all;
}

}  // namespace

std::chrono::seconds reconnect_timeout() {
    const char* const given = std::getenv("COVEY_RECONNECT_TIMEOUT");
    if (given == nullptr) return usual_reconnect_timeout;
    const std::string_view text = given;
    std::uint32_t seconds = 0;
    const auto [end, failure] = std::from_chars(text.data(), text.data() + text.size(), seconds);
    if (failure != std::errc() || end != text.data() + text.size() || seconds == 0 || std::chrono::seconds(seconds) > max_reconnect_timeout)
        throw_failure(failure_code::bad_argument, "COVEY_RECONNECT_TIMEOUT is not a number of seconds from 1 to 86400");
    return std::chrono::seconds(seconds);
}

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
    std::vector<covey::member> all = without_earlier_processes(looking, looking.view().members);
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
    if (all.empty())
        throw_failure(failure_code::conflict, "no daemon of that mesh keeps jobs", "start `peerd up` with --state-dir DIRECTORY");
    constexpr std::size_t max_asked = 3;
    for (std::size_t i = 0; all.size() > 1 && i < std::min(all.size(), max_asked); ++i) {
        try {
            if (ask_daemon(looking, all[i].id(), 3s, tell_host_fault).empty()) return all[i].id();
        } catch (const std::exception&) {
            break;  // the command reports the failure
        }
    }
    return all[0].id();
}

std::vector<job_record> list_submitted(observer& looking, bool with_ended) {
    const std::vector<covey::member> daemons = state_daemons(looking);
    if (daemons.empty()) return {};
    return ask_daemon(looking, daemons[0].id(), records_deadline, list_jobs, with_ended);
}

std::vector<covey::member> machines_of(observer& looking) {
    std::vector<covey::member> all = without_earlier_processes(looking, looking.view().members);
    std::erase_if(all, [](const covey::member& m) { return !m.label(deploy_label); });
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
    if (!log) return job_waiter(looking, mesh, id, nullptr).wait(is_enough);
    log_follower follower(mesh.json, *log);
    return follow_job(looking, mesh, id, follower, is_enough);
}

job_record follow_job(observer& looking, const mesh_options& mesh, const std::string& id, log_follower& log,
                      const std::function<bool(const job_record*)>& is_enough) {
    job_record job = job_waiter(looking, mesh, id, &log).wait(is_enough);
    log.finish(job);
    if (job.phase == job_phase::succeeded) log.require_whole(job);
    return job;
}

void print_end_of_job(const job_record& job) {
    if (job.phase == job_phase::succeeded) return;
    const std::string how = job.phase == job_phase::stopped ? job.reason : phase_name(job.phase) + (": " + job.reason);
    std::fprintf(stderr, "peerd: job %s %s\n", job.spec.id.c_str(), printable(how).c_str());
    print_sent_files(job);
}

void print_sent_files(const job_record& job) {
    const std::optional<std::string>& sent = job.spec.settings.sent_files;
    if (job.phase != job_phase::failed || job.started_ms == 0 || !sent) return;
    std::fprintf(stderr, "peerd: its folder had %s; --working-dir . sends the rest of yours\n",
                 sent->empty() ? "no files" : ("only " + printable(*sent)).c_str());
}

void print_job_log(observer& looking, const job_record& job, bool json, const log_options& options) {
    log_follower log(json, options);
    log.poll(looking, job, state_daemons(looking), true);
    log.finish(job);
    log.require_whole(job);
}

log_hold::log_hold(observer& looking, std::string id)
    : m_looking(looking), m_id(std::move(id)), m_number(random_id() | 1U), m_calls(looking.self().root_context()) {
    m_calls.spawn(hold_everywhere());
}

log_hold::~log_hold() { close_scope(m_looking.self(), m_calls); }

covey::task<void> log_hold::hold_everywhere() {
    for (;;) {
        for (const covey::member& each : m_looking.self().mesh_members()) {
            if (daemon_id_of(each) != 0 && each.is_live() && m_daemons.insert(each.id()).second) m_calls.spawn(hold_at(each.id()));
        }
        co_await covey::schedule_after(std::chrono::milliseconds(m_daemons.empty() ? 2 : 250));
    }
}

covey::task<void> log_hold::hold_at(covey::peer_id daemon) {
    try {
        co_await covey::remote(covey::on(daemon), hold_job_log, m_id, m_number);
    } catch (const std::exception&) {
        // The reader notices what is missing.
    }
    co_await covey::schedule_after(std::chrono::seconds(1));
    m_daemons.erase(daemon);
}

}  // namespace peerd
