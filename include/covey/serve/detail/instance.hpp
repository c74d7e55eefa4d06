// One instance of a deployment: admission, exclusive access, batching and draining.
#pragma once

#include <covey/call/service.hpp>
#include <covey/serve/detail/model.hpp>
#include <covey/serve/detail/settings.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/when_any.hpp>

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
    request_header header;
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
    void show_resources(context& about) const noexcept { about.use(m_resources.place()); }
    /// Throws once `drain_timeout` has passed.
    task<void> fail_at_expiry();
    /// Runs user code, and cancels it then.
    template <class R>
    task<R> until_expiry(task<R> work) {
        if (m_expired.is_set()) co_await fail_at_expiry();
        [[maybe_unused]] auto first = co_await when_any(std::move(work), fail_at_expiry());
        if constexpr (!std::is_void_v<R>) co_return std::get<0>(std::move(first));
    }
    /// Waits for exclusive access.
    task<async_mutex::guard> lock();
    /// The same for a request that has not started. Returns an empty guard if the instance closes first.
    task<async_mutex::guard> lock_unless_closing();
    /// Counts the grants of exclusive access, which tells a busy instance from a stuck one.
    std::uint64_t progress() const noexcept { return m_unfinished_checks > 1 ? stuck_in_check : m_progress.load(); }
    /// The progress once two health checks in a row have started and not finished.
    static constexpr std::uint64_t stuck_in_check = UINT64_MAX;

    /// Waits until the item's batch has run, and throws the item's failure.
    task<void> run_batched(batch_function method, std::shared_ptr<batch_item> item);
    task<void> check_health();
    /// Refuses new requests, waits for the others, and destroys the user's object.
    task<void> close();

private:
    friend class admission;
    task<async_mutex::guard> drain();

    service_host* m_host;
    settings m_settings;
    context m_resources;
    std::unique_ptr<model> m_model;
    semaphore m_slots;
    async_mutex m_exclusive;
    std::atomic<std::uint64_t> m_progress{0};
    std::atomic<int> m_unfinished_checks{0};
    event m_closing;
    event m_expired;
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
