#include <operator/controller.hpp>

#include <operator/executor.hpp>

#include <utility>

namespace covey_operator {

namespace {

using namespace std::chrono_literals;

constexpr std::size_t worker_count = 4;
constexpr auto batching_delay = 100ms;  // lets a burst of events cause one reconciliation

}  // namespace

controller::controller(const connection& to, const std::string& space)
    : m_api(to),
      m_jobs(to, covey_jobs, {space, ""}, {[this](const json& job) { on_owner_change(job); }, log_line}),
      m_clusters(to, covey_clusters, {space, ""}, {[this](const json& cluster) { on_owner_change(cluster); }, log_line}),
      m_services(to, covey_services, {space, ""}, {[this](const json& service) { on_owner_change(service); }, log_line}) {
    const auto on_child_change = [this](const json& child) {
        const json& owner = controller_of(child);
        enqueue({kind_of(owner), namespace_of(child), text(field(owner, "name"))});
    };
    const selection managed{space, std::string(manager_label) + "=" + manager_name};
    for (const resource& type : child_types) m_children.emplace_back(to, type, managed, informer::handlers{on_child_change, log_line});
    m_workers.reserve(worker_count);
    for (std::size_t i = 0; i < worker_count; ++i) m_workers.emplace_back([this] { work(); });
}

controller::~controller() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_stopping = true;
    }
    m_changed.notify_all();
    m_api.close();
    for (std::thread& worker : m_workers) worker.join();
}

bool controller::is_synced() const {
    return m_jobs.is_synced() && m_clusters.is_synced() && m_services.is_synced() &&
           std::all_of(m_children.begin(), m_children.end(), [](const informer& each) { return each.is_synced(); });
}

std::size_t controller::backlog() {
    const std::lock_guard lock(m_mutex);
    return m_queue.size();
}

void controller::lead_until(clock::time_point end) {
    const std::lock_guard lock(m_mutex);
    m_leads_until = end;
    m_changed.notify_all();
}

/// The caller holds the mutex. The first two terms keep it away from informers that are being constructed or destroyed.
bool controller::is_active(clock::time_point now) const { return !m_is_stopping && now < m_leads_until && is_synced(); }

void controller::enqueue(const owner_key& key) {
    const std::lock_guard lock(m_mutex);
    // Nothing empties the queue of a standby, so it would keep the name of every resource that has ever existed.
    if (!is_active(clock::now())) {
        m_has_dropped_changes = true;
        return;
    }
    m_queue.add(key, clock::now() + batching_delay);
    m_changed.notify_all();
}

void controller::enqueue_all() {
    for (const informer* const cache : {&m_jobs, &m_clusters, &m_services}) {
        for (const json& owner : cache->select([](const json&) { return true; }))
            enqueue({kind_of(owner), namespace_of(owner), name_of(owner)});
    }
}

void controller::on_owner_change(const json& owner) {
    const std::string space = namespace_of(owner), name = name_of(owner);
    enqueue({kind_of(owner), space, name});
    if (kind_of(owner) != covey_clusters.kind) return;
    const auto uses_it = [&](const json& job) {
        return text(field(job, "spec", "cluster")) == name && namespace_of(job) == space && !has_condition(job, "Complete");
    };
    for (const json& job : m_jobs.select(uses_it)) enqueue({kind_of(job), space, name_of(job)});
}

bool controller::may_write() {
    const std::lock_guard lock(m_mutex);
    return !m_is_stopping && clock::now() < m_leads_until;
}

/// The owner is read from the server, because a stale status would repeat an attempt that has ended.
bool controller::process(const owner_key& key) {
    const std::string &kind = std::get<0>(key), &space = std::get<1>(key), &name = std::get<2>(key);
    const auto type = std::find_if(owner_types.begin(), owner_types.end(), [&](const resource& each) { return each.kind == kind; });
    if (type == owner_types.end()) return true;
    try {
        observed seen;
        seen.owner = m_api.get(*type, space, name).value_or(json());
        if (seen.owner.is_null()) return true;
        const std::string cluster = text(field(seen.owner, "spec", "cluster"));
        if (!cluster.empty()) seen.cluster = m_api.get(covey_clusters, space, cluster).value_or(json());
        for (const informer& cache : m_children) {
            for (json& child : cache.controlled_by(uid_of(seen.owner))) {
                if (namespace_of(child) == space) seen.children.push_back(std::move(child));
            }
        }
        seen.now = timestamp();
        return execute(m_api, seen, [this] { return may_write(); });
    } catch (const std::exception& e) {
        if (may_write()) log_line(space + "/" + name + ": " + e.what());
        return false;
    }
}

void controller::work() {
    std::unique_lock lock(m_mutex);
    while (!m_is_stopping) {
        const clock::time_point now = clock::now();
        const bool may_work = is_active(now);
        if (may_work && std::exchange(m_has_dropped_changes, false)) {
            lock.unlock();
            enqueue_all();
            lock.lock();
            continue;
        }
        const std::optional<owner_key> key = may_work ? m_queue.take(now) : std::nullopt;
        if (!key) {
            m_changed.wait_until(lock, may_work ? m_queue.next_due().value_or(now + 1min) : now + 200ms);
            continue;
        }
        lock.unlock();
        const bool is_done = process(*key);
        lock.lock();
        m_queue.finish(*key, !is_done, clock::now());
    }
}

}  // namespace covey_operator
