#include <peerd/client/app_turns.hpp>

#include <peerd/common/text.hpp>
#include <peerd/storage/volume_control.hpp>
#include <peerd/storage/volume_mounts.hpp>

#include <cstdio>

namespace peerd::client {

namespace {

void stop_app_replicas(observer& looking, const std::string& app, std::chrono::seconds limit) {
    const std::vector<covey::member> daemons = state_daemons(looking);
    for (const covey::member& daemon : daemons) {
        if (daemon.state() != covey::member_state::alive || peer_of_daemon(daemons, daemon_id_of(daemon)) != daemon.id()) continue;
        std::string failure;
        try {
            const volume_order order{volume_action::reload, app, true};
            failure = ask_daemon(looking, daemon.id(), limit, control_volumes, order).failure;
        } catch (const std::runtime_error& e) {
            failure = "daemon " + daemon.name() + ": " + e.what();
        }
        if (!failure.empty()) std::fprintf(stderr, "peerd: warning: app %s: %s\n", printable(app).c_str(), printable(failure).c_str());
    }
}

}  // namespace

void volume_turn::await_lock() {
    bool has_waited = false;
    const holder_notice tell = [&](const std::string& holder) {
        has_waited = true;
        std::fprintf(stderr, "peerd: waits for the volume %s, which %s has to itself\n", printable(m_volume.name).c_str(),
                     printable(holder).c_str());
    };
    m_client.self().run(await_volume_lock(m_volume.store.value().storage(), &tell));
    if (has_waited) m_client.self().run(m_volume.store.value().refresh());
}

void volume_turn::stop_apps(const std::vector<volume_app>& apps, const char* holder, std::chrono::seconds limit) {
    if (apps.empty()) return;
    const auto lock = std::make_shared<volume_lock>(m_volume.store.value().storage(), holder);
    while (!m_client.self().run(lock->try_take())) await_lock();
    m_lock.emplace(lock);
    m_keeper = std::jthread([&self = m_client.self(), lock] { self.run(volume_lock::keep(lock)); });
    for (const volume_app& app : apps) {
        if (app.is_running) std::fprintf(stderr, "peerd: app %s restarts, because this changes its files\n", printable(app.shown).c_str());
        stop_app_replicas(m_client.looking(), app.shown, limit);
    }
    m_client.self().run(m_volume.store.value().refresh());
}

void volume_turn::take_for_paths(const std::function<std::vector<std::string>()>& list_paths) {
    constexpr std::chrono::seconds max_wait(15);  // a request of the app may be waiting for this command
    await_lock();
    // A replica that follows the latest version has its own copy by design, as a function has, and goes on.
    std::vector<volume_app> apps = list_volume_apps(m_client, m_volume.name);
    std::erase_if(apps, [](const volume_app& app) { return !app.is_sole || !app.version; });
    if (apps.empty()) return;
    m_client.self().run(m_volume.store.value().refresh());
    const std::set<std::string> holders = volumes::find_state_holders(m_volume.store.value().latest(), list_paths());
    std::erase_if(apps, [&holders](const volume_app& app) { return !holders.contains(owner_for_app(app.name)); });
    stop_apps(apps, "a command", max_wait);
}

void volume_turn::take_for_restore() {
    await_lock();
    stop_apps(list_volume_apps(m_client, m_volume.name), "a restore", std::chrono::hours(2));
}

}  // namespace peerd::client
