// cpu_group: peers that compute together, each with its part, as MPI's ranks do; and that go on when one of them dies.
#pragma once

#include <covey/core/detail/process_limits.hpp>
#include <covey/core/hash.hpp>
#include <covey/group/detail/buffers.hpp>
#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/messages.hpp>
#include <covey/group/detail/values.hpp>
#include <covey/group/reduction.hpp>
#include <covey/group/strided.hpp>

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

namespace detail {
template <class R>
concept plain_elements = span_range<R> && !dense_matrix<R> && std::is_trivially_copyable_v<element_of<R>>;

/// A type that `broadcast` serializes, because it cannot be copied element by element.
template <class T>
concept serialized_by_broadcast = (!plain_elements<T>) && (!std::is_const_v<T>) && wire::serializable<T>;

/// An argument of type T, as a forwarding reference has it. Another type would have to be converted or sliced.
template <class Arg, class T>
concept value_of_type = std::same_as<std::remove_cvref_t<Arg>, T> && wire::serializable<T>;
}  // namespace detail

/// `cpu_group g = co_await cpu_group::join("train", 4);  co_await g.all_reduce(gradient, sum);`
///
/// All ranks call the same collective operations in the same order, and await each; any number of them may be under way. Buffers are borrowed: they
/// stay in the host's memory, unchanged by others, until the operation has ended, unless an input is a temporary container; where it failed they are undefined. Everything throws
/// errc::group_broken once a rank has died, has given up an operation, or has left while it is needed: `again` forms the group anew.
/// A buffer is a contiguous range, or an mdspan or dense Eigen matrix, array, map or block without gaps, whose shape the ranks then compare.
/// That of a message may have gaps: a `strided`, or a block or row of a matrix.
/// errc::bad_argument: the ranks are not at the same operation. `stopped` ends the operation and breaks the group, except for a receive.
/// Destroying an operation without awaiting it breaks the group. A user's reduction must be associative, and gets its operands in rank order.
/// Thread-safe but for `again`; movable. Its end tells the others that this rank has left.
class cpu_group {
    template <class R>
    using element = typename decltype(detail::elements_of(std::declval<std::remove_reference_t<R>&>()))::element_type;

public:
    /// The number of elements for each rank, in the order of ranks. Operations copy it when they are called.
    using counts = std::span<const std::size_t>;
    /// Tags of messages range from 0 to this.
    static constexpr std::size_t max_tag = 65535;

    /// Waits until so many peers of this program have joined the group of this name, each once. Throws errc::timed_out after `limit`,
    /// errc::bad_argument if others want another number of ranks.
    static task<cpu_group> join(std::string name, std::size_t ranks, time_span limit = std::chrono::seconds(30)) {
        if (ranks == 0) throw error(errc::bad_argument, "a group needs at least 1 rank");
        if (ranks > detail::process_limits::group_size_max.get())
            throw error(errc::bad_argument, "the group has too many ranks" + detail::process_limits::group_size_max.hint());
        co_return cpu_group(co_await detail::form_group(std::move(name), static_cast<std::uint32_t>(ranks), nullptr, limit));
    }
    /// The next epoch: of all ranks that still live and have not left, each of which must await this, and of peers that are joining by then.
    /// `g = co_await g.again();` Ranks are renumbered. In a job with one main peer, only its side of a partition forms the epoch, and a
    /// rank that was left out gets errc::group_broken.
    task<cpu_group> again(time_span limit = std::chrono::seconds(30)) const {
        co_return cpu_group(co_await detail::form_group(m_state->name(), 0, m_state, limit));
    }

    cpu_group() noexcept = default;
    cpu_group(cpu_group&&) noexcept = default;
    cpu_group& operator=(cpu_group&& other) noexcept {
        std::swap(m_state, other.m_state);
        return *this;
    }
    ~cpu_group() {
        if (m_state != nullptr) m_state->leave();
    }

    /// The number of this peer in the group, from 0 on.
    std::size_t rank() const noexcept { return m_state->rank(); }
    /// How many ranks there are.
    std::size_t size() const noexcept { return m_state->ranks(); }
    /// 1 for the first; each `again` counts one more.
    std::uint64_t epoch() const noexcept { return m_state->who().epoch; }
    /// By rank.
    std::span<const peer_id> members() const noexcept { return m_state->who().members; }
    /// For the library.
    const std::shared_ptr<detail::group_state>& state() const noexcept { return m_state; }

