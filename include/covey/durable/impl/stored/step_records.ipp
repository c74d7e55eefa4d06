#include <covey/durable/detail/step_records.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/storage/error.hpp>
#include <covey/util/text.hpp>

namespace covey::durable::detail {
namespace {

std::string_view record_from(std::string_view record, std::size_t offset) {
    if (record.size() < offset) throw storage::corrupt("the record of a step is corrupt: it is too short");
    return record.substr(offset);
}

recorded_step::outcome outcome_in(std::string_view record, std::uint64_t input) {
    return {input, !record.starts_with(succeeded), record_from(record, 1)};
}

}  // namespace

std::vector<recorded_step> steps_in(const table& contents) {
    std::vector<recorded_step> all;
    for (const table::entry* at = contents.first("", "\x1f"); at != nullptr; at = contents.first("", at->first)) {
        if (util::has_control(at->first)) continue;  // an input of a map, or names of fields
        const std::string_view rest = record_from(at->second, fingerprint_end);
        recorded_step step{at->first, at->second.front()};
        if (step.kind == step_kind) step.outcomes.push_back(outcome_in(rest, 0));
        if (step.kind == sleep_kind) step.sleeps_until = sortable_at(rest);
        const std::string inputs = at->first + '\0';
        for (const table::entry* input = contents.first(inputs); input != nullptr; input = contents.first(inputs, input->first))
            step.outcomes.push_back(outcome_in(input->second, sortable_at(input->first, inputs.size())));
        all.push_back(std::move(step));
    }
    return all;
}

}  // namespace covey::durable::detail
