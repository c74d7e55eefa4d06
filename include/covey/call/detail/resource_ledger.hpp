// What a peer has of each resource, who has taken it, and who waits for it.
#pragma once

#include <covey/call/detail/resource_request.hpp>
#include <covey/call/function_table.hpp>
#include <covey/call/options.hpp>
#include <covey/core/function.hpp>
#include <covey/task/context.hpp>
#include <covey/task/stop.hpp>

#include <atomic>
#include <coroutine>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace covey::detail {

class resource_ledger;

/// What one call takes, from when it has it until this is destroyed: `co_await place.wait()` waits for it, in line. Throws `stopped`. It stays where it is.
class resource_place {
public:
    /// `caller`: whose call it is, for who asks why others wait.
    /// `parent`: the id of the resources that an enclosing call holds, or 0. With one, it may use cores that are lent.
    resource_place(resource_ledger& at, quantities what, const function_entry& for_what, peer_id caller, priority rank,
                   std::uint64_t parent = 0);
    resource_place(const resource_place&) = delete;
    resource_place& operator=(const resource_place&) = delete;
    ~resource_place();

    /// True: it has it now, or had it.
    bool take_now();
    /// Its holder outlives the enclosing call, as an actor does.
    void detach() noexcept;
    /// Identifies it across the mesh; see call_ancestry::holder.
    std::uint64_t id() const noexcept { return m_id; }
    /// The numbers of the GPUs that it has, as bits.
    std::uint64_t devices() const noexcept { return m_devices; }
    /// Thousandths of one.
    std::uint32_t gpus() const noexcept { return m_what.gpus; }
    /// Of their memory, that streams of the call have taken.
    std::atomic<std::uint64_t> device_bytes{0};

    struct awaiter {
        resource_place* m_place;
        bool await_ready() const { return m_place->take_now(); }
        template <class Promise>
        COVEY_NOINLINE bool await_suspend(std::coroutine_handle<Promise> self) const {
            return m_place->enter_line(self, context_of(self));
        }
        void await_resume() const { m_place->leave_line(); }
    };
    awaiter wait() noexcept { return {this}; }

private:
    friend class resource_ledger;
    enum class stage : unsigned char { outside, waiting, taken, stopped, deadlocked };

    struct on_stop {
        resource_place* self;
        void operator()() const noexcept;
    };
    bool enter_line(std::coroutine_handle<> self, const task_context& context);
    void leave_line();
    /// For a waiter, with the mutex held. Returns true if it has been overtaken so often that competing calls must wait.
    bool holds_back() noexcept;

    const std::shared_ptr<resource_ledger> m_keeper;
    resource_ledger& m_ledger;
    const quantities m_what;
    const function_entry& m_function;
    const peer_id m_caller;
    const priority m_rank;
    const std::uint64_t m_id;
    std::uint64_t m_parent;          // guarded by the ledger's mutex once it is taken
    stage m_stage = stage::outside;  // with the ledger's mutex held, as what follows
    unsigned m_passed = 0;           // how many that came later went before it
    unsigned m_children = 0;         // calls that its holder awaits; while there are any, its cores are lent
    std::uint64_t m_devices = 0;
    resource_place* m_next = nullptr;  // of those that settle() gives
    time_point m_since{};
    time_point m_passed_since{};
    time_point m_hold_until = never;  // while it holds back competing calls
    std::coroutine_handle<> m_waiter;
    const task_context* m_context = nullptr;
    std::optional<stop_callback<on_stop>> m_on_stop;
};

/// Notified by a ledger, with none of the ledger's state locked.
class ledger_listener {
public:
    virtual void on_resources_freed() noexcept = 0;
    /// A call waits for resources while an enclosing call holds some.
    virtual void on_nested_wait() noexcept = 0;

protected:
    ~ledger_listener() = default;
};

