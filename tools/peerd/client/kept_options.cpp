// How a request relates to the job or schedule that has its name: it keeps the options that it does not name, or must be the same.
#include <peerd/bundles/job_sources.hpp>
#include <peerd/client/job_draft.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/jobs/task_set.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

namespace {

using words = std::vector<std::string>;

/// Adds the earlier entries that are not there yet, in front of the others.
void keep_entries(words& own, const words& earlier) {
    words all;
    std::ranges::copy_if(earlier, std::back_inserter(all), [&own](const std::string& each) { return std::ranges::count(own, each) == 0; });
    own.insert(own.begin(), all.begin(), all.end());
}

/// A volume that is now mounted elsewhere, or whose path another has taken, is replaced.
void keep_volumes(job_settings& own, const job_settings& earlier) {
    const std::map<std::string, std::string> named = own.volumes;
    for (const auto& mount : earlier.volumes) {
        if (std::ranges::any_of(named, [&mount](const auto& each) { return each.first == mount.first || each.second == mount.second; }))
            continue;
        const auto keep = [&](auto member) {
            if (const auto found = (earlier.*member).find(mount.first); found != (earlier.*member).end()) (own.*member).insert(*found);
        };
        for (const auto each : {&job_settings::volumes, &job_settings::volume_folders}) keep(each);
        for (const auto each : {&job_settings::read_only_volumes, &job_settings::volume_versions, &job_settings::exclusive_volumes,
                                &job_settings::shared_volumes})
            keep(each);
    }
}

/// Every option of a job must be here, except those of its bundle.
void keep_job_options(job_spec& spec, const job_spec& earlier, const std::set<std::string>& given) {
    job_settings& own = spec.settings;
    const job_settings& before = earlier.settings;
    const auto keep = [&given](const char* name, auto& value, const auto& earlier_value) {
        if (!given.contains(name)) value = earlier_value;
    };
    if (!given.contains("--peers") && !given.contains("--ranks")) {
        own.ranks = before.ranks;
        spec.peers = before.ranks ? before.ranks->min : earlier.peers;
    }
    own.ranks ? keep("--ranks-per-host", own.ranks_per_host, before.ranks_per_host) : keep("--max-peers", own.max_peers, before.max_peers);
    if (!given.contains("--array") && !given.contains("--each-line")) {
        own.array.tasks = before.array.tasks;
        own.array.lines = before.array.lines;
    }
    keep("--parallel", own.array.parallel, before.array.parallel);
    keep("--max-failures", own.array.max_failures, before.array.max_failures);
    keep("--after-each", own.array.after_each, before.array.after_each);
    keep("--cpus", spec.needs.cpus, earlier.needs.cpus);
    keep("--gpus", spec.needs.gpus, earlier.needs.gpus);
    keep("--memory-mib", spec.needs.memory_mib, earlier.needs.memory_mib);
    keep("--priority", spec.priority, earlier.priority);
    keep("--max-restarts", spec.max_restarts, earlier.max_restarts);
    keep("--requeues", spec.max_requeues, earlier.max_requeues);
    keep("--time-limit", own.time_limit_s, before.time_limit_s);
    keep("--stop-grace", own.stop_grace_s, before.stop_grace_s);
    keep("--commit-every", own.commit_every_s, before.commit_every_s);
    keep("--helpers", own.has_helpers, before.has_helpers);
    spec.needs.custom.insert(earlier.needs.custom.begin(), earlier.needs.custom.end());
    spec.where.insert(earlier.where.begin(), earlier.where.end());
    keep("--output", own.outputs, before.outputs);
    keep_volumes(own, before);
    std::set<std::string> variables(own.secrets.begin(), own.secrets.end());
    for (const std::string& each : spec.environment) variables.insert(variable_name(each));
    const auto unless_named = [&variables](words all) {
        std::erase_if(all, [&variables](const std::string& each) { return variables.contains(without_owner(variable_name(each))); });
        return all;
    };
    keep_entries(spec.environment, unless_named(earlier.environment));
    keep_entries(own.secrets, unless_named(before.secrets));
    words after = before.after;  // it also has those of --after-any that have not ended
    for (const std::string& each : before.after_any) std::erase(after, each);
    keep_entries(own.after, after);
    keep_entries(own.after_any, before.after_any);
}

/// The names are stored.
template <class Options, class Visitor>
void for_each_source(Options& all, const Visitor& visit) {
    visit("--files", all.files);
    visit("--working-dir", all.working_directory);
    visit("--host-dir", all.host_directory);
    visit("--exclude", all.excluded);
    visit("--library", all.libraries);
    visit("--image", all.image);
    visit("--conda", all.conda);
    visit("--pip", all.pip);
    visit("--extra", all.pip_choices);
}

/// Returns the options in a form that is equal for equal requests.
std::string encode_options(const job_spec& spec) {
    job_record job;
    job_settings& settings = job.spec.settings;
    keep_job_options(job.spec, spec, {});
    settings.after.clear();  // the scheduler strikes them off
    settings.after_any.clear();
    std::ranges::sort(job.spec.environment);
    std::ranges::sort(settings.secrets);
    if (settings.array.tasks) {
        settings.array.tasks = task_set::parse(*settings.array.tasks).text();
        job.spec.needs.cpus = std::max(job.spec.needs.cpus, 1U);
    }
    return encode_job(job);
}

}  // namespace

