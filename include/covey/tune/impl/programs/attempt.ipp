#pragma once

#include <covey/call/leaving.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/service_host.hpp>
#include <covey/net/certificate.hpp>
#include <covey/process/process.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/when_any.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/metric_files.hpp>
#include <covey/tune/detail/metric_reader.hpp>
#include <covey/tune/detail/trial_folder.hpp>
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/programs/command_line.hpp>
#include <covey/tune/impl/programs/counted_steps.hpp>
#include <covey/tune/impl/programs/idle_commands.hpp>
#include <covey/tune/impl/programs/line_forms.hpp>
#include <covey/tune/impl/requests.hpp>

#include <algorithm>
#include <cmath>
#include <csignal>
#include <fstream>

namespace covey::tune::detail {

namespace {

using namespace std::chrono_literals;

class program_attempt {
public:
    program_attempt(trial& handle, assignment what, program_plan plan, program_extensions more, metric_rules rules)
        : m_trial(handle),
          m_what(std::move(what)),
          m_plan(std::move(plan)),
          m_more(std::move(more)),
          m_rules(std::move(rules)),
          m_reader(m_plan.spec.metrics, m_plan.spec.step,
                   m_more.has_dialog ? metric_reader::source::marked_lines : metric_reader::source::text, m_rules) {}

    task<std::vector<double>> run() {
        for (parameter& each : m_plan.spec.space) each.value = co_await m_trial.suggest(each.name, each.range);
        if (m_plan.is_probe) co_return std::vector<double>();
        co_await watch_host(start());
        std::exception_ptr failure;
        try {
            co_await follow();
        } catch (...) {
            failure = std::current_exception();
        }
        co_await shield(watch_host(end_command()));
        if (failure != nullptr) std::rethrow_exception(failure);
        co_return co_await conclude();
    }

    /// Corrects the outcome for what is not the trial's fault, and adds the warnings.
    outcome revise(outcome how) {
        if (!m_obstacle.empty()) return {outcome::type::interrupted, {}, m_obstacle};
        if (m_loss && how.kind == outcome::type::failed) how.kind = *m_loss;
        if (how.kind != outcome::type::returned && how.kind != outcome::type::stopped) return how;
        m_warnings.insert(m_reader.warnings().begin(), m_reader.warnings().end());
        if (m_forms) m_warnings.insert(m_forms->warnings().begin(), m_forms->warnings().end());
        if (const std::string doubt = m_counted ? m_counted->doubt() : ""; !doubt.empty()) m_warnings.insert(doubt);
        for (const std::string& each : m_warnings) how.error.append(each).append("\n");
        return how;
    }

    /// Keeps a corrected command from continuing what has failed.
    task<void> note_failure() {
        const auto mark = [this] {
            try {
                if (m_folder) m_folder->mark_failed();
            } catch (const std::system_error&) {
                // The next attempt warns of the other version instead.
            }
        };
        co_await shield(blocking(mark));
    }

private:
    using clock = std::chrono::steady_clock;
    static constexpr std::size_t max_tail = 1500;
    static constexpr const char* buffering = "a command cannot be pruned in time, because its reports come at once; let it flush each";
    /// How long a pruned command may stay silent before it is stopped, in case that it is ending. One whose reports come in bursts is
    /// further than they are. @{
    static constexpr duration time_to_end = 500ms, time_to_end_after_burst = 10s;
    /// @}

    /// A report belongs to a burst if it follows without this pause, and within a few of them after the pruning.
    duration burst_pause() const { return std::clamp<duration>((clock::now() - m_start) / 50, 2ms, time_to_end); }

    task<void> watch_host(task<void> work) {
        try {
            co_await std::move(work);
        } catch (const std::exception& e) {
            if (!has_code(std::current_exception(), {errc::timed_out})) m_obstacle = e.what();
            throw;
        }
    }

    std::string path() const { return m_plan.spec.folder + "/trial-" + std::to_string(m_trial.number()); }

    attempt_identity identity() const {
        std::string text = "study " + m_plan.study_id + "\n";
        for (const parameter& each : m_plan.spec.space) text.append(each.name).append(" = ").append(each.text()).append("\n");
        const auto& variables = m_plan.spec.what.spec().variables;
        const auto version = variables.find(version_variable);
        return {std::move(text), version != variables.end() ? version->second.value_or("") : "", m_what.run};
    }

