// Describes a program, checks it, and starts its study.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/launcher.hpp>
#include <covey/tune/detail/program_hooks.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/tune/detail/writer_lock.hpp>
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/programs/command_line.hpp>
#include <covey/tune/impl/programs/working_copy.hpp>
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

void check_program(const options& how, const program_spec& spec) {
    const std::vector<std::string>& words = spec.what.spec().arguments;
    require_of_program(!words.empty() && !words.front().empty(), "the command names no program");
    require_of_program(spec.metrics.size() == how.objectives.directions().size(), "call metric() once for each of the `objectives`");
    require_of_program(how.prune.kind != scheduler::method::pbt, "pbt() needs a function that restores states; use asha() or median()");
    require_of_program(how.ranks == 1, "a command runs on one peer, so `ranks` must be 1; give it several `gpus` or `cores` instead");
    require_of_program(!has_step_marker(spec.checkpoints) || !spec.step.empty(),
                       "checkpoints() needs step(), to know the value of each; for lines that start with [N], the step's name is \"[\"");
    const bool has_one_objective = spec.metrics.size() == 1;
    require_of_program(!spec.takes_best_checkpoint || (!spec.checkpoints.empty() && has_one_objective),
                       "result_of_best() needs checkpoints() and one objective");
    require_of_program(spec.rules.result != result_step::best || has_one_objective, "result_of_best_step() needs one objective");
    require_of_program(spec.kept_checkpoints == 0 || (has_step_marker(spec.checkpoints) && has_one_objective),
                       "keep_checkpoints() needs checkpoints() with {step}, and one objective");
    for (const std::string& form : spec.rules.patterns) {
        const auto is_named = [&form](const std::string& name) { return !name.empty() && form.find("{" + name + "}") != form.npos; };
        require_of_program(is_named(spec.step) || std::any_of(spec.metrics.begin(), spec.metrics.end(), is_named),
                           "a pattern() must have a metric or the step in braces, as in {" + spec.metrics.front() + "}");
        require_of_program(spec.metrics_file.empty() && !spec.has_dialog, "a pattern() describes the output, which is not read here");
    }
    refuse_output_in_input(spec.checkpoints, spec.inputs);
    refuse_output_in_input(spec.metrics_file, spec.inputs);
    std::map<std::string, std::string> values;
    for (const parameter& each : spec.space) values[each.name];
    command copy = spec.what;
    for (const std::string& name : fill_placeholders(copy, values))
        require_of_program(false, "the command does not use a parameter; put {" + name + "} into an argument or a variable");
}

/// Lets the command run in its trial's folder. Its script is the copy there, unless it lies outside the working directory.
void move_to_folder(program_plan& plan) {
    namespace fs = std::filesystem;
    auto& spec = plan.spec.what.edit_spec();
    if (!spec.directory.empty()) return;
    spec.directory = "{folder}";
    plan.copies_files = spec.environment.base().empty();  // otherwise its paths are those of the image
    for (std::size_t i = 0; plan.copies_files && i < spec.arguments.size(); ++i) {
        std::string& word = spec.arguments[i];
        std::error_code ignored;
        const bool is_script = is_script_name(word), is_program = i == 0 && word.find('/') != std::string::npos;
        if (!(is_program || (is_script && i != 0)) || !fs::is_regular_file(word, ignored)) continue;
        const bool is_copied = is_script && is_inner_path(word);
        plan.has_script = plan.has_script || is_copied;
        if (!is_copied) word = fs::absolute(word).string();
        if (is_copied && is_program) word.insert(0, "{folder}/");
    }
}

/// Studies store these words and compare them, so they must not change.
std::string rule_of(const program_spec& spec) {
    const metric_rules& rules = spec.rules;
    std::string text = rules.describe_selection();
    if (rules.combine != combination::none) text.append(" combined by ").append(combination_names[static_cast<std::size_t>(rules.combine)]);
    if (rules.result == result_step::best && spec.checkpoints.empty()) text += " at the best step";
    return text;
}

/// Returns the first MiB of the script or program that a word of the command names, or nothing.
std::optional<std::string> read_script(const std::string& word, bool is_program) {
    constexpr std::streamsize max_size = 1 << 20;
    const std::string path = word.starts_with("{origin}/") ? word.substr(word.find('/') + 1) : word;
    const bool is_own_program = is_program && word.find('/') != std::string::npos && word.find_first_of("/{") != 0;
    std::error_code ignored;
    if (!(is_own_program || is_script_name(word)) || !std::filesystem::is_regular_file(path, ignored)) return std::nullopt;
    std::string contents(max_size, '\0');
    contents.resize(static_cast<std::size_t>(std::ifstream(path, std::ios::binary).read(contents.data(), max_size).gcount()));
    return contents;
}

