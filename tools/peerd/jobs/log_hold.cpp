#include <peerd/jobs/job_client.hpp>

#include <peerd/jobs/job_service.hpp>
#include <peerd/remote/machines.hpp>

#include <covey/task/schedule.hpp>

namespace peerd {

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
