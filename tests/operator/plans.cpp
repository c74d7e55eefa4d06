// The reconciliation functions, in a model of the workload controllers.
#include <operator/owners.hpp>
#include <operator/pods.hpp>
#include <support/seeds.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <array>
#include <random>
#include <set>

namespace operator_plan_tests {

using namespace covey_operator;
using covey_test::owner_of;

struct model {
    explicit model(const resource& type, const char* changes = "{}") { seen.owner = owner_of(type, changes); }

    json* find(const std::string& kind, const std::string& name) {
        for (json& child : seen.children) {
            if (name_of(child) == name && kind_of(child) == kind) return &child;
        }
        return nullptr;
    }
    json& at(const std::string& kind, const std::string& name) {
        json* const found = find(kind, name);
        if (found == nullptr) throw std::runtime_error("no " + kind + " " + name);
        return *found;
    }
    json& container(const std::string& kind, const std::string& name) { return container_of(at(kind, name)["spec"]["template"]); }
    json& spec() { return seen.owner["spec"]; }
    json& status() { return seen.owner["status"]; }

    /// Returns true if there was something to do.
    bool step() {
        const plan next = reconcile(seen);
        for (const action& each : next.actions) {
            const json& object = each.object;
            if (each.what == verb::create) seen.children.push_back(object);
            if (each.what == verb::replace) (at(kind_of(object), name_of(object)) = object).erase("status");
            if (each.what == verb::remove) at(kind_of(object), name_of(object))["metadata"]["deletionTimestamp"] = "now";
            if (each.what == verb::set_finalizers) seen.owner["metadata"]["finalizers"] = object;
        }
        return std::exchange(status(), next.status) != next.status || !next.actions.empty();
    }
    void plan_all() {
        for (int i = 0; step(); ++i) REQUIRE(i < 20);
    }

    /// Pods with the image "broken" never become ready.
    static void start_pods(json& child) {
        if (kind_of(child) == "Job" || !field(child, "spec").contains("template")) return;
        const json count = child["spec"]["replicas"];
        const bool is_broken = text(container_of(child["spec"]["template"])["image"]) == "broken";
        child["status"] = {
            {"observedGeneration", 1}, {"replicas", count}, {"updatedReplicas", count}, {"readyReplicas", is_broken ? json(0) : count}};
    }
    void settle() {
        for (int i = 0;; ++i) {
            REQUIRE(i < 100);
            std::erase_if(seen.children, is_being_deleted);
            for (json& child : seen.children) start_pods(child);
            if (!step()) return;
        }
    }
    void end_job(const std::string& name, const char* type, const char* reason = "", const char* message = "") {
        at("Job", name)["status"]["conditions"].push_back({{"type", type}, {"status", "True"}, {"reason", reason}, {"message", message}});
    }
    std::int64_t serving() const {
        return std::count_if(seen.children.begin(), seen.children.end(), [](const json& child) {
            return label_of(child, group_label) == "main" && !is_being_deleted(child) &&
                   number(field(child, "status", "readyReplicas")) > 0;
        });
    }
    std::int64_t meshes() const {
        std::set<std::string> names{""};
        for (const json& child : seen.children) names.insert(label_of(child, mesh_label));
        return std::ssize(names) - 1;
    }

