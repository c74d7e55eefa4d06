#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/quantity.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/simulate/detail/settings.hpp>

#include <algorithm>
#include <limits>
#include <utility>

namespace covey::sim {
namespace {

using covey::detail::concat;

class setting {
public:
    explicit setting(const std::string& text) : name(covey::detail::folded_name(text.substr(0, text.find('=')))) {
        if (name.size() < text.size()) {
            value = text.substr(text.find('=') + 1);
        } else if (text.find_first_not_of("0123456789") == std::string::npos) {
            value = std::exchange(name, "seeds");
        }
    }

    std::uint64_t number(std::uint64_t max = std::numeric_limits<std::uint64_t>::max()) const {
        const std::uint64_t given = covey::detail::parse_quantity(value, covey::detail::count_quantity, name);
        if (given > max) throw error(errc::bad_argument, concat({"simulation: ", name, " can be at most ", max}));
        return given;
    }
    unsigned count() const { return static_cast<unsigned>(number(1000)); }
    duration length() const {
        const std::uint64_t ns = covey::detail::parse_quantity(value, covey::detail::duration_quantity, name);
        return duration(std::min<std::uint64_t>(ns, duration::max().count()));
    }

    peer_role role() const {
        constexpr std::array<std::string_view, 4> roles{"any", "owner", "replica", "voter"};
        const auto* const found = std::ranges::find(roles, value);
        if (found == roles.end()) throw error(errc::bad_argument, "simulation: aim must be any, owner, replica or voter");
        return static_cast<peer_role>(found - roles.begin());
    }

    std::string name;
    std::string value;
};

[[noreturn]] void refuse_setting(const std::string& name) {
    throw error(errc::bad_argument, concat({"simulation: unknown setting \"", name, "\"; see --covey-simulate=help"}));
}

void apply_other(check_options& options, const setting& given) {
    bool is_known = false;
    const auto is = [&](std::string_view name) {
        is_known = is_known || given.name == name;
        return given.name == name;
    };
    if (is("seeds")) options.seeds = given.number();
    if (is("first_seed")) options.first_seed = given.number();
    if (is("peers")) options.peers = given.count();
    if (is("peers_per_host")) options.peers_per_host = given.count();
    if (is("max_faults")) options.max_faults = given.count();
    if (is("max_fault_length")) options.max_fault_length = given.length();
    if (is("time_limit")) options.time_limit = given.length();
    if (is("max_blocking")) options.max_blocking = given.length();
    if (is("max_events")) options.max_events = given.number();
    if (is("max_restarts")) options.max_restarts = given.count();
    if (is("checks_leaks")) options.checks_leaks = given.number(1) != 0;
    if (is("checks_reproducibility")) options.checks_reproducibility = given.number(1) != 0;
    if (is("max_call_time")) options.max_call_time = given.length();
    if (is("aim")) options.aim = given.role();
    if (is("keeps_going")) options.keeps_going = given.number(1) != 0;
    if (is("has_launcher")) options.has_launcher = given.number(1) != 0;
    if (is("trace_file") || is("trace")) {
        if (given.value.empty()) throw error(errc::bad_argument, "simulation: trace needs a file, as in trace=run.json");
        options.trace_file = given.value;
    }
    if (!is_known) refuse_setting(given.name);
}

}  // namespace

void check_options::apply(std::string_view settings) {
    bool has_named_faults = false;
    std::string replayed;
    for (const std::string& text : covey::detail::split_list(settings)) {
        const setting given(text);
        const auto* const kind = std::ranges::find(detail::fault_kind_forms, given.name, &detail::fault_kind_form::setting);
        if (kind != detail::fault_kind_forms.end()) {
            if (!std::exchange(has_named_faults, true)) faults = {};
            faults.*kind->limit = given.count();
        } else if (given.name == "seed" || given.name == "faults") {
            replayed += (replayed.empty() ? "" : ",") + text;
        } else {
            apply_other(*this, given);
        }
    }
    if (!replayed.empty()) replay = replayed;
}

bool detail::can_happen(job_fault_kind kind, const check_options& options) {
    switch (kind) {
        case job_fault_kind::kill:
        case job_fault_kind::pause:
        case job_fault_kind::leave: return options.peers > 1;
        case job_fault_kind::lost_host:
        case job_fault_kind::partition:
        case job_fault_kind::delay: return hosts_of(options) > 1;
        default: return true;
    }
}

void detail::validate(const check_options& options) {
    const auto require = [](bool holds, const char* otherwise) {
        if (!holds) throw error(errc::bad_argument, concat({"simulation: ", otherwise}));
    };
    require(options.peers >= 1 && options.peers <= max_peers, "peers must be from 1 to 64");
    require(options.peers_per_host >= 1, "peers_per_host must be at least 1");
    require(options.seeds >= 1, "seeds must be at least 1");
    require(options.time_limit > duration::zero() && options.max_blocking > duration::zero(),
            "time_limit and max_blocking must be positive");
    require(options.max_fault_length >= std::chrono::milliseconds(1) && options.max_fault_length <= std::chrono::hours(24),
            "max_fault_length must be from 1ms to 24h");
    require(options.max_call_time >= duration::zero() && options.max_call_time <= std::chrono::hours(1),
            "max_call_time must be from 0 to 1h");
    bool is_any_asked = false, is_any_possible = false;
    for (std::size_t i = 0; i < fault_kind_forms.size(); ++i) {
        const unsigned limit = options.faults.*fault_kind_forms.at(i).limit;
        require(limit <= 1000, "a kind of fault can happen at most 1000 times in a run");
        is_any_asked = is_any_asked || limit != 0;
        is_any_possible = is_any_possible || (limit != 0 && can_happen(static_cast<job_fault_kind>(i), options));
    }
    require(is_any_possible || !is_any_asked,
            "none of these faults can happen to so few peers or hosts; raise peers, or lower peers_per_host");
}

detail::replayed_run detail::parse_replay(std::string_view text) {
    replayed_run run;
    bool has_seed = false;
    for (const std::string& each : covey::detail::split_list(text)) {
        const setting given(each);
        if (given.name == "seed") {
            run.seed = given.number();
            has_seed = true;
        } else if (given.name == "faults") {
            run.faults = parse_job_faults(given.value);
        } else {
            refuse_setting(given.name);
        }
    }
    if (!has_seed)
        throw error(errc::bad_argument, "simulation: faults= replays one run, and needs its seed=. For no faults, write kills=0");
    return run;
}

std::string detail::settings_to_repeat(std::string_view settings) {
    std::string kept;
    for (const std::string& text : covey::detail::split_list(settings)) {
        const std::string name = setting(text).name;
        if (name != "seed" && name != "faults" && name != "seeds" && name != "first_seed" && !name.starts_with("trace")) kept += text + ",";
    }
    return kept;
}

}  // namespace covey::sim