    /// Every rank has, in each place, the sum (or what `how` makes) of what all had there: to the bit the same on all.
    template <detail::contiguous R, class Reduction>
    task<void> all_reduce(R&& all, Reduction&& how) const {
        return start_reduction(detail::collective::all_reduce, all, std::forward<Reduction>(how));
    }
    /// The part of `all` that belongs to this rank: all parts have the same size, or differ by one element.
    template <detail::contiguous R>
    std::span<element<R>> part(R&& all) const noexcept(!detail::shaped<R>) {
        if constexpr (detail::shaped<R>) check_no_gaps(all);
        const std::span<element<R>> s = detail::elements_of(all);
        const detail::share mine = detail::share_of(s.size(), rank(), size());
        return s.subspan(mine.first, mine.count);
    }
    /// As all_reduce, but only `part(all)` has the result; the other elements are undefined then.
    template <detail::contiguous R, class Reduction>
    task<void> reduce_scatter(R&& all, Reduction&& how) const {
        return start_reduction(detail::collective::reduce_scatter, all, std::forward<Reduction>(how));
    }
    /// The same with parts of the given sizes, which follow each other in `all`. All ranks give the same counts.
    template <detail::contiguous R, class Reduction>
    task<void> reduce_scatter(R&& all, counts sizes, Reduction&& how) const {
        return start_reduction(detail::collective::reduce_scatter, all, std::forward<Reduction>(how), 0, &sizes);
    }
    /// As all_reduce, but only `root` gets the result. The other ranks' elements stay unchanged.
    template <detail::contiguous R, class Reduction>
    task<void> reduce(R&& all, Reduction&& how, std::size_t root = 0) const {
        return start_reduction(detail::collective::reduce, all, std::forward<Reduction>(how), narrow(root));
    }
    /// Rank r gets the element-wise reduction of ranks 0 to r.
    template <detail::contiguous R, class Reduction>
    task<void> scan(R&& all, Reduction&& how) const {
        return start_reduction(detail::collective::scan, all, std::forward<Reduction>(how));
    }
    /// Each rank gives its `part(all)`, and has all parts.
    template <detail::contiguous R>
    task<void> all_gather(R&& all) const {
        if (!detail::shape_of(all).has_gaps) detail::check_sent_elements(part(all));
        return start(in_place(detail::collective::all_gather, all));
    }
    /// Every rank gets the concatenation of each rank's `mine` in `all`. All ranks give the same counts. `mine` may be a part of `all`.
    template <detail::contiguous Mine, detail::contiguous_like<Mine> All>
    task<void> all_gather(Mine&& mine, All&& all, counts sizes) const {
        detail::group_request request = between<Mine>(detail::collective::all_gather, mine, all, span_of(all).size());
        set_common_counts(request, sizes);
        return start(std::move(request));
    }
    /// All ranks have what `root` had.
    template <detail::contiguous R>
        requires(!std::is_lvalue_reference_v<R> || !detail::serialized_by_broadcast<std::remove_reference_t<R>>)
    task<void> broadcast(R&& all, std::size_t root = 0) const {
        check_sent(all, rank() == root);
        return start(in_place(detail::collective::broadcast, all, narrow(root)));
    }
    /// The same as `broadcast_value`, for a type that is not a range of trivially copyable elements.
    template <detail::serialized_by_broadcast T>
    task<void> broadcast(T& value, std::size_t root = 0) const {
        return broadcast_value(value, root);
    }
    /// Assigns the root's value to `value` on the other ranks. A string or vector gets the root's size. This and the other operations on
    /// values serialize their input at the call, and assign their result at the end.
    template <wire::serializable T>
        requires(!std::is_const_v<T>)
    task<void> broadcast_value(T& value, std::size_t root = 0) const {
        return start_values<T>(detail::collective::broadcast, value, value, root);
    }
    /// Replaces `all` on every rank with the values of all ranks, in their order.
    template <class T, detail::value_of_type<T> Mine>
    task<void> all_gather(Mine&& mine, std::vector<T>& all) const {
        return start_values<T>(detail::collective::all_gather, checked<T>(std::forward<Mine>(mine)), all, 0);
    }
    /// Replaces the root's `all` with the values of all ranks, in their order. Other ranks ignore `all`.
    template <class T, detail::value_of_type<T> Mine>
    task<void> gather(Mine&& mine, std::vector<T>& all, std::size_t root = 0) const {
        return start_values<T>(detail::collective::gather, checked<T>(std::forward<Mine>(mine)), all, root);
    }
    /// Assigns the root's `all[r]` to `mine` on rank r. The root gives `size()` values; other ranks ignore `all`.
    template <wire::serializable T>
    task<void> scatter(const std::vector<T>& all, T& mine, std::size_t root = 0) const {
        return start_values<T>(detail::collective::scatter, all, mine, root);
    }
    /// `root` gets the concatenation of each rank's `mine` in `all`, which must be `size()` times as long. Other ranks ignore `all`.
    template <detail::contiguous Mine, detail::contiguous_like<Mine> All>
    task<void> gather(Mine&& mine, All&& all, std::size_t root = 0) const {
        return start(between<Mine>(detail::collective::gather, mine, all, detail::elements_of(mine).size(), narrow(root)));
    }
    /// The same for parts of different sizes. Only the root needs the counts.
    template <detail::contiguous Mine, detail::contiguous_like<Mine> All>
    task<void> gather(Mine&& mine, All&& all, counts sizes, std::size_t root = 0) const {
        return start(with_counts(between<Mine>(detail::collective::gather, mine, all, 0, narrow(root)), {}, sizes));
    }
    /// Each rank gets its part of the root's `all` in `mine`. `all` must be `size()` times as long; other ranks ignore it.
    template <detail::contiguous All, detail::contiguous_like<All> Mine>
    task<void> scatter(All&& all, Mine&& mine, std::size_t root = 0) const {
        return start(between<All>(detail::collective::scatter, all, mine, span_of(mine).size(), narrow(root)));
    }
    /// The same for parts of different sizes. Only the root needs the counts.
    template <detail::contiguous All, detail::contiguous_like<All> Mine>
    task<void> scatter(All&& all, counts sizes, Mine&& mine, std::size_t root = 0) const {
        return start(with_counts(between<All>(detail::collective::scatter, all, mine, 0, narrow(root)), sizes, {}));
    }
    /// Part j of rank i's `out` becomes part i of rank j's `in`. Both have the same length, a multiple of `size()`, and must not overlap.
    template <detail::contiguous Out, detail::contiguous_like<Out> In>
    task<void> all_to_all(Out&& out, In&& in) const {
        return start(between<Out>(detail::collective::all_to_all, out, in, detail::elements_of(out).size()));
    }
    /// The same for parts of different sizes. Rank i's `out_sizes[j]` must equal rank j's `in_sizes[i]`.
    template <detail::contiguous Out, detail::contiguous_like<Out> In>
    task<void> all_to_all(Out&& out, counts out_sizes, In&& in, counts in_sizes) const {
        return start(with_counts(between<Out>(detail::collective::all_to_all, out, in, 0), out_sizes, in_sizes));
    }
    /// Sends a message, which begins at the call. It ends once the buffer is free again, and needs no matching receive for that: rank `to`
    /// buffers messages of any size within its memory budget, and gets them even if this rank leaves. Messages between two ranks that
    /// have the same tag are received in the order of their calls. Throws errc::bad_argument if the buffer overlaps that of an unfinished
    /// receive, as `receive` does for a send.
    template <detail::message_range R>
    task<void> send(R&& all, std::size_t to, std::size_t tag = 0) const {
        return detail::send_message(m_state, outgoing<R>(all, to, tag));
    }
    /// Receives the next message with this tag. It must have as many elements as the buffer, or this throws errc::bad_argument.
    /// Receives are matched in the order of their calls. One that is stopped before its message has begun to arrive takes nothing and
    /// leaves the group intact; after that it runs to its end.
    template <detail::message_range R>
    task<void> receive(R&& all, std::size_t from, std::size_t tag = 0) const {
        return detail::receive_message(m_state, message<false>(all, from, tag));
    }
    /// As `receive`, from the rank whose message with this tag arrives first. Returns that rank. Throws errc::group_broken if all other
    /// ranks have left.
    template <detail::message_range R>
    task<std::size_t> receive_any(R&& all, std::size_t tag = 0) const {
        return detail::receive_any_message(m_state, message<false>(all, 0, tag));
    }
    /// A `send` and a `receive` in one call, as MPI_Sendrecv. The partners may use this, or those two.
    template <detail::message_range Out, detail::message_range In>
    task<void> exchange(Out&& out, std::size_t to, In&& in, std::size_t from, std::size_t tag = 0) const {
        return detail::exchange_messages(m_state, outgoing<Out>(out, to, tag), message<false>(in, from, tag));
    }
    /// The same in place: sends the buffer's elements, and replaces them with those that it receives.
    template <detail::message_range R>
    task<void> exchange(R&& all, std::size_t to, std::size_t from, std::size_t tag = 0) const {
        detail::message_request out = message<true>(all, to, tag);
        out.is_copied = true;
        return detail::exchange_messages(m_state, out, message<false>(all, from, tag));
    }
    /// Ends once all ranks are here.
    task<void> barrier() const { return start({.of = {}}); }
    /// Returns a new group of the ranks that give the same `color`, numbered by `key` and then by their rank here. All ranks call it. From
    /// then on the groups are independent: each has its own order of operations, its own failures and its own `again`.
    task<cpu_group> split(std::int64_t color, std::int64_t key = 0) const {
        return wrap(detail::split_group(m_state, m_state->next_collective(), color, key));
    }

private:
    explicit cpu_group(std::shared_ptr<detail::group_state> s) noexcept : m_state(std::move(s)) {}
    static task<cpu_group> wrap(task<std::shared_ptr<detail::group_state>> forming) { co_return cpu_group(co_await std::move(forming)); }

