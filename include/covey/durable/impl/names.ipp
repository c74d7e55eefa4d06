#include <covey/durable/detail/names.hpp>
#include <covey/durable/error.hpp>

namespace covey::durable::detail {

std::string reconcile_names(std::string_view recorded, std::string_view current, const std::string& what) {
    storage::merged_names merged = storage::merge_field_names(recorded, current);
    if (merged.conflict.empty()) return std::move(merged.text);
    throw suspended(what + " was recorded with " + merged.conflict + ": restore that, or use another name");
}

}  // namespace covey::durable::detail