source_options describe_sources(const bundle_options& options) {
    bundle_options lasting = options;
    const auto make_absolute = [](std::string& path) {
        if (std::error_code missing; std::filesystem::exists(path, missing)) path = std::filesystem::absolute(path).lexically_normal();
    };
    for (std::string* const each : {&lasting.working_directory, &lasting.image, &lasting.conda, &lasting.pip}) make_absolute(*each);
    std::ranges::for_each(lasting.libraries, make_absolute);
    for (std::string each : options.excluded) {
        if (options.files.empty() || each.starts_with('/') || each.find('/') >= each.size() - 1) continue;
        make_absolute(each);
        if (std::ranges::count(lasting.excluded, each) == 0) lasting.excluded.push_back(each);
    }
    for (std::string& each : lasting.files) {
        const auto [source, name] = parse_files_option(each);
        each = std::filesystem::absolute(source).lexically_normal().string() + "=" + (name.empty() ? "." : name);
    }
    source_options all;
    for_each_source(lasting, [&all](const char* name, const auto& value) {
        if (!value.empty()) all[name] = words{value};
    });
    if (options.no_libraries) all["--no-libraries"] = {};
    return all;
}

void keep_options(job_spec& spec, bundle_options& bundle, const job_spec& earlier, const std::set<std::string>& given) {
    keep_job_options(spec, earlier, given);
    source_options before = earlier.settings.sources;
    const bool has_files = !bundle.files.empty() || !bundle.working_directory.empty() || !bundle.host_directory.empty();
    if ((before.contains(unknown_files) && !has_files) || (before.contains(unknown_image) && !bundle.has_image()))
        throw_failure(failure_code::conflict, "it had files, an image or packages, and its record does not say where those came from",
                      "name them again, or add --replace to go without");
    if (given.contains("--host-dir"))
        std::erase_if(before, [](const auto& each) { return each.first == "--files" || each.first == "--working-dir"; });
    if (has_files) before.erase("--host-dir");
    if (given.contains("--pip") && !bundle.pip_choices.empty()) before.erase("--extra");
    for (const std::string& each : bundle.files) {
        const std::string ending = "=" + parse_files_option(each).second;
        std::erase_if(before["--files"], [&ending](const std::string& other) { return other.ends_with(ending); });
    }
    for_each_source(bundle, [&before]<class T>(const char* name, T& value) {
        if constexpr (std::is_same_v<T, words>) {
            keep_entries(value, before[name]);
        } else if (value.empty() && !before[name].empty()) {
            value = before[name][0];
        }
    });
    bundle.no_libraries = bundle.no_libraries || (before.contains("--no-libraries") && bundle.libraries.empty());
}

const char* find_difference(const job_spec& request, const job_spec& stored) {
    if (request.argv != stored.argv) return "another program or other arguments";
    if (request.settings.contents != stored.settings.contents) return "another program or other files";
    const auto is_named = [&request](const std::string& each) { return std::ranges::count(request.settings.after, each) != 0; };
    const bool is_same = encode_options(request) == encode_options(stored) && std::ranges::all_of(stored.settings.after, is_named);
    return is_same ? nullptr : "other options, variables or tasks";
}

}  // namespace peerd
