#pragma once

#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/printed_number.hpp>
#include <covey/tune/detail/provenance.hpp>
#include <covey/tune/detail/trial_folder.hpp>

#include <fcntl.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cmath>
#include <fstream>
#include <thread>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;

bool has_contents(const fs::path& file, const std::string& expected) {
    std::string found(expected.size() + 1, '\0');
    std::ifstream in(file, std::ios::binary);
    found.resize(static_cast<std::size_t>(in.read(found.data(), std::ssize(found)).gcount()));
    return found == expected;
}

void set_aside(const fs::path& folder) {
    std::size_t count = 1;
    const auto target = [&] { return folder.string() + ".old-" + std::to_string(count); };
    while (fs::exists(target())) ++count;
    fs::rename(folder, target());
}

void append_to(const util::descriptor& file, std::string_view text, const fs::path& folder) {
    if (!util::write_all(file.get(), std::as_bytes(std::span(text))))
        throw std::system_error(errno, std::generic_category(), "cannot write in " + folder.string());
}

}  // namespace

trial_folder::trial_folder(fs::path path, attempt_identity identity, const std::string& pattern, direction goal, bool keeps_values)
    : m_path(std::move(path)),
      m_identity(std::move(identity)),
      m_pattern(pattern),
      m_goal(goal),
      m_keeps_values(keeps_values || !pattern.empty()),
      m_attempts(1) {
    if (!has_contents(m_path / "trial.txt", m_identity.trial) || !may_continue_earlier()) {
        if (fs::exists(m_path)) set_aside(m_path);
        fs::create_directories(m_path);
        util::replacement((m_path / "trial.txt").string()).write(m_identity.trial).commit();
    }
    m_log = open_to_append("output.log");
    lock_log();
    append_version("started");
    if (!m_keeps_values) return;
    read_history();
    begin_attempt();
}

trial_folder::~trial_folder() { ::flock(m_log.get(), LOCK_UN); }

/// The lines are "started VERSION RUN" and "failed VERSION RUN". Folders of release 0.5 have none.
bool trial_folder::may_continue_earlier() {
    if (m_identity.version.empty()) return true;
    std::ifstream earlier(m_path / ".trial-version");
    bool is_mixed = false, has_failed = false;
    std::uint64_t run = 0;
    for (std::string event, version; earlier >> event >> version >> run;) {
        const bool is_other = !is_same_version(version, m_identity.version);
        if (is_other && event == "failed") {
            m_warning = "trials that failed before the change start over, and their earlier files are in trial-N.old-K";
            return false;
        }
        is_mixed = is_mixed || is_other;
        has_failed = has_failed || (event == "failed" && run != m_identity.run);
    }
    if (is_mixed || has_failed) {
        m_warning = std::string("a trial has continued in the folder of ")
                        .append(is_mixed ? "an earlier version of its code" : "a failed run")
                        .append(", whose checkpoints still count; to start a trial over, delete its folder before you resume");
    }
    return true;
}

void trial_folder::append_version(const char* event) const {
    if (m_identity.version.empty()) return;
    const std::string line = std::string(event) + " " + m_identity.version + " " + std::to_string(m_identity.run) + "\n";
    append_to(open_to_append(".trial-version"), line, m_path);
}

void trial_folder::mark_failed() const { append_version("failed"); }