/// Hashes the command and its scripts, or the function, and how the values are read. Studies store the result, so it must not change.
std::string version_of(const program_spec& spec, const std::string& function) {
    std::uint64_t hash = 0;
    const auto add = [&hash](std::string_view text) { hash = hash_combine(hash, fnv1a(text)); };
    const auto& given = spec.what.spec();
    if (spec.has_dialog) add(function);
    for (std::size_t i = 0; !spec.has_dialog && i < given.arguments.size(); ++i) {
        add(given.arguments[i]);
        if (const std::optional<std::string> script = read_script(given.arguments[i], i == 0)) add(*script);
    }
    for (const auto& each : given.variables) add(each.first + "=" + each.second.value_or(""));
    for (const std::string& each : {given.directory, given.input.value_or(""), spec.step, spec.metrics_file}) add(each);
    for (const std::string& each : spec.metrics) add(each);
    for (const std::string& each : spec.inputs) add(each);
    for (const program_flag& each : spec.flags) add(each.on + "\n" + each.off);
    add(spec.takes_best_checkpoint ? spec.checkpoints : "");
    if (const std::string rule = rule_of(spec); !rule.empty()) add(rule);
    if (spec.rules.values_per_step != 0) add(std::to_string(spec.rules.values_per_step));
    if (spec.rules.result == result_step::best && !(spec.takes_best_checkpoint && has_step_marker(spec.checkpoints))) add("best step");
    for (const std::string& each : spec.rules.patterns) add(each);
    return (spec.has_dialog ? "function:" : "command:") + util::to_hex(hash);
}

run_description description_of(const options& how, const program& what, const program_plan& plan) {
    namespace fs = std::filesystem;
    const program_context& context = what.study_context();
    run_description run{.version = {plan.version, context.types},
                        .metrics = plan.spec.metrics,
                        .rule = rule_of(plan.spec),
                        .folders = {plan.spec.folder},
                        .accepts_metrics = context.accepts_metrics,
                        .preamble = context.preamble};
    std::error_code failure;
    const fs::path relative =
        how.study.empty() ? "" : fs::relative(plan.spec.folder, fs::absolute(std::string(how.study)).parent_path(), failure);
    if (!relative.empty()) run.folders.insert(run.folders.begin(), relative.string());  // the project may move
    return run;
}

program_plan plan_of(const options& how, const program& what) {
    namespace fs = std::filesystem;
    program_plan plan{what.spec(), fs::current_path().string(), how.objectives.directions().front()};
    program_spec& spec = plan.spec;
    for (const std::string& each : spec.inputs) {
        std::error_code ignored;
        require_of_program(fs::exists(each, ignored), "the input " + each + " is not in the working directory");
    }
    if (spec.folder.empty()) spec.folder = how.study.empty() ? "trials" : std::string(how.study) + ".trials";
    std::error_code failure;
    fs::create_directory(spec.folder, failure);
    if (failure) throw study_error("tune: cannot create the folder " + spec.folder + ": " + failure.message());
    spec.folder = fs::canonical(spec.folder).string();
    spec.rules.is_pruning = how.prune.kind != scheduler::method::none;
    if (!spec.checkpoints.empty() && spec.metrics.size() == 1 && spec.rules.result != result_step::last) spec.takes_best_checkpoint = true;
    plan.version = version_of(spec, what.study_context().function);
    move_to_folder(plan);
    if (plan.copies_files && how.use_main) check_working_directory(plan.origin, spec);  // other hosts may get less of it
    if (plan.copies_files) plan.sources = hash_sources(plan.origin, spec);
    auto& variables = spec.what.edit_spec().variables;
    variables.try_emplace("PYTHONUNBUFFERED", "1");  // Python would keep its metrics until it ends
    if (std::getenv("OMP_NUM_THREADS") == nullptr) variables.try_emplace("OMP_NUM_THREADS", format_number(std::ceil(how.cores)));
    return plan;
}

launcher launcher_of(const std::shared_ptr<const program_plan>& plan, result_observer observer) {
    launcher starts;
    starts.start_program = [plan](const call_options& where, const assignment& what, const std::string& study_id, bool is_probe) {
        program_plan own = *plan;
        own.study_id = study_id;
        own.is_probe = is_probe;
        return remote(where, fn<run_program>, what, own);
    };
    starts.on_open = [plan](const std::string& id) { remove_links(plan->spec.folder, id); };
    if (!observer) return starts;
    starts.on_result = [plan, observer = std::move(observer)](trial_record ended) {
        ended.folder.insert(0, plan->spec.folder + "/");
        observer(ended);
    };
    return starts;
}

