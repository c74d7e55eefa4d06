#pragma once

#include <covey/call/service.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/inbox.hpp>
#include <covey/group/detail/messages.hpp>
#include <covey/group/detail/outbox.hpp>
#include <covey/group/detail/pending_buffers.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/group/impl/spin_wait.hpp>
#include <covey/task/detail/race.hpp>
#include <covey/task/frame_pool.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>

#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

namespace covey::detail {

namespace group_ops {

/// What a send and a receive have in common. Each exists from its call until its end, and breaks the group if it was never awaited.
class message_operation : public recycled_frame {
public:
    message_operation(const message_operation&) = delete;
    message_operation& operator=(const message_operation&) = delete;

    group_state& group() const noexcept { return *m_group; }
    transport& links() const noexcept { return m_group->links(); }
    void note_awaited() noexcept { m_is_awaited = true; }

protected:
    message_operation(std::shared_ptr<group_state> group, const message_buffer& borrowed, bool is_sender)
        : m_group(std::move(group)), m_loan(links().borrowed(), borrowed, is_sender) {}
    ~message_operation() = default;

    void note_posted() noexcept { m_is_posted = true; }
    /// Returns false if it was never posted.
    bool check_awaited(const operation& of) noexcept {
        if (m_is_posted && !m_is_awaited) m_group->report_drop(of);
        return m_is_posted;
    }

private:
    const std::shared_ptr<group_state> m_group;
    const pending_buffers::loan m_loan;
    bool m_is_posted = false, m_is_awaited = false;
};

class send_operation final : public message_operation {
public:
    send_operation(const std::shared_ptr<group_state>& group, const message_request& request)
        : message_operation(group, request.is_copied ? message_buffer{} : request.buffer, true),
          m_copy(pack(request)),
          m_send(request.of, {m_copy.data() != nullptr ? m_copy.data() : request.buffer.first, request.buffer.bytes()}, request.partner,
                 request.tag) {}
    ~send_operation() {
        if (check_awaited(of()) && !m_send.has_ended()) links().outgoing().abandon(m_send);
    }

    void post() {
        note_posted();
        links().outgoing().post(m_send);
    }

    const operation& of() const noexcept { return m_send.of(); }
    operation_key key() const noexcept { return m_send.key(); }
    bool can_go_on() const noexcept { return m_send.has_ended(); }
    bool uses_rings() const noexcept { return links().member_of(key().partner) != transport::no_member; }
    bool poll() const { return links().outgoing().poll(); }
    void prepare_sleep() const { links().outgoing().insist(key().partner); }
    void check_partner(std::uint32_t troubles) const {
        // A link reports by itself whether the receiver has got what is in flight.
        if (!m_send.is_issued() && group().had_left(key().partner, troubles)) group().throw_left(key().partner);
    }

private:
    buffer_pool::buffer pack(const message_request& request) const {
        if (!request.is_copied && !request.buffer.has_gaps()) return {};
        buffer_pool::buffer copy = links().buffers().take(request.buffer.bytes());
        request.buffer.read(copy.data());
        return copy;
    }

    const buffer_pool::buffer m_copy;
    outbox::send m_send;
};

class receive_operation final : public message_operation {
    using stage = inbox::stage;

public:
    receive_operation(const std::shared_ptr<group_state>& group, const message_request& request)
        : message_operation(group, request.buffer, false), m_receive(request.of, request.buffer, request.partner, request.tag) {}
    ~receive_operation() {
        if (check_awaited(of()) && m_receive.now() < stage::arrived) links().incoming().abandon(m_receive);
    }

    void post() {
        links().incoming().post(m_receive);
        note_posted();
    }
    void await(bool is_racing) {
        links().incoming().await(m_receive, is_racing);
        links().announce_grants();
    }
    bool is_ready() const noexcept { return m_receive.now() == stage::ready; }
    void take() {
        links().incoming().take(m_receive);
        links().announce_grants();
    }
    bool cancel() {
        const bool is_cancelled = links().incoming().cancel(m_receive);
        links().announce_grants();
        return is_cancelled;
    }
    /// Returns the sender.
    std::uint32_t finish() {
        if (m_receive.now() == stage::refused) {
            throw error(errc::bad_argument,
                        concat({"rank ", m_receive.sender(), " sent ", describe(m_receive.sent()), ", but rank ", group().rank(),
                                " expects ", describe(of()), "; receive as many elements as were sent, and of the same type"}));
        }
        m_receive.finish();
        return m_receive.sender();
    }

