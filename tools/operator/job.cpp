// A CoveyJob runs in attempts. Each has its own mesh and objects, and its number is stored before they are created.
#include <operator/pods.hpp>

#include <algorithm>
#include <cstdlib>

namespace covey_operator {

namespace {

constexpr const char* stop_finalizer = "covey.io/stop-job";
constexpr int exit_unreachable = 3, exit_suspended = 75, exit_killed = 137, exit_terminated = 143;
constexpr std::int64_t attempts_kept = 3;  // for their logs

std::string job_id_of(const json& job) { return name_of(job) + "-" + uid_of(job).substr(0, 8); }
std::string attempt_name(const json& job, std::int64_t attempt) { return name_of(job) + "-" + std::to_string(attempt); }
bool has_ended(const json& batch_job) { return has_condition(batch_job, "Complete") || has_condition(batch_job, "Failed"); }

bool has_finalizer(const json& object, const char* name) {
    const json& all = field(object, "metadata", "finalizers");
    return std::find(all.begin(), all.end(), json(name)) != all.end();
}

/// Hashes the fields whose change needs a new attempt.
std::string job_revision(json spec) {
    for (const char* const key : {"replicas", "restarts", "requeues"}) spec.erase(key);
    if (spec.contains("workerGroups")) {
        for (json& group : spec["workerGroups"]) group.erase("replicas");
    }
    return hash_of(spec);
}

/// Returns a batch Job that runs a pod up to `retries` + 1 times. Exit codes other than `retried` fail it at once.
json batch_job_of(const pod_group& group, json pod, int retries, const json& retried) {
    pod["spec"]["restartPolicy"] = "Never";
    container_of(pod)["terminationMessagePolicy"] = "FallbackToLogsOnError";
    json made = child_of(*group.owner, jobs, group.mesh, group.labels());
    made["spec"] = {{"backoffLimit", retries}, {"template", std::move(pod)}};
    json& rules = made["spec"]["podFailurePolicy"]["rules"];
    const json disrupted = {{"type", "DisruptionTarget"}, {"status", "True"}};
    rules.push_back({{"action", retries == 0 ? "Count" : "Ignore"}, {"onPodConditions", json::array({disrupted})}});
    rules.push_back({{"action", "FailJob"}, {"onExitCodes", {{"operator", "NotIn"}, {"values", retried}}}});
    return made;
}

/// Returns the code in a message such as "Container covey for pod a/b failed with exit code 3 matching FailJob rule", or 0.
long exit_code_in(const std::string& message) {
    constexpr std::string_view before = " exit code ";
    const std::size_t at = message.find(before);
    return at == std::string::npos ? 0 : std::strtol(message.c_str() + at + before.size(), nullptr, 10);
}

class job_reconciler {
public:
    explicit job_reconciler(planner& next)
        : m_next(next),
          m_job(next.owner),
          m_status(next.status),
          m_attempt(number(field(m_status, "attempt"))),
          m_phase(text(field(m_status, "phase"))),
          m_mesh(attempt_name(m_job, m_attempt)),
          m_main(next.find(jobs, m_mesh)),
          m_is_submitted(next.spec.contains("cluster")) {}

    void run() {
        if (is_being_deleted(m_job)) return finalize();
        report_scale(m_next, worker_groups(m_job, m_mesh, true)[0]);
        if (!m_is_submitted && !m_next.ensure_key()) return;
        if (m_phase == "Succeeded") return clean_up();
        if (m_phase != "Failed" && has_condition(m_main, "Complete")) return end(true, "Completed", "the program has succeeded", 0);
        if (m_attempt == 0 || text(field(m_status, "revision")) != job_revision(m_next.spec)) {
            m_status["restarts"] = 0;
            m_status["requeues"] = 0;
            return begin_attempt(m_attempt == 0 ? "starting" : "the spec has changed");
        }
        if (m_phase == "Failed") return clean_up();
        if (has_condition(m_main, "Failed")) return handle_failure();
        // The phase is Running only after the cache has had the Job, so its absence is not the cache's delay.
        if (m_phase == "Running" && (m_main.is_null() || is_being_deleted(m_main)))
            return retry("requeues", "PodLost", "the Job " + m_mesh + " was deleted", 0);
        m_is_submitted ? submit() : run_own_pods();
        if (!m_main.is_null()) m_status["phase"] = "Running";
        if (!m_main.is_null() && number(field(m_main, "status", "ready")) == 0)
            m_next.waiting_for.push_back("the pod of " + m_mesh + " is not running");
        m_next.set_ready();
    }

private:
    void begin_attempt(const std::string& why) {
        m_status["jobId"] = job_id_of(m_job);
        m_status["attempt"] = m_attempt + 1;
        m_status["revision"] = job_revision(m_next.spec);
        m_status["phase"] = "Pending";
        m_status.erase("exitCode");
        m_next.set_condition("Ready", false, "Progressing", why);
        if (m_phase == "Failed") m_next.set_condition("Failed", false, "Restarted", why);
    }