task<results> study_program(options how, std::shared_ptr<const program> what, result_observer observer) {
    check_options(how);
    check_program(how, what->spec());
    how.find_appended = true;  // these probes run no command
    std::optional<writer_lock> lock;
    launcher starts;
    co_await blocking([&] {
        const auto plan = std::make_shared<program_plan>(plan_of(how, *what));
        lock.emplace(plan->spec.folder, "folder");
        plan->origin_identity = origin_identity(*plan);
        starts = launcher_of(plan, std::move(observer));
        starts.description = description_of(how, *what, *plan);
    });
    co_return co_await run_study(how, std::move(starts));
}

}  // namespace

task<results> run_observed(const options& how, const program& what, result_observer observer) {
    return study_program(how, std::make_shared<program>(what), std::move(observer));
}

}  // namespace detail

template <class Edit>
static program edited(program copy, const Edit& edit) {
    edit(copy.edit_spec());
    return copy;
}

program program::with_parameter(std::string name, distribution range) const {
    detail::check_parameter(name, range);
    const bool is_reserved = name == "trial" || name == "seed" || name == "folder" || name == "origin";
    detail::require_of_program(!is_reserved && std::ranges::count(m_spec.space, name, &parameter::name) == 0,
                               "{" + name + "} already has a meaning; give the parameter another name");
    return edited(*this, [&](auto& to) { to.space.push_back({std::move(name), std::move(range)}); });
}

program program::with_choice(std::string name, std::vector<alternative> offered, bool is_real) const {
    const double last = static_cast<double>(offered.size()) - 1;
    program changed = with_parameter(name, {distribution::type::choice, 0, last, std::move(offered)});
    if (is_real) changed.m_spec.real_choices.push_back(std::move(name));
    return changed;
}

program program::uniform(std::string name, double low, double high, double step) const {
    return with_parameter(std::move(name), {distribution::type::uniform, low, high, {}, step});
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
    changed.m_spec.flags.push_back({std::move(name), std::move(on), std::move(off)});
    return changed;
}

program program::metric(std::string name) const {
    detail::require_of_program(!name.empty(), "a metric needs a name");
    return edited(*this, [&](auto& to) { to.metrics.push_back(std::move(name)); });
}

program program::step(std::string name) const {
    return edited(*this, [&](auto& to) { to.step = std::move(name); });
}

program program::metrics_file(std::string pattern) const {
    detail::require_of_program(detail::is_inner_path(pattern), "metrics_file() needs a relative path within the trial's folder");
    return edited(*this, [&](auto& to) { to.metrics_file = std::move(pattern); });
}

program program::input(std::string path) const {
    path = std::filesystem::path(path).lexically_normal().string();
    if (path.ends_with('/')) path.pop_back();
    detail::require_of_program(detail::is_inner_path(path) && path != ".", "input() needs a relative path within the working directory");
    return edited(*this, [&](auto& to) { to.inputs.push_back(std::move(path)); });
}

program program::result_of_best() const {
    return edited(*this, [](auto& to) { to.takes_best_checkpoint = true; });
}

program program::result_of_best_step() const {
    return edited(*this, [](auto& to) { to.rules.result = detail::result_step::best; });
}

program program::result_of_last_step() const {
    return edited(*this, [](auto& to) { to.rules.result = detail::result_step::last; });
}

program program::keep_checkpoints(std::uint32_t count) const {
    detail::require_of_program(count != 0, "keep_checkpoints() must keep at least one");
    return edited(*this, [&](auto& to) { to.kept_checkpoints = count; });
}

program program::pattern(std::string form) const {
    return edited(*this, [&](auto& to) { to.rules.patterns.push_back(std::move(form)); });
}

program program::select(std::string name, std::string value) const {
    detail::require_of_program(!value.empty(), "select() needs a value");
    return edited(*this, [&](auto& to) { to.rules.selection.push_back({std::move(name), std::move(value)}); });
}

program program::combine(combination how, std::uint32_t count) const {
    program changed = *this;
    changed.m_spec.rules.combine = how;
    changed.m_spec.rules.values_per_step = count;
    return changed;
}

program program::same_metrics() const {
    program changed = *this;
    changed.m_context.accepts_metrics = true;
    return changed;
}

program program::folder(std::string path) const {
    return edited(*this, [&](auto& to) { to.folder = std::move(path); });
}

program program::checkpoints(std::string pattern) const {
    const std::filesystem::path path(pattern);
    detail::require_of_program(detail::is_inner_path(path) && !detail::has_step_marker(path.parent_path().string()),
                               "checkpoints() needs a path within the trial's folder, with {step} only in its last part");
    return edited(*this, [&](auto& to) { to.checkpoints = std::move(pattern); });
}

task<results> run(const options& how, const program& what) { return detail::run_observed(how, what, {}); }

}  // namespace covey::tune
