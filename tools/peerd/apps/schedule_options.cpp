#include <peerd/apps/schedule_options.hpp>

#include <peerd/common/owners.hpp>

namespace peerd {

std::vector<std::string> options_of_job(const job_spec& spec, const std::optional<bundle_manifest>& manifest) {
    const job_spec usual;
    const job_settings& settings = spec.settings;
    std::vector<std::string> all;
    const auto add = [&all](const char* option, bool is_set) {
        if (is_set) all.emplace_back(option);
    };
    add("--peers", !settings.ranks && spec.peers != usual.peers);
    add("--max-peers", settings.max_peers.has_value());
    add("--ranks", settings.ranks.has_value());
    add("--ranks-per-host", settings.ranks_per_host.has_value());
    add("--cpus", spec.needs.cpus != 0);
    add("--gpus", spec.needs.gpus != 0);
    add("--memory-mib", spec.needs.memory_mib != 0);
    add("--priority", spec.priority != usual.priority);
    add("--max-restarts", spec.max_restarts != usual.max_restarts);
    add("--requeues", spec.max_requeues != usual.max_requeues);
    add("--time-limit", settings.time_limit_s.has_value());
    add("--stop-grace", settings.stop_grace_s.has_value());
    add("--commit-every", settings.commit_every_s.has_value());
    add("--array or --each-line", settings.array.tasks.has_value());
    add("--parallel", settings.array.parallel.has_value());
    add("--files or --working-dir", manifest && !manifest->files.empty());
    add("--image, --conda or --pip", manifest && !manifest->layers.empty());
    for (const std::string& each : spec.environment) all.push_back("--env " + each.substr(0, each.find('=')));
    for (const std::string& each : settings.secrets) all.push_back("--secret " + without_owner(each));
    for (const auto& each : spec.needs.custom) all.push_back("--resource " + each.first);
    for (const auto& each : spec.where) all.push_back("--where " + each.first);
    for (const auto& each : settings.volumes) all.push_back("--volume at " + each.first);
    for (const auto& each : settings.outputs) all.push_back("--output " + each.first);
    return all;
}

std::vector<std::string> options_of_schedule(const schedule_rule& rule, const job_spec& spec,
                                             const std::optional<bundle_manifest>& manifest) {
    const schedule_rule usual;
    std::vector<std::string> all;
    if (rule.zone != usual.zone) all.emplace_back("--zone");
    if (rule.missed != usual.missed) all.emplace_back("--missed");
    if (rule.overlap != usual.overlap) all.emplace_back("--overlap");
    for (std::string& each : options_of_job(spec, manifest)) all.push_back(std::move(each));
    return all;
}

}  // namespace peerd
