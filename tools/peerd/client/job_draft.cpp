#include <peerd/client/job_draft.hpp>

#include <peerd/bundles/local_program.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/bundles/path_warnings.hpp>
#include <peerd/bundles/scripts.hpp>
#include <peerd/client/hidden_variables.hpp>
#include <peerd/client/secrets.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/hosting/rank_spread.hpp>
#include <peerd/jobs/inline_scripts.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/task_set.hpp>
#include <peerd/launch/job_monitor.hpp>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <iostream>

namespace peerd {

namespace {

void warn_of_blank_task(std::string_view text) {
    for (std::size_t number = 1; !text.empty(); ++number) {
        const std::string_view line = text.substr(0, text.find('\n'));
        text.remove_prefix(std::min(line.size() + 1, text.size()));
        if (line.empty() || line == "\r" || line.find_first_not_of(" \t\r") != std::string_view::npos) continue;
        std::fprintf(stderr, "peerd: warning: line %zu of --each-line has only spaces, and is a task; an empty line is none\n", number);
        return;
    }
}

void warn_of_placeholders(const job_spec& spec) {
    const auto examine = [](const char* option, const std::string& text, const std::string& name, const char* remedy) {
        if (text.find("{task}") != std::string::npos || text.find("{line}") != std::string::npos)
            std::fprintf(stderr, "peerd: warning: {task} and {line} are replaced only in arguments, and not in %s %s; %s\n", option,
                         printable(name).c_str(), remedy);
    };
    for (const char* const each : {"${task}", "${line}"}) {
        if (std::ranges::any_of(spec.argv, [each](const std::string& word) { return word.find(each) != std::string::npos; }))
            std::fprintf(stderr, "peerd: warning: %s is replaced in %s too, and the $ stays; leave out the braces of a shell's variable\n",
                         each + 1, each);
    }
    for (const std::string& each : spec.environment) examine("--env", each, variable_name(each), "read COVEY_TASK or COVEY_TASK_LINE");
    for (const auto& each : spec.settings.outputs) examine("--output", each.first, each.first, "name a folder for those files");
    for (const auto& [path, folder] : spec.settings.volume_folders) examine("--volume", folder, folder, "mount the folder around it");
}

constexpr std::size_t max_examined_tasks = 1000;

std::vector<std::string> first_task_lines(std::string_view text) {
    if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);
    std::vector<std::string> lines;
    while (!text.empty() && lines.size() < max_examined_tasks) {
        const std::string_view line = text.substr(0, text.find_first_of("\r\n"));
        text.remove_prefix(std::min(line.size() + 1, text.size()));
        if (!line.empty()) lines.emplace_back(line);
    }
    return lines;
}

/// Returns the program, followed by the arguments that differ among the first tasks.
std::vector<std::string> arguments_of_first_tasks(const job_spec& spec, const std::vector<std::string>& lines) {
    constexpr std::size_t mark_bytes = std::string_view("{task}").size(), max_path_bytes = 4096;
    const std::vector<std::uint32_t> tasks = task_set::parse(spec.settings.array.tasks.value_or("")).take(max_examined_tasks).numbers();
    std::vector<std::string> all{spec.argv[0]};
    const auto has_line = [](const std::string& each) { return each.find("{line}") != std::string::npos; };
    if (std::ranges::none_of(spec.argv, has_line)) all.insert(all.end(), lines.begin(), lines.end());
    for (const std::string& argument : spec.argv) {
        if (!has_line(argument) && argument.find("{task}") == std::string::npos) continue;
        for (std::size_t i = 0; i < tasks.size(); ++i) {
            std::string& word = all.emplace_back();
            for (std::string_view rest = argument; !rest.empty() && word.size() < max_path_bytes;) {
                const bool is_task = rest.starts_with("{task}"), is_line = i < lines.size() && rest.starts_with("{line}");
                word += is_task ? std::to_string(tasks[i]) : is_line ? lines[i] : std::string(1, rest[0]);
                rest.remove_prefix(is_task || is_line ? mark_bytes : 1);
            }
        }
    }
    return all;
}

/// Returns the stored form of the lines, and sets the tasks and `first_lines`.
std::string read_lines_option(const std::string& path, array_settings& array, std::vector<std::string>& first_lines) {
    std::ifstream file;
    if (path != "-") file.open(path, std::ios::binary);
    std::istream& in = path == "-" ? std::cin : file;
    std::string text, piece(std::size_t{1} << 20, '\0');
    while (in && text.size() <= task_lines::max_bytes)
        text.append(piece, 0, static_cast<std::size_t>(in.read(piece.data(), std::ssize(piece)).gcount()));
    try {
        if (in.bad() || (path != "-" && !file.is_open())) throw std::system_error(errno, std::generic_category(), "it cannot be read");
        task_lines lines = encode_task_lines(text);
        warn_of_blank_task(text);
        first_lines = first_task_lines(text);
        array.tasks = lines.tasks.text();
        return std::move(lines.stored);
    } catch (const std::runtime_error& e) {
        throw_misuse("--each-line " + path + ": " + e.what());
    }
}

}  // namespace