    const operation& of() const noexcept { return m_receive.of(); }
    operation_key key() const noexcept { return m_receive.key(); }
    bool can_go_on() const noexcept {
        const stage now = m_receive.now();
        return now != stage::waiting && now != stage::arriving;
    }
    bool uses_rings() const noexcept {
        const std::uint32_t from = sender();
        return from == inbox::any_rank ? links().hosts().is_one_segment : links().member_of(from) != transport::no_member;
    }
    bool poll() const {
        bool has_moved = links().outgoing().poll();
        if (const std::uint32_t from = sender(); from != inbox::any_rank) return links().read_ring(from) || has_moved;
        // The inbox learns of every waiting sender, or a fast one with a low rank could starve the others.
        for (const std::uint32_t rank : links().hosts().neighbours(group().rank())) has_moved = links().read_ring(rank) || has_moved;
        return has_moved;
    }
    void prepare_sleep() const noexcept {}
    /// Throws if the sender had left when `troubles` was read, or for a receive from any rank, if all others had.
    void check_partner(std::uint32_t troubles) const {
        if (links().incoming().has_tentative_match(m_receive)) return;
        std::uint32_t from = sender();
        if (from == inbox::any_rank) {
            for (std::uint32_t rank = 0; rank < group().ranks(); ++rank) {
                if (rank == group().rank()) continue;
                if (!group().had_left(rank, troubles)) return;
                from = rank;
            }
        }
        if (from != inbox::any_rank && group().had_left(from, troubles) && !can_go_on()) group().throw_left(from);
    }

private:
    std::uint32_t sender() const noexcept { return m_receive.now() == stage::arriving ? m_receive.sender() : key().partner; }

