// Resources as the API server returns them, with the defaults of the chart's schemas.
#pragma once

#include <operator/plan.hpp>

namespace covey_test {

inline kubernetes::json owner_of(const kubernetes::resource& type, const char* changes = "{}") {
    using kubernetes::json;
    json spec = {{"image", "app:1"}, {"replicas", 1}};
    if (type.kind == "CoveyCluster") spec["voters"] = json::parse(R"({"replicas": 3, "volume": {"size": "10Gi"}})");
    if (type.kind == "CoveyJob") spec.update(json::parse(R"({"command": ["app"], "restarts": 0, "requeues": 100})"));
    if (type.kind == "CoveyService")
        spec.update(json::parse(R"({"command": ["app"], "maxSurge": 1, "maxUnavailable": 0, "port": 8000, "serviceType": "ClusterIP"})"));
    spec.update(json::parse(changes));
    return {{"apiVersion", type.api_version},
            {"kind", type.kind},
            {"metadata", {{"name", "app"}, {"namespace", "work"}, {"uid", "0123456789"}, {"generation", 1}}},
            {"spec", spec}};
}

}  // namespace covey_test
