#include <peerd/storage/volume_retention.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/idle_ticks.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/records/record_changes.hpp>
#include <peerd/storage/job_volumes.hpp>
#include <peerd/storage/volume_catalog.hpp>

#include <covey/call/expose.hpp>
#include <covey/task/schedule.hpp>

#include <cstdio>
#include <sstream>

namespace peerd {

namespace {

/// A record is this line, and a line with the count and the seconds.
constexpr std::string_view retention_header = "covey-retention 1";
/// A record is this line, and a line with the time in milliseconds since 1970.
constexpr std::string_view expiry_header = "covey-expiry 1\n";

volume_retention decode_retention(const std::string& value) {
    std::istringstream in(value);
    std::string header;
    volume_retention found;
    if (!std::getline(in, header) || header != retention_header || !(in >> found.keep >> found.age_s))
        throw std::runtime_error("the record of a volume's retention is damaged, or needs a newer peerd");
    return found;
}

}  // namespace

covey::task<std::optional<volume_retention>> read_retention(std::string name) {
    const record stored = co_await state_service<record_store>().get(std::string(retention_records) + name);
    if (stored.version == 0) co_return std::nullopt;
    co_return decode_retention(stored.value);
}

covey::task<void> set_expiry(std::string name, bool expires, bool is_new) {
    auto& records = state_service<record_store>();
    const std::string key = expiry_records + name;
    const record stored = co_await records.get(key);
    std::optional<std::string> value;
    if (expires)
        value = std::string(expiry_header) + std::to_string(wall_clock_ms() + lifetime_of_results / std::chrono::milliseconds(1)) + "\n";
    if (stored.version != 0 || (expires && is_new)) co_await records.put(key, stored.version, value);
}

covey::task<void> job_volumes::expire(std::string name) {
    const storage_site site = co_await locate_volume(name, false);
    if (site.daemon == 0) co_return co_await erase_volume_records(name, false);
    volumes::volume_store volume = open_volume(site, name, {});
    const covey::storage::store storage = volume.storage();
    if (!co_await storage.exists(volumes::deleting_key)) {
        co_await volume.refresh();
        const std::string job = with_owner(owner_in(name), without_owner(name).substr(std::string_view("output-").size()));
        if (volume.version() != 0 && volume.latest().note.by != "job " + job) co_return co_await set_expiry(name, false, false);
        const std::optional<job_record> maker = co_await m_jobs.find(job);
        if (maker && !maker->has_ended()) co_return;
        co_await refuse_volume_users(caller(), name, {});
        co_await storage.create(volumes::deleting_key, covey::bytes_view());
    }
    const auto keys = co_await storage.list();
    for (const std::string& each : keys) {
        if (each != volumes::deleting_key) co_await storage.remove(each);
    }
    co_await storage.remove(volumes::deleting_key);
    co_await erase_volume_records(name, true);
}

covey::task<void> job_volumes::apply_retention(std::string name, volume_retention rule) {
    record_store& records = m_jobs.records();
    const storage_site site = co_await locate_volume(name, false);
    if (site.daemon == 0) co_return;
    volumes::volume_store volume = open_volume(site, name, {.by = "retention"});
    co_await volume.refresh();
    const auto age_ms = static_cast<std::int64_t>(std::min<std::uint64_t>(rule.age_s, UINT32_MAX) * 1000);
    const std::int64_t since_ms = rule.age_s != 0 ? wall_clock_ms() - age_ms : INT64_MAX;
    // A prune adds a version, and makes uploads begin again, so it must have something to remove.
    const std::vector<std::uint64_t> kept = co_await volumes::latest_real_versions(&volume, rule.keep, since_ms);
    const std::vector<std::uint64_t> pins = co_await read_volume_pins(&records, name);
    const std::vector<std::uint64_t> present = co_await volumes::latest_real_versions(&volume, kept.size() + pins.size() + 1, INT64_MAX);
    const auto is_pinned = [&pins](std::uint64_t version) { return std::ranges::count(pins, version) != 0; };
    if (std::ranges::all_of(std::span(present).subspan(std::min(kept.size(), present.size())), is_pinned)) co_return;
    const std::function<std::vector<std::uint64_t>()> find_pins = [&] { return records.self().run(read_volume_pins(&records, name)); };
    co_await volumes::prune_volume(&volume, rule.keep, &find_pins, nullptr, since_ms);
}

covey::task<void> job_volumes::apply_retentions() {
    const std::chrono::milliseconds give_up = steady_ms() + std::chrono::seconds(10);  // for the election that follows a start
    while (steady_ms() < give_up && !m_jobs.records().status().leader)
        co_await covey::schedule_after(periodic_pause(std::chrono::milliseconds(200)));
    if (!m_jobs.records().status().is_leader || steady_ms() < m_next_retention) co_return;
    record_request request;
    request.prefixes = {std::string(retention_records), expiry_records};
    const record_result all = co_await m_jobs.records().execute(request);
    m_next_retention = steady_ms() + std::chrono::hours(1);
    for (const auto& each : all.records) {
        const std::string name = each.first.substr(each.first.find('/') + 1), &value = each.second.value;
        try {
            if (value.starts_with(expiry_header) && std::stoll(value.substr(expiry_header.size())) <= wall_clock_ms())
                co_await expire(name);
            if (each.first.starts_with(expiry_records)) continue;
            co_await apply_retention(name, decode_retention(each.second.value));
        } catch (const std::exception& e) {
            std::fprintf(stderr, "peerd: warning: cannot apply the retention of the volume %s: %s\n", name.c_str(), words_of(e).c_str());
        }
    }
}

covey::task<std::optional<volume_retention>> retain_volume(covey::context& ctx, std::string name, std::optional<volume_retention> wanted,
                                                           bool sets) {
    const caller who = require_submitter(ctx);
    name = who.own(name);
    volume_folder(name);
    if (!sets) co_return co_await read_retention(name);
    if (wanted && wanted->keep == 0) throw_failure(failure_code::bad_argument, "a retention keeps at least one version");
    record_changes changes;
    std::optional<std::string>& value = changes[std::string(retention_records) + name];
    if (wanted) value = std::string(retention_header) + "\n" + std::to_string(wanted->keep) + " " + std::to_string(wanted->age_s) + "\n";
    changes[expiry_records + name] = std::nullopt;
    co_await overwrite_records(state_service<record_store>(), changes);
    audit(who, "volume retain", name);
    if (wanted) co_await state_service<job_volumes>().apply_retention(name, *wanted);
    co_return wanted;
}

}  // namespace peerd

template struct covey::expose<peerd::retain_volume>;
