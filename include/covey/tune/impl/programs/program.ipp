// Describes a program, checks it, and starts its study.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/shield.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/launcher.hpp>
#include <covey/tune/detail/program_hooks.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/winner_doubts.hpp>
#include <covey/tune/detail/writer_lock.hpp>
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/programs/command_line.hpp>
#include <covey/tune/impl/programs/used_sources.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <filesystem>
#include <fstream>

namespace covey::tune {

namespace detail {
namespace {

void require_of_program(bool holds, const std::string& what) {
    if (!holds) throw error(errc::bad_argument, "tune::program: " + what);
}

bool is_inner_path(const std::filesystem::path& path) {
    return !path.empty() && path.is_relative() && std::find(path.begin(), path.end(), "..") == path.end();
}

/// All trials share an input, so they would overwrite each other's files in it.
void refuse_output_in_input(const std::string& pattern, const std::vector<std::string>& inputs) {
    const std::string path = std::filesystem::path(pattern).lexically_normal().string() + "/";
    for (const std::string& each : inputs) {
        require_of_program(!path.starts_with(each + "/"),
                           std::string("all trials share the input ")
                               .append(each)
                               .append(", so they would overwrite each other's ")
                               .append(pattern)
                               .append("; let the command write elsewhere, or name only what it reads as an input"));
    }
}

/// Takes a text whose placeholders are filled. It only warns, because the braces may be meant for the command.
void warn_of_unfilled(std::string_view text) {
    constexpr std::string_view name_characters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_0123456789.-";
    for (std::size_t open = text.find('{'); open != std::string_view::npos; open = text.find('{', open + 1)) {
        const std::size_t close = text.find_first_of("{} \n", open + 1);
        if (close == std::string_view::npos || text[close] != '}' || (open != 0 && text[open - 1] == '$')) continue;
        const std::string_view inside = text.substr(open + 1, close - open - 1), name = inside.substr(0, inside.find_first_of(":!"));
        if (name.empty() || name.front() <= '9' || name.find_first_not_of(name_characters) != std::string_view::npos) continue;
        warn("the command gets {" + std::string(inside) + "} as it is written; a placeholder is the name of a parameter, without a format");
    }
}

void check_program(const options& how, const program_spec& spec, const program_extensions& more) {
    const std::vector<std::string>& words = spec.what.spec().arguments;
    require_of_program(!words.empty() && !words.front().empty(), "the command names no program");
    require_of_program(spec.metrics.size() == how.objectives.directions().size(), "call metric() once for each of the `objectives`");
    require_of_program(how.prune.kind != scheduler::method::pbt, "pbt() needs a function that restores states; use asha() or median()");
    require_of_program(how.ranks == 1, "a command runs on one peer, so `ranks` must be 1; give it several `gpus` or `cores` instead");
    require_of_program(!has_step_marker(spec.checkpoints) || !spec.step.empty(),
                       "checkpoints() needs step(), to know the value of each; for lines that start with [N], the step's name is \"[\"");
    require_of_program(!more.takes_best || (!spec.checkpoints.empty() && spec.metrics.size() == 1),
                       "result_of_best() needs checkpoints() and one objective");
    refuse_output_in_input(spec.checkpoints, more.inputs);
    refuse_output_in_input(more.metrics_file, more.inputs);
    std::map<std::string, std::string> values;
    for (const parameter& each : spec.space) values[each.name];
    command copy = spec.what;
    for (const std::string& name : fill_placeholders(copy, values))
        require_of_program(false, "the command does not use a parameter; put {" + name + "} into an argument or a variable");
    for (const char* const each : {"trial", "seed", "folder", "origin"}) values[each];
    for (auto& each : values) each.second = " ";
    copy = spec.what;
    fill_placeholders(copy, values);
    for (const std::string& each : copy.spec().arguments) warn_of_unfilled(each);
    for (const auto& each : copy.spec().variables) warn_of_unfilled(each.second.value_or(""));
    warn_of_unfilled(copy.spec().directory);
}

bool is_script_name(const std::string& word) {
    constexpr std::array<std::string_view, 8> extensions{".py", ".sh", ".R", ".jl", ".js", ".lua", ".pl", ".rb"};
    return std::find(extensions.begin(), extensions.end(), std::filesystem::path(word).extension().string()) != extensions.end();
}

/// Lets the command run in its trial's folder. Other arguments stay relative, because they may name the trial's outputs.
void move_to_folder(command& what) {
    namespace fs = std::filesystem;
    auto& spec = what.edit_spec();
    if (!spec.directory.empty()) return;
    spec.directory = "{folder}";
    if (!spec.environment.base().empty()) return;  // its paths are those of the image
    std::vector<std::string>& words = spec.arguments;
    const bool is_path = words[0].find('/') != std::string::npos;
    std::error_code ignored;
    if (is_path && fs::is_regular_file(words[0], ignored)) words[0] = fs::absolute(words[0]).string();
    const auto is_script = [&ignored](const std::string& word) { return is_script_name(word) && fs::is_regular_file(word, ignored); };
    const auto script = std::find_if(words.begin() + 1, words.end(), is_script);
    if (script != words.end()) *script = fs::absolute(*script).string();
}

/// Studies store these words and compare them, so they must not change.
std::string rule_of(const program_spec& spec, const metric_rules& rules) {
    std::string text = rules.describe_selection();
    if (rules.combine != combination::none) text.append(" combined by ").append(combination_names[static_cast<std::size_t>(rules.combine)]);
    if (rules.takes_best_step && spec.checkpoints.empty()) text += " at the best step";
    return text;
}

/// Returns a hash of what the user may correct after failures: the command, its script, and how its output is read.
std::string fingerprint_of(const program_spec& spec, const program_extensions& more, const metric_rules& rules) {
    constexpr std::streamsize max_script = 1 << 20;
    std::uint64_t hash = 0;
    const auto add = [&hash](std::string_view text) { hash = hash_combine(hash, fnv1a(text)); };
    command located = spec.what.directory("");
    move_to_folder(located);
    const auto& given = spec.what.spec();
    for (std::size_t i = 0; i < given.arguments.size(); ++i) {
        add(given.arguments[i]);
        const std::string& word = located.spec().arguments[i];
        const bool is_in_origin = word.starts_with("{origin}/") && is_script_name(word);
        const bool is_script = word != given.arguments[i] || is_in_origin || is_script_name(word);
        std::error_code ignored;
        const std::string path = is_in_origin ? word.substr(word.find('/') + 1) : word;
        if (!is_script || !std::filesystem::is_regular_file(path, ignored)) continue;
        std::string contents(max_script, '\0');
        contents.resize(static_cast<std::size_t>(std::ifstream(path, std::ios::binary).read(contents.data(), max_script).gcount()));
        add(contents);
    }
    for (const auto& each : given.variables) add(each.first + "=" + each.second.value_or(""));
    for (const std::string& each : {given.directory, given.input.value_or(""), spec.step, more.metrics_file}) add(each);
    for (const std::string& each : spec.metrics) add(each);
    for (const std::string& each : more.inputs) add(each);
    for (const program_flag& each : more.flags) add(each.on + "\n" + each.off);
    add(more.takes_best ? spec.checkpoints : "");
    if (const std::string rule = rule_of(spec, rules); !rule.empty()) add(rule);
    if (rules.values_per_step != 0) add(std::to_string(rules.values_per_step));
    if (rules.takes_best_step && !(more.takes_best && has_step_marker(spec.checkpoints))) add("best step");
    return util::to_hex(hash);
}

/// `folder` is canonical.
run_description description_of(const options& how, const program& what, const std::string& folder) {
    namespace fs = std::filesystem;
    const program_context& context = what.study_context();
    run_description run{
        .metrics = what.spec().metrics, .rule = rule_of(what.spec(), what.rules()), .accepts_metrics = context.accepts_metrics};
    run.version = {fingerprint_of(what.spec(), what.extensions(), what.rules()) + context.code, context.types};
    const std::string study(how.study);
    std::error_code ignored;
    if (!study.empty() && !fs::equivalent(folder, study + ".trials", ignored))
        run.folder = fs::relative(folder, fs::absolute(study).parent_path(), ignored).string();
    return run;
}

program_plan plan_of(const options& how, program_spec spec, const program_extensions& more) {
    namespace fs = std::filesystem;
    for (const std::string& each : more.inputs) {
        std::error_code ignored;
        require_of_program(fs::exists(each, ignored), "the input " + each + " is not in the working directory");
    }
    if (spec.folder.empty()) spec.folder = how.study.empty() ? "trials" : std::string(how.study) + ".trials";
    std::error_code failure;
    fs::create_directory(spec.folder, failure);
    if (failure) throw study_error("tune: cannot create the folder " + spec.folder + ": " + failure.message());
    spec.folder = fs::canonical(spec.folder).string();
    move_to_folder(spec.what);
    auto& variables = spec.what.edit_spec().variables;
    variables.try_emplace("PYTHONUNBUFFERED", "1");  // Python would keep its metrics until it ends
    if (std::getenv("OMP_NUM_THREADS") == nullptr) variables.try_emplace("OMP_NUM_THREADS", format_number(std::ceil(how.cores)));
    return {std::move(spec), fs::current_path().string(), how.objectives.directions().front()};
}

task<outcome> observe_attempt(task<outcome> attempt, std::size_t number, result_observer observer) {
    outcome how = co_await std::move(attempt);
    if (how.kind == outcome::type::returned) observer(number, how.values);
    co_return how;
}

struct program_starter {
    std::shared_ptr<const program_plan> plan;
    std::shared_ptr<const program> source;
    bool is_pruning = false;
    result_observer observer{};

