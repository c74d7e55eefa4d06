#include <covey/core/detail/concat.hpp>
#include <covey/core/progress.hpp>
#include <covey/core/random.hpp>
#include <covey/sim/minimise.hpp>
#include <covey/simulate/check.hpp>
#include <covey/simulate/detail/run.hpp>
#include <covey/simulate/detail/settings.hpp>
#include <covey/simulate/impl/changed_variables.hpp>
#include <covey/simulate/impl/diagnosis.hpp>
#include <covey/simulate/impl/report.hpp>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <utility>

namespace covey::sim::detail {
namespace {

/// Gives one run an empty TMPDIR, because a killed peer removes no files.
class temporary_folder {
public:
    /// Sets `path` if it is empty, so that all runs of a check can have the same.
    explicit temporary_folder(std::string& path) {
        std::error_code failure;
        if (path.empty() || !std::filesystem::create_directory(path, failure)) {
            path = (std::filesystem::temp_directory_path(failure) / "covey-simulation-XXXXXX").string();
            if (failure || ::mkdtemp(path.data()) == nullptr) path.clear();
        }
        m_path = path;
        if (path.empty()) return;  // the job finds out, if it needs the folder
        std::filesystem::permissions(path, std::filesystem::perms::owner_all, failure);
        m_variables.set("TMPDIR", path);
    }
    temporary_folder(const temporary_folder&) = delete;
    temporary_folder& operator=(const temporary_folder&) = delete;
    ~temporary_folder() {
        std::error_code ignored;
        if (!m_path.empty()) std::filesystem::remove_all(m_path, ignored);
    }

private:
    std::filesystem::path m_path;
    changed_variables m_variables;
};

class job_check {
public:
    job_check(main_coroutine main, const check_options& options, const std::string& command)
        : m_main(main), m_options(&options), m_command(&command) {}

    check_result run() {
        if (!m_options->replay.empty()) return replay(parse_replay(m_options->replay));
        const run_request calm{.trace_file = m_options->trace_file, .keeps_marks = true};
        const run_outcome first = attempt(calm);
        if (first.end != verdict::passed) return fail(calm, first);
        calibrate(first);
        std::uint64_t fingerprint = first.fingerprint;
        for (; m_done < m_options->seeds; ++m_done) {
            constexpr std::uint64_t first_repeated = 4, repeat_period = 32;
            run_request request = drawn(m_options->first_seed + m_done);
            request.keeps_marks = m_done < first_repeated || m_done % repeat_period == 0;
            const run_outcome outcome = attempt(request);
            note_storm(request, first, outcome);
            if (outcome.end != verdict::passed) {
                // If the run without faults has changed too, earlier runs have left something behind.
                auto differing = m_options->forks ? std::nullopt : repeat({.keeps_marks = true}, first);
                if (differing) return std::move(*differing);
                if (!m_options->keeps_going || outcome.end == verdict::refused) return fail(request, outcome);
                add_failure(request, outcome);
                continue;
            }
            if (auto differing = request.keeps_marks ? repeat(request, outcome) : std::nullopt) return std::move(*differing);
            fingerprint = hash_combine(fingerprint, outcome.fingerprint);
            m_faults += outcome.faults.size();
            m_hits += outcome.hits;
        }
        if (m_first_failure) return with_totals(summarize_failures());
        // Last, so that a clock with a resolution of seconds has had the most time to change.
        if (auto differing = repeat({.keeps_marks = true}, first)) return std::move(*differing);
        if (!first.warnings.empty()) print(section("without any fault, the peers warn:", first.warnings).substr(1));
        warn_of_idle_faults();
        const std::string summary = concat({counted(m_done, "seed"), " passed on ", counted(m_options->peers, "peer"), ", with ",
                                            counted(m_faults, "fault"), " in all, of which ", m_hits, " hit a peer with work or state"});
        return with_totals({.report = print(summary), .fingerprint = fingerprint});
    }

private:
    using clock = std::chrono::steady_clock;

    void warn(const std::string& text) { m_warnings.push_back(print("warning: " + text)); }

    check_result with_totals(check_result result) const {
        result.faults_in_all = m_faults;
        result.hits = m_hits;
        result.warnings = m_warnings;
        return result;
    }

    void warn_of_idle_faults() {
        const fault_limits& asked = m_options->faults;
        const bool can_hit = asked.kills + asked.lost_hosts + asked.pauses + asked.partitions + asked.delays + asked.leaves != 0;
        if (m_faults == 0 && m_options->aim != peer_role::any) {
            warn("no fault has happened, because no serving peer had the role that `aim` names");
        } else if (m_faults == 0 && !drawn(m_options->first_seed).faults.empty()) {
            warn("no fault has happened, because the main coroutine returns too soon. Let it await the work that it starts");
        } else if (m_faults != 0 && m_hits == 0 && can_hit) {
            warn("no fault has hit a peer with work or state, so this check says little. Give the job more input, or raise max_call_time");
        }
    }

