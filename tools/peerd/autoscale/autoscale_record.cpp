#include <peerd/autoscale/autoscale_record.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/records/record_json.hpp>

#include <stdexcept>

namespace covey {
PEERD_JSON_FIELDS(node_type, name, cpus, gpus, memory_mib, resources, labels, max_nodes)
}

namespace peerd {

PEERD_JSON_FIELDS(node_intents, requested, draining, stopping)
PEERD_JSON_FIELDS(autoscale_record, owner, takeover_ms, types, refused, intents)

namespace {

constexpr std::string_view autoscale_format_line = "covey-autoscale 1\n";

}  // namespace

std::string encode_autoscale(const autoscale_record& record) { return std::string(autoscale_format_line) + nlohmann::json(record).dump(); }

autoscale_record decode_autoscale(std::string_view value) {
    if (value.empty()) return {};
    if (value.starts_with(autoscale_format_line)) {
        try {
            return nlohmann::json::parse(value.substr(autoscale_format_line.size())).get<autoscale_record>();
        } catch (const std::exception&) {
            // Reported below.
        }
    } else if (value.starts_with("covey-autoscale ")) {
        throw_failure(failure_code::too_old, "the autoscaler's record has a newer format", "upgrade peerd");
    }
    throw std::runtime_error("the autoscaler's record is damaged");
}

}  // namespace peerd