    observed seen;
};

std::string value_of(const json& container, const char* name) { return text(field(item_with(container["env"], "name", name), "value")); }

TEST_CASE("a job's main pod waits for its workers and for the end of the previous attempt", "[operator]") {
    model job(covey_jobs);
    job.plan_all();
    CHECK(job.find("Job", "app-1") == nullptr);
    job.settle();
    CHECK(value_of(job.container("Job", "app-1"), "COVEY_PEERS") == "2");
    job.spec()["replicas"] = 3;
    job.settle();
    CHECK(job.status()["attempt"] == 1);

    job.spec()["image"] = "app:2";
    job.plan_all();
    model::start_pods(job.at("Deployment", "app-2-workers"));
    job.plan_all();
    CHECK(job.find("Job", "app-2") == nullptr);
    job.settle();
    CHECK(value_of(job.container("Job", "app-2"), "COVEY_JOB_TOKEN") == "2");

    job.end_job("app-2", "Complete");
    job.spec()["image"] = "app:3";
    job.settle();
    CHECK(has_condition(job.seen.owner, "Complete"));
    CHECK(job.seen.children.size() == 1);
    job.seen.children.clear();
    CHECK_FALSE(job.step());
}

TEST_CASE("a job counts failures and lost pods separately", "[operator]") {
    model job(covey_jobs, R"({"restarts": 1, "requeues": 2})");
    job.settle();
    job.end_job("app-1", "Failed", "BackoffLimitExceeded");
    job.settle();
    job.at("Job", "app-2")["metadata"]["deletionTimestamp"] = "now";
    job.settle();
    job.end_job("app-3", "Failed", "PodFailurePolicy", "failed with exit code 9 matching");
    job.settle();
    CHECK(job.status()["requeues"] == 2);
    CHECK(job.status()["restarts"] == 1);
    job.end_job("app-4", "Failed", "PodFailurePolicy", "failed with exit code 7 matching");
    job.settle();
    CHECK(has_condition(job.seen.owner, "Failed"));
    CHECK(job.status()["exitCode"] == 7);

    job.spec()["image"] = "app:2";
    job.settle();
    CHECK_FALSE(has_condition(job.seen.owner, "Failed"));
    job.end_job("app-5", "Failed", "PodFailurePolicy", "failed with exit code 75 matching");
    job.settle();
    CHECK(job.status()["exitCode"] == 75);
}

TEST_CASE("a submitted job is stopped before its resource goes", "[operator]") {
    model cluster(covey_clusters), job(covey_jobs, R"({"cluster": "app", "command": ["app", "--id", "a b"], "gpus": 1})");
    job.settle();
    CHECK(job.seen.children.empty());
    cluster.settle();
    job.seen.cluster = cluster.seen.owner;
    job.settle();
    CHECK_THAT(job.container("Job", "app-1")["command"].dump(), Catch::EndsWith(R"("100","app","--id","a b"])"));
    CHECK_FALSE(job.container("Job", "app-1").contains("resources"));

    job.seen.owner["metadata"]["deletionTimestamp"] = "now";
    job.plan_all();
    CHECK(job.find("Job", "app-stop") == nullptr);
    job.settle();
    CHECK(job.seen.owner["metadata"]["finalizers"].size() == 1);
    SECTION("the stop ends") { job.end_job("app-stop", "Complete"); }
    SECTION("the cluster goes") { job.seen.cluster = nullptr; }
    job.settle();
    CHECK(job.seen.owner["metadata"]["finalizers"].empty());
}

TEST_CASE("a cluster undoes edits of its children, and drops removed groups and fields", "[operator]") {
    model cluster(covey_clusters, R"({"env": [{"name": "A", "value": "1"}], "workerGroups": [{"name": "gpu", "replicas": 1, "gpus": 2}]})");
    cluster.settle();
    REQUIRE(has_condition(cluster.seen.owner, "Ready"));
    CHECK(cluster.container("Deployment", "app-gpu")["resources"]["limits"]["nvidia.com/gpu"] == "2");
    CHECK(value_of(cluster.container("StatefulSet", "app"), "NVIDIA_VISIBLE_DEVICES") == "void");
    cluster.container("Deployment", "app-gpu")["imagePullPolicy"] = "a default of the server";
    CHECK_FALSE(cluster.step());
    cluster.at("Deployment", "app-gpu")["spec"]["replicas"] = 9;
    cluster.settle();
    CHECK(cluster.at("Deployment", "app-gpu")["spec"]["replicas"] == 1);

    cluster.spec().erase("env");
    cluster.spec().erase("workerGroups");
    cluster.step();
    CHECK_FALSE(has_condition(cluster.seen.owner, "Ready"));
    cluster.settle();
    CHECK(cluster.find("Deployment", "app-gpu") == nullptr);
    CHECK(value_of(cluster.container("StatefulSet", "app"), "A").empty());
}

TEST_CASE("voters can leave the jobs to workers", "[operator]") {
    model cluster(covey_clusters, R"({"replicas": 1})");
    const auto refuses_jobs = [&](const char* kind, const char* name) {
        cluster.settle();
        return cluster.container(kind, name)["command"].dump().find("--no-jobs") != std::string::npos;
    };
    CHECK_FALSE(refuses_jobs("StatefulSet", "app"));
    cluster.spec()["voters"]["runJobs"] = false;
    CHECK(refuses_jobs("StatefulSet", "app"));
    CHECK_FALSE(refuses_jobs("Deployment", "app-workers"));
}

TEST_CASE("the volumes of voters outlive their cluster, unless it says otherwise", "[operator]") {
    model cluster(covey_clusters, "{}");
    const auto when_deleted = [&] {
        cluster.settle();
        return cluster.at("StatefulSet", "app")["spec"]["persistentVolumeClaimRetentionPolicy"]["whenDeleted"];
    };
    CHECK(when_deleted() == "Retain");
    cluster.spec()["voters"]["deleteVolumes"] = true;
    CHECK(when_deleted() == "Delete");
}

TEST_CASE("a service's program is told of a TLS proxy only if the resource names one", "[operator]") {
    for (const bool has_proxy : {false, true}) {
        model service(covey_services, has_proxy ? R"({"tlsProxy": true})" : "{}");
        service.settle();
        CHECK(Catch::Contains("COVEY_HTTP_TLS_PROXY").match(json(service.seen.children).dump()) == has_proxy);
    }
}

TEST_CASE("templates and variables of the user extend the pod", "[operator]") {
    model job(covey_jobs, R"({"gpus": 1, "env": [{"name": "COVEY_LABELS", "value": "a=b"}], "main": {"gpus": 0}, "template": {
        "metadata": {"labels": {"covey.io/group": "other", "team": "a"}},
        "spec": {"securityContext": {"runAsUser": null}, "tolerations": [{"key": "spot"}], "containers": [
            {"name": "sidecar"}, {"name": "covey", "readinessProbe": {"exec": {}}, "volumeMounts": [{"mountPath": "/data"}]}]}}})");
    job.settle();
    json& pod = job.at("Deployment", "app-1-workers")["spec"]["template"];
    CHECK(label_of(pod, group_label) == "workers");
    CHECK(label_of(pod, "team") == "a");
    CHECK_FALSE(pod["spec"]["securityContext"].contains("runAsUser"));
    CHECK(pod["spec"]["automountServiceAccountToken"] == false);
    CHECK(pod["spec"]["tolerations"].size() == 2);
    CHECK(pod["spec"]["containers"].size() == 2);
    CHECK(container_of(pod)["readinessProbe"].size() == 1);
    CHECK(container_of(pod)["volumeMounts"].size() == 2);
    CHECK(value_of(container_of(pod), "COVEY_LABELS") == "a=b");
    CHECK(value_of(job.container("Job", "app-1"), "COVEY_GPUS") == "0");
}

