// The calls of one link, in both directions.
#pragma once

#include <covey/call/detail/actor_shutdown.hpp>
#include <covey/call/detail/incoming_parts.hpp>
#include <covey/call/detail/item_queue.hpp>
#include <covey/call/detail/link_room.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/served_table.hpp>
#include <covey/call/detail/waiting_line.hpp>
#include <covey/call/function_table.hpp>
#include <covey/core/detail/spin_lock.hpp>
#include <covey/core/environment.hpp>
#include <covey/core/function.hpp>
#include <covey/net/link.hpp>
#include <covey/task/work.hpp>

#include <memory>
#include <mutex>
#include <vector>

namespace covey {

/// What a failure frame says. Values are part of the wire format.
enum class failure_kind : std::uint8_t {
    library = 1,    ///< an errc: the call was not run, or its result could not be sent
    exception = 2,  ///< the function threw
    stopped = 3,    ///< the function was asked to stop, and did
    returned = 4,   ///< a stolen call has not started; its caller queues it again
};

namespace detail {
class argument_items;
}

/// Outgoing calls take slots, of which the other side granted a number (its call credit); without a free slot, or while
/// the link is congested, they wait in line. Incoming calls are looked up in the function table and run; each holds its
/// slot until it is answered. Thread-safe. It is attached to its link: whoever holds the one holds the other.
class call_channel final : public net::link_attachment {
public:
    /// `context`: what served functions run under. `load`: counts our calls that are under way.
    call_channel(const task_context& context, peer_id self, std::shared_ptr<detail::call_records> records, environment& env,
                 net::link& link, std::uint32_t credit_given, std::shared_ptr<std::atomic<int>> load);
    /// The channel of a link; null: it has none.
    static std::shared_ptr<call_channel> of(net::link& link);

    const net::link& link() const noexcept { return m_link; }
    net::link& link() noexcept { return m_link; }
    /// Where streams wait while the link is congested.
    detail::link_room& room() noexcept { return m_room; }
    /// Both programs have the same function table.
    bool same_table() const noexcept { return m_same_table; }

    // From the link.
    void on_call(const wire::frame_header& h, bytes_view body);
    void on_answer(const wire::frame_header& h, bytes_view body);
    void on_cancel(const wire::frame_header& h);
    net::part_room on_part(const wire::frame_header& h);
    void on_part_end(const wire::frame_header& h);
    void on_item(const wire::frame_header& h, bytes_view body);
    void on_credit(const wire::frame_header& h, bytes_view body);
    /// Those of a stream that is an argument: items from a caller, credit from a function's peer.
    void on_argument_item(const wire::frame_header& h, bytes_view body);
    void on_argument_credit(const wire::frame_header& h, detail::stream_credit credit);
    /// Fails all calls of ours with `why` (calls not yet sent: errc::unreachable) and asks theirs to stop, except one-way calls.
    void close(errc why, const std::string& text);

    /// Calls that can be sent at once.
    std::size_t free_slots() const {
        const std::lock_guard lock(m_mutex);
        return m_line.empty() ? m_free.size() + m_credit - std::min<std::size_t>(m_slots.size(), m_credit) : 0;
    }
    /// All of them.
    std::uint32_t slots() const noexcept { return m_credit; }
    /// Calls `look(function, since, is_sent)` for each call that has no answer yet, but for no more than `most`; `since` may be unknown.
    template <class Look>
    void for_each_waiting(std::size_t most, Look look) const {
        const std::lock_guard lock(m_mutex);
        for (const slot& s : m_slots) {
            if (s.call == nullptr) continue;
            if (most-- == 0) return;
            look(s.call->m_function, s.call->m_begun, true);
        }
        m_line.for_each(most, [&look](const detail::in_line& each) {
            const auto& call = static_cast<const outgoing_call&>(each);
            look(call.m_function, call.m_begun, false);
        });
    }
    /// A call in flight, or one that waits to be sent.
    struct call_view {
        std::uint32_t slot = 0;
        std::uint32_t generation = 0;              ///< 0: it has not been sent
        const task_context* waiter = nullptr;      ///< null: nobody waits for it now, and the members below mean nothing
        const function_entry* function = nullptr;  ///< what it calls
        time_point deadline = never;               ///< of this attempt
        time_point since{};                        ///< may be unknown
        std::uint64_t id = 0;                      ///< of one that was not sent; it changes whenever any call is sent
    };
    /// Visits the calls, none of which ends meanwhile.
    void inspect(function_ref<void(const call_view&)> visit) const;
    /// Ends the call with this call_view::id, if there is one.
    void fail_unsent(std::uint64_t id, const error& why);
    /// Adds the one-way messages that were sent and have not finished, other than control work, to `queued` and `early`.
    void count_tells(detail::shutdown_report& report) const noexcept;
    /// Returns how many calls may be pushed now: none while the link is congested, or the other side is silent after a withdrawal.
    std::size_t slots_for_pushes() const noexcept;
    /// Counts a check for each pushed call whose arrival is unconfirmed. Once one has had more than the limit for its kind, fails them all
    /// with call_withdrawn. Checks stand for time, so that a pause of this process does not count. Returns true if any is still waiting.
    bool check_pushes(unsigned max_prompt, unsigned max_others) noexcept;
    /// Sends waiting calls while there are slots and room.
    void pump() noexcept;

private:
    friend class outgoing_call;
    friend class served_call;
    friend class incoming_stream;
    friend class detail::argument_items;

