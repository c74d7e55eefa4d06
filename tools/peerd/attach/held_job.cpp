#include <peerd/attach/held_job.hpp>

#include <peerd/attach/job_ends.hpp>
#include <peerd/common/services.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_growth.hpp>
#include <peerd/records/record_store.hpp>
#include <peerd/remote/machines.hpp>

#include <covey/task/schedule.hpp>

namespace peerd {

held_job::held_job(observer& looking, job_record submitted)
    : m_looking(looking),
      m_job(std::move(submitted)),
      m_holder(find_state_daemon(looking)),
      m_log_hold(looking, id()),
      m_calls(looking.self().root_context()) {
    provide(looking.self().services(), looking.self());  // for the channels that reconnect
    const auto following = std::make_shared<std::packaged_task<job_record()>>([this, mesh = looking.options()] {
        const bool is_exact = m_job.spec.settings.attachment == "input" && max_peers_of(m_job.spec) == 1 && !mesh.json;
        return wait_for_job(
            m_looking, mesh, id(),
            log_options{
                .tail = {}, .gives_up = &m_is_released, .hold = m_log_hold.number(), .accepts_all_starts = true, .is_exact = is_exact});
    });
    m_ended = following->get_future();
    m_follower = start_without_signals([following] { (*following)(); });
    m_calls.spawn(hold());
}

held_job::~held_job() {
    m_is_released = true;
    close_scope(m_looking.self(), m_calls);
    m_follower.join();
}

covey::task<void> held_job::hold_at(covey::peer_id daemon) {
    auto channel = co_await open_channel_at(daemon, {.kind = channel_request::type::hold, .job = id(), .number = m_job.submission});
    if (channel) co_await join_channel(std::move(channel), make_hold_end(nullptr));
}

/// When a daemon goes, another one takes its place.
covey::task<void> held_job::hold() {
    for (std::size_t turn = 0;; ++turn) {
        try {
            co_await hold_at(m_holder);
        } catch (const std::exception&) {
            // A request to stop ends the pause below.
        }
        co_await covey::schedule_after(std::chrono::milliseconds(500));
        std::vector<covey::member> others = m_looking.self().mesh_members();
        std::erase_if(others, [](const covey::member& each) { return daemon_id_of(each) == 0 || !each.is_live(); });
        if (!others.empty()) m_holder = others[turn % others.size()].id();
    }
}

std::vector<covey::peer_id> held_job::daemons_of(const job_record& job) const {
    const std::vector<covey::member> members = m_looking.self().mesh_members();
    std::vector<covey::peer_id> found;
    for (const job_share& share : job.shares) {
        const auto daemon =
            std::ranges::find_if(members, [&share](const auto& each) { return each.is_live() && daemon_id_of(each) == share.daemon; });
        if (daemon == members.end() && found.empty()) break;
        if (daemon != members.end() && std::ranges::count(found, daemon->id()) == 0) found.push_back(daemon->id());
    }
    return found;
}

std::vector<covey::peer_id> held_job::daemons() try {
    const std::optional<job_record> job = ask_daemon(m_looking, m_holder, records_deadline, find_job, id());
    return job && job->phase == job_phase::running ? daemons_of(*job) : std::vector<covey::peer_id>();
} catch (const std::exception&) {
    return {};  // the thread that follows the job reports that
}

std::unique_ptr<remote_channel> held_job::attach(channel_request request, int lifeline) {
    using namespace std::chrono_literals;
    request.job = id();
    for (std::chrono::milliseconds pause = 0ms; !wait(pause); pause = std::min(pause + 10ms, 250ms)) {
        if (pollfd state{lifeline, 0, 0}; poll(&state, 1, 0) == 1) break;
        const std::vector<covey::peer_id> hosts = daemons();
        try {
            std::unique_ptr<remote_channel> channel = hosts.empty() ? nullptr : m_looking.self().run(open_channel_at(hosts[0], request));
            if (channel) return channel;
        } catch (const covey::error&) {
            // The job ends if this daemon is lost, or gets no client in time.
        }
    }
    return nullptr;
}

std::optional<job_record> held_job::wait(std::chrono::milliseconds limit) {
    return m_ended.wait_for(limit) == std::future_status::ready ? std::optional(m_ended.get()) : std::nullopt;
}

}  // namespace peerd