    void note_storm(run_request request, const run_outcome& calm, const run_outcome& outcome) {
        const std::string storm = storm_warning(calm, outcome, m_options->peers);
        if (storm.empty() || std::exchange(m_has_storm, true)) return;
        request.faults = outcome.faults;
        warn(concat({"seed ", request.seed, " has ", storm, ".", replay_advice(*m_command, replay_of(request))}));
    }

    /// Reduces and reports only the first failure of each cause.
    void add_failure(const run_request& request, const run_outcome& outcome) {
        constexpr std::size_t max_reduced = 10;
        const auto [known, is_new] = m_group_of.try_emplace(cause_key(outcome), m_groups.size());
        if (is_new) m_groups.push_back({.cause = outcome.cause.substr(0, outcome.cause.find('\n')), .replay = replay_of(request)});
        m_groups[known->second].seeds.push_back(request.seed);
        if (!is_new || m_groups.size() > max_reduced) return;
        check_result reported = fail(request, outcome);
        m_failing_seed.reset();
        m_groups.back().replay = reported.replay;
        if (!m_first_failure) m_first_failure = std::move(reported);
    }

    check_result summarize_failures() {
        std::vector<std::string> lines;
        lines.reserve(m_groups.size());
        std::size_t failed = 0;
        for (const failure_group& each : m_groups) {
            failed += each.seeds.size();
            lines.push_back(concat({counted(each.seeds.size(), "seed"), ", such as ", each.seeds.front(), ": ", each.cause}));
        }
        check_result result = std::move(*m_first_failure);
        result.report += "\n" + print(concat({failed, " of ", counted(m_done, "seed"), " failed", section("By cause:", lines)}));
        result.groups = m_groups;
        return result;
    }

    /// The run without faults says over how many steps faults are spread.
    void calibrate(const run_outcome& calm) {
        m_steps = calm.steps;
        m_max_events = 5'000'000 + (100 * calm.events);
    }
    run_request drawn(std::uint64_t seed) const {
        run_request request{.seed = seed, .faults = draw_job_faults(seed, *m_options, m_steps), .max_events = m_max_events};
        aim_faults(request.faults, seed, *m_options);
        return request;
    }

    static std::string replay_of(const run_request& request) {
        const bool is_resolved = std::ranges::none_of(request.faults, &job_fault::is_aimed);
        return concat({"seed=", request.seed, is_resolved ? ",faults=" + to_string(request.faults) : ""});
    }

    run_outcome attempt(const run_request& request) {
        show_progress();
        const temporary_folder files(m_folder);
        if (m_options->forks) return run_forked(m_main, *m_options, request, [this] { show_progress(); });
        const std::string last_words = "covey: the process ends in a simulation." + replay_advice(*m_command, replay_of(request)) + "\n";
        return run_watched(m_main, *m_options, request, last_words);
    }

    void show_progress() {
        const clock::time_point now = clock::now();
        if (now - m_shown < std::chrono::seconds(5)) return;
        m_shown = now;
        const progress_snapshot seeds{.label = "seeds", .done = m_done, .total = m_options->seeds, .elapsed = now - m_start};
        print(m_failing_seed ? concat({"seed ", *m_failing_seed, " fails; reducing its faults"}) : format_progress(seeds));
    }

    /// Runs it again, and returns a result if the two runs differ.
    std::optional<check_result> repeat(const run_request& request, const run_outcome& first, int retries = 3) {
        if (!m_options->checks_reproducibility) return std::nullopt;
        const run_outcome second = attempt(request);
        const bool has_other_events = second.fingerprint != first.fingerprint;
        // Forking changes the process id. If the job sends that as text, another number of digits changes the timing of its messages.
        const bool has_other_digits = std::to_string(second.process).size() != std::to_string(first.process).size();
        if (has_other_events && has_other_digits && retries > 0) return repeat(request, second, retries - 1);
        if (second.end != first.end || (has_other_events && first.end == verdict::passed)) {
            return check_result{.outcome = verdict::irreproducible,
                                .seed = request.seed,
                                .report = print(difference_report(request.seed, first, second, m_options->forks))};
        }
        // Faults leave addresses in the library's own messages, so only the run without any has its data compared.
        const bool has_other_data = request.faults.empty() && !first.has_padding && second.contents != first.contents;
        if (has_other_events) {
            warn(difference_warning(request.seed, "fail after different events"));
        } else if (has_other_data || (request.faults.empty() && second.output_hash != first.output_hash)) {
            warn(difference_warning(request.seed, has_other_data ? "send different data" : "print different output"));
        }
        return std::nullopt;
    }