    inbox::receive m_receive;
};

/// Polls for about two microseconds, in which a partner that keeps in step answers. Returns true if the receive can go on.
inline bool poll_briefly(const receive_operation& op) {
    // Beyond a few parcels, a message may be for a receive that should be awaited first, so that it is copied only once.
    constexpr unsigned max_polls = 96, polls_per_parcel = 24;
    if (op.can_go_on() || !op.uses_rings()) return op.can_go_on();
    for (unsigned polls = 0; polls < max_polls && !op.can_go_on(); ++polls) {
        if (op.poll()) {
            polls += polls_per_parcel;
        } else if (polls == 8 && op.links().rings()->shares_cpu()) {
            break;
        } else {
            pause();
        }
    }
    return op.can_go_on();
}

/// Ends once the operation can go on. What has arrived is delivered even if the group has broken since, so that it does not matter how
/// its sender ends. Throws errc::group_broken and `stopped`.
template <class Operation>
task<void> wait_for_message(const Operation* op) {
    const task_context& context = co_await get_context();
    group_state& group = op->group();
    transport& links = op->links();
    std::optional<mailbox::reader> reader;
    spin_wait spin(links);
    bool is_stopped = false;
    try {
        for (bool is_first = true; !op->can_go_on(); is_first = false) {
            if (context.stop.stop_requested()) throw stopped{};
            spin_wait::next then = spin_wait::next::poll;
            if (is_first && op->uses_rings() && spin_wait::worker_has_work()) {
                then = spin_wait::next::reschedule;
            } else if (op->poll()) {
                spin.reset();
                if (spin.has_held_worker()) then = spin_wait::next::reschedule;
            } else {
                then = op->uses_rings() ? spin.step(reader.has_value()) : spin_wait::next::sleep;
            }
            if (then == spin_wait::next::poll) continue;
            if (then == spin_wait::next::reschedule) {
                if (!reader) reader.emplace(links.box(), op->key());
                co_await schedule();
                continue;
            }
            if (!reader) reader.emplace(links.box(), op->key());
            if (reader->has_mail()) reader->take();  // reports on lent fragments, which only wake it
            reader->begin_sleep(false, {op->of(), op->key(), context.scheduler->now()});
            // Everything that a rank sent before it left is here by the time that its departure is known.
            const std::uint32_t troubles = group.troubles();
            links.prepare_sleep();
            op->prepare_sleep();
            if (!op->can_go_on() && troubles != 0) {
                group.check_intact();
                op->check_partner(troubles);
            }
            if (!op->can_go_on()) {
                co_await reader->wait();
                spin.note_suspension();
            }
            reader->end_sleep();
        }
    } catch (const stopped&) {
        is_stopped = true;
    }
    if (reader) {
        reader.reset();
        // The doorbell may have woken this operation on behalf of those that still sleep.
        if (links.box().sleepers() != 0) links.prepare_sleep();
    }
    if (is_stopped) throw stopped{};
}

inline task<void> run_send(std::unique_ptr<send_operation> posted) {
    const std::unique_ptr<send_operation> op = std::move(posted);  // it ends with the operation, and not with its frame
    op->note_awaited();
    if (!op->can_go_on()) co_await op->group().run(op->of(), wait_for_message(op.get()));
    if (spin_wait(op->links()).has_held_worker()) co_await shield(schedule());
}

/// `Result` is void, or std::size_t for the sender's rank.
template <class Result>
task<Result> run_receive(std::unique_ptr<receive_operation> posted) {
    const std::unique_ptr<receive_operation> op = std::move(posted);
    op->note_awaited();
    const task_context& context = co_await get_context();
    [[maybe_unused]] std::uint32_t sender = 0;
    try {
        try {
            if (spin_wait(op->links()).has_held_worker()) co_await schedule();
            if (context.stop.stop_requested()) throw stopped{};
            contender* const in_race = begin_take(context.stop);
            op->await(in_race != nullptr);
            if (!poll_briefly(*op)) co_await wait_for_message(op.get());
            if (op->is_ready()) {
                co_await acquire_claim(in_race);
                op->take();
            }
        } catch (const stopped&) {
            if (op->cancel()) throw;
        }
        // A taken message cannot be returned. A sender that dies or gives up breaks the group, which ends this wait too.
        if (!op->can_go_on()) co_await shield(wait_for_message(op.get()));
        sender = op->finish();
    } catch (const std::exception& e) {
        const auto* const own = dynamic_cast<const error*>(&e);
        call_service& service = calls_of(context);
        op->group().break_up(service, e.what(), own != nullptr && own->peer() ? own->peer() : service.self());
        throw;
    }
    if constexpr (!std::is_void_v<Result>) co_return sender;
}

inline task<void> run_exchange(std::unique_ptr<send_operation> out, std::unique_ptr<receive_operation> in) {
    std::unique_ptr<send_operation> sending = std::move(out);
    sending->note_awaited();
    try {
        co_await run_receive<void>(std::move(in));
    } catch (const stopped&) {
        group_state& group = sending->group();
        group.break_up_here(concat({group.describe(group.rank()), " was asked to stop during an exchange"}));
        throw;
    }
    if (!sending->can_go_on()) co_await run_send(std::move(sending));
}

template <class Operation>
std::unique_ptr<Operation> post_message(const std::shared_ptr<group_state>& group, const message_request& request) {
    auto op = std::make_unique<Operation>(group, request);
    op->post();
    return op;
}

}  // namespace group_ops

COVEY_INLINE task<void> send_message(const std::shared_ptr<group_state>& group, const message_request& request) {
    return group_ops::run_send(group_ops::post_message<group_ops::send_operation>(group, request));
}

COVEY_INLINE task<void> receive_message(const std::shared_ptr<group_state>& group, const message_request& request) {
    return group_ops::run_receive<void>(group_ops::post_message<group_ops::receive_operation>(group, request));
}

COVEY_INLINE task<std::size_t> receive_any_message(const std::shared_ptr<group_state>& group, message_request request) {
    request.partner = group_ops::inbox::any_rank;
    return group_ops::run_receive<std::size_t>(group_ops::post_message<group_ops::receive_operation>(group, request));
}

COVEY_INLINE task<void> exchange_messages(const std::shared_ptr<group_state>& group, const message_request& out,
                                          const message_request& in) {
    // Both buffers are checked before anything is sent.
    auto sending = std::make_unique<group_ops::send_operation>(group, out);
    auto receiving = std::make_unique<group_ops::receive_operation>(group, in);
    sending->post();
    receiving->post();
    return group_ops::run_exchange(std::move(sending), std::move(receiving));
}

}  // namespace covey::detail
