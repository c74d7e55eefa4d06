#include <peerd/client/job_draft.hpp>

#include <peerd/bundles/local_program.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/bundles/scripts.hpp>
#include <peerd/client/secrets.hpp>
#include <peerd/client/volume_client.hpp>
#include <peerd/common/owners.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/hosting/rank_spread.hpp>
#include <peerd/jobs/job_ranks.hpp>
#include <peerd/jobs/task_set.hpp>
#include <peerd/launch/job_monitor.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <iostream>

namespace peerd {

namespace {

/// No language reads such a text as more than one word, or a part of one.
bool is_plain_text(std::string_view text, std::string_view also) {
    return std::ranges::all_of(text, [also](char each) {
        const auto byte = static_cast<unsigned char>(each);
        return byte >= 0x80 || std::isalnum(byte) != 0 || std::string_view("_./=:,@+%-").find(each) != also.npos ||
               also.find(each) != also.npos;
    });
}

/// `has_plain_lines`: they are all known to be plain.
void check_placeholders(const job_spec& spec, bool has_plain_lines) {
    const auto has = [](const std::string& text, const char* name) { return find_placeholder(text, name) != std::string::npos; };
    for (const std::string& word : spec.argv) {
        if (spec.settings.array.lines && !has_plain_lines && has(word, "{line}") && !is_plain_text(word, "{}"))
            throw_misuse("a line with spaces or special characters could become code where it replaces {line} in " +
                         shell_line({printable(word)}) + "; make {line} an argument of its own, or read \"$COVEY_TASK_LINE\" in a script");
    }
    for (const auto& each : spec.settings.outputs) {
        if (has(each.first, "{line}")) throw_misuse("{line} is not replaced in --output; use {task}, or name a folder");
    }
    for (const auto& [path, name] : spec.settings.volumes) {
        const auto folder = spec.settings.volume_folders.find(path);
        const std::string all = (name + path).append(folder != spec.settings.volume_folders.end() ? folder->second : "");
        if (has(all, "{task}") || has(all, "{line}"))
            throw_misuse("{task} and {line} are not replaced in --volume; mount the folder around it");
    }
}

/// The command would otherwise use the file of a kept --working-dir in place of the one that it names.
void refuse_namesakes(const std::vector<std::string>& argv, const std::filesystem::path& kept) {
    for (const std::string& word : argv) {
        std::error_code missing;
        if (std::filesystem::is_regular_file(word, missing) && std::filesystem::exists(kept / word, missing) &&
            !std::filesystem::equivalent(word, kept / word, missing))
            throw_misuse(printable(word) + " is both here and in the earlier --working-dir, " + printable(kept.string()) +
                         "; name the folder that you mean with --working-dir");
    }
}

/// Returns the stored form of the lines, and sets the tasks and `are_plain`.
std::string read_lines_option(const std::string& path, array_settings& array, bool& are_plain) {
    std::ifstream file;
    if (path != "-") file.open(path, std::ios::binary);
    std::istream& in = path == "-" ? std::cin : file;
    std::string text, piece(std::size_t{1} << 20, '\0');
    while (in && text.size() <= task_lines::max_bytes)
        text.append(piece, 0, static_cast<std::size_t>(in.read(piece.data(), std::ssize(piece)).gcount()));
    try {
        if (in.bad() || (path != "-" && !file.is_open())) throw std::system_error(errno, std::generic_category(), "it cannot be read");
        task_lines lines = encode_task_lines(text);
        are_plain = is_plain_text(text, "\r\n");
        array.tasks = lines.tasks.text();
        return std::move(lines.stored);
    } catch (const std::runtime_error& e) {
        throw_misuse("--each-line " + path + ": " + e.what());
    }
}

}  // namespace

bool sets_variable_of(const std::vector<std::string>& environment, const std::string& secret) {
    const std::string name = without_owner(secret);
    return std::ranges::any_of(environment, [&name](const std::string& each) {
        return each == name ? std::getenv(name.c_str()) != nullptr : each.starts_with(name + "=");
    });
}

void warn_of_hidden_variables(const std::vector<std::string>& environment, const std::vector<std::string>& secrets) {
    for (const std::string& each : secrets) {
        if (sets_variable_of(environment, each))
            warn_user("--env ", without_owner(each), " has no effect, because the secret of that name takes its place");
    }
}

void check_ranks_per_host_option(rank_range range, std::uint64_t per_host) try {
    check_ranks_per_host(range, per_host);
} catch (const std::invalid_argument& e) {
    throw_misuse(e.what());
}

namespace {

job_draft make_draft(const submit_options& options, const std::vector<std::string>& argv, const job_spec* earlier,
                     bundle_options& sources) {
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
    if (earlier != nullptr) keep_options(spec, sources, *earlier, options.given);
    if (sources.working_directory != options.bundle.working_directory) refuse_namesakes(argv, sources.working_directory);
    if (has_ranks(spec)) {
        check_rank_environment(options.secrets);
        check_ranks_per_host_option(rank_range_of(spec), spec.settings.ranks_per_host.value_or(1));
    }
    bundle lines;
    bool has_plain_lines = earlier != nullptr && earlier->argv == argv;
    if (!options.lines_file.empty()) {
        const std::string stored = read_lines_option(options.lines_file, spec.settings.array, has_plain_lines);
        hasher hash;
        hash.add(stored);
        spec.settings.array.lines = lines.hash = lines.program = hash.finish();
        lines.blobs.push_back({lines.hash, stored.size(), {}, stored});
    }
    if (is_array(spec)) check_placeholders(spec, has_plain_lines);
    if (spec.settings.array.max_failures && !is_array(spec)) throw_misuse("--max-failures needs --array or --each-line");
    if (spec.settings.array.parallel && !is_array(spec)) throw_misuse("--parallel needs --array or --each-line");
    if (spec.settings.array.after_each && !is_array(spec)) throw_misuse("--after-each needs --array or --each-line");
    job_outline outline{spec.environment, has_ranks(spec)};
    for (const auto& [path, name] : spec.settings.volumes) outline.volumes.push_back(path);
    for (const auto& each : spec.settings.outputs) outline.outputs.push_back(each.first);
    bundle files = collect_command_line(spec.argv, sources, outline);
    spec.program = files.hash;
    spec.blobs = files.parts();
    if (spec.settings.array.lines) spec.blobs.push_back(*spec.settings.array.lines);
    warn_of_hidden_variables(options.environment, spec.settings.secrets);
    return {std::move(spec), std::move(files), std::move(lines), options.keeps_volume_versions};
}

}  // namespace

job_draft draft_request(const submit_options& options, const std::vector<std::string>& argv, const job_spec* earlier) {
    constexpr std::size_t max_named_files = 5;
    bundle_options sources = options.bundle;
    job_draft draft = make_draft(options, argv, earlier, sources);
    job_settings& settings = draft.spec.settings;
    settings.sources = describe_sources(sources);
    settings.contents = draft.files.contents;
    if (sources.working_directory.empty() && sources.host_directory.empty())
        settings.sent_files = list_of_names(draft.files.names, max_named_files);
    return draft;
}

job_draft draft_service(const submit_options& options, const std::vector<std::string>& argv) try {
    bundle_options sources = options.bundle;
    return make_draft(options, argv, nullptr, sources);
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