/// Of one peer, and of shared_ptrs. Thread-safe. Those that wait are calls of others, which are bounded by their credit, and this peer's own.
class resource_ledger : public std::enable_shared_from_this<resource_ledger> {
public:
    void set_total(quantities total);
    /// Sets the listener, or removes it with null. The previous one is not called after this returns.
    void set_listener(ledger_listener* listener) noexcept;
    /// Makes ids differ from those of other peers. Call it before anything is taken.
    void seed_ids(std::uint64_t seed) noexcept { m_next_id.store(seed, std::memory_order_relaxed); }
    /// The holder of these resources begins (true) or ends (false) awaiting a child call. Returns false if they are not held here.
    bool lend_cores(std::uint64_t id, bool begins) noexcept;
    /// Ends the waits of calls nested in this holder with errc::deadlock_suspected.
    void fail_waiters_of(std::uint64_t parent, const quantities& needs) noexcept;

    /// Returns a new id; see call_ancestry::holder.
    std::uint64_t new_id() noexcept;
    /// Registers `id` as the holder of a spawned call. It blocks `parent` only while `is_awaited()`.
    void add_spawn(std::uint64_t id, std::uint64_t parent, unique_function<bool()> is_awaited);
    void remove_spawn(std::uint64_t id) noexcept;
    /// Returns the id and parent of each spawned call that is being awaited.
    std::vector<std::pair<std::uint64_t, std::uint64_t>> awaited_spawns() const;
    /// Returns the GPUs of this holder, or of the nearest one on this peer that encloses it and has any, as bits.
    std::uint64_t devices_within(std::uint64_t holder) const;
    /// As much as it has, free or not.
    bool has(const quantities& what) const;
    /// Returns what is free; for a nested call that includes the cores that are lent.
    quantities free(bool is_nested = false) const;
    /// From 0 to 1.
    double part_taken(std::uint32_t quantities::* which) const noexcept;
    /// From now on calls that name this number use what that has, as long as it is there. A number is used once.
    void reserve(std::uint64_t number, const std::shared_ptr<resource_place>& what);
    /// Null: there is none of that number, or no more.
    std::shared_ptr<resource_place> reserved(std::uint64_t number) const;
    /// "2 gpus: 1 of 2 is taken"; what of that is missing at the moment.
    std::string shortage(const quantities& what) const;

    /// One that waits, or has what it needs.
    struct entry {
        const function_entry* function = nullptr;
        peer_id caller;
        quantities what;
        time_point since{};
        bool is_waiting = false;
        std::uint64_t id = 0;
        std::uint64_t parent = 0;
    };
    std::vector<entry> entries() const;

private:
    friend class resource_place;

    /// The line goes on behind one that does not fit; but nobody is passed over more often than that.
    static constexpr unsigned passed_max = 64;

    /// Resumes the result of settle(), without the mutex.
    static void resume(resource_place* served) noexcept;
    void notify(void (ledger_listener::*event)() noexcept) noexcept;
    bool take(resource_place& place);  // with the mutex held, as all that follow
    std::optional<std::uint64_t> find_devices(std::uint32_t gpus) const;
    std::uint32_t free_cores(bool is_nested) const noexcept;
    void give_back(const resource_place& place) noexcept;
    /// Those that have what they need now, to be resumed without the mutex.
    resource_place* settle() noexcept;
    std::string shortage_now(const quantities& what) const;

    std::atomic<std::uint64_t> m_next_id{0};
    std::mutex m_listener_mutex;
    ledger_listener* m_listener = nullptr;

    mutable std::mutex m_mutex;
    quantities m_total;
    quantities m_free;
    std::uint64_t m_used_cores = 0;  // thousandths; exceeds the total while lent cores are in use
    std::uint64_t m_lent_cores = 0;
    std::vector<std::uint32_t> m_devices;  // what is free of each GPU, thousandths
    std::vector<resource_place*> m_line;   // the more urgent first, then first come first served
    std::vector<resource_place*> m_taken;
    std::map<std::uint64_t, std::pair<std::uint64_t, unique_function<bool()>>> m_spawns;
    std::vector<std::pair<std::uint64_t, std::weak_ptr<resource_place>>> m_reserved;
};

/// Returns what a request lacks on this peer and who holds it, for `peerd why`. `entries` are those of the ledger.
std::string describe_shortage(const resource_ledger& ledger, const quantities& needs, const std::vector<resource_ledger::entry>& entries,
                              const mesh::view& members);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/resource_ledger.ipp>
#endif
