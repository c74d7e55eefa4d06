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
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/programs/command_line.hpp>
#include <covey/tune/impl/programs/idle_commands.hpp>
#include <covey/tune/impl/programs/trial_folder.hpp>
#include <covey/tune/impl/programs/trial_result.hpp>
#include <covey/tune/impl/programs/working_copy.hpp>
#include <covey/tune/impl/requests.hpp>

#include <algorithm>
#include <cmath>
#include <csignal>

namespace covey::tune::detail {

namespace {

using namespace std::chrono_literals;

class program_attempt {
public:
    program_attempt(trial& handle, assignment what, program_plan plan)
        : m_trial(handle),
          m_what(std::move(what)),
          m_plan(std::move(plan)),
          m_spec(m_plan.spec),
          m_reader(m_spec.metrics, m_spec.step, m_spec.has_dialog ? metric_reader::source::marked_lines : metric_reader::source::text,
                   m_spec.rules) {}

    task<std::vector<double>> run() {
        for (parameter& each : m_plan.spec.space) each.value = co_await m_trial.suggest(each.name, each.range);
        if (m_plan.is_probe) co_return std::vector<double>();
        co_await watch_host(prepare());
        co_await m_trial.name_folder(m_folder->path().lexically_relative(m_spec.folder).string());
        co_await start();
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
        if (m_pruned_value) how.values.assign(1, *m_pruned_value);
        m_warnings.insert(m_reader.warnings().begin(), m_reader.warnings().end());
        for (const std::string& each : m_warnings) how.error.append(each).append("\n");
        return how;
    }