    task<void> start() {
        const auto open = [this] {
            const std::vector<std::string> inputs = locate_origin(m_plan, m_more, m_warnings);
            const bool lacks_step = m_plan.spec.step.empty(), keeps_values = !m_rules.is_default() || lacks_step || m_more.has_dialog;
            m_folder.emplace(path(), identity(), m_plan.spec.checkpoints, m_plan.goal, keeps_values);
            if (lacks_step) count_steps();
            if (lacks_step && m_more.metrics_file.empty()) m_forms.emplace(m_plan.spec.metrics, m_rules.selection);
            if (!m_more.has_dialog) warn_of_whole_reals();
            if (!m_folder->warning().empty()) m_warnings.insert(m_folder->warning());
            for (std::size_t i = 0; i < inputs.size(); ++i) m_folder->link_input(m_more.inputs[i], inputs[i]);
            if (!m_more.metrics_file.empty())
                m_files.emplace(path(), m_more.metrics_file, metric_names{m_plan.spec.metrics, m_plan.spec.step, m_rules.selection});
            m_command = fill_command(
                m_plan, m_more, inputs,
                {{"trial", std::to_string(m_trial.number())}, {"seed", std::to_string(m_trial.seed() >> 33)}, {"folder", path()}});
        };
        co_await blocking(open);
        if (m_more.has_dialog) co_await reuse_command();
        if (!m_process) {
            task<process> starting = process::start(m_command);
            m_process.emplace(co_await std::move(starting));
        }
        m_output.emplace(m_process->output());
    }

    /// Numbered checkpoints must keep their steps, and the values of other code or of a failed run must not join the new ones. Blocks.
    void count_steps() {
        std::ifstream history(path() + "/reports.txt");
        m_counted.emplace(history, !has_step_marker(m_plan.spec.checkpoints) && m_folder->warning().empty());
    }

    /// It only warns, because a command may need that text, as in a grid of whole numbers or in the name of a file.
    void warn_of_whole_reals() {
        for (const parameter& each : m_plan.spec.space) {
            if (is_discrete(each.range) || each.text().find_first_of(".e") != std::string::npos) continue;
            m_warnings.insert("the command gets a whole value of the real parameter " + each.name +
                              " without \".0\", so Hydra, YAML or JSON reads an integer; if that changes its meaning, list the values as "
                              "in choice:0.5,1.0");
        }
    }

    task<void> reuse_command() {
        const task_context& here = co_await get_context();
        service_host& host = service_host::of(here);
        m_idle = host.get<idle_commands>();
        m_gpus = host.calls().gpus_held_by(here);
        std::optional<process> idle = m_idle->take(m_gpus, m_what.run, m_command);
        if (!idle) co_return;
        std::string request = idle_commands::request_for(m_command);
        const bool is_alive = co_await idle->write(std::move(request));
        if (!is_alive) co_return;
        m_process = std::move(idle);
        m_more.preamble.clear();
    }

    void release_command() {
        m_status = exit_status();
        m_output.reset();
        m_tail.erase(std::min(m_tail.size(), m_tail.rfind(metric_reader::idle_mark)));
        m_idle->add(m_gpus, {*m_process, m_what.run, m_command.spec().variables});
    }

    /// Returns when the command has ended, or should be stopped.
    task<void> follow() {
        if (!m_more.preamble.empty()) co_await m_process->write(std::move(m_more.preamble));
        if (!m_more.has_dialog) co_await m_process->close_input();
        while (!m_is_output_over) {
            const clock::time_point start = clock::now();
            const clock::time_point wake = std::min(m_stop_at, m_files ? m_next_poll : clock::time_point::max());
            if (wake == clock::time_point::max()) {
                co_await receive();
            } else {
                static_cast<void>(co_await when_any(receive(), pause_for(std::max<duration>(wake - start, 1ms))));
            }
            const bool has_paused = clock::now() - start >= burst_pause();
            if (m_is_output_over) m_status = co_await m_process->wait();
            const std::size_t unsent = m_reports.size();
            co_await watch_host(take_in());
            if (!m_reader.ambiguity().empty()) co_return;
            if (m_pruned_at && m_reports.size() > unsent && !m_more.has_dialog) {
                if (has_paused || clock::now() > *m_pruned_at + 10 * burst_pause()) co_return;
                m_stop_at = *m_pruned_at + time_to_end_after_burst;
            }
            if (!m_pruned_at) co_await send_reports();
            for (std::size_t left = m_reader.take_marked_reports(); left != 0; --left) {
                std::string answer(1, m_pruned_at ? '0' : '1');
                co_await m_process->write(std::move(answer));
            }
            if (m_reader.is_idle() && !m_is_output_over) co_return release_command();
            if (m_is_output_over || clock::now() < m_stop_at) continue;
            if (!m_reports.empty() && !m_more.has_dialog) m_warnings.insert(buffering);
            co_return;
        }
    }