    template <class R>
    static std::span<element<R>> span_of(R& all) noexcept {
        static_assert(!std::is_const_v<element<R>>, "covey: these elements are written to, so they must not be const");
        return detail::elements_of(all);
    }
    template <class T>
    static constexpr void check_element() noexcept {
        static_assert(std::is_trivially_copyable_v<T> && alignof(T) <= 16, "covey: collectives need trivially copyable elements");
    }
    template <class R>
    static std::span<const std::byte> bytes_of(const R& all) noexcept {
        check_element<detail::element_of<R>>();
        return std::as_bytes(detail::elements_of(all));
    }
    template <class R>
    static void check_no_gaps(const R& all) {
        if (detail::shape_of(all).has_gaps) throw error(errc::bad_argument, detail::matrix_has_gaps);
    }
    template <class R>
    static void check_sent(R& all, bool is_sent = true) {
        const auto elements = detail::elements_of(all);
        detail::check_sent_elements(std::span(elements.data(), is_sent && !detail::shape_of(all).has_gaps ? elements.size() : 0));
    }
    std::uint32_t check_rank(std::size_t rank) const {
        if (rank < size()) return static_cast<std::uint32_t>(rank);
        throw error(errc::bad_argument, "rank " + std::to_string(rank) + " of a group of " + std::to_string(size()));
    }
    /// The operation itself refuses a root that does not exist. Otherwise this rank's next call would match the others' current one.
    static std::uint32_t narrow(std::size_t root) noexcept { return root < UINT32_MAX ? static_cast<std::uint32_t>(root) : UINT32_MAX; }
    static std::uint16_t check_tag(std::size_t tag) {
        if (tag <= max_tag) return static_cast<std::uint16_t>(tag);
        throw error(errc::bad_argument, "the tag of a message is " + std::to_string(tag) + "; use 0 to " + std::to_string(max_tag));
    }

