// Releases up to 0.6 gave each writer its own copy, and stored a version with writable mounts. See mounts_of for how those are read.
#include <peerd/storage/changed_mounts.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/volume_mounts.hpp>

namespace peerd {

namespace {

/// `has_several`: it can run on several daemons at a time.
void describe_mounts(const std::string& name, const job_settings& settings, bool has_several, std::vector<std::string>& lines) {
    for (const volume_mount& each : volume_mounts(settings)) {
        if (each.is_read_only()) continue;
        const std::string version = each.name + "@" + std::to_string(each.version.value_or(0));
        std::string change;
        if (!each.version && has_several && each.mode == mount_mode::attached) {
            change = " writes the volume " + each.name + " from one daemon at a time; for several, add :ro or :shared to " + each.path;
        } else if (each.version && name.starts_with("app ")) {
            change = " gets the latest version of the volume " + each.name + " from now on, and no longer keeps version " +
                     std::to_string(*each.version) + (has_several ? ", and its replicas run on one daemon" : "") +
                     "; if it only reads, deploy it with " + version + "=" + each.path + ":ro";
        } else if (each.version) {
            change = " gets " + version + " read-only from now on; if it writes there, give it the volume without a version";
        }
        if (!change.empty()) lines.push_back(printable(name + change));
    }
}

}  // namespace

std::vector<std::string> describe_changed_mounts(const record_map& records) {
    std::vector<std::string> lines;
    for (const auto& [key, stored] : records) {
        const std::string name = key.substr(key.find('/') + 1);
        try {
            if (key.starts_with(apps_prefix)) {
                const app_version build = decode_app_definition(stored.value).versions.at(0);
                describe_mounts("app " + name, decode_settings(build.options.extras), build.options.max > 1, lines);
            } else if (key.starts_with(schedules_prefix) ||
                       (key.starts_with(active_jobs_prefix) && !is_replica_id(name) && !is_batch_id(name))) {
                const bool is_schedule = key.starts_with(schedules_prefix);
                const job_spec spec = decode_job(is_schedule ? decode_schedule(stored.value).job : stored.value).spec;
                describe_mounts((is_schedule ? "schedule " : "job ") + name, spec.settings, is_array(spec), lines);
            }
        } catch (const std::exception&) {
            // Commands that name it report that.
        }
    }
    return lines;
}

}  // namespace peerd
