// Point-to-point messages: send, receive and exchange.
#pragma once

#include <covey/group/detail/buffers.hpp>
#include <covey/group/detail/message_buffer.hpp>
#include <covey/group/detail/operation.hpp>
#include <covey/group/strided.hpp>
#include <covey/task/task.hpp>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <type_traits>

namespace covey::detail {

class group_state;

template <class R>
concept strided_range = wire::detail::is_a<std::remove_cvref_t<R>, strided>;

/// What a message is sent from or received into.
template <class R>
concept message_range = contiguous<R> || strided_range<R>;

/// One rank's side of a message.
struct message_request {
    operation of;
    message_buffer buffer;
    std::uint32_t partner = 0;
    std::uint16_t tag = 0;
    bool is_copied = false;  ///< of a send: the buffer is read at the call, and not borrowed
};

template <bool IsSent, class T>
message_request describe_message(T* first, std::size_t blocks, std::size_t stride, std::size_t length, std::uint32_t shape = 0) {
    using element = std::remove_const_t<T>;
    static_assert(std::is_trivially_copyable_v<element>, "covey: collectives need trivially copyable elements");
    static_assert(IsSent || !std::is_const_v<T>, "covey: these elements are written to, so they must not be const");
    if constexpr (IsSent) {
        check_sent_elements(std::span<T>(first, blocks != 0 ? length : 0));
        for (std::size_t i = 1; std::is_class_v<element> && i < blocks; ++i) check_sent_elements(std::span<T>(first + i * stride, length));
    }
    operation of = operation_on<element>(collective::message, blocks * length);
    of.counts_hash = shape;
    return {of, {reinterpret_cast<std::byte*>(const_cast<element*>(first)), length * sizeof(T), blocks, stride * sizeof(T)}};
}

/// Returns the length of a matrix's rows (columns, if column-major), the stride within them, their number, and the stride between them.
template <dense_matrix R>
std::array<std::ptrdiff_t, 4> lines_of(const R& all) noexcept {
    return {all.innerSize(), all.innerStride(), all.outerSize(), all.outerStride()};
}
template <md_span R>
    requires(R::rank() == 1 || R::rank() == 2)
std::array<std::ptrdiff_t, 4> lines_of(const R& all) noexcept {
    const auto of = [](auto number) { return static_cast<std::ptrdiff_t>(number); };
    const std::size_t inner = detail::is_row_major(all) ? R::rank() - 1 : 0, outer = R::rank() - 1 - inner;
    return {of(all.extent(inner)), of(all.stride(inner)), inner == outer ? 1 : of(all.extent(outer)), of(all.stride(outer))};
}

/// Throws errc::bad_argument for a matrix that has gaps both within and between its rows or columns.
template <bool IsSent, message_range R>
message_request describe_message(R& all) {
    if constexpr (strided_range<R>) {
        return describe_message<IsSent>(all.first(), all.count(), all.stride(), all.length());
    } else {
        const auto elements = elements_of(all);
        const buffer_shape shape = shape_of(all);
        if constexpr (requires { lines_of(all); }) {
            const auto [inner, inner_stride, outer, outer_stride] = lines_of(all);
            const auto blocks = [&](std::ptrdiff_t count, std::ptrdiff_t stride, std::ptrdiff_t length) {
                return describe_message<IsSent>(elements.data(), static_cast<std::size_t>(count), static_cast<std::size_t>(stride),
                                                static_cast<std::size_t>(length), shape.key);
            };
            if (shape.has_gaps && (inner == 1 || inner_stride == 1) && outer > 1 && outer_stride >= inner)
                return blocks(outer, outer_stride, inner);
            if (shape.has_gaps && outer == 1 && inner_stride > 0) return blocks(inner, inner_stride, 1);
        }
        if (shape.has_gaps) throw error(errc::bad_argument, matrix_has_gaps);
        return describe_message<IsSent>(elements.data(), 1, 0, elements.size(), shape.key);
    }
}

// All of these begin at the call, and throw errc::bad_argument there if a buffer overlaps an unfinished one of the other direction.

/// The task ends once the buffer is no longer read.
task<void> send_message(const std::shared_ptr<group_state>& group, const message_request& request);
/// If the task is stopped before it has taken its message, it takes nothing and the group stays intact. Afterwards it runs to its end.
task<void> receive_message(const std::shared_ptr<group_state>& group, const message_request& request);
/// The same from any rank, which it returns.
task<std::size_t> receive_any_message(const std::shared_ptr<group_state>& group, message_request request);
task<void> exchange_messages(const std::shared_ptr<group_state>& group, const message_request& out, const message_request& in);

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/group/impl/messages.ipp>
#endif