    void end(bool has_succeeded, const char* reason, const std::string& message, long exit_code) {
        m_status["phase"] = has_succeeded ? "Succeeded" : "Failed";
        if (has_succeeded || exit_code != 0) m_status["exitCode"] = exit_code;
        m_next.set_condition(has_succeeded ? "Complete" : "Failed", true, reason, message);
        m_next.set_condition("Ready", false, reason, message);
    }

    /// `counter` names both the limit in the spec and the count in the status.
    void retry(const char* counter, const char* reason, const std::string& message, long exit_code) {
        const std::int64_t count = number(field(m_status, counter));
        if (count >= number(field(m_next.spec, counter))) return end(false, reason, message, exit_code);
        m_status[counter] = count + 1;
        begin_attempt(message);
    }

    void handle_failure() {
        const json& failure = condition_of(m_main, "Failed");
        const std::string message = text(field(failure, "message"));
        const long code = exit_code_in(message);
        if (text(field(failure, "reason")) != "PodFailurePolicy") {
            const std::string unclear = "the cluster is unreachable, or the program's exit code is 3, 137 or 143; see the logs of the Job ";
            if (m_is_submitted) return end(false, "SubmitFailed", unclear + m_mesh, 0);
            return retry("requeues", "PodLost", "the main pod was deleted or evicted", 0);
        }
        if (m_is_submitted || code == exit_suspended) return end(false, "ProgramFailed", message, code);
        retry("restarts", "ProgramFailed", message, code);
    }

    /// Removes all that is not in use, except recent ended Jobs. Returns true if none of it remains.
    bool remove_old_attempts() {
        for (std::int64_t attempt = m_attempt; attempt > m_attempt - attempts_kept; --attempt) {
            const json& main = m_next.find(jobs, attempt_name(m_job, attempt));
            if (has_ended(main)) m_next.keep(main);
        }
        return m_next.remove_others() == 0;
    }

    void clean_up() {
        const json& outcome = condition_of(m_job, m_phase == "Succeeded" ? "Complete" : "Failed");
        end(m_phase == "Succeeded", text(field(outcome, "reason")).c_str(), text(field(outcome, "message")), 0);
        remove_old_attempts();
        if (m_phase == "Succeeded") set_finalizer(false);
    }

    json job_pod(const pod_group& group, std::int64_t workers) const {
        json pod = program_pod(group, workers);
        json& env = container_of(pod)["env"];
        env.push_back(variable("COVEY_JOB_ID", job_id_of(m_job)));
        env.push_back(variable("COVEY_JOB_TOKEN", std::to_string(m_attempt)));
        return customized(std::move(pod), group);
    }

    /// The main pod starts once all workers are ready and the pods of earlier attempts are gone.
    void run_own_pods() {
        m_next.ensure(seed_service(m_job, m_mesh, mesh_labels(m_job, m_mesh)));
        std::int64_t workers = 0;
        for (const pod_group& group : worker_groups(m_job, m_mesh, true)) {
            m_next.ensure_pods(deployment_of(group, group.replicas(), job_pod(group, 0)));
            workers += group.replicas();
        }
        m_next.keep(m_main);
        if (!remove_old_attempts()) m_next.waiting_for.emplace_back("an earlier attempt is still ending");
        if (!m_main.is_null() || !m_next.waiting_for.empty()) return;
        const pod_group main = main_group(m_job, m_mesh);
        m_next.ensure(batch_job_of(main, job_pod(main, workers), 0, json::array({exit_terminated})));
        m_next.waiting_for.emplace_back("starting the main pod");
    }

