// Senders of stdexec, or else of std::execution. With this header, every task is one. Optional: covey.hpp does not include it.
#pragma once

#include <covey/task/detail/sender_operations.hpp>
#include <covey/task/parallel.hpp>

#include <concepts>
#include <type_traits>
#include <utility>

namespace covey {

namespace detail {

template <class Tag>
concept bulk_tag = std::same_as<Tag, ex::bulk_chunked_t> || std::same_as<Tag, ex::bulk_unchunked_t>;

template <class Policy>
inline constexpr bool is_parallel_policy =
    std::is_same_v<Policy, std::remove_cvref_t<decltype(ex::par)>> || std::is_same_v<Policy, std::remove_cvref_t<decltype(ex::par_unseq)>>;
template <template <class> class Wrapper, class Policy>
inline constexpr bool is_parallel_policy<Wrapper<Policy>> = is_parallel_policy<Policy>;

/// Runs `bulk` as a parallel_for. The library has turned `bulk` into `bulk_chunked` by then.
struct sender_domain {
    template <class Sender, class Env>
        requires bulk_tag<ex::tag_of_t<Sender>>
    static auto transform_sender(ex::set_value_t, Sender&& sender, const Env&) {
        auto [tag, data, child] = std::forward<Sender>(sender);
        auto& [policy, count, function] = data;
        using index = decltype(count);
        constexpr bool is_parallel = is_parallel_policy<std::remove_cvref_t<decltype(policy)>>;
        constexpr bool is_chunked = std::is_same_v<ex::tag_of_t<Sender>, ex::bulk_chunked_t>;
        return ex::let_value(std::move(child), [size = count, f = std::move(function)](auto&... values) mutable {
            const auto range = [&f, &values...](index first, index last) {
                if constexpr (is_chunked) {
                    f(first, last, values...);
                } else {
                    for (; first != last; ++first) f(first, values...);
                }
            };
            // Each share is a loop of its own: the compiler can vectorize it, and `f` may cost much for each call.
            const index shares = is_parallel ? std::min<index>(size, max_shares<index>) : index{size > 0};
            const auto share = [range, size, shares](index i) {
                const auto begin = [=](index at) { return static_cast<index>(size / shares * at + std::min<index>(at, size % shares)); };
                range(begin(i), begin(static_cast<index>(i + 1)));
            };
            return ex::let_value(covey::parallel_for(index{0}, shares, decltype(share)(share)),
                                 [&values...] { return ex::just(std::move(values)...); });
        });
    }

    template <class Index>
    static constexpr auto max_shares = static_cast<Index>(sizeof(Index) == 1 ? 127 : 4096);
};

}  // namespace detail

/// A pool or a peer as a scheduler of senders: `starts_on(covey::sender_scheduler(self), covey::remote(f, 21))`. Tasks that start on it
/// run there, and make their calls from that peer. `bulk` with a parallel policy runs on all free workers. The pool or peer must
/// outlive the operations.
class sender_scheduler {
public:
    /// Marks it as a scheduler.
    using scheduler_concept = detail::ex::scheduler_tag;

    /// Uses the workers of a pool.
    explicit sender_scheduler(scheduler& workers) noexcept : m_workers(&workers) {}
    /// Uses the workers of a peer. Its `request_stop` also stops the tasks.
    template <std::same_as<peer> Peer>
    explicit sender_scheduler(Peer& self) noexcept : m_workers(self.root_context().scheduler), m_root(&self.root_context()) {}

    /// Whether both use the same workers.
    friend bool operator==(sender_scheduler a, sender_scheduler b) noexcept { return a.m_workers == b.m_workers; }
    /// Returns a sender that completes on a worker.
    detail::schedule_sender<sender_scheduler> schedule() const noexcept { return {*this}; }

    /// The queries of a scheduler. @{
    static constexpr auto query(detail::ex::get_forward_progress_guarantee_t) noexcept {
        return detail::ex::forward_progress_guarantee::parallel;
    }
    sender_scheduler query(detail::ex::get_completion_scheduler_t<detail::ex::set_value_t>) const noexcept { return *this; }
    static constexpr detail::sender_domain query(detail::ex::get_completion_domain_t<detail::ex::set_value_t>) noexcept { return {}; }
    /// @}

    /// For the library. @{
    scheduler& workers() const noexcept { return *m_workers; }
    const task_context* root() const noexcept { return m_root; }
    /// @}

private:
    scheduler* m_workers;
    const task_context* m_root = nullptr;
};

/// `int n = co_await from_sender(just(20) | then(f))`: runs a sender, and resumes on the awaiter's scheduler. Returns its value, void for
/// none and a tuple for several. Throws its error, an error code as std::system_error, and `stopped` for set_stopped. The sender gets the
/// awaiter's stop token and scheduler, and tasks inside it also its peer and deadline.
template <detail::ex::sender_in<detail::awaiter_env<sender_scheduler>> Sender>
auto from_sender(Sender sender) {
    return detail::await_sender<sender_scheduler>(std::move(sender));
}

}  // namespace covey
