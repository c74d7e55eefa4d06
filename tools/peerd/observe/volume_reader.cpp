#include <peerd/observe/volume_reader.hpp>

#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/storage/storage_access.hpp>

#include <covey/call/remote.hpp>
#include <covey/durable/detail/volume_store.hpp>

namespace peerd {

namespace {

constexpr covey::duration volume_deadline = std::chrono::seconds(10);

/// Files of the first format have no size, and then the volume has none.
nlohmann::json summary_of(const covey::durable::detail::volume_store& volume) {
    std::uint64_t files = 0, bytes = 0;
    bool has_size = true;
    for (const auto& [path, entry] : volume.files()) {
        if (entry.kind != covey::durable::detail::entry_kind::folder) ++files;
        if (entry.kind != covey::durable::detail::entry_kind::file) continue;
        const std::optional<std::uint64_t> size = entry.size();
        has_size = has_size && size.has_value();
        bytes += size.value_or(0);
    }
    return {{"version", volume.version()},
            {"files", files},
            {"bytes", has_size ? nlohmann::json(bytes) : nlohmann::json()},
            {"changed_ms", volume.latest().note.time_ms},
            {"by", volume.latest().note.by}};
}

}  // namespace

void volume_reader::refresh(covey::peer& self, volume_view& view) try {
    view.read_at = std::chrono::steady_clock::now();
    const auto storage = std::make_shared<remote_storage>(self, view.site.daemon, view.site.name, volume_deadline);
    covey::durable::detail::volume_store volume(covey::storage::store(storage).sub(volume_folder(view.name)));
    self.run(volume.refresh());
    view.fields = summary_of(volume);
} catch (const std::exception& e) {
    view.fields = {{"failure", words_of(e)}};
}

nlohmann::json volume_reader::read(observer& client, covey::peer_id daemon) {
    std::vector<storage_site> sites = client.call(covey::on(daemon, {.deadline = volume_deadline}), survey_storage);
    nlohmann::json warnings = nlohmann::json::array();
    for (const storage_site& site : sites) {
        if (site.has_storage && !site.failure.empty()) warnings.push_back("daemon " + site.name + " is left out: " + site.failure);
    }
    std::erase_if(sites, [](const storage_site& site) { return !site.has_storage; });
    auto known = std::exchange(m_volumes, {});
    std::size_t left_out = 0;
    for (const storage_site& site : distinct_storages(sites)) {
        std::vector<std::string> folders;
        try {
            folders = remote_storage(client.self(), site.daemon, site.name, volume_deadline).folders("volumes/");
        } catch (const std::exception& e) {
            warnings.push_back("daemon " + site.name + " is left out: " + words_of(e));
        }
        for (const std::string& folder : folders) {
            const std::size_t slash = folder.find('/');
            const std::pair key(folder.substr(0, slash), site.location.empty() ? site.name : site.location);
            if (slash == std::string::npos || !folder.substr(slash).starts_with("/versions") || m_volumes.contains(key)) continue;
            if (m_volumes.size() == max_volumes) {
                ++left_out;
                continue;
            }
            volume_view& view = m_volumes[key] = std::move(known[key]);
            view.site = site;
            view.name = key.first;
        }
    }
    std::multimap<std::chrono::steady_clock::time_point, volume_view*> oldest_first;
    for (auto& [key, view] : m_volumes) oldest_first.emplace(view.read_at, &view);
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(1);
    for (const auto& [read_at, view] : oldest_first) {
        if (std::chrono::steady_clock::now() < deadline) refresh(client.self(), *view);
    }
    nlohmann::json all = nlohmann::json::array();
    for (const auto& [key, view] : m_volumes) {
        all.push_back(view.fields);
        all.back().update({{"name", key.first}, {"storage", key.second}});
    }
    return {{"volumes", std::move(all)}, {"left_out", left_out}, {"warnings", std::move(warnings)}};
}

}  // namespace peerd
