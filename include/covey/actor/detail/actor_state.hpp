// One actor at its peer: whose turn it is, and what becomes of it.
#pragma once

#include <covey/actor/detail/actor_home.hpp>
#include <covey/actor/detail/actor_turn.hpp>
#include <covey/actor/detail/actor_waits.hpp>
#include <covey/actor/detail/mailbox.hpp>
#include <covey/call/context.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/error.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <typeinfo>
#include <utility>

namespace covey::detail {

class actor_state;
class actor_work;
class method_stream;
class object_state;
class scope_link;
struct turn_scopes;

/// Shows a method that is a coroutine to deadlock detection and `peerd why`, for as long as this lives.
class listed_turn {
public:
    /// The method runs under `inner`. A concurrent method, whose turn has the number 0, is not listed.
    listed_turn(actor_state& actor, const actor_turn& of, const task_context& inner) noexcept;
    listed_turn(const listed_turn&) = delete;
    listed_turn& operator=(const listed_turn&) = delete;
    ~listed_turn();

    /// False for a turn that a reentrant actor has admitted into another.
    bool is_outermost() const noexcept { return m_next == nullptr; }
    actor_state& actor() const noexcept { return m_actor; }
    /// The scope becomes the actor's if it outlives the method. Thread-safe.
    void add_scope(const std::shared_ptr<scope_link>& link) const;

    const actor_turn& turn;
    const task_context& context;

private:
    friend class actor_state;
    void hand_over_scopes() noexcept;

    actor_state& m_actor;
    listed_turn* m_next = nullptr;
    mutable turn_scopes* m_scopes = nullptr;  // owned; guarded by the actor's lock
};

/// What all handles at its peer share. The instance is of use to who has the turn only. Thread-safe.
class actor_state : public std::enable_shared_from_this<actor_state> {
public:
    actor_state(std::shared_ptr<actors> home, const std::type_info& type, std::size_t mailbox_max);
    actor_state(const actor_state&) = delete;
    actor_state& operator=(const actor_state&) = delete;
    virtual ~actor_state();
    /// Adds it to its peer's list, through which other threads find it. A shared_ptr must own it already.
    void enlist() noexcept;

    const actor_home& home() const noexcept { return *m_home; }
    const std::type_info& type() const noexcept { return m_type; }
    /// "Counter of peer 1f3a...", for people.
    std::string name() const;

    // Turns. Who has called `enter` waits if he has to, uses the instance, and leaves.

    std::shared_ptr<actor_place> enter() { return m_box.enter(m_reader); }
    /// The same for a call of an actor without a name: if it refuses who is one too many, that is decided here, by who comes first, and not by who gets a thread first.
    std::shared_ptr<actor_place> enter_call() {
        std::shared_ptr<actor_place> place = enter();
        if (place != nullptr && refuses()) [[unlikely]]
            place->has_room = room().try_acquire();
        return place;
    }
    /// True: it is his turn. Throws `stopped`, and errc::deadlock_suspected when the turn he waits for is one that waits for him; then he has left. `is_call`: if the
    /// actor is reentrant that is false instead, and he may use the instance within that turn; if it refuses him, that throws errc::overloaded.
    /// `method`: see method_title. `caller`: the context that waits, if that is not the one of the awaiting coroutine.
    task<bool> wait(std::shared_ptr<actor_place> place, bool is_call = false, const char* method = nullptr,
                    const task_context* caller = nullptr);
    /// For any thread. No turn ends during its visit.
    void for_each_turn(function_ref<void(const listed_turn&)> visit) const;
    /// With the turn: names the method that the current message runs.
    void set_message_method(const char* method) noexcept { m_message_method = method; }
    /// He does not come after all.
    void give_up(actor_place& place) noexcept {
        give_room_back(place);
        if (place.leave()) leave();
    }
    void leave() noexcept {
        if (letter* const told = m_box.next(m_reader)) work(told);
    }
    /// For who has the turn, and will wait in it: it gets a number that no other has.
    std::uint64_t begin_turn() noexcept {
        const std::uint64_t number = m_turn.load(std::memory_order_relaxed) + 1;
        m_turn.store(number, std::memory_order_relaxed);
        return number;
    }

    std::uint64_t last_turn() const noexcept { return m_turn.load(std::memory_order_relaxed); }
    /// A turn within that one is over.
    void set_last_turn(std::uint64_t number) noexcept { m_turn.store(number, std::memory_order_relaxed); }

    /// Throws errc::actor_lost when it has ended.
    void* instance() const {
        if (m_instance == nullptr) [[unlikely]]
            throw_ended();
        return m_instance;
    }
    bool has_ended() const noexcept { return m_instance == nullptr; }

