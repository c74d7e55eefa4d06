#include <peerd/client/storage_client.hpp>

#include <peerd/common/text.hpp>

#include <covey/durable/detail/volume_transfer.hpp>

namespace peerd {

storage_client::storage_client(observer& looking, std::string chosen)
    : m_chosen(std::move(chosen)), m_looking(looking), m_daemon(find_state_daemon(m_looking)) {}

std::vector<storage_site> storage_client::sites() {
    std::vector<storage_site> asked;
    for (const storage_site& each : ask(survey_storage)) {
        if (!each.has_storage || (!m_chosen.empty() && m_chosen != each.name && m_chosen != to_hex(each.daemon))) continue;
        asked.push_back(each);
    }
    std::vector<storage_site> all = distinct_storages(asked);
    for (const storage_site& each : asked) {
        const bool is_shared = !each.location.empty();
        if (each.failure.empty() || (is_shared && std::ranges::contains(all, each.location, &storage_site::location))) continue;
        leave_out(each.name, each.failure, is_shared || each.has_volume);
    }
    if (!m_chosen.empty() && all.size() != 1)
        throw_failure(failure_code::bad_argument, "--daemon must be the name or id of one running daemon with storage",
                      "`peerd state` lists them");
    return all;
}

void storage_client::leave_out(const std::string& daemon, const std::string& cause, bool is_needed) {
    warn_user("daemon ", daemon, " is left out: ", cause);
    if (is_needed) m_missing = daemon;
}

void storage_client::require_whole_list() const {
    if (m_missing.empty()) return;
    throw_failure(failure_code::failed, "the list is incomplete, because it lacks daemon " + m_missing,
                  "start or repair that daemon, or choose another with --daemon");
}

std::shared_ptr<remote_storage> reach_storage(observer& looking, const storage_site& site) {
    if (!peer_of_daemon(looking.self().mesh_members(), site.daemon)) {
        if (const covey::peer_id peer = peer_of_daemon(looking.view().members, site.daemon)) looking.wait_for(peer);
    }
    return std::make_shared<remote_storage>(looking.self(), site.daemon, site.name);
}

covey::storage::store storage_client::open(const storage_site& site, const std::string& folder) {
    return covey::storage::store(backend(site)).sub(folder);
}

void storage_client::remove_keys(const covey::storage::store& store, const std::vector<std::string>& keys) {
    const std::function<covey::task<void>(std::size_t)> remove = [&](std::size_t i) { return store.remove(keys[i]); };
    self().run(covey::durable::detail::run_in_parallel(keys.size(), &remove));
}

}  // namespace peerd
