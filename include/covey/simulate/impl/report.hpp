// What a check prints.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/simulate/detail/run.hpp>
#include <covey/simulate/detail/settings.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <string_view>
#include <vector>

namespace covey::sim::detail {

using covey::detail::concat;

/// Returns the text.
inline std::string print(std::string text) {
    static_cast<void>(std::fflush(stdout));
    static_cast<void>(std::fprintf(stderr, "covey: %s\n", text.c_str()));
    return text;
}

inline std::string counted(std::uint64_t count, const char* noun) { return concat({count, " ", noun, count == 1 ? "" : "s"}); }

inline std::string shell_word(const std::string& word) {
    constexpr std::string_view plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+=.,:/@%";
    if (!word.empty() && word.find_first_not_of(plain) == std::string::npos) return word;
    std::string quoted = "'";
    for (const char each : word) quoted += each == '\'' ? std::string("'\\''") : std::string(1, each);
    return quoted + "'";
}

/// Where a command has this, the settings of a replay go.
inline constexpr char settings_mark = '\0';

/// `command` is empty for a check in a test.
inline std::string replay_advice(std::string command, const std::string& replay) {
    if (command.empty()) {
        const char* const settings = std::getenv("COVEY_SIMULATE");  // NOLINT(concurrency-mt-unsafe)
        return concat(
            {"\nTo replay it on one thread, run this test with the variable below. Add ,trace=FILE for Perfetto.\n  COVEY_SIMULATE=",
             settings_to_repeat(settings != nullptr ? settings : ""), replay});
    }
    command.replace(command.find(settings_mark), 1, replay);
    return "\nTo replay it on one thread, run this. Add ,trace=FILE to the flag for Perfetto.\n  " + command;
}

inline std::string section(const std::string& heading, const std::vector<std::string>& lines) {
    std::string text = lines.empty() ? "" : "\n" + heading;
    for (const std::string& line : lines) text += "\n  " + util::printable(line);
    return text;
}

inline std::vector<std::string> last_lines(std::string_view text) {
    constexpr std::size_t max_lines = 12;
    std::vector<std::string> lines;
    for (std::size_t end = 0; !text.empty(); text.remove_prefix(std::min(end + 1, text.size()))) {
        end = std::min(text.find('\n'), text.size());
        lines.emplace_back(text.substr(0, end));
    }
    lines.erase(lines.begin(), lines.end() - static_cast<std::ptrdiff_t>(std::min(lines.size(), max_lines)));
    return lines;
}

inline std::string failure_report(std::uint64_t seed, const run_outcome& outcome) {
    if (outcome.end == verdict::refused) return "this job cannot be simulated: " + outcome.cause;
    const std::size_t faults = outcome.faults.size();
    return concat(
        {"seed ", seed, " fails", faults == 0 ? " without any fault: " : ": ", outcome.cause,
         section(faults == 0 ? "Before that:" : counted(faults, "fault") + (faults == 1 ? " causes it:" : " cause it:"), outcome.story),
         section("Warnings:", outcome.warnings), section("Its last output:", last_lines(outcome.output))});
}

inline std::string replay_report(std::uint64_t seed, const run_outcome& outcome) {
    if (outcome.end == verdict::refused) return failure_report(seed, outcome);
    std::array<char, 16> digits{};
    const char* const end = std::to_chars(digits.data(), digits.data() + digits.size(), outcome.fingerprint, 16).ptr;
    return concat({"seed ", seed, outcome.end == verdict::passed ? " passes" : " fails: ", outcome.cause, "\ncovey: its ", outcome.events,
                   " events have the fingerprint ", std::string_view(digits.data(), static_cast<std::size_t>(end - digits.data()))});
}

inline std::string difference_report(std::uint64_t seed, const run_outcome& first, const run_outcome& second, bool has_fresh_globals) {
    const auto is_same = [](const run_mark& a, const run_mark& b) { return a.fingerprint == b.fingerprint; };
    const auto parting = std::ranges::mismatch(first.marks, second.marks, is_same).in1;
    std::string where;
    if (parting != first.marks.end()) where = concat({" That first shows after ", time_text(duration(parting->time_ns)), "."});
    std::vector<std::string> ends;
    for (const run_outcome* const each : {&first, &second}) {
        if (each->end != verdict::passed) ends.push_back(each->cause.substr(0, each->cause.find('\n')));
    }
    return concat({"the job is not reproducible: two runs of seed ", seed, " differ.", where, section("Failures among them:", ends),
                   "\nThe usual causes, and what to use instead:",
                   "\n  real time: self.env().now()\n  std::random_device, or a seed from the clock: self.env().random()",
                   "\n  threads: covey::blocking\n  files that an earlier run has written: covey::storage",
                   has_fresh_globals ? "" : "\n  globals that an earlier run has changed: the option before_run, or forks",
                   "\nWith checks_reproducibility=0 the check goes on, but a failure may not replay."});
}

inline std::string difference_warning(std::uint64_t seed, const char* difference) {
    return concat({"two runs of seed ", seed, " ", difference,
                   ", so the job is not fully reproducible. Real time, threads, addresses or unseeded randomness cause that"});
}

}  // namespace covey::sim::detail