    enum class one_way : std::uint8_t { none, function, actor_message };
    struct slot {
        std::uint32_t generation = 0;
        bool taken = false;
        one_way told = one_way::none;   // none for control work too
        bool is_early_tell = false;     // sent before the job's end
        bool is_unconfirmed = false;    // the call was pushed, and may not have arrived
        outgoing_call* call = nullptr;  // null while taken: nobody waits any more, but it is not answered yet
        std::unique_ptr<detail::abandoned_call> abandoned;
    };
    /// Large values that are coming: of a call that was made, or of an answer to one.
    struct incoming {
        std::uint32_t slot = 0;
        std::uint32_t generation = 0;
        std::uint8_t direction = 0;                     // of_argument, or 0
        std::uint64_t left = 0;                         // bytes
        std::shared_ptr<detail::incoming_parts> parts;  // null: nobody wants them
    };
    struct drain : work_item {
        explicit drain(call_channel& c) noexcept : work_item(&drain::run), channel(c) {}
        static void run(work_item* self);
        call_channel& channel;
    };
    struct start_urgent : work_item {
        explicit start_urgent(call_channel& c) noexcept : work_item(&start_urgent::run), channel(c) {}
        static void run(work_item* self);
        call_channel& channel;
    };

    /// Why a call does not even begin.
    enum class obstacle : std::uint8_t { none, closed, too_many, no_memory, push_must_wait };
    [[noreturn]] void throw_obstacle(obstacle why) const;
    /// Sends a call at once if there are a slot and room and nobody waits, else queues it. Somebody may complete it meanwhile, also
    /// with what goes wrong here.
    void begin(outgoing_call& call) noexcept;
    /// Returns the number of slots beyond the credit that only control functions use, so that long calls cannot block them.
    std::uint32_t control_slots(std::uint32_t credit) const noexcept {
        constexpr std::uint32_t count = 64;
        return m_same_table && credit <= detail::served_table::slots_max - count ? count : 0;
    }
    // With the mutex held:
    bool has_slot() const noexcept { return !m_free.empty() || m_slots.size() < m_credit; }
    /// Returns true if a control call can be sent although all ordinary slots are in use.
    bool has_control_slot() const noexcept { return !m_free_control.empty() || m_slots.size() < m_credit + control_slots(m_credit); }
    detail::waiting_line& line_of(const outgoing_call& call) noexcept {
        return call.m_function.is_control.load(std::memory_order_relaxed) ? m_control_line : m_line;
    }
    /// Returns a number that changes whenever a call is sent.
    std::uint64_t sending_stamp() const noexcept;
    bool has_waiting() const noexcept { return !m_line.empty() || !m_control_line.empty(); }
    /// There is a slot: makes it if none is free. False: there is no memory for it.
    bool make_slot() noexcept;
    std::uint32_t take_slot(outgoing_call& call) noexcept;  // after make_slot
    /// The link is congested: sees to it that `pump` is called when it no longer is. False: it no longer is.
    bool watch_for_room() noexcept;
    /// False: it could not be sent, its slot is free, and it is complete.
    bool send_in_slot(outgoing_call& call, std::uint32_t index, std::uint32_t generation);
    /// Takes a call out; true for exactly one caller, who then completes it. Tells the other side if it was sent.
    bool claim(outgoing_call& call);
    /// With the mutex held: nobody waits for the call any more, and its slot stays taken until the other side has answered.
    void abandon(outgoing_call& call) noexcept;
    /// With the mutex held.
    void end_unconfirmed(std::uint32_t index) noexcept;
    void confirm_arrival(const wire::frame_header& call, wire::push_kind kind);
    void on_arrival_confirmed(const wire::frame_header& h);
    void send_cancel(std::uint32_t index, std::uint32_t generation) noexcept;
    void send_credit(const detail::item_queue::grant& g, std::uint8_t flags) noexcept;
    /// With the mutex held: the slot of this frame is one of ours, and not answered yet.
    bool is_out(const wire::frame_header& h) const noexcept {
        return h.slot < m_slots.size() && m_slots[h.slot].taken && m_slots[h.slot].generation == h.generation;
    }
    /// For the reading thread: `look(served_call&)` at a call that is being served; false: it is over.
    template <class Look>
    bool look_at(const wire::frame_header& h, Look look);
    /// Counts, and throws what closes the link.
    [[noreturn]] void reject(call_rejection why, const std::string& text);
    [[noreturn]] void reject_overflow(detail::stream_credit credit);
    /// False: it could not be sent, and is complete.
    bool send(outgoing_call& call, std::uint32_t index, std::uint32_t generation);
    void sent(outgoing_call& call, std::uint32_t index, std::uint32_t generation);
    /// The end of a call that was told, once it is sent. False: it has ended otherwise.
    bool end_told(outgoing_call& call, std::uint32_t index);
    void not_sent(outgoing_call& call, std::uint32_t index, std::uint32_t generation, std::exception_ptr why) noexcept;
    // Large values (impl/channel_parts.ipp), for the reading thread.
    std::uint64_t take_parted_bytes(const wire::frame_header& h, bytes_view& body);
    incoming& expect_parts(const wire::frame_header& h, std::uint8_t direction, std::uint64_t bytes);
    std::vector<incoming>::iterator find_incoming(const wire::frame_header& h);
    bool is_wanted(const incoming& i) const;
    void end_parts(std::vector<incoming>::iterator at);
    void fail_parts(incoming& i, std::exception_ptr why) noexcept;
    void fail_answer(std::uint32_t index, std::exception_ptr why) noexcept;
    void on_parted_answer(const wire::frame_header& h, bytes_view body);
    /// No more of a call's large values is sent; before its slot can be used again.
    void take_back(outgoing_call& call) noexcept;
    /// With the mutex held. The result is to be destroyed without it.
    [[nodiscard]] std::unique_ptr<detail::abandoned_call> release(std::uint32_t index) noexcept;
    [[noreturn]] void rethrow_failure(const function_entry& function, bytes_view body) const;
    /// The text is cut where it would be more than `bytes_most`, which are 4 KiB at least.
    static void append_failure(byte_buffer& out, failure_kind kind, errc code, std::string_view type, std::string_view text,
                               std::size_t bytes_most);
    /// Bytes of the frame; 0: it was not sent.
    std::size_t send_failure(std::uint32_t index, std::uint32_t generation, failure_kind kind, errc code, std::string_view type,
                             std::string_view text) noexcept;
    /// The same for an answer as it is, and for the one that gives the slot of a told call back to who told it.
    std::size_t send_answer(const wire::frame_header& h, bytes_view body) noexcept;
    std::size_t acknowledge(std::uint32_t index, std::uint32_t generation) noexcept;
    /// For the reading thread: a served call that is urgent begins once all is handled that came with it, for what is posted last
    /// runs first.
    void begin_urgent(std::coroutine_handle<> call);
    /// For the reading thread, which resumes the call at that time.
    void resume_after_read(std::coroutine_handle<> call);
    /// Does not run a call.
    void refuse(const wire::frame_header& h, errc code, std::string_view text) noexcept;
    /// Of a call that was told: nobody is told what went wrong, so it is written down here.
    void told_failed(std::string_view function, std::string_view type, std::string_view text) noexcept;