    template <bool IsSent, class R>
    detail::message_request message(R& all, std::size_t partner, std::size_t tag) const {
        detail::message_request request = detail::describe_message<IsSent>(all);
        request.partner = check_rank(partner);
        request.tag = check_tag(tag);
        return request;
    }
    /// `Given`: the type of `all` as a forwarding reference has it.
    template <class Given, class R>
    detail::message_request outgoing(R& all, std::size_t to, std::size_t tag) const {
        detail::message_request request = message<true>(all, to, tag);
        if constexpr (!detail::strided_range<R>) request.is_copied = detail::owning_temporary<Given>;
        return request;
    }

    template <class Reduction = void, class R>
    static detail::group_request in_place(detail::collective what, R& buffer, std::uint32_t root = 0) noexcept {
        using T = detail::element_of<R>;
        check_element<T>();
        const auto all = span_of(buffer);
        const detail::buffer_shape shape = detail::shape_of(buffer);
        detail::group_request request{.of = detail::operation_on<T, Reduction>(what, all.size(), root),
                                      .data = std::as_writable_bytes(all)};
        request.of.counts_hash = shape.key;
        if (shape.has_gaps) request.refusal = detail::matrix_has_gaps;
        return request;
    }
    /// `count`: the length on which all ranks must agree. `Given`: the type of `from` as a forwarding reference has it.
    template <class Given, class From, class To>
    detail::group_request between(detail::collective what, const From& from, To& to, std::size_t count, std::uint32_t root = 0) const {
        const bool is_scatter = what == detail::collective::scatter;
        const bool sends = !is_scatter || rank() == root;
        const bool receives = what != detail::collective::gather || rank() == root;
        const detail::buffer_shape input = sends ? detail::shape_of(from) : detail::buffer_shape{};
        const detail::buffer_shape output = receives ? detail::shape_of(to) : detail::buffer_shape{};
        detail::group_request request{.of = detail::operation_on<detail::element_of<To>>(what, count, root),
                                      .data = std::as_writable_bytes(span_of(to)),
                                      .source = bytes_of(from)};
        request.of.counts_hash = is_scatter ? output.key : input.key;
        if (input.key != 0 && output.key != 0 && input.key != output.key) request.refusal = detail::matrices_differ;
        if (input.has_gaps || output.has_gaps) request.refusal = detail::matrix_has_gaps;
        check_sent(from, sends);
        if (sends && detail::owning_temporary<Given>) detail::keep_source(request);
        return request;
    }
    static detail::group_request with_counts(detail::group_request request, counts of_source, counts of_data) {
        request.of.has_counts = true;
        request.source_counts.assign(of_source.begin(), of_source.end());
        request.counts.assign(of_data.begin(), of_data.end());
        return request;
    }
    static void set_common_counts(detail::group_request& request, counts sizes) {
        request = with_counts(std::move(request), {}, sizes);
        std::uint64_t hash = request.of.counts_hash;  // of a matrix
        for (const std::size_t each : sizes) hash = hash_combine(hash, each);
        request.of.counts_hash = static_cast<std::uint32_t>(hash) | 1U;
    }

