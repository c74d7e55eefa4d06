// What the options of covey-tune mean.
#include <tune/arguments.hpp>

#include <covey/core/detail/setting_numbers.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/util/read_number.hpp>

#include <algorithm>
#include <charconv>
#include <cmath>
#include <cstdlib>

namespace covey_tune {

namespace {

namespace tune = covey::tune;

/// A backslash keeps a separator or another backslash that follows it.
std::vector<std::string> split_at(std::string_view text, char separator) {
    std::vector<std::string> parts(1);
    for (std::size_t i = 0; i < text.size(); ++i) {
        const bool is_escape = text[i] == '\\' && i + 1 < text.size() && (text[i + 1] == separator || text[i + 1] == '\\');
        if (is_escape || text[i] != separator) {
            parts.back() += text[is_escape ? ++i : i];
        } else {
            parts.emplace_back();
        }
    }
    return parts;
}

std::pair<std::string, std::string> split_once(const std::string& text, char separator, const char* form) {
    const std::size_t at = text.find(separator);
    if (at == std::string::npos || at == 0) throw usage_error(std::string("expected ") + form);
    return {text.substr(0, at), text.substr(at + 1)};
}

template <class Number>
std::optional<Number> try_number(std::string_view text) {
    Number value = 0;
    const std::from_chars_result read = covey::util::read_number(text, value);
    const bool is_valid = read.ec == std::errc() && read.ptr == text.data() + text.size() && std::isfinite(static_cast<double>(value));
    return is_valid ? std::optional(value) : std::nullopt;
}

template <class Number>
Number to_number(const std::string& text) {
    if (const std::optional<Number> value = try_number<Number>(text)) return *value;
    const char* const whole = std::is_signed_v<Number> ? "a whole number" : "a count";
    throw usage_error("\"" + text + "\" is not " + (std::is_integral_v<Number> ? whole : "a number"));
}

covey::duration to_duration(const std::string& text) {
    const std::optional<std::uint64_t> nanoseconds = covey::detail::read_duration(text, 1'000'000'000);
    if (!nanoseconds || *nanoseconds > INT64_MAX / 2) throw usage_error("expected a duration such as 90s, 10min or 2h");
    return std::chrono::duration_cast<covey::duration>(std::chrono::nanoseconds(*nanoseconds));
}

tune::program with_parameter(const tune::program& what, const std::string& text) {
    constexpr const char* form = "NAME=KIND:VALUES, such as rate=log_uniform:1e-4:1 or width=choice:16,32";
    const auto [name, range] = split_once(text, '=', form);
    const auto [given_kind, values] = split_once(range, ':', form);
    const std::string kind = covey::detail::folded_name(given_kind);
    if (kind == "choice") {
        std::vector<tune::alternative> offered;  // each as it was typed, because 1.0 and 1 may differ for the command
        for (const std::string& each : split_at(values, ','))
            offered.push_back({each, try_number<double>(each).has_value(), try_number<double>(each).value_or(0)});
        return what.with_parameter(name, {tune::distribution::type::choice, 0, static_cast<double>(offered.size()) - 1, offered});
    }
    if (kind == "flag") {
        const std::vector<std::string> texts = split_at(values, ',');
        if (texts.size() > 2) throw usage_error("expected flag:ON or flag:ON,OFF");
        return what.flag(name, texts[0], texts.size() == 2 ? texts[1] : "");
    }
    const bool is_real = kind == "uniform" || kind == "log_uniform";
    if (!is_real && kind != "integer" && kind != "log_integer")
        throw usage_error("the kinds are uniform, log_uniform, integer, log_integer, choice and flag");
    const auto [low, high] = split_once(values, ':', "KIND:LOW:HIGH");
    if (kind == "uniform") {
        const std::size_t colon = high.find(':');
        const double step = colon != std::string::npos ? to_number<double>(high.substr(colon + 1)) : 0;
        if (colon != std::string::npos && step == 0) throw usage_error("the step must be above 0");
        return what.uniform(name, to_number<double>(low), to_number<double>(high.substr(0, colon)), step);
    }
    if (is_real) return what.log_uniform(name, to_number<double>(low), to_number<double>(high));
    if (kind == "integer") return what.integer(name, to_number<std::int64_t>(low), to_number<std::int64_t>(high));
    return what.log_integer(name, to_number<std::int64_t>(low), to_number<std::int64_t>(high));
}

tune::program with_selection(const tune::program& what, const std::string& text) {
    const std::size_t equals = text.find('=');
    return equals == std::string::npos ? what.select("", text) : what.select(text.substr(0, equals), text.substr(equals + 1));
}

tune::program with_combination(const tune::program& what, const std::string& text) {
    const std::vector<std::string> parts = split_at(text, ':');
    const auto& names = tune::detail::combination_names;
    const auto index = std::find(names.begin(), names.end(), parts[0]) - names.begin();
    if (index == std::ssize(names) || parts.size() > 2)
        throw usage_error("expected mean, min, max, first or last, with an optional :COUNT");
    return what.combine(static_cast<tune::combination>(index), parts.size() == 2 ? to_number<std::uint32_t>(parts[1]) : 0);
}

tune::sampler to_sampler(const std::string& text) {
    const std::vector<std::string> parts = split_at(text, ':');
    if (text == "random") return tune::random();
    if (parts[0] == "tpe" && parts.size() <= 2) return parts.size() == 1 ? tune::tpe() : tune::tpe(to_number<std::size_t>(parts[1]));
    if (parts[0] == "grid" && parts.size() <= 2) return parts.size() == 1 ? tune::grid() : tune::grid(to_number<std::size_t>(parts[1]));
    throw usage_error("expected tpe[:STARTUP_TRIALS], random or grid[:POINTS]");
}

tune::scheduler to_scheduler(const std::string& text) {
    const std::vector<std::string> parts = split_at(text, ':');
    if (text == "none") return {};
    if ((parts[0] != "asha" && parts[0] != "median") || parts.size() > 3)
        throw usage_error("expected none, asha[:FACTOR[:FIRST_STEP]] or median[:STARTUP_TRIALS[:FIRST_STEP]]");
    tune::scheduler found = parts[0] == "asha" ? tune::asha() : tune::median();
    if (parts.size() > 1) (parts[0] == "asha" ? found.factor : found.startup_trials) = to_number<std::size_t>(parts[1]);
    if (parts.size() > 2) found.first_step = to_number<std::int64_t>(parts[2]);
    return found;
}

/// Returns the alternative with this text, or else one that is the same number.
std::string to_alternative(const std::string& text, const std::vector<tune::alternative>& offered) {
    auto same = std::find_if(offered.begin(), offered.end(), [&text](const tune::alternative& each) { return each.text == text; });
    const auto is_equal = [&text](const tune::alternative& each) { return each.is_number && try_number<double>(text) == each.number; };
    if (same == offered.end()) same = std::find_if(offered.begin(), offered.end(), is_equal);
    return same != offered.end() ? same->text : text;
}

tune::configuration to_configuration(const std::string& text, const std::vector<tune::parameter>& space) {
    tune::configuration values;
    for (const std::string& each : split_at(text, ',')) {
        const std::pair<std::string, std::string> given = split_once(each, '=', "NAME=VALUE,...");
        const auto found =
            std::find_if(space.begin(), space.end(), [&](const tune::parameter& known) { return known.name == given.first; });
        if (found == space.end()) throw usage_error("there is no parameter " + given.first);
        if (found->range.kind == tune::distribution::type::choice) {
            values.emplace_back(given.first, to_alternative(given.second, found->range.alternatives));
        } else {
            values.emplace_back(given.first, to_number<double>(given.second));
        }
    }
    return values;
}

/// The list has a constructor for each size only.
template <std::same_as<tune::direction>... Taken>
tune::objective_list to_objectives(const std::vector<tune::direction>& all, Taken... taken) {
    if constexpr (sizeof...(Taken) != 0) {
        if (all.size() == sizeof...(Taken)) return {taken...};
    }
    if constexpr (sizeof...(Taken) < tune::objective_list::max_size) {
        if (!all.empty()) return to_objectives(all, taken..., all[sizeof...(Taken)]);
    }
    throw usage_error("name one to eight metrics with --minimize or --maximize");
}

void apply_to_study(const option& given, tune::options& how) {
    const std::string &name = given.name, &value = given.value;
    if (name == "trials") how.trials = to_number<std::size_t>(value);
    if (name == "trials" && how.trials == 0) throw usage_error("a study needs at least one trial");
    if (name == "resume") how.resume = true;
    if (name == "accept-changes") how.accept_changes = true;
    if (name == "concurrency") how.concurrency = to_number<std::size_t>(value);
    if (name == "seed") how.seed = to_number<std::uint64_t>(value);
    if (name == "gpus") how.gpus = to_number<double>(value);
    if (name == "cores") how.cores = to_number<double>(value);
    if (name == "memory-mib") how.memory_mib = to_number<std::uint32_t>(value);
    if (name == "resources") how.resources = value;
    if (name == "where") how.where = value;
    if (name == "sample") how.sample = to_sampler(value);
    if (name == "prune") how.prune = to_scheduler(value);
    if (name == "timeout") how.timeout = to_duration(value);
    if (name == "time-limit") how.time_limit = to_duration(value);
    if (name == "retries") how.retries = to_number<std::uint32_t>(value);
    if (name == "retry-failed") how.retry_failed = to_number<std::uint32_t>(value);
    if (name == "max-initial-failures") how.max_initial_failures = to_number<std::uint32_t>(value);
    if (name == "study") how.study = value;
    if (name == "report") how.report = value;
    if (name == "quiet") how.quiet = true;
}

void apply_to_program(const option& given, tune::program& what) {
    const std::string &name = given.name, &value = given.value;
    if (name == "param") what = with_parameter(what, value);
    if (name == "minimize" || name == "maximize") what = what.metric(value);
    if (name == "step") what = what.step(value);
    if (name == "metrics-file") what = what.metrics_file(value);
    if (name == "checkpoints") what = what.checkpoints(value);
    if (name == "keep-checkpoints") what = what.keep_checkpoints(to_number<std::uint32_t>(value));
    if (name == "pattern") what = what.pattern(value);
    if (name == "input") what = what.input(value);
    if (name == "select") what = with_selection(what, value);
    if (name == "combine") what = with_combination(what, value);
    if (name == "same-metrics") what = what.same_metrics();
    if (name == "dialog") what.edit_spec().has_dialog = true;
}

/// Names the option in any error.
template <class Apply>
void for_each_option(const arguments& given, const Apply& apply) {
    for (const option& each : given.options) {
        try {
            apply(each);
        } catch (const std::exception& e) {
            throw usage_error("--" + each.name + " " + each.value + ": " + e.what());
        }
    }
}

}  // namespace

settings settings::from(const arguments& given) {
    if (given.command.empty()) throw usage_error("name the command to tune after the options");
    covey::command command(given.command);
    for_each_option(given, [&command](const option& each) {
        if (each.name == "grace") command = command.grace(to_duration(each.value));
        if (each.name != "env") return;
        const std::pair<std::string, std::string> variable = split_once(each.value, '=', "NAME=VALUE");
        command = command.variable(variable.first, variable.second);
    });

    settings found{{}, tune::program(command)};
    std::vector<tune::direction> directions;
    std::string result;
    found.how.max_initial_failures = 5;
    for_each_option(given, [&](const option& each) {
        apply_to_study(each, found.how);
        apply_to_program(each, found.what);
        if (each.name == "minimize" || each.name == "maximize")
            directions.push_back(each.name == "minimize" ? tune::minimize : tune::maximize);
        if (each.name == "folder") found.folder = each.value;
        if (each.name == "result" && each.value != "best" && each.value != "last") throw usage_error("expected best or last");
        if (each.name == "result") result = each.value;
    });
    std::vector<tune::configuration> enqueued;
    for_each_option(given, [&](const option& each) {
        if (each.name == "enqueue") enqueued.push_back(to_configuration(each.value, found.what.spec().space));
    });
    found.how.enqueue = enqueued;
    found.how.objectives = to_objectives(directions);
    if (result == "best" && directions.size() != 1) throw usage_error("--result best needs one objective");
    if (result == "best") found.what = found.what.result_of_best_step();
    if (result == "last") found.what = found.what.result_of_last_step();
    if (given.has("resume") && !given.has("study")) throw usage_error("--resume needs --study FILE");

    // A command cannot harm this process, but the machine from which a cluster is used should stay free.
    const char* const isolate = std::getenv("COVEY_ISOLATE");
    found.how.use_main = !given.has("address") && !(isolate != nullptr && covey::detail::read_switch(isolate).value_or(false));
    if (found.folder.empty()) found.folder = found.how.study.empty() ? "trials" : std::string(found.how.study) + ".trials";
    found.what = found.what.folder(found.folder);
    return found;
}

}  // namespace covey_tune