    const task_context m_context;
    const peer_id m_self;
    const std::shared_ptr<detail::call_records> m_records;
    environment& m_env;
    net::link& m_link;
    const std::shared_ptr<std::atomic<int>> m_load;
    const bool m_same_table;
    const std::uint32_t m_credit;                   // calls of ours that may be in flight
    const std::uint32_t m_credit_given;             // calls of theirs
    detail::served_table m_serving;                 // of as many
    std::atomic<std::uint64_t> m_held{0};           // bytes of their arguments, small ones aside
    detail::timing_choice m_serving_timing;         // for the reading thread
    std::vector<incoming> m_incoming;               // for the reading thread; one at most for each slot and direction
    std::vector<std::coroutine_handle<>> m_urgent;  // for the reading thread; at most what one read brought
    std::vector<std::coroutine_handle<>> m_pushed;  // the same
    start_urgent m_start_urgent{*this};

    mutable detail::spin_lock m_mutex;  // nobody holds it for long, but at the end of the link
    std::atomic<bool> m_closed{false};  // written with the mutex held
    std::string m_text;
    std::vector<slot> m_slots;  // grows up to the credit
    std::vector<std::uint32_t> m_free;
    std::vector<std::uint32_t> m_free_control;
    detail::waiting_line m_line;
    detail::waiting_line m_control_line;
    detail::timing_choice m_timing;  // of our calls
    std::size_t m_unconfirmed = 0;   // slots
    bool m_is_silent = false;        // a call was withdrawn, and nothing has been confirmed since
    bool m_draining = false;
    drain m_drain{*this};
    detail::kept_link m_drain_self;  // while the link has that to tell
    detail::link_room m_room{m_link, m_records};
};

}  // namespace covey