    static task<void> pause_for(duration time) { co_await schedule_after(time); }

    task<void> receive() {
        const std::optional<std::string> next = co_await m_output->next();
        m_is_output_over = !next;
        if (next) m_piece += *next;
    }

    /// Logs the received output, and reads the new values.
    task<void> take_in() {
        const auto read = [this] {
            const std::string piece = std::exchange(m_piece, {});
            m_folder->log(piece);
            m_tail += piece;
            if (m_more.has_dialog && !m_counted && m_tail.find(counted_steps::mark) != std::string::npos) count_steps();
            m_tail.erase(0, m_tail.size() - std::min(m_tail.size(), max_tail));
            if (m_forms && !piece.empty()) m_forms->read(piece);
            if (m_forms && m_is_output_over) m_forms->read({});
            const clock::time_point start = clock::now();
            if (!m_files && !piece.empty()) queue(m_reader.read(piece));
            if (!m_files && m_is_output_over) queue(m_reader.read({}));
            if (m_files && (m_is_output_over || start >= m_next_poll)) {
                queue(m_reader.add(m_files->poll(m_status && m_status->ok())));
                m_next_poll = clock::now() + std::max<duration>(100ms, 20 * (clock::now() - start));
            }
            record_samples();
        };
        co_await shield(blocking(read));
    }

    void queue(std::vector<measurement> reports) {
        if (m_counted) m_counted->renumber(reports);
        m_reports.insert(m_reports.end(), reports.begin(), reports.end());
    }

    /// Blocks.
    void record_samples() {
        std::vector<measurement> samples = m_reader.take_samples();
        if (m_counted) m_counted->renumber(samples);
        m_folder->record(samples, m_reader.evidence());
    }

    /// Returns false if the study wants the trial to stop.
    task<bool> send(measurement report) {
        try {
            co_await m_trial.report(report.step, report.value);
            co_return true;
        } catch (const stopped&) {
            if (m_trial.call().stop_token().stop_requested()) throw;
        }
        co_return false;
    }

    /// Leaves the reports that follow a pruning.
    task<void> send_reports() {
        std::size_t count = 0;
        bool goes_on = true;
        measurement last;
        while (goes_on && count < m_reports.size()) {
            last = m_reports[count++];
            goes_on = co_await send(last);
            goes_on = goes_on || (m_counted && m_counted->is_continued());  // the pruner may have compared it with later steps
        }
        m_reports.erase(m_reports.begin(), m_reports.begin() + static_cast<std::ptrdiff_t>(count));
        if (goes_on) co_return;
        duration wait = time_to_end_after_burst;
        if (m_reports.empty() && !m_more.has_dialog) {
            const bool is_possible = co_await may_end_at(last.step);
            wait = is_possible ? time_to_end : burst_pause();
        }
        m_pruned_at = clock::now();
        m_stop_at = *m_pruned_at + wait;
    }

    /// Returns false if all complete trials have gone further.
    task<bool> may_end_at(std::int64_t step) {
        std::int64_t earliest = 0;
        try {
            earliest = co_await remote(on(m_what.coordinator, {.idempotent = true}), control_fn<serve_earliest_end>(), m_what.run);
        } catch (const std::exception&) {
            // The study has ended, or is of an earlier release.
        }
        co_return step >= earliest;
    }

    /// The trial holds its resources until the command has ended.
    task<void> end_command() {
        if (m_status) co_return;
        scope helpers(co_await get_context());
        helpers.spawn(drain());
        helpers.spawn(stop_command());
        co_await helpers.join();
        if (m_files && m_final.ok()) {  // the last poll may have come before its end
            m_status = m_final;
            co_await take_in();
        }
        m_status = m_final;
    }

    task<void> stop_command() { m_final = co_await m_process->stop(); }

