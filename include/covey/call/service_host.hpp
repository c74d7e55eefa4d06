// The host of per-peer services: how a library attaches state and background work to a peer.
#pragma once

#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/environment.hpp>
#include <covey/core/function.hpp>
#include <covey/task/context.hpp>
#include <covey/task/task.hpp>

#include <array>
#include <atomic>
#include <concepts>
#include <memory>

namespace covey {

class call_service;
class service_host;

/// A class of which each peer has one instance. It is constructed from the peer's service_host, its call_service or nothing, and may have
/// two hooks. `task<void> on_drain()` runs before the peer leaves on purpose, for at most 30 seconds. `void on_close()` runs when the peer
/// is destroyed, after its tasks and timers have ended; a service that outlives its peer must forget the host there.
template <class Service>
concept peer_service = std::constructible_from<Service, service_host&> || std::constructible_from<Service, call_service&> ||
                       std::default_initializable<Service>;

/// Runs a service's maintenance callback; see service_host::add_maintenance. Thread-safe. Valid until the service's `on_close` returns.
class maintenance_timer {
public:
    maintenance_timer(const maintenance_timer&) = delete;
    maintenance_timer& operator=(const maintenance_timer&) = delete;

    /// Makes the callback run once, no later than `delay` from now. Of several requests the earliest counts.
    virtual void schedule(duration delay) noexcept = 0;

protected:
    maintenance_timer() = default;
    ~maintenance_timer() = default;
};

/// Owns the services of one peer. Thread-safe.
class service_host {
public:
    /// For call_service, which owns it.
    explicit service_host(call_service& calls);
    service_host(const service_host&) = delete;
    service_host& operator=(const service_host&) = delete;
    ~service_host();

    /// Returns the host of the peer that a coroutine runs on: `service_host::of(co_await get_context())`. Throws errc::no_peer.
    static service_host& of(const task_context& context);

    /// Returns this peer's instance of a service, and constructs it on first use. A constructor may get other services.
    template <peer_service Service>
    const std::shared_ptr<Service>& get() {
        static const std::size_t index = next_index();
        entry* found = index < m_cache.size() ? m_cache[index].load(std::memory_order_acquire) : nullptr;
        if (found == nullptr) [[unlikely]]
            found = &find_or_add(index, &entry_of<Service>::key, &entry_of<Service>::make);
        return static_cast<entry_of<Service>*>(found)->service;
    }

    /// Starts a background task on the workers. The peer stops it when closing and waits for it. An exception that escapes is logged.
    void spawn(task<void> work);
    /// The same as control work, which makes progress while user code holds every worker. It must not block or compute for long.
    void spawn_control(task<void> work);
    /// Returns the context of control tasks.
    const task_context& control_context() const noexcept { return m_control_context; }

    /// Registers a maintenance callback. It runs every `period`, unless that is zero, and whenever it is scheduled through the result.
    /// It runs as control work, never concurrently with itself, and not after the peer has closed. An exception that escapes is logged.
    maintenance_timer& add_maintenance(unique_function<void()> callback, time_span period = {});

    /// Delays the destruction of the peer, for code that uses it from a thread of its own. Converts to false if the peer is closing.
    class shutdown_guard {
    public:
        /// The host must still exist, which a service knows from `on_close`.
        explicit shutdown_guard(service_host& host) noexcept;
        shutdown_guard(const shutdown_guard&) = delete;
        shutdown_guard& operator=(const shutdown_guard&) = delete;
        ~shutdown_guard();
        explicit operator bool() const noexcept { return m_is_open; }

    private:
        call_service* m_calls;
        bool m_is_open = false;
    };

    /// Returns the peer's call service.
    call_service& calls() const noexcept { return *m_calls; }

private:
    friend class call_service;
    class timer_entry;  // NOLINT(cppcoreguidelines-virtual-class-destructor): it is final
    struct state;

    struct entry {
        entry() = default;
        entry(const entry&) = delete;
        entry& operator=(const entry&) = delete;
        virtual ~entry() = default;
        /// Returns an empty task if the service has no drain hook.
        virtual task<void> drain() = 0;
        virtual void close() noexcept = 0;
    };

    template <class Service>
    struct entry_of final : entry {
        static detail::owning_ptr<entry> make(service_host& host) {
            auto* const made = new entry_of;
            detail::owning_ptr<entry> owner(made);
            if constexpr (std::constructible_from<Service, call_service&>) {
                made->service = std::make_shared<Service>(host.calls());
            } else if constexpr (std::constructible_from<Service, service_host&>) {
                made->service = std::make_shared<Service>(host);
            } else {
                made->service = std::make_shared<Service>();
            }
            return owner;
        }
        task<void> drain() override {
            if constexpr (requires(Service& s) { s.hand_over(); }) {  // the hook's name for call_service::part
                return service->hand_over();
            } else if constexpr (requires(Service& s) { s.on_drain(); }) {
                return service->on_drain();
            } else {
                return {};
            }
        }
        void close() noexcept override {
            if constexpr (requires(Service& s) { s.on_close(); }) service->on_close();
            service.reset();
        }

        static inline const char key = 0;
        std::shared_ptr<Service> service;
    };

    static std::size_t next_index() noexcept;
    entry& find_or_add(std::size_t index, const char* key, detail::owning_ptr<entry> (*make)(service_host&));
    /// Runs the drain hooks once, in the order of construction.
    task<void> drain();
    /// Ends the timers, then closes the services in the order of construction.
    void close() noexcept;

    call_service* m_calls;
    task_context m_control_context;
    std::array<std::atomic<entry*>, 32> m_cache{};  // lock-free lookup of the first service types in the program
    detail::owning_ptr<state> m_state;
};

}  // namespace covey
