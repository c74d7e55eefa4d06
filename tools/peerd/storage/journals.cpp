#include <peerd/storage/journals.hpp>

#include <covey/durable/detail/journal.hpp>

#include <ctime>

namespace peerd {

std::string journal_name(const job_spec& spec) {
    const std::string id = array_of_batch(spec.id);
    return spec.settings.history.instance ? id + "@" + *spec.settings.history.instance : id;
}

covey::durable::detail::table read_journal(covey::peer& self, const covey::storage::store& store) {
    return self.run(covey::durable::detail::read_journal(covey::durable::detail::io_of(store)));
}

step_summary summarize(const recorded_step& step) {
    const bool is_map = step.kind == covey::durable::detail::map_kind;
    const char* const kind = is_map ? "map" : step.kind == covey::durable::detail::sleep_kind ? "sleep" : "step";
    for (const recorded_step::outcome& each : step.outcomes) {
        if (each.has_failed) return {kind, "failed", std::string(each.value)};
    }
    if (is_map) return {kind, "recorded", std::to_string(step.outcomes.size()) + (step.outcomes.size() == 1 ? " result" : " results")};
    if (step.sleeps_until == 0) return {kind, "done", {}};
    const auto end = static_cast<std::time_t>(step.sleeps_until / 1'000'000'000);
    std::tm parts{};
    gmtime_r(&end, &parts);
    char text[64];
    return {kind, "sleeping", std::string(text, std::strftime(text, sizeof text, "until %Y-%m-%dT%H:%M:%SZ", &parts))};
}

}  // namespace peerd
