// Releases up to 0.6 gave each writer its own copy, and stored a version with writable mounts. See mounts_of for how those are read.
#include <peerd/storage/changed_mounts.hpp>

#include <peerd/apps/stored_formats.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/volume_mounts.hpp>

namespace peerd {

namespace {

void describe_app_mounts(const std::string& name, const app_version& build, std::vector<std::string>& lines) {
    for (const volume_mount& each : volume_mounts(decode_settings(build.options.extras))) {
        if (each.is_read_only() || !each.version) continue;
        lines.push_back("app " + name + " gets the latest version of the volume " + each.name +
                        " from now on, and no longer keeps version " + std::to_string(*each.version) +
                        (build.options.max > 1 ? ", and its replicas run on one daemon" : "") + "; if it only reads, deploy it with " +
                        each.name + "@" + std::to_string(*each.version) + "=" + each.path + ":ro");
    }
}

void describe_job_mounts(const std::string& name, const job_spec& spec, std::vector<std::string>& lines) {
    for (const volume_mount& each : volume_mounts(spec.settings)) {
        if (each.is_read_only() || !each.version) continue;
        lines.push_back(name + " gets " + each.name + "@" + std::to_string(*each.version) +
                        " read-only from now on; if it writes there, give it the volume without a version");
    }
}

/// Each has kept the latest version, or had its own copy.
void describe_spread_writers(const std::string& name, const job_settings& settings, bool has_several, std::vector<std::string>& lines) {
    for (const volume_mount& each : volume_mounts(settings)) {
        if (!has_several || each.mode != mount_mode::attached || each.version) continue;
        lines.push_back(name + " writes the volume " + each.name + " from one daemon at a time; for several, add :ro or :shared to " +
                        each.path);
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
                describe_app_mounts(name, build, lines);
                describe_spread_writers("app " + name, decode_settings(build.options.extras), build.options.max > 1, lines);
            } else if (key.starts_with(schedules_prefix) ||
                       (key.starts_with(active_jobs_prefix) && !is_replica_id(name) && !is_batch_id(name))) {
                const bool is_schedule = key.starts_with(schedules_prefix);
                const job_spec spec = decode_job(is_schedule ? decode_schedule(stored.value).job : stored.value).spec;
                describe_job_mounts((is_schedule ? "schedule " : "job ") + name, spec, lines);
                describe_spread_writers((is_schedule ? "schedule " : "job ") + name, spec.settings, is_array(spec), lines);
            }
        } catch (const std::exception&) {
            // Commands that name it report that.
        }
    }
    for (std::string& each : lines) each = printable(each);
    return lines;
}

}  // namespace peerd
