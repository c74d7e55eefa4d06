#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/receive.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/task/claim.hpp>
#include <covey/task/shield.hpp>

#include <algorithm>
#include <memory>
#include <optional>
#include <type_traits>
#include <utility>

namespace covey::detail {

namespace group_ops {

/// A receive's entry in the matcher, which is cancelled unless its message is taken. Movable.
class posted_receive {
public:
    posted_receive(group_state& group, const group_request& request)
        : m_group(group.shared_from_this()), m_position(group.links().messages().post(request.of, request.partner, request.tag)) {}
    posted_receive(posted_receive&&) noexcept = default;
    posted_receive& operator=(posted_receive&&) = delete;
    ~posted_receive() { cancel(); }

    message_matcher::position position() const noexcept { return m_position; }
    message_matcher::match take() { return std::exchange(m_group, nullptr)->links().messages().take(m_position); }
    void cancel() noexcept {
        if (m_group != nullptr) std::exchange(m_group, nullptr)->links().messages().cancel(m_position);
    }

private:
    std::shared_ptr<group_state> m_group;  // null: it has ended
    message_matcher::position m_position;
};

inline task<void> copy_staged(std::uint32_t rank, message_matcher::staged_message staged, group_request request) {
    if (staged.of != request.of) {
        throw error(errc::bad_argument, concat({"rank ", request.partner, " sent ", describe(staged.of), ", but rank ", rank, " expects ",
                                                describe(request.of), "; receive as many elements as were sent, and of the same type"}));
    }
    std::copy_n(staged.payload.data(), request.data.size(), request.data.data());
    co_return;
}

inline task<void> consume_message(group_state& group, message_matcher::match found, group_request request) {
    const operation of = request.of;
    if (found.staged) return group.run(of, copy_staged(group.rank(), std::move(*found.staged), std::move(request)));
    return group.run(of, perform(group, {found.key.number, {}}, std::move(request)));
}

/// `Result` is void, or std::size_t for the sender's rank.
template <class Result>
task<Result> run_receive(unstarted_operation unstarted, posted_receive posted, group_request request) {
    const std::shared_ptr<group_state> group = unstarted.start();
    const pending_buffers::loan loan = std::move(request.loan);  // it ends with the operation, and not with its frame
    const task_context& context = co_await get_context();
    try {
        co_await wait_for_message(*group, posted.position());
        co_await claim_result();  // the message is available, and nothing has been consumed
    } catch (const error& e) {
        call_service& service = calls_of(context);
        group->break_up(service, e.what(), e.peer() ? e.peer() : service.self());
        throw;
    } catch (const stopped&) {
        posted.cancel();
        group->links().stage_if_waiting();  // the message may have passed to a receive that is not awaited yet
        throw;
    }
    message_matcher::match found = posted.take();
    const std::uint32_t sender = request.partner = found.key.partner;
    // A transfer cannot be undone, so it runs to its end. A sender that dies or gives up breaks the group, which ends it too.
    task<void> consuming = consume_message(*group, std::move(found), std::move(request));
    co_await shield(std::move(consuming));
    if constexpr (!std::is_void_v<Result>) co_return sender;
}

template <class Result>
task<Result> post_receive(group_state& group, group_request request) {
    request.loan = group.borrow(request.data, false);
    unstarted_operation unstarted(group.shared_from_this(), request.of);
    posted_receive posted(group, request);
    group.links().stage_if_waiting();
    return run_receive<Result>(std::move(unstarted), std::move(posted), std::move(request));
}

}  // namespace group_ops

COVEY_INLINE task<void> receive_message(group_state& group, group_request request) {
    return group_ops::post_receive<void>(group, std::move(request));
}

COVEY_INLINE task<std::size_t> receive_any_message(group_state& group, group_request request) {
    request.partner = group_ops::message_matcher::any_rank;
    return group_ops::post_receive<std::size_t>(group, std::move(request));
}

}  // namespace covey::detail