    task<void> start(detail::group_request&& request) const {
        const detail::operation of = request.of;
        return m_state->run(of, detail::perform(*m_state, m_state->next_collective(), std::move(request)));
    }
    template <class T, class Arg>
    static const T& checked(Arg&& value) noexcept {
        const T& named = std::forward<Arg>(value);
        return named;
    }
    template <class T, class Source, class Target>
    task<void> start_values(detail::collective what, const Source& source, Target& target, std::size_t root) const {
        return detail::exchange_values(*m_state, detail::request_for_values<T>(what, source, target, narrow(root)));
    }
    template <class R, class Reduction>
    task<void> start_reduction(detail::collective what, R& all, Reduction how, std::uint32_t root = 0,
                               const counts* sizes = nullptr) const {
        using T = detail::element_of<R>;
        static_assert(std::is_invocable_r_v<T, const Reduction&, const T&, const T&>,
                      "covey: a reduction must be callable as T(const T&, const T&)");
        check_sent(all);
        detail::group_request request = in_place<Reduction>(what, all, root);
        if (sizes != nullptr) set_common_counts(request, *sizes);
        if constexpr (detail::builtin_reduction<T, Reduction>) {
            request.how = detail::builtin_combination(request.of);
            return start(std::move(request));
        } else {
            if (what != detail::collective::scan) request.of.how = detail::in_rank_order(request.of.how);
            const detail::operation of = request.of;
            return m_state->run(of, reduce_with<T>(m_state.get(), m_state->next_collective(), std::move(request), std::move(how)));
        }
    }
    /// Keeps `how`.
    template <class T, class Reduction>
    static task<void> reduce_with(detail::group_state* state, detail::place_in_line place, detail::group_request request, Reduction how) {
        request.how = {&detail::combine_with<T, Reduction>, &how};
        co_await detail::perform(*state, std::move(place), std::move(request));
    }

    std::shared_ptr<detail::group_state> m_state;
};

}  // namespace covey