    /// Removes the copies of the working directory's files, and keeps a later run from continuing what has failed. Blocks.
    void clean_up(bool has_failed) noexcept {
        m_copies.remove();
        try {
            if (m_folder && has_failed) m_folder->mark_failed();
        } catch (const std::system_error&) {
            // The next attempt cannot write there either.
        }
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

    std::string path() const { return m_folder->path().string(); }

    attempt_identity identity() const {
        std::string values;
        for (const parameter& each : m_spec.space) values.append(each.name).append(" = ").append(each.text()).append("\n");
        // A command that continued would give only some of the values to combine.
        return {m_plan.study_id, m_trial.number(), std::move(values),
                m_plan.version,  m_what.run,       m_spec.rules.combine == combination::none};
    }

    task<void> prepare() {
        co_await blocking([this] {
            const std::vector<std::string> inputs = locate_origin(m_plan);
            m_folder.emplace(m_spec.folder, identity(), m_spec.checkpoints, m_plan.goal);
            for (std::size_t i = 0; i < inputs.size(); ++i) link_input(m_folder->path() / m_spec.inputs[i], inputs[i]);
            if (m_plan.copies_files) m_copies.add(m_plan.origin, m_folder->path(), m_spec);
            if (!m_spec.metrics_file.empty())
                m_files.emplace(path(), m_spec.metrics_file, metric_names{m_spec.metrics, m_spec.step, m_spec.rules.selection});
            m_command = fill_command(
                m_plan, inputs,
                {{"trial", std::to_string(m_trial.number())}, {"seed", std::to_string(m_trial.seed() >> 33)}, {"folder", path()}});
        });
        m_copy_time = clock::now() - m_start;
        m_start = clock::now();
    }

    task<void> start() {
        if (m_spec.has_dialog) co_await reuse_command();
        if (m_spec.has_dialog && !m_process)
            m_preamble = co_await remote(on(m_what.coordinator, {.idempotent = true}), control_fn<serve_preamble>(), m_what.run);
        if (!m_process) co_await watch_host(start_command());
        m_output.emplace(m_process->output(stream_end::unchecked));
    }

    task<void> start_command() { m_process.emplace(co_await process::start(m_command)); }

    task<void> reuse_command() {
        const task_context& here = co_await get_context();
        service_host& host = service_host::of(here);
        m_idle = host.get<idle_commands>();
        m_gpus = host.calls().gpus_held_by(here);
        std::optional<process> idle = m_idle->take(m_gpus, m_what.run, m_command);
        if (!idle) co_return;
        if (co_await idle->write(idle_commands::request_for(m_command))) m_process = std::move(idle);
    }

    void release_command() {
        m_status = exit_status();
        m_output.reset();
        m_tail.erase(std::min(m_tail.size(), m_tail.rfind(metric_reader::idle_mark)));
        m_idle->add(m_gpus, {*m_process, m_what.run, m_command.spec().variables});
    }

    /// Returns when the command has ended, or should be stopped.
    task<void> follow() {
        if (!m_preamble.empty()) co_await m_process->write(std::move(m_preamble));
        if (!m_spec.has_dialog) co_await m_process->close_input();
        while (!m_is_output_over) {
            const clock::time_point start = clock::now();
            const clock::time_point wake = std::min(m_stop_at, polls_files() ? m_next_poll : clock::time_point::max());
            if (wake == clock::time_point::max()) {
                co_await receive();
            } else {
                static_cast<void>(co_await when_any(receive(), schedule_after(std::max<duration>(wake - start, 1ms))));
            }
            const bool has_paused = clock::now() - start >= burst_pause();
            if (m_is_output_over) m_status = co_await m_process->wait();
            const std::size_t unsent = m_reports.size();
            co_await watch_host(take_in());
            if (!m_spec.has_dialog && !m_reader.problem().empty()) co_return;
            if (m_pruned_at && m_reports.size() > unsent && !m_spec.has_dialog) {
                if (has_paused || clock::now() > *m_pruned_at + 10 * burst_pause()) co_return;
                m_stop_at = *m_pruned_at + time_to_end_after_burst;
            }
            if (!m_pruned_at) co_await send_reports();
            for (std::size_t left = m_reader.take_marked_reports(); left != 0; --left)
                co_await m_process->write(std::string(1, m_pruned_at ? '0' : '1'));
            if (m_reader.is_idle() && !m_is_output_over) co_return release_command();
            if (m_is_output_over || clock::now() < m_stop_at) continue;
            if (!m_reports.empty() && !m_spec.has_dialog) m_warnings.insert(buffering);
            co_return;
        }
    }

    task<void> receive() {
        const std::optional<std::string> next = co_await m_output->next();
        m_is_output_over = !next;
        if (next) m_piece += *next;
    }

    /// A file without steps may be rewritten, so only its final contents count.
    bool polls_files() const { return m_files && (!m_spec.step.empty() || (m_reader.counts_steps() && m_spec.rules.is_pruning)); }

    /// Logs the received output, and reads the new values.
    task<void> take_in() {
        const auto read = [this] {
            const std::string piece = std::exchange(m_piece, {});
            m_folder->log(piece);
            m_tail += piece;
            m_tail.erase(0, m_tail.size() - std::min(m_tail.size(), max_tail));
            const clock::time_point start = clock::now();
            if (!m_files && !piece.empty()) m_reader.read(piece);
            if (!m_files && m_is_output_over) m_reader.read({});
            if (m_files && (m_is_output_over || (polls_files() && start >= m_next_poll))) {
                m_reader.add(m_files->poll(m_status && m_status->ok()));
                m_next_poll = clock::now() + std::max<duration>(100ms, 20 * (clock::now() - start));
            }
            record_samples();
        };
        co_await shield(blocking(read));
    }

    /// Blocks.
    void record_samples() {
        const std::vector<measurement> samples = m_reader.take_samples();
        m_folder->record(samples, m_reader.counts_steps() && !has_step_marker(m_spec.checkpoints));
        for (const measurement& each : samples) {
            if (each.step > m_last_step) m_reports.push_back(each);
            m_last_step = std::max(m_last_step, each.step);
        }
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
        }
        m_reports.erase(m_reports.begin(), m_reports.begin() + static_cast<std::ptrdiff_t>(count));
        if (goes_on) co_return;
        duration wait = time_to_end_after_burst;
        if (m_reports.empty() && !m_spec.has_dialog) {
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
            // The study has ended.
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
        if (m_copies.is_costly() && m_copy_time > (clock::now() - m_start) / 2)
            m_warnings.insert("trials spend much of their time on copies of the working directory; name what they only read as an `input`");
        if (!m_spec.has_dialog && !m_reader.problem().empty()) stop_study(m_reader.problem());
        if (m_reader.is_pruned() || (m_pruned_at && (!m_status->ok() || m_spec.has_dialog))) {
            const trial_ending ending{.last = std::nullopt, .was_stopped = !m_reader.is_pruned()};
            if (m_reader.problem(has_step_marker(m_spec.checkpoints)).empty()) m_pruned_value = co_await judge(ending);
            throw stopped{};
        }
        co_await check_status();
        if (m_spec.has_dialog && !m_reader.has_returned()) fail("exited before its function returned");
        if (m_pruned_at && m_reports.size() > 1) m_warnings.insert(buffering);
        m_reader.finish();
        co_await watch_host(shield(blocking([this] { record_samples(); })));
        std::vector<double> values = last_values();
        for (const measurement& each : m_reports) co_await send(each);
        refuse_blanks();
        const trial_ending ending{.last = values.front(), .is_returned = m_reader.is_returned(0)};
        values.front() = (co_await judge(ending)).value();
        co_return values;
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
        fail("failed: " + m_status->describe());
    }

    std::vector<double> last_values() {
        const auto fail_without = [this](const char* kind, const std::string& name) {
            const std::string wanted = std::string("\"").append(name).append("\"").append(m_spec.rules.describe_selection());
            if (m_spec.has_dialog) fail("reported no " + wanted);
            if (m_files && m_files->empty()) fail("wrote no file in its folder that matches " + m_spec.metrics_file);
            if (m_files) {
                fail("wrote no " + wanted + " to a file that matches " + m_spec.metrics_file +
                     ", as a scalar of TensorBoard, a column that the first row of a .csv names, or a number in a JSON object");
            }
            fail(std::string("printed no ") + kind + " after " + wanted + "; describe any other form of line with `pattern`");
        };
        // A command that was interrupted after its last step has nothing more to report.
        if (m_spec.metrics.size() == 1 && !m_reader.result(0)) {
            if (const std::optional<double> earlier = last_value_in(*m_folder, m_plan.goal)) return {*earlier};
        }
        const std::string problem = m_reader.problem(has_step_marker(m_spec.checkpoints));
        std::vector<double> values;
        for (std::size_t i = 0; i < m_spec.metrics.size(); ++i) {
            if (!m_reader.is_returned(i) && !problem.empty()) stop_study(problem);
            if (!m_reader.result(i)) fail_without("number", m_spec.metrics[i]);
            values.push_back(*m_reader.result(i));
        }
        if (!m_spec.has_dialog && !m_reader.knows_step()) fail_without("step", m_spec.step);
        return values;
    }

    /// Only the last value is in doubt, so this does not concern a result that was chosen as the best.
    void refuse_blanks() const {
        const bool takes_best =
            m_spec.rules.result == result_step::best || (m_spec.takes_best_checkpoint && has_step_marker(m_spec.checkpoints));
        for (std::size_t i = 0; i < m_spec.metrics.size(); ++i) {
            if ((takes_best && m_spec.rules.combine == combination::none) || !m_reader.has_diverged(i)) continue;
            fail("left \"" + m_spec.metrics[i] + "\" empty in " + m_spec.metrics_file +
                 ", as pandas does for NaN; to rank it by its other values, set `result` to best");
        }
    }

    task<std::optional<double>> judge(trial_ending ending) {
        trial_result found;
        const auto decide = [&] {
            try {
                found = trial_judge(*m_folder, m_spec, m_plan.goal, ending).decide();
            } catch (const std::system_error& e) {
                found.problem = std::string("has ended, but ") + e.what();
            }
        };
        co_await shield(blocking(decide));
        if (!found.problem.empty()) stop_study(found.problem);
        if (!found.failure.empty()) fail(found.failure);
        co_return found.value;
    }

    std::string tail() const { return m_tail.substr(0, m_tail.find_last_not_of("\r\n ") + 1); }

    std::string describe_end(const std::string& what) const {
        return (m_spec.has_dialog ? "its function " : "its command ") + what + "; see " + beside(m_folder->path(), ".log").string();
    }

    [[noreturn]] void fail(const std::string& why) const { throw basic_error<>(describe_end(why) + (tail().empty() ? "" : "\n" + tail())); }

    [[noreturn]] void stop_study(const std::string& why) {
        m_obstacle = describe_end(why);
        throw basic_error<>(m_obstacle);
    }

    trial& m_trial;
    assignment m_what;
    program_plan m_plan;
    const program_spec& m_spec;  // of the plan
    std::string m_preamble;
    command m_command;
    std::shared_ptr<idle_commands> m_idle;  // with a dialog
    std::uint64_t m_gpus = 0;
    metric_reader m_reader;
    working_copy m_copies;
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
    std::int64_t m_last_step = -1;
    clock::time_point m_start = clock::now();
    duration m_copy_time{};
    clock::time_point m_next_poll, m_stop_at = clock::time_point::max();
    std::optional<clock::time_point> m_pruned_at;
    std::optional<double> m_pruned_value;

    std::string m_obstacle;  // why the study cannot go on
    std::optional<outcome::type> m_loss;
    std::set<std::string> m_warnings;
};

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<outcome> run_program(context& call, assignment what, program_plan plan) {
    if (call.caller() != call.self() && call.caller_role() != net::link_role::peer)
        throw error(errc::auth_failed, "tune: only a member may run commands");
    trial handle(call, nullptr, what);
    program_attempt attempt(handle, std::move(what), std::move(plan));
    outcome how;
    std::exception_ptr cancellation;
    try {
        how = co_await handle.execute(attempt.run());
    } catch (...) {
        cancellation = std::current_exception();
    }
    how = attempt.revise(std::move(how));
    const bool is_finite = std::all_of(how.values.begin(), how.values.end(), [](double value) { return std::isfinite(value); });
    const bool has_failed = (how.kind == outcome::type::failed && !call.stop_token().stop_requested()) || !is_finite;
    co_await shield(blocking([&] { attempt.clean_up(has_failed); }));
    if (cancellation != nullptr) std::rethrow_exception(cancellation);
    co_return how;
}

}  // namespace covey::tune::detail
