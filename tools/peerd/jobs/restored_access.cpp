#include <peerd/jobs/restored_access.hpp>

#include <peerd/common/audit_log.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/jobs/shares.hpp>
#include <peerd/jobs/volume_mounts.hpp>
#include <peerd/records/record_changes.hpp>

#include <covey/call/expose.hpp>

#include <algorithm>

namespace peerd {

covey::task<std::vector<std::string>> confirm_restored(covey::context& ctx, std::vector<std::string> names, bool takes_all) {
    const caller who = require_submitter(ctx);
    auto& records = state_service<record_store>();
    const std::string prefix = suspended_prefix;
    const record_map all = co_await records.list(prefix);
    for (std::string& each : names) {
        each = who.own(each);
        if (std::ranges::none_of(all, [&each](const auto& stored) { return stored.first.ends_with("/" + each); }))
            throw_failure(failure_code::not_found, "nothing of " + who.shown(each) + " is suspended", "`peerd confirm` lists what is");
    }
    std::vector<std::string> lines;
    for (const auto& each : all) {
        const std::string key = each.first.substr(prefix.size()), name = key.substr(key.rfind('/') + 1);
        if (!who.owns(name) || (!names.empty() && std::ranges::count(names, name) == 0)) continue;
        const char* const kind = key == share_key(shared_kind::volume, name) ? "volume " : "secret ";
        std::string line = (key.starts_with(retention_records) ? "the retention of volume " : kind) + who.shown(name);
        const char* separator = " is shared with ";
        for (const auto& [user, access] : decode_share(key.starts_with(shares_prefix) ? each.second.value : ""))
            line.append(std::exchange(separator, ", ")).append(user).append(access == share_access::write ? " for writing" : "");
        lines.push_back(line);
        if (names.empty() && !takes_all) continue;
        co_await records.put(key, 0, each.second.value);  // what has been set since stays
        const record now = co_await records.get(key);
        if (now.version == 0) throw_failure(failure_code::timed_out, "the record store did not confirm the change", "try again");
        co_await remove_record(records, each.first);
        audit(who, "confirm", name);
    }
    co_return lines;
}

}  // namespace peerd

template struct covey::expose<peerd::confirm_restored>;
