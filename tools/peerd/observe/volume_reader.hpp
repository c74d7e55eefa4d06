// Lists the volumes of a cluster for the dashboard.
#pragma once

#include <peerd/common/observer.hpp>
#include <peerd/storage/volume_catalog.hpp>

#include <nlohmann/json.hpp>

#include <chrono>
#include <map>

namespace peerd {

/// For one thread at a time. It holds one manifest at a time.
class volume_reader {
public:
    static constexpr std::size_t max_volumes = 1000;

    /// Returns "volumes", "left_out" and "warnings". After about a second it leaves the other volumes as they were, and the next call
    /// begins with those. One that has never been read has no "version". Blocks. Throws std::exception if no storage can be found.
    nlohmann::json read(observer& client, covey::peer_id daemon);

private:
    struct volume_view {
        storage_site site;
        std::string name;
        std::chrono::steady_clock::time_point read_at{};
        nlohmann::json fields = nlohmann::json::object();
    };

    static void refresh(covey::peer& self, volume_view& view);

    std::map<std::pair<std::string, std::string>, volume_view> m_volumes;  // by name and storage
};

}  // namespace peerd
