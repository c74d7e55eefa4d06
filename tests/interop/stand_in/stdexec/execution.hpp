// Stands in for stdexec where that is not installed: the part of C++26's [exec] that covey uses. Senders have one kind of value.
#pragma once

#include <concepts>
#include <cstdint>
#include <exception>
#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <utility>

namespace stdexec {

struct sender_tag {};
struct receiver_tag {};
struct scheduler_tag {};
struct operation_state_tag {};
struct forwarding_query_t {};
template <class... Signatures>
struct completion_signatures {};

inline constexpr struct set_value_t {
    template <class Receiver, class... Values>
    void operator()(Receiver&& to, Values&&... values) const noexcept {
        std::forward<Receiver>(to).set_value(std::forward<Values>(values)...);
    }
} set_value;
template <class Receiver, class Error>
void set_error(Receiver&& to, Error cause) noexcept {
    std::forward<Receiver>(to).set_error(std::move(cause));
}
template <class Receiver>
void set_stopped(Receiver&& to) noexcept {
    std::forward<Receiver>(to).set_stopped();
}
template <class Sender, class Receiver>
auto connect(Sender&& sender, Receiver to) {
    return std::forward<Sender>(sender).connect(std::move(to));
}
void start(auto& operation) noexcept { operation.start(); }
auto get_env(const auto& of) noexcept { return of.get_env(); }
template <class T>
using env_of_t = decltype(stdexec::get_env(std::declval<T>()));

template <class Tag>
struct query {  // NOLINT(bugprone-crtp-constructor-accessibility): tags are aggregates
    template <class Env, class Self = Tag>
    auto operator()(const Env& env) const noexcept -> decltype(env.query(Self{})) {
        return env.query(Self{});
    }
};
inline constexpr struct get_stop_token_t : query<get_stop_token_t> {
} get_stop_token;
inline constexpr struct get_start_scheduler_t : query<get_start_scheduler_t> {
} get_start_scheduler;
struct get_scheduler_t {};
struct get_forward_progress_guarantee_t {};
template <class Completion>
struct get_completion_scheduler_t {};
template <class Completion>
struct get_completion_domain_t {};
enum class forward_progress_guarantee : std::uint8_t { parallel };

template <class Env>
using stop_token_of_t = decltype(get_stop_token(std::declval<Env>()));
template <class Token, class F>
using stop_callback_for_t = typename Token::template callback_type<F>;

/// The values of a sender, as a tuple. An awaitable is a sender of its result.
template <class Sender>
auto values_of() {
    if constexpr (requires { typename Sender::values; }) {
        return std::type_identity<typename Sender::values>();
    } else if constexpr (requires { std::declval<Sender>().operator co_await(); }) {
        using result = decltype(std::declval<Sender>().operator co_await().await_resume());
        return std::conditional<std::is_void_v<result>, std::tuple<>, std::tuple<result>>();
    } else {
        return std::type_identity<std::tuple<>>();
    }
}
template <class Sender>
using values_of_t = typename decltype(values_of<Sender>())::type;
template <template <class...> class Tuple, class... Values>
Tuple<Values...> rebind(std::tuple<Values...>*);
template <class Sender, class Env, template <class...> class Tuple, template <class...> class Variant>
using value_types_of_t = Variant<decltype(rebind<Tuple>(static_cast<values_of_t<Sender>*>(nullptr)))>;
template <class Sender, class Env>
concept sender_in = requires { typename values_of_t<Sender>; };

template <class... Values>
struct just_sender {
    using values = std::tuple<Values...>;

    template <class Receiver>
    struct operation {
        void start() noexcept {
            std::apply([this](auto&... each) { set_value(std::move(to), std::move(each)...); }, all);
        }
        values all;
        Receiver to;
    };
    template <class Receiver>
    operation<Receiver> connect(Receiver to) && {
        return {std::move(all), std::move(to)};
    }

    values all;
};
template <class... Values>
just_sender<Values...> just(Values... values) {
    return {{std::move(values)...}};
}

template <class Child, class F>
struct let_sender {
    using next = decltype(std::apply(std::declval<F&>(), std::declval<values_of_t<Child>&>()));
    using values = values_of_t<next>;

    template <class Receiver>
    struct operation {
        struct receiver {
            template <class... Values>
            void set_value(Values&&... given) && noexcept {
                auto& stored = self->kept.emplace(std::forward<Values>(given)...);
                self->second.reset(new auto(stdexec::connect(std::apply(self->f, stored), self->to)));
                stdexec::start(*self->second);
            }
            void set_error(std::exception_ptr cause) && noexcept { stdexec::set_error(std::move(self->to), std::move(cause)); }
            void set_stopped() && noexcept { stdexec::set_stopped(std::move(self->to)); }
            env_of_t<Receiver> get_env() const noexcept { return stdexec::get_env(self->to); }
            operation* self;
        };

        operation(let_sender&& from, Receiver last)
            : f(std::move(from.f)), to(std::move(last)), first(stdexec::connect(std::move(from.child), receiver{this})) {}
        void start() noexcept { stdexec::start(first); }

        F f;
        Receiver to;
        decltype(stdexec::connect(std::declval<Child>(), std::declval<receiver>())) first;
        std::optional<values_of_t<Child>> kept;
        std::unique_ptr<decltype(stdexec::connect(std::declval<next>(), std::declval<Receiver>()))> second;
    };
    template <class Receiver>
    operation<Receiver> connect(Receiver to) && {
        return {std::move(*this), std::move(to)};
    }

    Child child;
    F f;
};
template <class Child, class F>
let_sender<Child, F> let_value(Child child, F f) {
    return {std::move(child), std::move(f)};
}

inline constexpr struct sequenced_policy {
} seq;
inline constexpr struct parallel_policy {
} par;
inline constexpr struct parallel_unsequenced_policy {
} par_unseq;

/// Only a domain can run it.
template <class Tag, class Data, class Child>
struct bulk_sender {
    Tag tag;
    Data data;
    Child child;
};
template <class Tag>
struct bulk_algorithm {  // NOLINT(bugprone-crtp-constructor-accessibility): tags are aggregates
    template <class Child, class Policy, class Shape, class F>
    bulk_sender<Tag, std::tuple<Policy, Shape, F>, Child> operator()(Child child, Policy policy, Shape shape, F f) const {
        return {{}, {policy, shape, std::move(f)}, std::move(child)};
    }
};
inline constexpr struct bulk_chunked_t : bulk_algorithm<bulk_chunked_t> {
} bulk_chunked;
inline constexpr struct bulk_unchunked_t : bulk_algorithm<bulk_unchunked_t> {
} bulk_unchunked;
template <class Sender>
using tag_of_t = decltype(std::remove_cvref_t<Sender>::tag);

}  // namespace stdexec
