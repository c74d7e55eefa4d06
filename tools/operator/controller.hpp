// Watches the resources and their children, and reconciles each owner when either changes.
#pragma once

#include <kubernetes/informer.hpp>
#include <operator/plan.hpp>
#include <operator/work_queue.hpp>

#include <list>
#include <tuple>

namespace covey_operator {

class controller {
public:
    using clock = std::chrono::steady_clock;

    /// Starts its threads. `space` is the namespace to watch, or empty for all.
    controller(const connection& to, const std::string& space);
    ~controller();

    bool is_synced() const;
    /// Returns the number of owners that are being reconciled or wait for it.
    std::size_t backlog();
    /// It writes nothing after this time, and nothing before the first call.
    void lead_until(clock::time_point end);

private:
    using owner_key = std::tuple<std::string, std::string, std::string>;  // kind, namespace and name

    void enqueue(const owner_key& key);
    void on_owner_change(const json& owner);
    void enqueue_all();
    bool is_active(clock::time_point now) const;
    bool may_write();
    void work();
    bool process(const owner_key& key);

    client m_api;
    std::mutex m_mutex;  // guards this block
    std::condition_variable m_changed;
    work_queue<owner_key> m_queue;
    clock::time_point m_leads_until;
    bool m_has_dropped_changes = false;
    bool m_is_stopping = false;

    informer m_jobs;
    informer m_clusters;  // its handler reads m_jobs
    informer m_services;
    std::list<informer> m_children;
    std::vector<std::thread> m_workers;
};

}  // namespace covey_operator