    /// For who has the turn, and goes on without it: the instance stays until `go`.
    void stay() noexcept { m_company.fetch_add(1, std::memory_order_relaxed); }
    void go() noexcept { m_company.fetch_sub(1, std::memory_order_release); }
    /// For who has the turn, and ends the instance: when nobody uses it beside him.
    task<void> wait_for_company();

    /// With the turn: whether a streaming method is suspended between two items, or a concurrent method or background task runs.
    bool is_kept_awake() const noexcept;

    // Background work.

    /// Returns that of the current instance.
    std::shared_ptr<actor_work> background();
    /// Returns it for `end_background`, or null if there is none.
    std::shared_ptr<actor_work> take_background() noexcept;
    /// Returns whether the address is inside the instance.
    virtual bool contains(const void* address) const noexcept = 0;

    // What is told.

    /// Whoever writes takes a permit before.
    semaphore& room() noexcept { return m_box.room(); }
    /// Throws errc::deadlock_suspected when it is the actor itself that would wait, and errc::overloaded if it refuses.
    task<void> wait_for_room();
    template <class Kept>
    void write(letter::function open, Kept&& values) {
        if (m_box.write(open, std::forward<Kept>(values))) work(nullptr);
    }

    // For other peers.

    /// A handle of it as an object: its number there is its number everywhere.
    std::shared_ptr<object_state> as_object();
    /// That number, or 0. Only during a visit of `for_each_turn`.
    std::uint64_t number() const noexcept { return m_number; }
    /// Null: that object is none.
    static std::shared_ptr<actor_state> from_object(const object_state& object) noexcept;

    // Its end.

    /// It has a name, and outlives its peer if it can; see named_actor.
    bool has_name() const noexcept { return (m_marks.load(std::memory_order_relaxed) & named) != 0; }
    /// Before its first turn.
    void set_name(std::string name) {
        m_name.reset(new std::string(std::move(name)));
        m_marks.fetch_or(named, std::memory_order_relaxed);
    }
    /// Empty without a name.
    std::string registered_name() const { return m_name != nullptr ? *m_name : std::string(); }
    /// What it takes of its peer as long as it lives.
    void keep(std::shared_ptr<resource_place> resources) noexcept {
        if (resources != nullptr) detach_from_caller(*resources);
        m_resources = std::move(resources);
    }
    /// Makes this actor's resources, if it has any, those that a method's calls are nested in. The result lends the cores of a local caller.
    std::optional<core_loan> nest_calls(task_context& method) const {
        if (m_resources == nullptr) [[likely]]
            return std::nullopt;
        const std::uint64_t caller = method.ancestry.holder();
        method.ancestry.set_holder(id_of(*m_resources));
        if (method.peer == nullptr) return std::nullopt;
        return std::optional<core_loan>(std::in_place, calls_of(method), caller);
    }
    /// What its methods see.
    void show_resources(context& to) noexcept {
        to.set_actor(this);
        if (m_resources != nullptr) [[unlikely]]
            to.use(m_resources);
    }
    bool is_reentrant() const noexcept { return (m_marks.load(std::memory_order_relaxed) & reentrant) != 0; }
    void set_reentrant() noexcept { m_marks.fetch_or(reentrant, std::memory_order_relaxed); }
    /// Who comes when the mailbox is full does not wait: he gets errc::overloaded. Then callers take permits of room(), too.
    bool refuses() const noexcept { return (m_marks.load(std::memory_order_relaxed) & refusing) != 0; }
    void set_refusing() noexcept { m_marks.fetch_or(refusing, std::memory_order_relaxed); }
    [[noreturn]] void throw_full() const;
    /// For the end of a job, from any thread. @{
    bool is_busy() noexcept { return m_box.is_taken() || m_company.load(std::memory_order_acquire) != 0; }
    std::size_t backlog() noexcept { return m_box.backlog(m_reader); }
    /// Notes the one-way messages that it has now, one of which may be running, and returns how many of them have not finished.
    void mark_early_messages() noexcept { m_early = m_box.is_taken() ? static_cast<std::uint32_t>(backlog() + 1) : 0; }
    std::uint32_t early_messages() const noexcept { return m_early; }
    /// Whether it has an `on_stop` that nobody has begun to run.
    bool awaits_stop() const noexcept;
    void set_stopping() noexcept { m_marks.fetch_or(stopping, std::memory_order_relaxed); }
    /// Nanoseconds of the system clock; 0 without `on_stop`.
    std::int64_t created_at() const noexcept { return m_created_at.load(std::memory_order_relaxed); }
    /// From now on, one-way messages and calls from other peers are dropped when it is their turn.
    void discard_messages() noexcept { m_marks.fetch_or(discarding, std::memory_order_relaxed); }
    bool discards() const noexcept { return (m_marks.load(std::memory_order_relaxed) & discarding) != 0; }
    [[noreturn]] void throw_discarded() const;
    /// @}
    /// Happens when there is no instance any more.
    std::shared_ptr<event> watch_end();
    /// With the turn: `on_stop` runs, and then nothing can call it any more.
    task<void> stop();
    /// The first half of that. See note_failed_stop for its exceptions.
    task<void> run_stop_hook();
    /// Returns an empty task if there is no `on_stop`.
    virtual task<void> start_stop_hook() = 0;
    /// With the turn: ends the background work, and then destroys the instance.
    task<void> retire();
    /// With the turn, or when nothing runs any more.
    virtual void destroy() noexcept = 0;

protected:
    void set_has_stop_hook() noexcept;
    pending_stop count_stop() const noexcept;
    /// Destroys the bodies of the streaming methods, which refer to the instance.
    void close_streams() noexcept;
    /// Stops the background work without waiting for it.
    void abandon_background() noexcept;
    void set_instance(void* now) noexcept {
        m_instance = now;
        if (now == nullptr && (m_marks.fetch_or(ended, std::memory_order_acq_rel) & watched) != 0) tell_end();
    }
    /// In a handler: nobody waits for what was thrown, so it is logged.
    void told_failed() const noexcept;

private:
    friend class actors;
    friend class listed_turn;
    friend class method_stream;
    void tell_end() noexcept;
    static constexpr std::uint8_t named = 1, watched = 2, ended = 4, reentrant = 8, refusing = 16, stopping = 32, discarding = 64;

