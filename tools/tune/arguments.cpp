#include <tune/arguments.hpp>

#include <covey/core/detail/setting_text.hpp>

#include <CLI/CLI.hpp>

#include <algorithm>
#include <array>
#include <fstream>
#include <map>
#include <optional>

namespace covey_tune {

namespace {

struct option_kind {
    std::string_view group, name;
    std::string_view value;  // empty for a switch
    std::string_view help;   // empty for an internal one
};

constexpr std::string_view launch_group = "Peers, as for peerd run";

constexpr auto option_kinds = std::to_array<option_kind>({
    {"Search", "param", "NAME=RANGE", "A parameter, which replaces {NAME} in the command; may be repeated"},
    {"Search", "trials", "N", "Trials in all, with those of earlier runs (default: a whole grid, or 100)"},
    {"Search", "sample", "METHOD", "tpe[:STARTUP_TRIALS] (default), random or grid[:POINTS]"},
    {"Search", "prune", "METHOD", "none (default), asha[:FACTOR[:FIRST_STEP]] or median[:STARTUP_TRIALS[:FIRST_STEP]]"},
    {"Search", "seed", "N", "The source of all randomness (default 0)"},
    {"Search", "enqueue", "NAME=VALUE,...", "Values to try first; may be repeated"},
    {"Search", "time-limit", "DURATION", "Start no trial after this time, such as 2h"},
    {"Metrics", "minimize", "METRIC", "An objective; may be repeated"},
    {"Metrics", "maximize", "METRIC", "The same, where higher is better"},
    {"Metrics", "step", "NAME", "The number that counts progress, such as epoch"},
    {"Metrics", "pattern", "FORM", "The form of a line with a metric or the step, such as 'val loss {loss}'; may be repeated"},
    {"Metrics", "metrics-file", "PATTERN", "TensorBoard, CSV or JSON files in the trial's folder to read instead of the output"},
    {"Metrics", "checkpoints", "PATTERN", "What the command saves there, such as 'model-{step}.pt'"},
    {"Metrics", "keep-checkpoints", "N", "Delete all but each trial's N best checkpoints (default: delete none)"},
    {"Metrics", "result", "best|last",
     "A trial's result: the value of its best checkpoint (default with --checkpoints) or step, or the last"},
    {"Metrics", "select", "[NAME=]VALUE", "Count only the rows or lines that have this, such as phase=val; may be repeated"},
    {"Metrics", "combine", "METHOD[:COUNT]", "Make one of a step's COUNT values, as of folds or ranks: mean, min, max, first or last"},
    {"Metrics", "same-metrics", "", "With --resume: rename the study's metrics to these, which mean the same"},
    {"Trials", "input", "PATH", "A file or folder that all trials share, instead of getting copies; may be repeated"},
    {"Trials", "env", "NAME=VALUE", "A variable of the command, which may have {NAME}; may be repeated"},
    {"Trials", "concurrency", "N", "Most trials at a time (default: what fits)"},
    {"Trials", "cores", "N", "Cores of each trial (default 1)"},
    {"Trials", "gpus", "N", "GPUs of each trial"},
    {"Trials", "memory-mib", "N", "Memory of each trial"},
    {"Trials", "resources", "NAME=N,...", "Custom resources of each trial"},
    {"Trials", "where", "LABEL=VALUE,...", "Labels of the peers that may run trials"},
    {"Trials", "timeout", "DURATION", "A trial fails if one attempt takes longer"},
    {"Trials", "grace", "DURATION", "Time from SIGTERM to SIGKILL when a trial is stopped (default 2s)"},
    {"Trials", "retries", "N", "Restarts of a trial that loses its worker (default 3)"},
    {"Trials", "retry-failed", "N", "Restarts of a trial that fails, also in an earlier run (default 0)"},
    {"Trials", "max-initial-failures", "N", "Stop when the first N trials fail in the same way (default 5); 0: never"},
    {"Files", "study", "FILE", "The study's file (default: none, so nothing can be resumed)"},
    {"Files", "resume", "", "Continue the study if it exists"},
    {"Files", "accept-changes", "", "With --resume: keep its results although the command or its script has changed"},
    {"Files", "folder", "DIRECTORY", "Where the trials' folders are (default: STUDY.trials, or trials)"},
    {"Files", "report", "FILE", "The HTML report (default: report.html in that folder)"},
    {"Files", "csv", "FILE", "Also write a row for each trial"},
    {"Files", "config", "FILE", "Read options from lines `NAME = VALUE`, and the command from `command = WORDS`"},
    {"Files", "show", "", "Print the results that --study has so far, and run nothing"},
    {"Files", "json", "", "Print the result as JSON"},
    {"Files", "quiet", "", "Do not show the table of trials"},
    {launch_group, "peers", "N", "Number of processes (default: one, which uses all cores; with --address, one per host)"},
    {launch_group, "address", "HOST:PORT", "Run the trials on the hosts of this cluster"},
    {launch_group, "key-file", "FILE", "The cluster's key"},
    {launch_group, "working-dir", "DIRECTORY", "Send this directory to the hosts"},
    {launch_group, "files", "PATH", "Send this file or directory; may be repeated"},
    {launch_group, "exclude", "PATTERN", "What to leave out of --working-dir; may be repeated"},
    {launch_group, "pip", "FILE", "Requirements whose packages pip installs"},
    {launch_group, "conda", "FILE", "An environment whose packages micromamba installs"},
    {launch_group, "image", "IMAGE", "An image to run in"},
    {"Other", "help", "", "Print this text"},
    {"Other", "version", "", "Print the version"},
    {"Other", "launched", "", ""},
    {"Other", "dialog", "", ""},
});

const option_kind& kind_of(std::string_view name) {
    std::vector<std::string_view> names;
    for (const option_kind& each : option_kinds) {
        if (each.name == name) return each;
        if (!each.help.empty()) names.push_back(each.name);
    }
    const std::string_view closest = covey::detail::closest_name(name, names);
    throw usage_error("there is no option --" + std::string(name) +
                      (closest.empty() ? "" : "; did you mean --" + std::string(closest) + "?"));
}

/// Splits at spaces outside of single or double quotes.
std::vector<std::string> split_quoted(std::string_view text) {
    std::vector<std::string> words;
    char quote = 0;
    bool is_in_word = false;
    for (const char c : text) {
        const bool separates = quote == 0 && (c == ' ' || c == '\t');
        if (!separates && !is_in_word) words.emplace_back();
        is_in_word = !separates;
        if (quote == 0 ? c == '"' || c == '\'' : c == quote) {
            quote = quote == 0 ? c : '\0';
        } else if (is_in_word) {
            words.back() += c;
        }
    }
    if (quote != 0) throw usage_error("a quote is not closed");
    return words;
}

void read_setting(std::string_view line, arguments& to) {
    const std::size_t equals = std::min(line.size(), line.find('='));
    const std::string name = covey::detail::folded_name(covey::detail::trim(line.substr(0, equals)), '-');
    std::string_view value = covey::detail::trim(line.substr(std::min(line.size(), equals + 1)));
    if (name == "command") {
        to.command = split_quoted(value);
        return;
    }
    if (name == "config") throw usage_error("one file cannot name another");
    if (value.size() >= 2 && (value.front() == '"' || value.front() == '\'') && value.back() == value.front())
        value = value.substr(1, value.size() - 2);
    if (!kind_of(name).value.empty()) {
        if (value.empty()) throw usage_error(name + " needs a value");
        return to.options.push_back({name, std::string(value)});
    }
    const std::optional<bool> is_on = value.empty() ? std::optional(true) : covey::detail::read_switch(value);
    if (!is_on) throw usage_error(name + " is true or false");
    if (*is_on) to.options.push_back({name, {}});
}

/// Cuts a setting at a `#` between spaces and outside of quotes. Returns false if what is left may still have a comment.
bool remove_comment(std::string& line) {
    const std::size_t equals = std::min(line.size(), line.find('=')), value = line.find_first_not_of(" \t", equals + 1);
    const bool is_command = covey::detail::folded_name(covey::detail::trim(std::string_view(line).substr(0, equals)), '-') == "command";
    const auto is_space = [&line](std::size_t at) { return at < line.size() && (line[at] == ' ' || line[at] == '\t'); };
    bool is_clear = true;
    char quote = 0;
    for (std::size_t i = 1; i < line.size(); ++i) {
        const char c = line[i];
        if (quote == 0 ? (c == '"' || c == '\'') && (is_command || i == value) : c == quote) quote = quote == 0 ? c : '\0';
        if (quote != 0 || !is_space(i - 1)) continue;
        if (c == '#' && is_space(line.find_first_not_of('#', i))) {
            line.erase(line.find_last_not_of(" \t", i - 1) + 1);
        } else if (i != value && (c == '#' || c == ';' || line.compare(i, 2, "//") == 0)) {
            is_clear = false;
        }
    }
    return is_clear;
}

void read_config(const std::string& path, arguments& to) {
    std::ifstream file(path);
    if (!file) throw usage_error("cannot read " + path);
    std::size_t number = 0;
    std::string whole;
    for (std::string line; std::getline(file, line);) {
        if (++number == 1 && line.starts_with("\xef\xbb\xbf")) line.erase(0, 3);
        const std::string_view part = covey::detail::trim(line);
        if (part.starts_with('#') || (part.starts_with(';') && whole.empty())) continue;
        whole += part;
        const bool is_clear = remove_comment(whole);
        if (whole.ends_with('\\')) {
            whole.back() = ' ';
            continue;
        }
        const std::string place = path + ", line " + std::to_string(number) + ": ";
        if (!is_clear) throw usage_error(place + "#, ; or // would be part of the value; quote it, or start a comment with \" # \"");
        try {
            if (!whole.empty()) read_setting(whole, to);
        } catch (const usage_error& e) {
            throw usage_error(place + e.what());
        }
        whole.clear();
    }
    if (!whole.empty() || file.bad()) throw usage_error(path + " is incomplete, or is not a file");
}

void describe_options(CLI::App& line) {
    line.description("Runs a command many times with different parameters, and finds the best.");
    line.name("covey-tune");
    line.set_help_flag();
    line.prefix_command();
    line.get_formatter()->column_width(32);
    line.get_formatter()->label("OPTIONS", "OPTIONS] [--] COMMAND [ARGUMENTS");
    for (const option_kind& each : option_kinds) {
        const std::string name = (each.name == "help" ? "-h,--" : each.name == "peers" ? "-n,--" : "--") + std::string(each.name);
        const std::string help(each.help);
        CLI::Option* const added = each.value.empty() ? line.add_flag(name, help)->disable_flag_override()
                                                      : line.add_option(name, CLI::callback_t(), help)->type_name(std::string(each.value));
        added->group(help.empty() ? "" : std::string(each.group))->multi_option_policy(CLI::MultiOptionPolicy::TakeAll);
    }
}

}  // namespace

arguments arguments::parse(std::span<const std::string> words) {
    CLI::App line;
    describe_options(line);
    try {
        line.parse(std::vector<std::string>(words.rbegin(), words.rend()));
    } catch (const CLI::ParseError& e) {
        throw usage_error(e.what());
    }
    std::vector<std::string> rest = line.remaining();
    if (!rest.empty() && rest.front() == "--") {
        rest.erase(rest.begin());
    } else if (!rest.empty() && rest.front().starts_with('-')) {
        const std::string flag = rest.front().substr(0, rest.front().find('='));
        throw usage_error("write --" + std::string(kind_of(flag.substr(std::min(flag.size(), flag.find_first_not_of('-')))).name));
    }
    arguments found;
    std::map<const CLI::Option*, std::size_t> taken;
    for (const CLI::Option* const each : line.parse_order()) {
        option given{each->get_lnames().front(), each->results().at(taken[each]++)};
        if (given.name == "config") {
            read_config(given.value, found);
        } else {
            found.options.push_back(std::move(given));
        }
    }
    if (!rest.empty()) found.command = std::move(rest);
    return found;
}

bool arguments::has(std::string_view name) const {
    return std::any_of(options.begin(), options.end(), [name](const option& each) { return each.name == name; });
}

std::string arguments::value_of(std::string_view name) const {
    const auto found = std::find_if(options.rbegin(), options.rend(), [name](const option& each) { return each.name == name; });
    return found != options.rend() ? found->value : "";
}

std::vector<std::string> arguments::launch_words() const {
    std::vector<std::string> all;
    for (const option& each : options) {
        if (kind_of(each.name).group == launch_group) all.insert(all.end(), {"--" + each.name, each.value});
    }
    return all;
}

std::vector<std::string> arguments::words() const {
    std::vector<std::string> all;
    all.reserve(options.size() + 1 + command.size());
    for (const option& each : options) {
        const bool has_value = !kind_of(each.name).value.empty();
        all.push_back("--" + each.name + (has_value && !each.value.empty() ? "=" + each.value : ""));
        if (has_value && each.value.empty()) all.emplace_back();
    }
    all.emplace_back("--");
    all.insert(all.end(), command.begin(), command.end());
    return all;
}

std::string help_text() {
    CLI::App line;
    describe_options(line);
    return line.help() +
           R"(A RANGE is uniform:LOW:HIGH[:STEP], log_uniform:LOW:HIGH, integer:LOW:HIGH, log_integer:LOW:HIGH, choice:A,B,... or flag:ON[,OFF].
Each trial runs in its own folder, with copies of this directory's files. {trial}, {seed}, {folder} and {origin}, which is this
directory, are replaced too.

examples:
  covey-tune --study rings.db --param rate=log_uniform:1e-4:1 --param augment=flag:--augment \
      --minimize val_loss --step epoch --prune asha -- python3 train.py --rate {rate} {augment}
  covey-tune --show --study rings.db --csv rings.csv

exit codes: 0 if a trial is complete, 1 after a failure or if the best checkpoint is missing, 2 for an invalid command line
)";
}

}  // namespace covey_tune
