#include <peerd/apps/app_reports.hpp>

#include <covey/call/remote.hpp>

namespace peerd {

const app_report& heard_report::about(const std::string& name) const {
    static const app_report nothing;
    const auto found = report.apps.find(name);
    return found != report.apps.end() ? found->second : nothing;
}

void report_sender::publish(apps_report report, const std::set<daemon_id>& recipients) {
    using namespace std::chrono_literals;
    const std::chrono::milliseconds now = steady_ms();
    std::unique_lock lock(m_mutex);
    for (const daemon_id each : recipients) m_recipients[each] = now + 15s;
    std::erase_if(m_recipients, [&](const auto& each) { return each.second < now || each.first == m_records.id(); });
    std::erase_if(m_links, [&](const auto& each) { return !each.second.is_busy && now - each.second.sent >= 1s; });
    if (m_recipients.empty()) return;

    covey::byte_buffer encoded;
    covey::wire::encode(encoded, report);
    if (covey::as_text(encoded.view()) != m_encoded) {
        m_encoded = covey::as_text(encoded.view());
        report.sequence = ++m_sequence;
        m_latest = std::make_shared<const apps_report>(std::move(report));
    }
    std::vector<route> routes;
    for (const covey::member& each : m_records.daemons()) {
        if (m_recipients.contains(daemon_id_of(each))) routes.emplace_back(each.id(), false);
    }
    const leader_path path = m_records.path_to_leader();
    if (m_recipients.contains(leader) && path.peer && !m_records.status().is_leader) routes.emplace_back(path.peer, path.relay != 0);
    std::erase_if(routes,
                  [this](const route& to) { return m_links[to].sequence == m_sequence || std::exchange(m_links[to].is_busy, true); });
    lock.unlock();
    for (const route& to : routes) m_tasks.spawn(send(to));
}

std::shared_ptr<const apps_report> report_sender::take_unsent(const route& to) {
    const std::lock_guard lock(m_mutex);
    link& used = m_links[to];
    used.is_busy = std::exchange(used.sequence, m_sequence) != m_sequence;
    used.sent = steady_ms();
    return used.is_busy ? m_latest : nullptr;
}

covey::task<void> report_sender::send(route to) {
    for (auto report = take_unsent(to); report != nullptr; report = take_unsent(to)) {
        try {
            co_await covey::remote(covey::on(to.first, {.deadline = std::chrono::seconds(3)}), take_apps_report, *report, to.second);
        } catch (const std::exception&) {
            // `publish` repeats it.
            const std::lock_guard lock(m_mutex);
            m_links[to].is_busy = false;
            co_return;
        }
    }
}

}  // namespace peerd