    [[noreturn]] void throw_ended() const;
    /// Counts and logs a one-way message that does not run.
    void note_dropped() const noexcept;
    void give_room_back(actor_place& place) noexcept {
        if (std::exchange(place.has_room, false)) room().release();
    }
    /// Who has the turn has the peer work through what was told; `first`: null: nobody has looked yet.
    void work(letter* first) noexcept;
    static task<void> run(std::shared_ptr<actor_state> self, letter* next);
    /// The turn that is waited for is one that `innermost` is a part of.
    bool is_waited_for_by(const actor_turn* innermost) const noexcept;

    // Those who tell write to the mailbox, and who works writes to what stands at the end and to the instance behind it: what is between them is not in use
    // meanwhile, so that they do not take cache lines from each other.
    actor_mailbox m_box;
    const std::shared_ptr<actor_home> m_home;
    const std::type_info& m_type;
    std::shared_ptr<resource_place> m_resources;
    actor_state* m_next = nullptr;  // among the actors of its peer
    actor_state* m_previous = nullptr;
    method_stream* m_streams = nullptr;
    std::weak_ptr<object_state> m_object;
    std::shared_ptr<actor_work> m_background;
    std::atomic<std::int64_t> m_created_at{0};
    std::uint64_t m_job = 0;     // that it was made in, and to which belongs what it is told
    std::uint64_t m_number = 0;  // that it has or had; 0: no other peer has known it yet
    owning_ptr<std::string> m_name;
    std::atomic<listed_turn*> m_listed{nullptr};  // innermost first
    const char* m_message_method = nullptr;
    mutable spin_lock m_lock;  // of m_object, m_background, m_number and m_listed
    std::atomic<std::uint8_t> m_marks{0};
    std::atomic<std::uint16_t> m_company{0};
    std::atomic<std::uint32_t> m_early{0};
    std::atomic<std::uint64_t> m_turn{0};  // the last that somebody waited in
    letter_reader m_reader;
    void* m_instance = nullptr;
};

/// To be there while one has the turn.
class held_turn {
public:
    /// `is_own`: false: he is within the turn of another who waits for him.
    explicit held_turn(actor_state& of, bool is_own = true) noexcept : m_of(of), m_outer(is_own ? 0 : of.last_turn()), m_is_own(is_own) {}
    held_turn(const held_turn&) = delete;
    held_turn& operator=(const held_turn&) = delete;
    ~held_turn() {
        if (m_is_own) {
            m_of.leave();
        } else if (m_outer != 0) {
            m_of.set_last_turn(m_outer);
        }
    }
    /// Before its time.
    void leave() noexcept {
        if (m_is_own) m_of.leave();
        m_is_own = false;
    }

private:
    actor_state& m_of;
    const std::uint64_t m_outer;
    bool m_is_own;
};

/// Who uses an actor without having a turn: he had it when this began.
class company {
public:
    company(actor_state& of, held_turn& turn) noexcept : m_of(of) {
        of.stay();
        turn.leave();
    }
    company(const company&) = delete;
    company& operator=(const company&) = delete;
    ~company() { m_of.go(); }

private:
    actor_state& m_of;
};

/// See actor_work::end.
task<void> end_background(std::shared_ptr<actor_work> work);

/// Ends an actor without a name, when it has done what it was told.
task<void> stop_here(std::shared_ptr<actor_state> a);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/actor/impl/actor_state.ipp>
#include <covey/actor/impl/actor_waits.ipp>
#include <covey/actor/impl/deadlock_watch.ipp>
#endif