    task<outcome> operator()(const call_options& where, const assignment& what, const std::string& study_id, bool is_probe) const {
        if (is_probe || !observer) return start(where, what, study_id, is_probe);
        return observe_attempt(start(where, what, study_id, is_probe), what.attempt.trial, observer);
    }

    task<outcome> start(const call_options& where, const assignment& what, const std::string& study_id, bool is_probe) const {
        program_plan own = *plan;
        own.study_id = study_id;
        own.is_probe = is_probe;
        const program_extensions& more = source->extensions();
        metric_rules rules = source->rules();
        rules.is_pruning = is_pruning;
        if (!is_probe && !rules.is_default()) return remote(where, fn<run_program_with_rules>, what, own, more, rules);
        const bool is_plain =
            more.metrics_file.empty() && more.inputs.empty() && more.flags.empty() && !more.takes_best && !more.has_dialog;
        if (is_plain || is_probe) return remote(where, fn<run_program>, what, own);
        return remote(where, fn<run_extended_program>, what, own, more);
    }
};

task<results> study_program(options how, std::shared_ptr<const program> what, result_observer observer) {
    check_options(how);
    check_program(how, what->spec(), what->extensions());
    require_of_program(!what->rules().takes_best_step || what->spec().metrics.size() == 1, "result_of_best_step() needs one objective");
    how.find_appended = true;  // these probes run no command
    std::shared_ptr<program_plan> plan;
    std::optional<writer_lock> lock;
    launcher starts;
    used_sources sources;
    const auto prepare = [&] {
        plan = std::make_shared<program_plan>(plan_of(how, what->spec(), what->extensions()));
        starts.description = description_of(how, *what, plan->spec.folder);
        sources = find_used_sources(what->spec(), what->extensions(), plan->spec.folder, !how.study.empty());
        starts.description.version.command += sources.hash;
        if (!what->study_context().details.empty()) starts.description.version.command += "+" + what->study_context().details;
        plan->spec.what.edit_spec().variables[version_variable] = starts.description.version.command;
        lock.emplace(plan->spec.folder, "folder");
        plan->spec.what.edit_spec().variables[origin_variable] = origin_identity(*plan);
    };
    co_await blocking(prepare);
    starts.start_program = program_starter{plan, what, how.prune.kind != scheduler::method::none, std::move(observer)};
    if (const auto hook = what->study_context().on_open) starts.on_open = [hook](const std::string& id) { (*hook)(id); };
    task<results> running = run_study(how, std::move(starts));
    std::optional<results> ended;
    std::exception_ptr failure;
    try {
        ended.emplace(co_await std::move(running));
    } catch (...) {
        failure = std::current_exception();
    }
    const auto compare = [&] {
        const std::string& folder = plan->spec.folder;
        report_changed_sources(sources, find_used_sources(what->spec(), what->extensions(), folder, false), folder);
    };
    co_await shield(blocking(compare));
    if (!ended) std::rethrow_exception(failure);
    results found = std::move(*ended);
    const bool has_best_checkpoint = what->extensions().takes_best && has_step_marker(what->spec().checkpoints);
    warn_of_doubtful_winners(found, what->spec().space, has_best_checkpoint || what->rules().takes_best_step);
    co_return found;
}

}  // namespace

task<results> run_observed(const options& how, const program& what, result_observer observer) {
    return study_program(how, std::make_shared<program>(what), std::move(observer));
}

}  // namespace detail

program program::with_parameter(std::string name, distribution range) const {
    detail::check_parameter(name, range);
    const bool is_reserved = name == "trial" || name == "seed" || name == "folder" || name == "origin";
    const auto is_same = [&name](const parameter& each) { return each.name == name; };
    detail::require_of_program(!is_reserved && std::none_of(m_spec.space.begin(), m_spec.space.end(), is_same),
                               "{" + name + "} already has a meaning; give the parameter another name");
    program changed = *this;
    changed.m_spec.space.push_back({std::move(name), std::move(range)});
    return changed;
}

program program::with_choice(std::string name, std::vector<alternative> offered) const {
    const double last = static_cast<double>(offered.size()) - 1;
    return with_parameter(std::move(name), {distribution::type::choice, 0, last, std::move(offered)});
}

program program::uniform(std::string name, double low, double high) const {
    return with_parameter(std::move(name), {distribution::type::uniform, low, high});
}

program program::log_uniform(std::string name, double low, double high) const {
    return with_parameter(std::move(name), {distribution::type::log_uniform, low, high});
}

program program::integer(std::string name, std::int64_t low, std::int64_t high) const {
    return with_parameter(std::move(name), {distribution::type::integer, static_cast<double>(low), static_cast<double>(high)});
}

program program::log_integer(std::string name, std::int64_t low, std::int64_t high) const {
    return with_parameter(std::move(name), {distribution::type::log_integer, static_cast<double>(low), static_cast<double>(high)});
}

program program::flag(std::string name, std::string on, std::string off) const {
    detail::require_of_program(on != off, "the flag " + name + " needs a text for when it is on");
    program changed = choice(name, "off", "on");
    changed.m_more.flags.push_back({std::move(name), std::move(on), std::move(off)});
    return changed;
}

program program::metric(std::string name) const {
    detail::require_of_program(!name.empty(), "a metric needs a name");
    program changed = *this;
    changed.m_spec.metrics.push_back(std::move(name));
    return changed;
}

program program::step(std::string name) const {
    program changed = *this;
    changed.m_spec.step = std::move(name);
    return changed;
}

program program::metrics_file(std::string pattern) const {
    detail::require_of_program(detail::is_inner_path(pattern), "metrics_file() needs a relative path within the trial's folder");
    program changed = *this;
    changed.m_more.metrics_file = std::move(pattern);
    return changed;
}

program program::input(std::string path) const {
    path = std::filesystem::path(path).lexically_normal().string();
    if (path.ends_with('/')) path.pop_back();
    detail::require_of_program(detail::is_inner_path(path) && path != ".", "input() needs a relative path within the working directory");
    program changed = *this;
    changed.m_more.inputs.push_back(std::move(path));
    return changed;
}

program program::result_of_best() const {
    program changed = *this;
    changed.m_more.takes_best = true;
    return changed;
}

program program::result_of_best_step() const {
    program changed = *this;
    changed.m_rules.takes_best_step = true;
    return changed;
}

program program::select(std::string name, std::string value) const {
    detail::require_of_program(!value.empty(), "select() needs a value");
    program changed = *this;
    changed.m_rules.selection.push_back({std::move(name), std::move(value)});
    return changed;
}

program program::combine(combination how, std::uint32_t count) const {
    program changed = *this;
    changed.m_rules.combine = how;
    changed.m_rules.values_per_step = count;
    return changed;
}

program program::same_metrics() const {
    program changed = *this;
    changed.m_context.accepts_metrics = true;
    return changed;
}

program program::folder(std::string path) const {
    program changed = *this;
    changed.m_spec.folder = std::move(path);
    return changed;
}

program program::checkpoints(std::string pattern) const {
    const std::filesystem::path path(pattern);
    detail::require_of_program(detail::is_inner_path(path) && !detail::has_step_marker(path.parent_path().string()),
                               "checkpoints() needs a path within the trial's folder, with {step} only in its last part");
    program changed = *this;
    changed.m_spec.checkpoints = std::move(pattern);
    return changed;
}

task<results> run(const options& how, const program& what) { return detail::run_observed(how, what, {}); }

}  // namespace covey::tune