TEST_CASE("quantities are rounded up to CPUs and MiB", "[operator]") {
    const json owner = owner_of(covey_jobs);
    const auto group = [&](const char* part, const json& amount) {
        return pod_group(owner, "", "", {{"resources", {{part, {{"cpu", amount}, {"memory", amount}}}}}});
    };
    CHECK(group("requests", "1m").cpus() == 1);
    CHECK(group("requests", "3000m").cpus() == 3);
    CHECK(group("limits", "2.5").cpus() == 3);
    CHECK(group("limits", 4).cpus() == 4);
    CHECK(group("other", 4).cpus() == 0);
    CHECK(group("requests", "1.5Gi").memory_mib() == 1536);
    CHECK(group("requests", "1G").memory_mib() == 954);
    CHECK(group("requests", "999999999999999Pi").memory_mib() > 0);
    CHECK(hash_of(json::parse(R"({"a": 1})")) == "f3f46a6c");  // stored in job statuses: another value restarts running jobs
}

TEST_CASE("random quantities agree with integer arithmetic", "[operator]") {
    using suffix = std::pair<const char*, std::int64_t>;
    constexpr std::array suffixes{suffix{"", 1},         suffix{"k", 1000},     suffix{"M", 1'000'000}, suffix{"G", 1'000'000'000},
                                  suffix{"Ki", 1 << 10}, suffix{"Mi", 1 << 20}, suffix{"Gi", 1 << 30}};
    const json owner = owner_of(covey_jobs);
    const auto rounded_up = [](std::int64_t amount, std::int64_t unit) { return (amount + unit - 1) / unit; };
    covey_test::run_seeds(500, [&](std::uint64_t seed) {
        std::mt19937_64 random(seed);
        const suffix& unit = suffixes[random() % suffixes.size()];
        const auto whole = static_cast<std::int64_t>(random() % 1000), tenths = static_cast<std::int64_t>(random() % 10);
        const std::string digits = std::to_string(whole) + (tenths == 0 ? "" : "." + std::to_string(tenths));
        const std::int64_t millis = 100 * whole + tenths;
        CAPTURE(seed, digits, unit.first, millis);
        json settings;
        settings["resources"]["requests"] = {{"cpu", std::to_string(millis) + "m"}, {"memory", digits + unit.first}};
        const pod_group group(owner, "", "", settings);
        REQUIRE(group.cpus() == rounded_up(millis, 1000));
        REQUIRE(group.memory_mib() == rounded_up((10 * whole + tenths) * unit.second, std::int64_t{10} << 20));
    });
}

TEST_CASE("a job takes its exit code from the message of the batch Job", "[operator]") {
    covey_test::run_seeds(8, [](std::uint64_t seed) {
        std::mt19937_64 random(seed);
        const auto code = static_cast<std::int64_t>(1 + random() % 255);
        const std::string message = "Container covey for pod work/exit-code-" + std::to_string(random() % 100) + " failed with exit code " +
                                    std::to_string(code) + " matching FailJob rule at index 1";
        CAPTURE(message);
        model job(covey_jobs);
        job.settle();
        job.end_job("app-1", "Failed", "PodFailurePolicy", message.c_str());
        job.settle();
        REQUIRE(number(job.status()["exitCode"]) == code);
    });
}

TEST_CASE("updates of a service respect maxSurge and maxUnavailable, and converge", "[operator]") {
    covey_test::run_seeds(8, [](std::uint64_t seed) {
        CAPTURE(seed);
        std::mt19937_64 random(seed);
        const auto below = [&random](unsigned end) { return static_cast<std::int64_t>(random() % end); };
        const std::int64_t replicas = 1 + below(3), unavailable = below(2), surge = unavailable == 0 ? 1 + below(2) : below(2);
        model service(covey_services, below(2) == 0 ? "{}" : R"({"workerGroups": [{"name": "a", "replicas": 2}]})");
        service.spec().update({{"replicas", replicas}, {"maxSurge", surge}, {"maxUnavailable", unavailable}});
        service.settle();
        for (int round = 0; round < 40; ++round) {
            if (round % 8 == 0) service.spec()["image"] = below(3) == 0 ? "broken" : "app:" + std::to_string(below(3));
            std::erase_if(service.seen.children, [&](const json& child) { return is_being_deleted(child) && below(2) == 0; });
            for (json& child : service.seen.children) {
                if (below(2) == 0) model::start_pods(child);
            }
            service.step();
            REQUIRE(service.serving() >= replicas - unavailable);
            REQUIRE(service.meshes() <= replicas + surge);
        }
        service.spec().update({{"image", "app:last"}, {"replicas", replicas - 1}});
        service.settle();
        CHECK(has_condition(service.seen.owner, "Ready"));
        CHECK(service.status()["updatedReplicas"] == replicas - 1);
        CHECK(service.meshes() == replicas - 1);
    });
}

}  // namespace operator_plan_tests