    /// Reads what a command prints while it is stopped, which also keeps it from waiting for a reader.
    task<void> drain() {
        do {
            if (!m_is_output_over) co_await receive();
            co_await take_in();
        } while (!m_is_output_over);
    }

    task<std::vector<double>> conclude() {
        if (!m_reader.ambiguity().empty()) fail(m_reader.ambiguity());
        if (const std::string conflict = m_files ? m_files->conflict() : ""; !conflict.empty() && m_rules.combine == combination::none)
            m_warnings.insert(conflict);
        if (m_reader.is_pruned() || (m_pruned_at && (!m_status->ok() || m_more.has_dialog))) {
            co_await keep_best(std::nullopt);
            throw stopped{};
        }
        co_await check_status();
        if (m_pruned_at && m_reports.size() > 1) m_warnings.insert(buffering);
        if (m_rules.combine != combination::none) co_await watch_host(combine_open_steps());
        if (m_files && m_files->ends_with_blanks()) {
            m_warnings.insert("a trial's " + m_more.metrics_file +
                              " ends with empty values, so an earlier value counts. If they mean NaN, a diverged trial may win: write nan, "
                              "as pandas does with na_rep=\"nan\"");
        }
        const std::optional<double> earlier = value_before_restart();
        std::vector<double> values = earlier ? std::vector<double>(1, *earlier) : last_values();
        const double last = values.front();
        if (m_rules.takes_best_step) values.front() = best_step_or(values.front());
        for (const measurement& each : m_reports) co_await send(each);
        const std::optional<double> best = co_await keep_best(values.front());
        if (best && m_more.takes_best) values.front() = *best;
        if (m_more.has_dialog && values.front() != last && !m_folder->has_value(last)) {
            m_warnings.insert(
                "the value that the function returns is ignored, because `checkpoints` or `result` ranks a trial by its best report; pass "
                "result=\"last\" to rank by the returned value");
        }
        co_return values;
    }

    task<void> combine_open_steps() {
        queue(m_reader.finish());
        if (m_folder->is_restarted())
            m_warnings.insert("a trial has restarted, and `combine` takes only the values of one attempt together");
        const auto record = [this] { record_samples(); };
        co_await shield(blocking(record));
    }

    double best_step_or(double last) {
        const std::optional<double> best = m_folder->best_value();
        const std::string& pattern = m_plan.spec.checkpoints;
        if (!best) m_warnings.insert("a trial sent no report, so its result is not that of its best step");
        if (best && *best != last && !pattern.empty() && !has_step_marker(pattern))
            m_warnings.insert(
                "`checkpoints`: their pattern has no {step}, so the saved model has the best step's value only if no later step replaces "
                "it");
        return best.value_or(last);
    }

    task<void> check_status() {
        // The signal that drains a peer also reaches its commands, some of which then exit as if they had finished.
        if (is_leaving(co_await get_context())) {
            m_loss = outcome::type::bystander;
            fail("ended while its peer was draining");
        }
        if (m_status->ok()) co_return;
        const int signal = m_status->code - 128;
        if (m_status->reason == end_reason::finished && (signal == SIGTERM || signal == SIGINT || signal == SIGHUP))
            m_loss = outcome::type::lost;
        const auto explain = [this] { return explain_missing_input(m_command, tail(), m_plan.origin, path()); };
        const std::string remedy = co_await blocking(explain);
        fail("failed: " + m_status->describe() + remedy);
    }

    /// A command that was interrupted after its last step has nothing more to report.
    std::optional<double> value_before_restart() {
        if (m_reader.values().size() != 1 || m_reader.values().front() || m_rules.combine != combination::none ||
            !m_folder->warning().empty())
            return std::nullopt;
        const std::optional<double> value = m_folder->last_value();
        if (value)
            m_warnings.insert("trial " + std::to_string(m_trial.number()) +
                              " reported nothing after its restart, so its earlier values count");
        return value;
    }

    std::vector<double> last_values() const {
        const auto fail_without = [this](const char* kind, const std::string& name) {
            const std::string wanted = std::string("\"").append(name).append("\"").append(m_rules.describe_selection());
            if (m_more.has_dialog) fail("reported no " + wanted);
            if (m_files && m_files->empty()) fail("wrote no file in its folder that matches " + m_more.metrics_file);
            if (m_files) {
                fail("wrote no " + wanted + " to a file that matches " + m_more.metrics_file +
                     ", as a scalar of TensorBoard, a column that the first row of a .csv names, or a number in a JSON object");
            }
            fail(std::string("printed no ") + kind + " after " + wanted);
        };
        std::vector<double> values;
        for (const std::optional<double>& each : m_reader.values()) {
            if (!each) fail_without("number", m_plan.spec.metrics[values.size()]);
            values.push_back(*each);
        }
        if (!m_reader.knows_step()) fail_without("step", m_plan.spec.step);
        return values;
    }

