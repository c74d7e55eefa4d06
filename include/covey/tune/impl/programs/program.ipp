// Describes a program, checks it, and starts its study.
#pragma once

#include <covey/sched/blocking.hpp>
#include <covey/tune/detail/launcher.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/writer_lock.hpp>
#include <covey/tune/impl/programs/attempt.hpp>

#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <filesystem>

namespace covey::tune {

namespace detail {
namespace {

void require_of_program(bool holds, const std::string& what) {
    if (!holds) throw error(errc::bad_argument, "tune::program: " + what);
}

void check_program(const options& how, const program_spec& spec) {
    const std::vector<std::string>& words = spec.what.spec().arguments;
    require_of_program(!words.empty() && !words.front().empty(), "the command names no program");
    require_of_program(spec.metrics.size() == how.objectives.directions().size(), "call metric() once for each of the `objectives`");
    require_of_program(how.prune.kind != scheduler::method::pbt, "pbt() needs a function that restores states; use asha() or median()");
    require_of_program(how.ranks == 1, "a command runs on one peer, so `ranks` must be 1; give it several `gpus` or `cores` instead");
    require_of_program(spec.checkpoints.empty() || !spec.step.empty(), "checkpoints() needs step(), to know the value of each");
    std::map<std::string, std::string> values;
    for (const parameter& each : spec.space) values[each.name];
    command copy = spec.what;
    for (const std::string& name : fill_placeholders(copy, values))
        require_of_program(false, "the command does not use a parameter; put {" + name + "} into an argument or a variable");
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
    const auto is_script = [&ignored](const std::string& word) {
        constexpr std::array<std::string_view, 8> extensions{".py", ".sh", ".R", ".jl", ".js", ".lua", ".pl", ".rb"};
        const std::string extension = fs::path(word).extension().string();
        return std::find(extensions.begin(), extensions.end(), extension) != extensions.end() && fs::is_regular_file(word, ignored);
    };
    const auto script = std::find_if(words.begin() + 1, words.end(), is_script);
    if (script != words.end()) *script = fs::absolute(*script).string();
}

program_plan plan_of(const options& how, program_spec spec) {
    namespace fs = std::filesystem;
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

struct program_starter {
    std::shared_ptr<const program_plan> plan;

    task<outcome> operator()(const call_options& where, const assignment& what, const std::string& study_id, bool is_probe) const {
        program_plan own = *plan;
        own.study_id = study_id;
        own.is_probe = is_probe;
        return remote(where, fn<run_program>, what, own);
    }
};

task<results> study_program(options how, std::shared_ptr<const program_spec> spec) {
    check_options(how);
    check_program(how, *spec);
    how.find_appended = true;  // these probes run no command
    std::shared_ptr<const program_plan> plan;
    std::optional<writer_lock> lock;
    const auto prepare = [&] {
        plan = std::make_shared<program_plan>(plan_of(how, *spec));
        lock.emplace(plan->spec.folder, "folder");
    };
    co_await blocking(prepare);
    launcher starts;
    starts.start_program = program_starter{plan};
    task<results> running = run_study(how, std::move(starts));
    co_return co_await std::move(running);
}

}  // namespace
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

program program::folder(std::string path) const {
    program changed = *this;
    changed.m_spec.folder = std::move(path);
    return changed;
}

program program::checkpoints(std::string pattern) const {
    const std::filesystem::path path(pattern);
    const bool is_inside = path.is_relative() && std::find(path.begin(), path.end(), "..") == path.end();
    detail::require_of_program(is_inside && path.filename().string().find("{step}") != std::string::npos,
                               "checkpoints() needs a path within the trial's folder whose last part has {step}");
    program changed = *this;
    changed.m_spec.checkpoints = std::move(pattern);
    return changed;
}

task<results> run(const options& how, const program& what) {
    return detail::study_program(how, std::make_shared<detail::program_spec>(what.spec()));
}

}  // namespace covey::tune
