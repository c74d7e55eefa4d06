// One instance of a deployment: admission, exclusive access, batching and draining.
#pragma once

#include <covey/call/service.hpp>
#include <covey/serve/detail/model.hpp>
#include <covey/serve/detail/settings.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>
#include <covey/task/semaphore.hpp>

#include <atomic>
#include <exception>
#include <map>
#include <memory>
#include <mutex>
#include <span>

namespace covey::serve::detail {

class batcher;

/// One request to a batched method. A derived class has the input and the output.
struct batch_item {
    time_point deadline = never;
    bool is_idempotent = false;
    std::exception_ptr failure;
    event done;       // with neither a failure nor an output if it expired in the queue
    event cancelled;  // nobody waits for it any more
};
using batch_view = std::span<const std::shared_ptr<batch_item>>;
/// Runs a method on a batch. If it throws, the items keep their inputs.
using batch_function = task<void> (*)(model*, context*, batch_view);

/// Shared by its actor and its requests. Thread-safe.
class instance : public std::enable_shared_from_this<instance> {
public:
    /// Runs the user's constructor. `about` has the resources.
    instance(service_host& host, settings config, const version& from, const context& about);

    /// Returns null if this peer has no such instance.
    static std::shared_ptr<instance> find(const task_context& here, std::uint64_t id);

    service_host& host() const noexcept { return *m_host; }
    /// Valid during an admission.
    model& object() const noexcept { return *m_model; }
    async_mutex& exclusive() noexcept { return m_exclusive; }
    void show_resources(context& about) const noexcept { about.use(m_resources.place()); }
    /// Throws once `drain_timeout` has passed.
    void check_not_expired() const;

    /// Waits until the item's batch has run, and throws the item's failure.
    task<void> run_batched(batch_function method, std::shared_ptr<batch_item> item);
    task<void> check_health();
    /// Refuses new requests, waits for the others, and destroys the user's object.
    task<void> close();

private:
    friend class admission;

    service_host* m_host;
    settings m_settings;
    context m_resources;
    std::unique_ptr<model> m_model;
    semaphore m_slots;
    async_mutex m_exclusive;
    std::atomic<bool> m_is_closing{false};
    std::atomic<bool> m_has_expired{false};
    std::mutex m_mutex;
    std::map<batch_function, std::shared_ptr<batcher>> m_batchers;
};

/// Holds one of an instance's `max_concurrency` slots, which all routers share.
class admission {
public:
    /// Takes a slot if one is free.
    admission(const task_context& here, const request_header& header, context& about);
    admission(const admission&) = delete;
    admission& operator=(const admission&) = delete;
    ~admission();

    verdict outcome() const noexcept { return m_outcome; }
    /// Call it if the outcome is `busy`, which it may still be afterwards.
    task<void> wait(duration limit);
    /// Returns true if the caller has cancelled or its deadline has passed.
    bool is_abandoned(const context& about) const noexcept;
    instance* operator->() const noexcept { return m_instance.get(); }

private:
    void on_slot() noexcept;

    std::shared_ptr<instance> m_instance;
    verdict m_outcome = verdict::closed;
    bool m_has_slot = false;
};

/// The member of the pool. It holds the resources and decides the lifetime; requests bypass its mailbox.
class instance_actor {
public:
    /// Returns true if the class has a health check.
    task<bool> load(context& about, std::uint64_t id, settings config, version from);
    task<void> on_stop();

private:
    std::shared_ptr<instance> m_instance;
};

}  // namespace covey::serve::detail

#ifndef COVEY_COMPILED
#include <covey/serve/impl/batcher.ipp>
#include <covey/serve/impl/instance.ipp>
#endif