    task<std::optional<double>> keep_best(std::optional<double> result) {
        trial_folder::verdict found;
        const auto tidy = [&] {
            if (result && !m_more.has_dialog) warn_of_absent_arguments();
            try {
                found = m_folder->keep_best(result, m_plan.spec.metrics.size() == 1);
            } catch (const std::system_error& e) {
                found.doubt = e.what();  // the trial keeps its result
            }
        };
        co_await shield(blocking(tidy));
        if (!found.doubt.empty())
            m_warnings.insert((found.value ? "`checkpoints`: " : "`checkpoints`: none is linked as best: ") + found.doubt);
        co_return found.value;
    }

    /// A command that takes a file as optional succeeds without it.
    void warn_of_absent_arguments() {
        if (m_command.spec().directory != path()) return;
        for (const std::string& each : m_command.spec().arguments) {
            const std::string name = each.substr(each.find('=') + 1);
            std::error_code ignored;
            if (name.starts_with('/') || name.find_first_of("./") == std::string::npos) continue;
            if (!std::filesystem::exists(m_plan.origin + "/" + name, ignored) || std::filesystem::exists(path() + "/" + name, ignored))
                continue;
            m_warnings.insert("the command runs in its trial's folder, which lacks \"" + name +
                              "\"; if it reads that, name it as an `input`");
        }
    }

    std::string tail() const { return m_tail.substr(0, m_tail.find_last_not_of("\r\n ") + 1); }

    [[noreturn]] void fail(const std::string& why) const {
        throw basic_error<>("its command " + why + "; see " + path() + "/output.log" + (tail().empty() ? "" : "\n" + tail()));
    }

    trial& m_trial;
    assignment m_what;
    program_plan m_plan;
    program_extensions m_more;
    metric_rules m_rules;
    command m_command;
    std::shared_ptr<idle_commands> m_idle;  // with a dialog
    std::uint64_t m_gpus = 0;
    metric_reader m_reader;
    std::optional<line_forms> m_forms;       // for output without steps
    std::optional<counted_steps> m_counted;  // for any values without steps
    std::optional<metric_files> m_files;
    std::optional<trial_folder> m_folder;
    std::optional<process> m_process;
    std::optional<stream<std::string>> m_output;
    std::optional<exit_status> m_status;  // none until the command has ended
    exit_status m_final;                  // after a stop, which may have found it ended

    std::string m_piece;  // received, and not read yet
    bool m_is_output_over = false;
    std::string m_tail;
    std::vector<measurement> m_reports;  // not sent yet
    clock::time_point m_start = clock::now();
    clock::time_point m_next_poll, m_stop_at = clock::time_point::max();
    std::optional<clock::time_point> m_pruned_at;

    std::string m_obstacle;  // why this host cannot run trials
    std::optional<outcome::type> m_loss;
    std::set<std::string> m_warnings;
};

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<outcome> run_program_with_rules(context& call, assignment what, program_plan plan, program_extensions more, metric_rules rules) {
    if (call.caller() != call.self() && call.caller_role() != net::link_role::peer)
        throw error(errc::auth_failed, "tune: only a member may run commands");
    trial handle(call, nullptr, what);
    program_attempt attempt(handle, std::move(what), std::move(plan), std::move(more), std::move(rules));
    outcome how = co_await handle.execute(attempt.run());
    how = attempt.revise(std::move(how));
    const bool has_nan = std::any_of(how.values.begin(), how.values.end(), [](double value) { return std::isnan(value); });
    if (how.kind == outcome::type::failed || has_nan) co_await shield(attempt.note_failure());
    co_return how;
}

task<outcome> run_extended_program(context& call, assignment what, program_plan plan, program_extensions more) {
    return run_program_with_rules(call, std::move(what), std::move(plan), std::move(more), {});
}

task<outcome> run_program(context& call, assignment what, program_plan plan) {
    return run_extended_program(call, std::move(what), std::move(plan), {});
}

}  // namespace covey::tune::detail
