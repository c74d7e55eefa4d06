#include <operator/plan.hpp>

#include <covey/core/hash.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <cctype>

namespace covey_operator {

namespace {

constexpr const char* hash_annotation = "covey.io/hash";

/// True if `live` has everything in `desired`. The server adds defaults and drops empty values.
bool includes(const json& live, const json& desired) {
    if (desired.is_object()) {
        for (auto entry = desired.begin(); entry != desired.end(); ++entry) {
            if (!includes(field(live, entry.key().c_str()), *entry)) return false;
        }
        return true;
    }
    if (live.is_null()) return desired.empty() || desired == false || desired == 0 || desired == json("");
    if (!desired.is_array()) return live == desired;
    return live.is_array() && std::equal(live.begin(), live.end(), desired.begin(), desired.end(), includes);
}

bool is_rolled_out(const json& workload) {
    const json& status = field(workload, "status");
    const std::int64_t wanted = number(field(workload, "spec", "replicas"));
    return number(field(status, "observedGeneration"), -1) >= number(field(workload, "metadata", "generation")) &&
           number(field(status, "replicas")) == wanted && number(field(status, "updatedReplicas")) == wanted &&
           number(field(status, "readyReplicas")) == wanted;
}

}  // namespace

std::string hash_of(const json& value) {
    const std::uint64_t hash = covey::fnv1a(value.dump());
    return covey::util::to_hex(hash ^ (hash >> 32), 8);
}

std::string owner_label(const json& owner) {
    std::string word = kind_of(owner).substr(std::string_view("Covey").size());
    word[0] = static_cast<char>(std::tolower(word[0]));
    return "covey.io/" + word;
}

// The uid keeps the name apart from the Secret of a deleted owner that is about to be collected.
std::string key_secret_of(const json& owner) {
    return text(field(owner, "spec", "keySecret"), name_of(owner) + "-key-" + uid_of(owner).substr(0, 8));
}

json child_of(const json& owner, const resource& type, const std::string& name, json labels) {
    labels[manager_label] = manager_name;
    labels[owner_label(owner)] = name_of(owner);
    const json reference = {{"apiVersion", field(owner, "apiVersion")},
                            {"kind", kind_of(owner)},
                            {"name", name_of(owner)},
                            {"uid", uid_of(owner)},
                            {"controller", true},
                            {"blockOwnerDeletion", true}};
    return {{"apiVersion", type.api_version},
            {"kind", type.kind},
            {"metadata",
             {{"name", name}, {"namespace", namespace_of(owner)}, {"labels", labels}, {"ownerReferences", json::array({reference})}}}};
}

json updated(json live, const json& desired) {
    for (const char* const part : {"labels", "annotations"}) live["metadata"][part].update(field(desired, "metadata", part));
    if (desired.contains("spec") && kind_of(desired) != jobs.kind) live["spec"].update(desired["spec"]);
    if (desired.contains("template")) live["template"] = desired["template"];
    return live;
}

planner::planner(const observed& what) : seen(what), owner(what.owner), spec(field(owner, "spec")), status(result.status) {
    status = field(owner, "status");
    status["observedGeneration"] = number(field(owner, "metadata", "generation"));
}

const json& planner::find(const resource& type, const std::string& name) const {
    static const json missing;
    for (const json& child : seen.children) {
        if (name_of(child) == name && kind_of(child) == type.kind) return child;
    }
    return missing;
}

const json& planner::ensure(json desired) {
    static const json missing;
    const std::string hash = hash_of(desired);
    desired["metadata"]["annotations"][hash_annotation] = hash;
    const std::string kind = kind_of(desired);
    const json& live = find({.api_version = {}, .kind = kind, .plural = {}}, name_of(desired));
    if (live.is_null()) {
        result.actions.push_back({verb::create, std::move(desired)});
        return missing;
    }
    keep(live);
    if (is_being_deleted(live)) return missing;
    // The hash finds removed fields, and the comparison finds edits by others. The comparison also fails where the server has
    // normalized a value, such as a quantity; the server then ignores the write.
    const bool is_current = text(field(live, "metadata", "annotations", hash_annotation)) == hash;
    if (!is_current || !includes(field(live, "spec"), field(desired, "spec")))
        result.actions.push_back({verb::replace, updated(live, desired)});
    return is_current ? live : missing;
}

void planner::keep(const json& child) { m_kept.push_back(&child); }

void planner::remove(const json& child) {
    if (!is_being_deleted(child)) result.actions.push_back({verb::remove, child});
}

std::size_t planner::remove_others() {
    std::size_t count = 0;
    for (const json& child : seen.children) {
        if (std::find(m_kept.begin(), m_kept.end(), &child) != m_kept.end()) continue;
        remove(child);
        ++count;
    }
    return count;
}

bool planner::ensure_key() {
    const std::string name = key_secret_of(owner);
    const bool exists = spec.contains("keySecret") || text(field(status, "keySecret")) == name;
    status["keySecret"] = name;
    if (exists) return true;
    result.actions.push_back({verb::create_key, child_of(owner, secrets, name)});
    set_condition("Ready", false, "Progressing", "creating the key");
    return false;
}

bool planner::ensure_pods(const json& desired) {
    const json& live = ensure(desired);
    const json& wanted = field(desired, "spec", "replicas");
    if (is_rolled_out(live) && field(live, "spec", "replicas") == wanted) return true;
    const auto count = [&live](const char* name) { return std::to_string(number(field(live, "status", name))); };
    std::string line = name_of(desired) + " has " + count("readyReplicas") + " ready and " + count("updatedReplicas") + " updated of " +
                       wanted.dump() + " pods";
    if (has_condition(live, "ReplicaFailure")) line += " (" + text(field(condition_of(live, "ReplicaFailure"), "message")) + ")";
    waiting_for.push_back(std::move(line));
    return false;
}

void planner::set_condition(const char* type, bool holds, const std::string& reason, const std::string& message) {
    const json& before = condition_of(owner, type);
    const std::string value = holds ? "True" : "False";
    json condition = {
        {"type", type},
        {"status", value},
        {"reason", reason},
        {"message", message},
        {"observedGeneration", field(status, "observedGeneration")},
        {"lastTransitionTime", text(field(before, "status")) == value ? text(field(before, "lastTransitionTime")) : seen.now}};
    for (json& each : status["conditions"]) {
        if (text(field(each, "type")) != type) continue;
        each = std::move(condition);
        return;
    }
    status["conditions"].push_back(std::move(condition));
}

void planner::set_ready() {
    constexpr std::size_t lines_max = 4;
    std::string message;
    for (std::size_t i = 0; i < std::min(waiting_for.size(), lines_max); ++i) message.append(i == 0 ? "" : "; ").append(waiting_for[i]);
    set_condition("Ready", waiting_for.empty(), waiting_for.empty() ? "Ready" : "Progressing", message);
}

plan reconcile(const observed& seen) {
    planner next(seen);
    const std::string kind = kind_of(seen.owner);
    if (kind == covey_jobs.kind) {
        reconcile_job(next);
    } else if (!is_being_deleted(seen.owner) && next.ensure_key()) {
        (kind == covey_clusters.kind ? reconcile_cluster : reconcile_service)(next);
    }
    next.set_condition("Reconciled", true, "Reconciled");
    return std::move(next.result);
}

json failed_status(const observed& seen, json planned_status, const std::string& message) {
    planner next(seen);
    if (planned_status.is_object()) next.status = std::move(planned_status);
    if (field(seen.owner, "status", "keySecret").is_null()) next.status.erase("keySecret");
    next.set_condition("Reconciled", false, "WriteFailed", message);
    next.set_condition("Ready", false, "WriteFailed", message);
    return std::move(next.status);
}

}  // namespace covey_operator
