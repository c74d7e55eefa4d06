#include <peerd/apps/app_backup.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/records/record_database.hpp>

#include <stdexcept>

namespace peerd {

void move_gateways_to_backup(const std::string& directory) {
    record_database database(directory + "/state.db", 0);
    std::vector<record_change> changes;
    for (const auto& [key, stored] : database.load_records()) {
        if (key.starts_with(rollouts_prefix)) changes.push_back({key, 0, {}});
        if (!key.starts_with(apps_prefix)) continue;
        app_definition app = decode_app_definition(stored.value);
        app.gateways = {{database.id(), "restored", app.gateways.at(0).listen}};
        changes.push_back({key, stored.version, encode_app_definition(app)});
    }
    if (!database.save(database.load_header(), changes, false))
        throw std::runtime_error("cannot write to " + directory + ": " + database.last_error());
}

}  // namespace peerd
