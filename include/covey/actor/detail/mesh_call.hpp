// Calls of all members of an actor mesh. The routing is compiled once, and the rest once for each signature.
#pragma once

#include <covey/actor/detail/mesh_plan.hpp>
#include <covey/actor/detail/method.hpp>
#include <covey/call/result.hpp>

#include <cstddef>
#include <span>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>
#include <vector>

namespace covey::detail {

/// The arguments of a call and the members' answers. Different answers may be set concurrently. Arguments must outlive the tasks.
class mesh_call {
public:
    mesh_call(const mesh_call&) = delete;
    mesh_call& operator=(const mesh_call&) = delete;

    /// Calls all members. Sets `order` to the position in the mesh of each answer.
    task<void> run(const std::vector<actor_handle>* members, const call_options* options, std::vector<std::size_t>* order);
    /// Calls the members on this peer, and forwards the call to the others of the route.
    task<void> serve(const mesh_route* route, const std::type_info* actor_type);

protected:
    mesh_call() noexcept = default;
    ~mesh_call() = default;

    /// Throws errc::bad_message unless a peer has sent as many answers as expected.
    static void check_answers(std::size_t received, std::size_t expected, peer_id sender);

private:
    virtual void expect(std::size_t answers) = 0;
    virtual task<void> call_member(const actor_handle* member, const call_options* options, std::size_t answer) = 0;
    virtual task<void> call_peer(const call_options* options, mesh_route* route, std::size_t first, std::size_t count) = 0;
    virtual void fail(std::size_t answer, member_failure&& why) = 0;

    task<void> call_all(std::vector<actor_handle> direct, std::span<const mesh_stop> stops, const mesh_terms* terms);
    task<void> try_member(const actor_handle* member, const mesh_terms* terms, std::size_t answer);
    task<void> forward(std::span<const mesh_stop> stops, const mesh_terms* terms, std::size_t first);
    task<void> try_branch(std::span<const mesh_stop> stops, const mesh_terms* terms, std::size_t first);
};

/// The type in which an argument is sent to several peers: arrays of numbers as views, so that they are not copied for each.
template <class Parameter>
struct mesh_argument : std::type_identity<Parameter> {};
template <class Parameter>
    requires wire::is_numbers<Parameter>
struct mesh_argument<Parameter> : std::type_identity<std::span<const typename Parameter::value_type>> {};
/// Converts an argument, which outlives the calls, to the type that a method or a peer takes.
template <class Parameter, class Arg>
decltype(auto) member_argument(const Arg& arg) {
    if constexpr (wire::element_view<Parameter>) {
        return covey::borrowed(arg);
    } else if constexpr (std::is_convertible_v<const Arg&, wire::kept_t<Parameter>>) {
        return static_cast<const Arg&>(arg);
    } else {
        return Parameter(arg.begin(), arg.end());
    }
}

/// `Calls` is the method_calls of the signature, and `Ps` are its parameters, decayed.
template <class Calls, bool Tells, class... Ps>
class mesh_calls {
public:
    using value = std::conditional_t<Tells, void, typename Calls::result>;
    using answers = std::vector<member_answer<value>>;
    using server_pointer = task<answers> (*)(mesh_route, const typename mesh_argument<Ps>::type&...);

    /// All that depends on the method.
    struct method {
        const typename Calls::method* local;
        letter::function opener;  ///< only for one-way calls
        typename Calls::server member_server;
        erased_callee<signature_of<server_pointer>, server_pointer> peer_server;
    };

    /// Returns the outcomes in the order of the members.
    static task<std::vector<result<value>>> run(method what, std::vector<actor_handle> members, call_options options,
                                                typename Calls::values arguments) {
        auto call = bind(what, arguments);
        std::vector<std::size_t> order;
        co_await call.run(&members, &options, &order);
        co_return in_order(call.take(), order);
    }

    /// Returns the answers of this peer's members, and then those of the other peers.
    static task<answers> serve(method what, mesh_route route, const typename mesh_argument<Ps>::type*... args) {
        bound_call<typename mesh_argument<Ps>::type...> call(what, *args...);
        co_await call.serve(&route, what.local->traits.actor_type);
        co_return call.take();
    }

private:
    template <class... Args>
    class bound_call final : public mesh_call {
    public:
        explicit bound_call(const method& what, const Args&... args) noexcept : m_method(what), m_arguments(args...) {}
        answers&& take() noexcept { return std::move(m_answers); }

    private:
        void expect(std::size_t count) override { answers(count).swap(m_answers); }
        void fail(std::size_t answer, member_failure&& why) override { m_answers[answer].template emplace<0>(std::move(why)); }

        task<void> call_member(const actor_handle* member, const call_options* options, std::size_t answer) override {
            const auto start = [&](const Args&... each) { return start_member(*member, *options, member_argument<Ps>(each)...); };
            task<value> running = std::apply(start, m_arguments);
            if constexpr (std::is_void_v<value>) {
                co_await std::move(running);
                m_answers[answer].template emplace<1>();
            } else {
                m_answers[answer].template emplace<1>(co_await std::move(running));
            }
        }
        template <class... Converted>
        task<value> start_member(const actor_handle& member, const call_options& options, Converted&&... args) const {
            if constexpr (Tells) {
                task<void> sending = Calls::tell(member, m_method.opener, m_method.member_server, std::forward<Converted>(args)...);
                return with_deadline(std::move(sending), options.deadline);
            } else {
                return Calls::call(member, *m_method.local, m_method.member_server, options, std::forward<Converted>(args)...);
            }
        }

        task<void> call_peer(const call_options* options, mesh_route* route, std::size_t first, std::size_t count) override {
            const auto start = [&](const Args&... each) {
                return start_erased<awaited_call>(*options, m_method.peer_server, std::move(*route),
                                                  member_argument<typename mesh_argument<Ps>::type>(each)...);
            };
            answers received = co_await std::apply(start, m_arguments);
            check_answers(received.size(), count, options->target);
            for (std::size_t i = 0; i < count; ++i) {
                if (auto* const given_value = std::get_if<1>(&received[i])) {
                    m_answers[first + i].template emplace<1>(std::move(*given_value));
                } else {
                    fail(first + i, std::get<0>(std::move(received[i])));
                }
            }
        }

        method m_method;
        std::tuple<const Args&...> m_arguments;
        answers m_answers;
    };

    static bound_call<Ps...> bind(const method& what, typename Calls::values& arguments) {
        return std::apply([&](auto&... each) { return bound_call<Ps...>(what, given(each)...); }, arguments);
    }

    static std::vector<result<value>> in_order(answers all, const std::vector<std::size_t>& order) {
        std::vector<result<value>> results(all.size());
        for (std::size_t i = 0; i < all.size(); ++i) {
            if (auto* const given_value = std::get_if<1>(&all[i])) {
                results[order[i]] = result<value>(std::move(*given_value));
            } else {
                results[order[i]] = result<value>(exception_of(std::get<0>(all[i])));
            }
        }
        return results;
    }
};

}  // namespace covey::detail