    check_result fail(run_request request, run_outcome outcome) {
        m_failing_seed = request.seed;
        request.trace_file.clear();
        if (outcome.end != verdict::refused) {
            if (auto differing = outcome.has_stalled ? std::nullopt : repeat(request, outcome)) return std::move(*differing);
            reduce(request, outcome);
        }
        request.faults = outcome.faults;
        if (!m_options->trace_file.empty() && outcome.end != verdict::refused && !m_first_failure) {
            request.trace_file = m_options->trace_file;
            attempt(request);
        }
        const std::string advice = outcome.end == verdict::refused ? "" : replay_advice(*m_command, replay_of(request));
        const std::string limits = section("This may be a documented limit of covey:", limits_met(outcome));
        return with_totals(result_of(request, outcome, failure_report(request.seed, outcome) + limits + advice));
    }

    static check_result result_of(const run_request& request, const run_outcome& outcome, const std::string& report) {
        return {outcome.end, request.seed, outcome.faults, replay_of(request), print(report), outcome.fingerprint};
    }

    /// Replaces the outcome with one that fails in the same way after as few faults as can be found.
    void reduce(run_request request, run_outcome& outcome) {
        constexpr std::uint64_t max_events = 30'000'000;
        std::uint64_t events = 0;
        unsigned tries_left = 120;
        request.keeps_marks = false;
        const auto fails = [&](const std::vector<job_fault>& faults) {
            if (tries_left == 0 || events > max_events) return false;
            --tries_left;
            request.faults = faults;
            run_outcome tried = attempt(request);
            events += tried.has_stalled ? max_events / 2 : tried.events;
            if (tried.end != outcome.end || (m_options->keeps_going && cause_key(tried) != cause_key(outcome))) return false;
            outcome = std::move(tried);
            return true;
        };
        minimise(outcome.faults, fails);
        // Any fault shifts the steps after it, so one that does not matter can still seem needed. Leave one out, and move the others.
        random_source random(hash_combine(request.seed, 10));
        while (outcome.faults.size() > 1 && tries_left != 0 && events <= max_events) {
            std::vector<job_fault> fewer = outcome.faults;
            fewer.erase(fewer.begin() + static_cast<std::ptrdiff_t>(random.below(fewer.size())));
            const std::uint64_t first = fewer.front().step;
            const std::uint64_t moved = random.chance(0.5) ? random.below(m_steps) : first - std::min(first, random.below(32));
            for (job_fault& each : fewer) {
                each.step = each.step - first + moved;
                const bool hits_one = each.kind <= job_fault_kind::pause || each.kind == job_fault_kind::leave;
                if (hits_one && m_options->aim == peer_role::any && random.chance(0.5)) each.target = job_fault::active;
            }
            fails(fewer);
        }
    }

    /// Runs on this thread and without a watchdog, so that a debugger can stop it.
    check_result replay(const replayed_run& replayed) {
        run_request request{.seed = replayed.seed, .faults = replayed.faults.value_or(std::vector<job_fault>())};
        if (!replayed.faults) {
            const run_outcome calm = attempt({});
            if (calm.end != verdict::passed) return fail({}, calm);
            calibrate(calm);
            request = drawn(replayed.seed);
        }
        request.trace_file = m_options->trace_file;
        if (m_options->forks) request.self_kills = attempt(request).self_kills;  // which also writes the trace of a crash
        const temporary_folder files(m_folder);
        request.is_shown = true;
        run_pulse pulse;
        const run_outcome outcome = run_job(m_main, *m_options, request, pulse);
        if (replayed.faults && outcome.faults.size() != replayed.faults->size())
            print("warning: not all of these faults have happened, so the program or its settings differ from those of the report");
        request.faults = outcome.faults;
        return result_of(request, outcome, replay_report(request.seed, outcome));
    }

    main_coroutine m_main;
    const check_options* m_options;
    const std::string* m_command;
    std::string m_folder;
    std::uint64_t m_steps = 0;
    std::uint64_t m_max_events = ~std::uint64_t{0};
    std::uint64_t m_done = 0;  // seeds
    std::uint64_t m_faults = 0;
    std::uint64_t m_hits = 0;
    std::vector<std::string> m_warnings;
    bool m_has_storm = false;
    std::vector<failure_group> m_groups;
    std::map<std::string, std::size_t> m_group_of;  // by cause_key
    std::optional<check_result> m_first_failure;
    std::optional<std::uint64_t> m_failing_seed;
    clock::time_point m_start = clock::now();
    clock::time_point m_shown = m_start;
};

}  // namespace

check_result check_job(main_coroutine main, const check_options& options, const std::string& command) {
    validate(options);
    if (!options.trace_file.empty() && !std::ofstream(options.trace_file))
        throw error(errc::bad_argument, "simulation: cannot write the trace file " + options.trace_file);
    return job_check(main, options, command).run();
}

check_result check_in_test(main_coroutine main, check_options options) {
    if (const char* const settings = std::getenv("COVEY_SIMULATE")) options.apply(settings);  // NOLINT(concurrency-mt-unsafe)
    return check_job(main, options);
}

}  // namespace covey::sim::detail
