#include <peerd/apps/app_records.hpp>

#include <peerd/jobs/job_files.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/records/record_database.hpp>

namespace peerd {

namespace {

std::string app_key(const std::string& name) { return std::string(apps_prefix) + name; }
std::string rollout_key(const std::string& name) { return std::string(rollouts_prefix) + name; }

}  // namespace

std::vector<const app_definition*> app_entry::definitions() const {
    std::vector<const app_definition*> all;
    if (current) all.push_back(&*current);
    if (next() != nullptr) all.push_back(next());
    return all;
}

std::vector<std::string> files_of(const app_build& build) {
    std::vector<std::string> hashes = build.blobs;
    hashes.push_back(build.program);
    return hashes;
}

app_catalog decode_catalog(const record_map& records, app_catalog known) {
    app_catalog apps;
    for (const auto& [key, stored] : records) {
        if (key.starts_with(apps_prefix)) apps[key.substr(apps_prefix.size())].current_version = stored.version;
        if (key.starts_with(rollouts_prefix)) apps[key.substr(rollouts_prefix.size())].rollout_version = stored.version;
    }
    for (auto& [name, entry] : apps) {
        app_entry& before = known[name];
        if (before.current_version == entry.current_version && before.rollout_version == entry.rollout_version) {
            entry = std::move(before);
            continue;
        }
        try {
            if (entry.current_version != 0) entry.current = decode_app_definition(records.at(app_key(name)).value);
            if (entry.rollout_version != 0) entry.rollout = decode_rollout(records.at(rollout_key(name)).value);
        } catch (const std::runtime_error& e) {
            entry.damage = e.what();
            if (!entry.current) entry.current = std::move(before.current);  // its port stays open
        }
    }
    return apps;
}

covey::task<app_entry> read_app(record_store& records, std::string name) {
    check_record_name(name);
    record_request request;
    request.keys = {app_key(name), rollout_key(name)};
    const record_result result = co_await records.execute(request);
    app_entry entry = std::move(decode_catalog(result.records)[name]);
    if (!entry.damage.empty()) throw std::runtime_error(entry.damage);
    co_return entry;
}

covey::task<bool> write_app(record_store& records, std::string name, const app_entry& entry) {
    const std::string pins = pinned_files_prefix + app_key(name);
    const record pinned = co_await records.get(pins);
    record_request request;
    request.writes = {
        {app_key(name), entry.current_version, {}}, {rollout_key(name), entry.rollout_version, {}}, {pins, pinned.version, {}}};
    if (entry.current) request.writes[0].value = encode_app_definition(*entry.current);
    if (entry.rollout) request.writes[1].value = encode_rollout(*entry.rollout);
    std::set<std::string> hashes;
    for (const app_definition* const app : entry.definitions()) {
        for (const app_version& each : app->versions) {
            for (std::string& hash : files_of(each.build)) hashes.insert(std::move(hash));
        }
    }
    if (!hashes.empty()) request.writes[2].value = pin_list({hashes.begin(), hashes.end()});
    co_return (co_await records.execute(request)).status == record_status::done;
}

covey::task<bool> erase_app(record_store& records, const std::string& name) {
    check_record_name(name);
    return overwrite_records(records, {{app_key(name), {}}, {rollout_key(name), {}}, {pinned_files_prefix + app_key(name), {}}});
}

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