/// A worker may outlive the study's process by some seconds, and so may its command.
void trial_folder::lock_log() {
    constexpr int max_tries = 600;
    for (int i = 0; ::flock(m_log.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK; ++i) {
        if (i == max_tries) throw std::system_error(EBUSY, std::generic_category(), "an earlier attempt still runs in " + m_path.string());
        std::this_thread::sleep_for(std::chrono::milliseconds(50));
    }
}

/// The lines are "step N value X", "trust N order N", "saved CHANGE PATH" and "attempt", which begins the next one.
void trial_folder::read_history() {
    constexpr std::string_view saved = "saved ";
    std::ifstream earlier(m_path / "reports.txt");
    for (std::string line; std::getline(earlier, line);) {
        const std::optional<double> step = number_after(line, "step"), value = number_after(line, "value");
        if (line == "attempt") {
            m_attempts.emplace_back();
        } else if (line.starts_with(saved)) {
            std::int64_t change = 0;
            const char* const rest = std::from_chars(line.data() + saved.size(), line.data() + line.size(), change).ptr;
            if (*rest == ' ') m_writers[{rest + 1, change}] = m_attempts.size() - 1;
        } else if (line.starts_with("trust ")) {
            const double level = number_after(line, "trust").value_or(0);
            const certainty partial = level == 1 ? certainty::assumed : certainty::unknown;
            m_attempts.back().evidence = {level == 2 ? certainty::certain : partial, number_after(line, "order") != 0.0};
        } else if (step && value && std::abs(*step) < max_integer) {
            m_attempts.back().add(static_cast<std::int64_t>(*step), as_loss(*value, m_goal));
        }
    }
    // Values before the first such line are of release 0.4, which may have given those of a progress bar to the wrong step.
    m_attempts.front().evidence.trust = certainty::assumed;
}

/// A command that starts over may replace a checkpoint, which then no longer has its earlier value.
void trial_folder::begin_attempt() {
    std::error_code ignored;
    if (!m_pattern.empty() && fs::is_symlink(m_path / "best", ignored)) fs::remove(m_path / "best");
    std::vector<std::int64_t> changes;
    const std::vector<found_checkpoint> found = list_checkpoints(&changes);
    std::string lines;
    for (std::size_t i = 0; i < found.size(); ++i) {
        if (m_writers.try_emplace({found[i].path, changes[i]}, m_attempts.size() - 1).second)
            lines.append("saved ").append(std::to_string(changes[i])).append(" ").append(found[i].path).append("\n");
    }
    append_history(lines + "attempt\n");
    m_attempts.emplace_back();
}

util::descriptor trial_folder::open_to_append(const char* name) const {
    const fs::path path = m_path / name;
    util::descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0666));
    if (!file) throw std::system_error(errno, std::generic_category(), "cannot open " + path.string());
    return file;
}

void trial_folder::append_history(const std::string& lines) const { append_to(open_to_append("reports.txt"), lines, m_path); }

void trial_folder::link_input(const fs::path& name, const fs::path& target) {
    if (!fs::exists(target)) throw std::system_error(ENOENT, std::generic_category(), "the input " + target.string());
    const fs::path link = m_path / name;
    if (fs::exists(link) && fs::equivalent(link, target)) return;  // also within another input
    if (fs::is_symlink(link)) fs::remove(link);
    fs::create_directories(link.parent_path());
    if (fs::is_directory(link) && fs::is_empty(link)) fs::remove(link);  // made by a command that has failed without it
    fs::create_symlink(target, link);
}

void trial_folder::log(std::string_view output) { append_to(m_log, output, m_path); }

void trial_folder::record(std::span<const measurement> samples, const step_evidence& evidence) {
    if (!m_keeps_values) return;
    attempt_losses& current = m_attempts.back();
    std::string lines;
    if (evidence.trust != current.evidence.trust || evidence.may_precede_step != current.evidence.may_precede_step)
        lines = "trust " + std::to_string(static_cast<int>(evidence.trust)) + (evidence.may_precede_step ? " order 1\n" : " order 0\n");
    current.evidence = evidence;
    for (const measurement& each : samples) {
        lines.append("step ").append(std::to_string(each.step)).append(" value ").append(format_number(each.value)).append("\n");
        current.add(each.step, as_loss(each.value, m_goal));
    }
    if (!lines.empty()) append_history(lines);
}

std::optional<double> trial_folder::best_value() const {
    double best = std::nan("");
    std::int64_t replaced_from = INT64_MAX;
    for (std::size_t i = m_attempts.size(); i-- > 0;) {
        const auto& steps = m_attempts[i].by_step;
        for (const auto& each : steps) {
            if (each.first < replaced_from) best = std::fmin(best, each.second.first);
        }
        if (!steps.empty()) replaced_from = std::min(replaced_from, steps.begin()->first);
    }
    return std::isnan(best) ? std::nullopt : std::optional(as_loss(best, m_goal));
}

std::optional<double> trial_folder::last_value() const {
    for (std::size_t i = m_attempts.size(); i-- > 0;) {
        if (m_attempts[i].by_step.empty()) continue;
        const attempt_losses::range& last = m_attempts[i].by_step.rbegin()->second;
        return last.low == last.high ? std::optional(as_loss(last.first, m_goal)) : std::nullopt;
    }
    return std::nullopt;
}

bool trial_folder::has_value(double value) const {
    const auto is_same = [loss = as_loss(value, m_goal)](const auto& step) {
        return step.second.first == loss || (std::isnan(loss) && std::isnan(step.second.first));
    };
    return std::any_of(m_attempts.begin(), m_attempts.end(),
                       [&is_same](const attempt_losses& each) { return std::any_of(each.by_step.begin(), each.by_step.end(), is_same); });
}