    json client_pod(const pod_group& group, const json& command) const {
        json pod = base_pod(group, key_secret_of(m_next.seen.cluster));
        container_of(pod)["command"] = command;
        container_of(pod)["env"].push_back(variable("COVEY_ADDRESS", name_of(m_next.seen.cluster) + ":" + std::to_string(mesh_port)));
        return customized(std::move(pod), group);
    }

    static json client_job(const pod_group& group, json pod) {
        return batch_job_of(group, std::move(pod), 6, json::array({exit_unreachable, exit_killed, exit_terminated}));
    }

    json submit_command(const pod_group& group) const {
        const auto count = [this](const char* key, int more) { return std::to_string(number(field(m_next.spec, key)) + more); };
        json command = json::array({"peerd", "submit", "--id", job_id_of(m_job), "-n", count("replicas", 1), "--gpus", count("gpus", 0),
                                    "--max-restarts", count("restarts", 0), "--requeues", count("requeues", 0)});
        if (const std::int64_t cpus = group.cpus()) append(command, json::array({"--cpus", std::to_string(cpus)}));
        if (const std::int64_t mib = group.memory_mib()) append(command, json::array({"--memory-mib", std::to_string(mib)}));
        for (const json& each : field(m_next.spec, "env")) append(command, json::array({"--env", field(each, "name")}));
        append(command, field(m_next.spec, "submitArgs"));
        append(command, field(m_next.spec, "command"));
        return command;
    }

    /// A replacement of the submitting pod attaches to the same job, because the id is the same.
    void submit() {
        m_next.keep(m_main);
        remove_old_attempts();
        if (!m_main.is_null()) return;
        if (!has_condition(m_next.seen.cluster, "Available") || is_being_deleted(m_next.seen.cluster)) {
            const char* const problem = m_next.seen.cluster.is_null() ? " does not exist" : " is not available";
            m_next.waiting_for.push_back("the CoveyCluster " + text(field(m_next.spec, "cluster")) + problem);
            return;
        }
        m_next.waiting_for.emplace_back("submitting");
        if (set_finalizer(true)) return;
        const pod_group group = main_group(m_job, m_mesh);
        m_next.ensure(client_job(group, client_pod(group, submit_command(group))));
    }

    /// Returns true if that is a change.
    bool set_finalizer(bool is_wanted) {
        if (has_finalizer(m_job, stop_finalizer) == is_wanted) return false;
        json names = json::array();
        for (const json& name : field(m_job, "metadata", "finalizers")) {
            if (text(name) != stop_finalizer) names.push_back(name);
        }
        if (is_wanted) names.push_back(stop_finalizer);
        m_next.result.actions.push_back({verb::set_finalizers, std::move(names)});
        return true;
    }

    /// A submitted job outlives its pod, so a deletion runs `peerd stop`.
    void finalize() {
        // Until the garbage collector has dropped its own finalizers, it would take new children away.
        if (!has_finalizer(m_job, stop_finalizer) || has_finalizer(m_job, "foregroundDeletion") || has_finalizer(m_job, "orphan")) return;
        const json& cluster = m_next.seen.cluster;
        const pod_group group(m_job, name_of(m_job) + "-stop", "stop", json::object());
        const json& stopping = m_next.find(jobs, group.mesh);
        if (cluster.is_null() || is_being_deleted(cluster) || has_ended(stopping)) {
            set_finalizer(false);
            return;
        }
        m_next.set_condition("Ready", false, "Stopping", "stopping the job on " + name_of(cluster));
        m_next.keep(stopping);
        if (m_next.remove_others() != 0 || !stopping.is_null()) return;
        json pod = client_pod(group, json::array({"peerd", "stop", job_id_of(m_job)}));
        json stop = client_job(group, std::move(pod));
        stop["spec"]["activeDeadlineSeconds"] = 300;
        m_next.ensure(std::move(stop));
    }

    planner& m_next;
    const json& m_job;
    json& m_status;
    const std::int64_t m_attempt;
    const std::string m_phase;
    const std::string m_mesh;
    const json& m_main;
    const bool m_is_submitted;
};

}  // namespace

void reconcile_job(planner& next) { job_reconciler(next).run(); }

}  // namespace covey_operator
