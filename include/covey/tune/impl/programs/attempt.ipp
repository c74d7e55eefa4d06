#pragma once

#include <covey/net/certificate.hpp>
#include <covey/process/process.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/shield.hpp>
#include <covey/tune/detail/metric_reader.hpp>
#include <covey/tune/detail/trial_folder.hpp>
#include <covey/tune/impl/errors.hpp>
#include <covey/tune/impl/programs/attempt.hpp>

#include <set>

namespace covey::tune::detail {

std::vector<std::string> fill_placeholders(command& what, const std::map<std::string, std::string>& values) {
    std::set<std::string> used;
    const auto fill = [&](std::string& text) {
        for (std::size_t open = text.find('{'); open != std::string::npos;) {
            const std::size_t close = text.find('}', open);
            if (close == std::string::npos) break;
            const auto found = values.find(text.substr(open + 1, close - open - 1));
            const bool is_placeholder = found != values.end() && (open == 0 || text[open - 1] != '$');
            if (is_placeholder) {
                used.insert(found->first);
                text.replace(open, close + 1 - open, found->second);
            }
            open = text.find('{', open + (is_placeholder ? found->second.size() : 1));
        }
    };
    auto& spec = what.edit_spec();
    for (std::string& each : spec.arguments) fill(each);
    for (auto& each : spec.variables) {
        if (each.second) fill(*each.second);
    }
    fill(spec.directory);
    if (spec.input) fill(*spec.input);
    std::vector<std::string> unused;
    for (const auto& each : values) {
        if (!used.contains(each.first)) unused.push_back(each.first);
    }
    return unused;
}

namespace {

class program_attempt {
public:
    program_attempt(trial& handle, program_plan plan)
        : m_trial(handle), m_plan(std::move(plan)), m_reader(m_plan.spec.metrics, m_plan.spec.step) {}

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
        co_await shield(watch_host(conclude()));
        if (failure != nullptr) std::rethrow_exception(failure);
        co_return result();
    }

    /// Returns why this host cannot run trials, or nothing.
    const std::string& obstacle() const noexcept { return m_obstacle; }

private:
    static constexpr std::size_t max_tail = 1500;

    task<void> watch_host(task<void> work) {
        try {
            co_await std::move(work);
        } catch (const std::exception& e) {
            if (!has_code(std::current_exception(), {errc::timed_out})) m_obstacle = e.what();
            throw;
        }
    }

    std::string path() const { return m_plan.spec.folder + "/trial-" + std::to_string(m_trial.number()); }

    std::string identity() const {
        std::string text = "study " + m_plan.study_id + "\n";
        for (const parameter& each : m_plan.spec.space) text.append(each.name).append(" = ").append(each.text()).append("\n");
        return text;
    }

    command filled_command() const {
        std::map<std::string, std::string> values{{"trial", std::to_string(m_trial.number())},
                                                  {"seed", std::to_string(m_trial.seed() >> 33)},
                                                  {"folder", path()},
                                                  {"origin", m_plan.origin}};
        for (const parameter& each : m_plan.spec.space) values[each.name] = each.text();
        command filled = m_plan.spec.what.output(output_mode::capture).errors(output_mode::merge);
        fill_placeholders(filled, values);
        return filled.spec().environment.empty() ? filled : filled.share(path());
    }

    task<void> start() {
        const auto open = [this] { m_folder.emplace(path(), identity(), m_plan.spec.checkpoints, m_plan.goal); };
        co_await blocking(open);
        task<process> starting = process::start(filled_command());
        m_process.emplace(co_await std::move(starting));
    }

    task<void> follow() {
        co_await m_process->close_input();
        stream<std::string> output = m_process->output();
        for (bool is_open = true; is_open;) {
            const std::optional<std::string> next = co_await output.next();
            is_open = next.has_value();
            const std::string piece = next.value_or("");
            m_tail += piece;
            m_tail.erase(0, m_tail.size() - std::min(m_tail.size(), max_tail));
            const std::vector<measurement> reports = m_reader.read(piece);
            co_await watch_host(store(&piece, &reports));
            for (const measurement& each : reports) co_await m_trial.report(each.step, each.value);
        }
        m_status = co_await m_process->wait();
    }

    task<void> store(const std::string* piece, const std::vector<measurement>* reports) {
        const auto write = [this, piece, reports] {
            m_folder->log(*piece);
            for (const measurement& each : *reports) m_folder->record(each);
        };
        co_await blocking(write);
    }

    /// The trial holds its resources until the command has ended.
    task<void> conclude() {
        if (!m_status) {
            scope helpers(co_await get_context());
            helpers.spawn(drain());
            helpers.spawn(m_process->stop());
            co_await helpers.join();
        }
        const auto tidy = [this] { m_folder->keep_best(m_status && m_status->ok()); };
        co_await blocking(tidy);
    }

    /// Logs what a command prints while it is stopped, which also keeps it from waiting for a reader.
    task<void> drain() {
        const std::vector<measurement> none;
        stream<std::string> output = m_process->output();
        for (;;) {
            const std::optional<std::string> next = co_await output.next();
            if (!next) break;
            co_await store(&*next, &none);
        }
    }

    std::vector<double> result() const {
        const auto fail = [this](const std::string& why) {
            const std::string tail = m_tail.substr(0, m_tail.find_last_not_of("\r\n ") + 1);
            throw basic_error<>("its command " + why + "; see " + path() + "/output.log" + (tail.empty() ? "" : "\n" + tail));
        };
        if (!m_status->ok()) fail("failed: " + m_status->describe());
        std::vector<double> values;
        for (const std::optional<double>& each : m_reader.values()) {
            if (!each) fail("printed no number after \"" + m_plan.spec.metrics[values.size()] + "\"");
            values.push_back(*each);
        }
        if (!m_reader.knows_step()) fail("printed no step after \"" + m_plan.spec.step + "\"");
        return values;
    }

    trial& m_trial;
    program_plan m_plan;
    metric_reader m_reader;
    std::optional<trial_folder> m_folder;
    std::optional<process> m_process;
    std::optional<exit_status> m_status;  // none unless the command has ended by itself
    std::string m_tail;
    std::string m_obstacle;
};

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
task<outcome> run_program(context& call, assignment what, program_plan plan) {
    if (call.caller() != call.self() && call.caller_role() != net::link_role::peer)
        throw error(errc::auth_failed, "tune: only a member may run commands");
    trial handle(call, nullptr, std::move(what));
    program_attempt attempt(handle, std::move(plan));
    outcome how = co_await handle.execute(attempt.run());
    if (!attempt.obstacle().empty()) how = {outcome::type::interrupted, {}, attempt.obstacle()};
    co_return how;
}

}  // namespace covey::tune::detail
