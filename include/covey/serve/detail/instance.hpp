// One instance of a deployment: admission, exclusive access, batching and draining.
#pragma once

#include <covey/call/crash.hpp>
#include <covey/call/exception.hpp>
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
#include <optional>
#include <span>

namespace covey::serve::detail {

class batcher;

/// Returns true for the failures of a later stage that reach the first caller unchanged. A crash is not among them, because every
/// earlier stage would retry it.
inline bool is_forwarded(const std::exception& thrown) noexcept {
    if (const auto* const crash = dynamic_cast<const crash_error*>(&thrown)) return crash->cause() == crash_cause::killed;
    if (const auto* const own = dynamic_cast<const error*>(&thrown))
        return error_set(errc::overloaded, errc::timed_out, errc::link_lost, errc::peer_lost).contains(own->code());
    return as_remote_error(thrown) != nullptr;
}

/// One request to a batched method. A derived class has the input and the output.
struct batch_item {
    time_point deadline = never;
    request_header header;
    std::exception_ptr failure;
    event done;       // with neither a failure nor an output if it has not run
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
    bool has_expired() const noexcept { return m_expired.is_set(); }
    error expiry_error() const;
    /// Throws that once `drain_timeout` has passed.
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
    /// Returns a number that changes between calls unless the instance is stuck. One that is idle while other work holds the peer's
    /// workers is not stuck.
    std::uint64_t progress() noexcept;
    /// The progress once two health checks in a row have started and not finished.
    static constexpr std::uint64_t stuck_in_check = UINT64_MAX;

    /// Waits until the item's batch has run, and throws the item's failure.
    task<void> run_batched(batch_function method, std::shared_ptr<batch_item> item);
    /// Needs a worker and exclusive access, also without the class's own check. Throws if the instance is unhealthy.
    task<void> check_health();
    /// Refuses new requests and those that have not started. It needs no worker, and does not wait for a method that hangs.
    void evict();
    bool is_evicted() const noexcept { return m_is_evicted; }
    /// Refuses new requests, waits for the others, and destroys the user's object.
    task<void> close();

private:
    friend class admission;
    task<async_mutex::guard> drain();
    /// Throws if cancelled requests have kept running for `health_timeout`, and no other has finished. Needs exclusive access.
    void check_cancelled_requests();

    service_host* m_host;
    settings m_settings;
    context m_resources;
    std::unique_ptr<model> m_model;
    semaphore m_slots;
    async_mutex m_exclusive;
    std::atomic<std::uint64_t> m_progress{0};
    std::atomic<int> m_unfinished_checks{0};
    std::atomic<std::size_t> m_admitted{0};
    std::atomic<std::size_t> m_cancelled{0};  // of those
    std::atomic<std::uint64_t> m_answers{0};  // rises when a wanted request ends, or the last cancelled one
    // Exclusive access guards these three.
    std::uint64_t m_answers_at_progress = 0;
    std::uint64_t m_answers_at_check = 0;
    time_point m_cancelled_since = never;
    std::atomic<bool> m_is_evicted{false};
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
    struct on_cancel {
        void operator()() const noexcept;
        admission* self;
    };

    void on_slot() noexcept;

    std::shared_ptr<instance> m_instance;
    verdict m_outcome = verdict::closed;
    bool m_has_slot = false;
    bool m_is_cancelled = false;
    stop_token m_stop;
    std::optional<stop_callback<on_cancel>> m_on_cancel;
};

/// The member of the pool. It holds the resources and decides the lifetime; requests bypass its mailbox.
class instance_actor {
public:
    task<void> load(context& about, std::uint64_t id, settings config, version from);
    task<void> on_stop();

private:
    std::shared_ptr<instance> m_instance;
};

}  // namespace covey::serve::detail

#ifndef COVEY_COMPILED
#include <covey/serve/impl/batcher.ipp>
#include <covey/serve/impl/instance.ipp>
#endif