std::vector<found_checkpoint> trial_folder::list_checkpoints(std::vector<std::int64_t>* changes) const {
    std::vector<found_checkpoint> found;
    if (m_pattern.empty()) return found;
    for (const matched_file& each : match_files(m_path, m_pattern)) {
        const std::int64_t change = last_change_of(m_path / each.path);
        const auto writer = m_writers.find({each.path.string(), change});
        found.push_back({each.path.string(), each.step, writer != m_writers.end() ? writer->second : m_attempts.size() - 1});
        if (changes != nullptr) changes->push_back(change);
    }
    return found;
}

void trial_folder::link_best(const std::string& target, double value) {
    if (target != "best") fs::create_symlink(target, m_path / "best");  // first, because the command may have taken that name
    util::replacement((m_path / "best.txt").string()).write("value " + format_number(value) + "\n").commit();
}

std::string trial_folder::doubt_about_link(std::string other_doubt) const {
    if (fs::canonical(m_path / "best").string().starts_with(fs::canonical(m_path).string() + "/")) return other_doubt;
    return "a link leads them out of the trial's folder, so `best` is wrong if other trials write to the same place";
}

trial_folder::verdict trial_folder::link_final_model(double result) {
    std::vector<found_checkpoint> found = list_checkpoints();
    if (found.size() > 1) std::erase_if(found, [this](const found_checkpoint& each) { return each.attempt + 1 != m_attempts.size(); });
    if (found.size() != 1) return {std::nullopt, "a pattern without {step} must match exactly one file or folder in the trial's folder"};
    link_best(found.front().path, result);
    const auto& own = m_attempts[found.front().attempt].by_step;
    const auto is_worse = [&](const auto& each) { return each.second.low > as_loss(result, m_goal); };
    if (!own.empty() && has_value(result) && std::all_of(own.begin(), own.end(), is_worse)) {
        return {result, m_path.filename().string() + " has restarted, and the attempt that saved its model never reached " +
                            format_number(result) +
                            ", so that model is probably worse than its result; put {step} into the names of checkpoints"};
    }
    const auto is_better = [&](const auto& each) { return each.second.low < as_loss(result, m_goal); };
    if (std::none_of(m_attempts.back().by_step.begin(), m_attempts.back().by_step.end(), is_better)) return {result, doubt_about_link({})};
    return {result,
            "their pattern has no {step}, so the last value counts as that of the saved model, although an earlier one was better. If only "
            "the best model is saved, the wrong trial may win: set `result` to best"};
}

trial_folder::verdict trial_folder::link_last_step(std::span<const found_checkpoint> found, double result) {
    const auto& steps = m_attempts.back().by_step;
    for (const found_checkpoint& each : found) {
        if (steps.empty() || each.step != steps.rbegin()->first || each.attempt + 1 != m_attempts.size()) continue;
        link_best(each.path, result);
        return {result, doubt_about_link({})};
    }
    return {std::nullopt, "with several objectives, the result is that of the last step, which has no checkpoint"};
}

trial_folder::verdict trial_folder::keep_best(std::optional<double> result, bool has_one_objective) {
    if (m_pattern.empty()) return {};
    if (!has_step_marker(m_pattern)) return result ? link_final_model(*result) : verdict();
    const std::vector<found_checkpoint> found = list_checkpoints();
    // A success with nothing left to do completes the attempt before it, but is no reason to delete anything.
    std::span<const attempt_losses> attempts = m_attempts;
    const auto is_of_last = [&attempts](const found_checkpoint& each) { return each.attempt + 1 == attempts.size(); };
    while (result && attempts.size() > 2 && attempts.back().by_step.empty() && std::none_of(found.begin(), found.end(), is_of_last))
        attempts = attempts.first(attempts.size() - 1);
    checkpoint_choice choice = choose_checkpoints(attempts, found, result.has_value());
    if (attempts.size() != m_attempts.size()) choice.useless.clear();
    if (!choice.best) return {std::nullopt, choice.doubt};
    if (result && !has_one_objective) {
        verdict last = link_last_step(found, *result);
        if (last.doubt.empty()) last.doubt = choice.doubt;
        return last;
    }
    const double value = as_loss(choice.best_loss, m_goal);
    link_best(found[*choice.best].path, value);
    if (!has_one_objective) return {value, doubt_about_link(choice.doubt)};
    const std::string inside = fs::canonical(m_path).string() + "/";
    const std::string kept = fs::canonical(m_path / "best").string() + "/";
    for (const std::size_t each : choice.useless) {
        std::error_code ignored;  // it only takes space
        const fs::path path = m_path / found[each].path;
        // Through a link, other trials may share it, or the best may be the same file.
        const std::string real = fs::canonical(path, ignored).string() + "/";
        if (real.starts_with(inside) && !kept.starts_with(real)) fs::remove_all(path, ignored);
    }
    return {value, doubt_about_link(choice.doubt)};
}

}  // namespace covey::tune::detail