void check_ranks_per_host_option(rank_range range, std::uint64_t per_host) try {
    check_ranks_per_host(range, per_host);
} catch (const std::invalid_argument& e) {
    throw_misuse(e.what());
}

job_draft draft_job(const submit_options& options, const std::vector<std::string>& argv) {
    job_spec spec = options.spec;
    spec.argv = argv;
    spec.by = own_name();
    spec.environment = job_environment(options.environment);
    covey::peer_config parsed;
    for (const std::string& each : options.resources) parsed.add_resource(each);
    for (const std::string& each : options.where) parsed.add_label(each);
    spec.needs.custom.insert(parsed.resources.begin(), parsed.resources.end());
    spec.where.insert(parsed.labels.begin(), parsed.labels.end());
    if (options.max_peers != 0 && options.max_peers < spec.peers) throw_misuse("--max-peers must be at least -n");
    if (options.max_peers != 0) spec.settings.max_peers = options.max_peers;
    spec.settings.secrets = options.secrets;
    if (has_ranks(spec)) {
        check_rank_environment(options.secrets);
        check_ranks_per_host_option(rank_range_of(spec), spec.settings.ranks_per_host.value_or(1));
    }
    bundle lines;
    std::vector<std::string> first_lines;
    if (!options.lines_file.empty()) {
        const std::string stored = read_lines_option(options.lines_file, spec.settings.array, first_lines);
        hasher hash;
        hash.add(stored);
        spec.settings.array.lines = lines.hash = lines.program = hash.finish();
        lines.blobs.push_back({lines.hash, stored.size(), {}, stored});
        if (const std::string interpreter = interpreter_of_lines(spec.argv); !interpreter.empty()) {
            std::fprintf(stderr,
                         "peerd: warning: %s reads each line that replaces {line} in its script as code; use $COVEY_TASK_LINE there\n",
                         interpreter.c_str());
        }
    }
    if (spec.settings.array.parallel && !is_array(spec)) throw_misuse("--parallel needs --array or --each-line");
    if (spec.settings.array.after_each && !is_array(spec)) throw_misuse("--after-each needs --array or --each-line");
    job_outline outline{spec.environment, has_ranks(spec)};
    for (const auto& [path, name] : spec.settings.volumes) outline.volumes.push_back(path);
    for (const auto& each : spec.settings.outputs) outline.outputs.push_back(each.first);
    bundle files = collect_command_line(spec.argv, options.bundle, outline);
    if (is_array(spec)) {
        warn_of_placeholders(spec);
        const std::vector<std::string> words = arguments_of_first_tasks(spec, first_lines);
        warn_of_task_files(find_named_files(words, 0, options.bundle, outline), files);
        warn_of_unsent_folders(words, options.bundle, outline, files);
    }
    spec.program = files.hash;
    spec.blobs = files.parts();
    if (!lines.blobs.empty()) spec.blobs.push_back(lines.hash);
    warn_of_hidden_variables(options.environment, spec.settings.secrets);
    return {std::move(spec), std::move(files), std::move(lines), options.keeps_volume_versions};
}

job_draft draft_service(const submit_options& options, const std::vector<std::string>& argv) try {
    return draft_job(options, argv);
} catch (const start_failure&) {
    const failure_report why = current_failure();
    throw_failure(why.code, why.cause, why.remedy);
}

job_spec send_draft(observer& looking, covey::peer_id daemon, const job_draft& draft) {
    job_spec spec = draft.spec;
    prepare_volumes(looking, spec.settings, draft.keeps_volume_versions);
    looking.self().run(send_bundle(daemon, draft.files));
    if (!draft.lines.blobs.empty()) looking.self().run(send_bundle(daemon, draft.lines));
    return spec;
}

sent_items list_draft(const job_draft& draft) {
    sent_items all = list_contents(draft.files);
    for (const bundle::blob& each : draft.lines.blobs) all.push_back({"lines", "--each-line", each.bytes});
    for (const std::string& each : draft.spec.environment) {
        const std::size_t sign = each.find('=');
        all.push_back({"variable", each.substr(0, sign), each.size() - sign - 1});
    }
    return all;
}

job_spec check_draft(observer& looking, const job_draft& draft, const std::set<std::string>& promised) {
    job_spec spec = draft.spec;
    prepare_volumes(looking, spec.settings, draft.keeps_volume_versions, &promised);
    client::require_secrets(looking, spec.settings.secrets);
    return spec;
}

}  // namespace peerd
