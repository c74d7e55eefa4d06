#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/core/random.hpp>
#include <covey/simulate/detail/settings.hpp>
#include <covey/simulate/job_fault.hpp>

#include <algorithm>
#include <bit>
#include <charconv>

namespace covey::sim {
namespace {

/// Reads KIND:TARGET@STEP, with an optional :LENGTHms.
job_fault parse_job_fault(const std::string_view whole) {
    std::string_view text = whole;
    const auto require = [whole](bool holds) {
        if (!holds)
            throw error(errc::bad_argument, covey::detail::concat({"simulation: invalid fault \"", whole,
                                                                   "\"; copy it from a report, as in kill:2@57+pause:1@80:1500ms"}));
    };
    const auto number_after = [&](char mark) {
        require(text.starts_with(mark));
        std::uint64_t number = 0;
        const auto [end, failure] = std::from_chars(text.data() + 1, text.data() + text.size(), number);
        require(failure == std::errc());
        text.remove_prefix(static_cast<std::size_t>(end - text.data()));
        return number;
    };
    const auto* const form = std::ranges::find(detail::fault_kind_forms, text.substr(0, text.find(':')), &detail::fault_kind_form::name);
    require(form != detail::fault_kind_forms.end());
    text.remove_prefix(form->name.size());
    job_fault fault{static_cast<job_fault_kind>(form - detail::fault_kind_forms.begin())};
    fault.target = number_after(':');
    fault.step = number_after('@');
    if (!text.empty()) {
        constexpr std::uint64_t day_ms = 86'400'000;
        fault.length_ms = number_after(':');
        require(text == "ms" && fault.length_ms <= day_ms && (fault.kind != job_fault_kind::delay || fault.target <= day_ms));
    }
    return fault;
}

/// Faults of one step keep their order.
void insert_by_step(std::vector<job_fault>& faults, const job_fault& added) {
    faults.insert(std::ranges::upper_bound(faults, added.step, {}, &job_fault::step), added);
}

/// Returns 1 to `max`, with each order of magnitude about as likely as the others.
std::uint64_t draw_magnitude(random_source& random, std::uint64_t max) {
    const std::uint64_t low = std::uint64_t{1} << random.below(static_cast<std::uint64_t>(std::bit_width(max)));
    return low + random.below(std::min(low, max - low + 1));
}

void draw_details(job_fault& fault, random_source& random, const check_options& options) {
    const std::uint64_t hosts = detail::hosts_of(options);
    const auto max_ms = static_cast<std::uint64_t>(options.max_fault_length / std::chrono::milliseconds(1));
    // Half of the lengths are long enough to be mistaken for a death.
    const std::uint64_t length = random.chance(0.5) ? draw_magnitude(random, max_ms) : 1 + random.below(max_ms);
    const bool hits_active = random.chance(0.5);
    switch (fault.kind) {
        case job_fault_kind::pause: fault.length_ms = length; [[fallthrough]];
        case job_fault_kind::kill:
        case job_fault_kind::leave: fault.target = hits_active ? job_fault::active : 1 + random.below(options.peers - 1); break;
        case job_fault_kind::lost_host: fault.target = hits_active ? job_fault::active : 1 + random.below(hosts - 1); break;
        case job_fault_kind::partition:
            fault.target = (1 + random.below((std::uint64_t{1} << (hosts - 1)) - 1)) << 1;  // the side without the main peer
            fault.length_ms = length;
            break;
        case job_fault_kind::delay:
            fault.target = draw_magnitude(random, 500);
            fault.length_ms = length;
            break;
        case job_fault_kind::restart: fault.length_ms = draw_magnitude(random, 5000); break;
        case job_fault_kind::join: break;
    }
}

}  // namespace

std::string to_string(const std::vector<job_fault>& faults) {
    std::string text;
    for (const job_fault& each : faults) {
        const std::string_view name = detail::fault_kind_forms.at(static_cast<std::size_t>(each.kind)).name;
        text += covey::detail::concat({text.empty() ? "" : "+", name, ":", each.target, "@", each.step});
        if (each.length_ms != 0) text += covey::detail::concat({":", each.length_ms, "ms"});
    }
    return text.empty() ? "none" : text;
}

std::vector<job_fault> parse_job_faults(std::string_view text) {
    std::vector<job_fault> faults;
    if (text == "none") return faults;
    for (std::size_t begin = 0; begin <= text.size();) {
        const std::size_t end = std::min(text.find('+', begin), text.size());
        insert_by_step(faults, parse_job_fault(text.substr(begin, end - begin)));
        begin = end + 1;
    }
    return faults;
}

std::vector<job_fault> draw_job_faults(std::uint64_t seed, const check_options& options, std::uint64_t steps) {
    detail::validate(options);
    random_source random(hash_combine(seed, 7));
    std::vector<job_fault_kind> kinds;
    unsigned max_faults = 3;
    for (std::size_t i = 0; i < detail::fault_kind_forms.size(); ++i) {
        const auto kind = static_cast<job_fault_kind>(i);
        const unsigned limit = options.faults.*detail::fault_kind_forms.at(i).limit;
        max_faults = std::max(max_faults, limit);
        if (detail::can_happen(kind, options)) kinds.insert(kinds.end(), limit, kind);
    }
    if (options.max_faults != 0) max_faults = options.max_faults;
    random.shuffle(std::span(kinds));
    const std::size_t most = std::min<std::size_t>(kinds.size(), max_faults);
    const std::uint64_t first_draw = random.below(most), second_draw = random.below(most);
    kinds.resize(std::min<std::size_t>(most, 1 + std::max(first_draw, second_draw)));

    std::vector<job_fault> faults;
    for (const job_fault_kind kind : kinds) {
        job_fault fault{kind};
        const bool hits_recovery = !faults.empty() && random.chance(0.4);
        fault.step = hits_recovery ? faults.back().step + draw_magnitude(random, 255) : random.below(steps);
        draw_details(fault, random, options);
        insert_by_step(faults, fault);
    }
    return faults;
}

void detail::aim_faults(std::vector<job_fault>& faults, std::uint64_t seed, const check_options& options) {
    random_source random(hash_combine(seed, 11));
    for (job_fault& each : faults) {
        if (each.kind > job_fault_kind::partition && each.kind != job_fault_kind::leave) continue;
        if (options.aim != peer_role::any) {
            each.target = job_fault::with_role(options.aim);
        } else if (random.chance(0.3)) {
            each.target = job_fault::with_role(static_cast<peer_role>(1 + random.below(3)));
        }
    }
}

}  // namespace covey::sim
