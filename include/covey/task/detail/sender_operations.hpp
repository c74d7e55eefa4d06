// The operations behind task/senders.hpp: a task that is connected to a receiver, and a sender that a task awaits.
#pragma once

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/task.hpp>

#include <exception>
#include <memory>
#include <optional>
#include <system_error>
#include <tuple>
#include <type_traits>
#include <utility>
#include <version>

#if __has_include(<stdexec/execution.hpp>)
#include <stdexec/execution.hpp>
namespace covey::detail {
namespace ex = ::stdexec;
namespace ex_base = ::stdexec;
}  // namespace covey::detail
#elif defined(__cpp_lib_senders)
#include <execution>
namespace covey::detail {
namespace ex = std::execution;
namespace ex_base = std;
}  // namespace covey::detail
#else
#error "<covey/task/senders.hpp> needs stdexec on the include path, or a standard library with std::execution"
#endif

namespace covey {
class sender_scheduler;
}

namespace covey::detail {

/// Asks an environment for the context of the task that awaits the sender.
struct get_awaiter_context : ex_base::forwarding_query_t {};

template <class Scheduler, class Receiver>
class schedule_operation : work_item {
public:
    using operation_state_concept = ex::operation_state_tag;

    schedule_operation(Scheduler on, Receiver&& receiver) : work_item(&run), m_on(on), m_receiver(std::move(receiver)) {}
    void start() & noexcept { m_on.workers().post(handle()); }

private:
    static void run(work_item* item) { ex::set_value(std::move(static_cast<schedule_operation*>(item)->m_receiver)); }

    Scheduler m_on;
    Receiver m_receiver;
};

/// It is never stopped, because the library's task type needs a scheduler that cannot fail.
template <class Scheduler>
struct schedule_sender {
    using sender_concept = ex::sender_tag;

    template <class Self, class... Env>
    static consteval ex::completion_signatures<ex::set_value_t()> get_completion_signatures() {
        return {};
    }
    template <class Receiver>
    schedule_operation<Scheduler, Receiver> connect(Receiver receiver) const {
        return {on, std::move(receiver)};
    }
    Scheduler get_env() const noexcept { return on; }

    Scheduler on;
};

template <class Env>
concept on_covey_scheduler = requires(const Env& env) {
    { ex::get_start_scheduler(env) } -> std::same_as<sender_scheduler>;
};

template <class Awaitable, class Receiver>
class task_operation : work_item {
    using value = await_result<Awaitable>;
    using env = ex::env_of_t<Receiver>;

public:
    using operation_state_concept = ex::operation_state_tag;

    task_operation(Awaitable wait, Receiver&& receiver)
        : work_item(&on_end), m_task(detail::alternative(std::move(wait))), m_receiver(std::move(receiver)) {}

    void start() & noexcept {
        const env& around = ex::get_env(m_receiver);
        if constexpr (requires { around.query(get_awaiter_context{}); }) m_context = *around.query(get_awaiter_context{});
        stop_token of_peer;
        if constexpr (on_covey_scheduler<env>) {
            const auto on = ex::get_start_scheduler(around);
            m_context.scheduler = &on.workers();
            if (on.root() != nullptr) m_context.peer = on.root()->peer;
            if (on.root() != nullptr) of_peer = on.root()->stop;
        }
        m_context.stop = m_stop.emplace(of_peer).get_token();
        m_on_stop.emplace(ex_base::get_stop_token(around), stop_forwarder<stop_source>{&*m_stop});
        const std::coroutine_handle<> first = m_task.bind(handle(), m_context);
        if (m_context.scheduler == nullptr) return resume_work(first);
        m_context.scheduler->post(first);
    }

private:
    /// The receiver may destroy this operation, and its context.
    static void on_end(work_item* item) noexcept {
        auto& self = *static_cast<task_operation*>(item);
        self.m_on_stop.reset();
        self.m_stop.reset();
        empty_context.enter();
        std::exception_ptr failure;
        try {
            if constexpr (std::is_void_v<value>) {
                self.m_task.result();
                return ex::set_value(std::move(self.m_receiver));
            } else {
                return ex::set_value(std::move(self.m_receiver), self.m_task.result());
            }
        } catch (const stopped&) {
            // No failure stands for it.
        } catch (...) {
            failure = std::current_exception();
        }
        if (failure == nullptr) return ex::set_stopped(std::move(self.m_receiver));
        ex::set_error(std::move(self.m_receiver), std::move(failure));
    }

    root_task<value> m_task;
    Receiver m_receiver;
    task_context m_context;
    std::optional<stop_source> m_stop;
    std::optional<ex_base::stop_callback_for_t<ex_base::stop_token_of_t<env>, stop_forwarder<stop_source>>> m_on_stop;
};

/// A stop_token that models stoppable_token.
struct sender_stop_token : stop_token {
    template <class F>
    using callback_type = stop_callback<F>;
};

template <class Scheduler>
struct awaiter_env {
    sender_stop_token query(ex_base::get_stop_token_t) const noexcept { return {context->stop}; }
    Scheduler query(ex::get_scheduler_t) const noexcept { return Scheduler(*context->scheduler); }
    Scheduler query(ex::get_start_scheduler_t) const noexcept { return Scheduler(*context->scheduler); }
    const task_context* query(get_awaiter_context) const noexcept { return context; }

    const task_context* context;
};

template <class Value>
struct sender_outcome {
    std::optional<value_or_monostate<Value>> value;
    std::exception_ptr failure;
    event ended;
};

template <class Scheduler, class Value>
struct awaiter_receiver {
    using receiver_concept = ex::receiver_tag;

    template <class... Values>
    void set_value(Values&&... values) && noexcept {
        try {
            to->value.emplace(std::forward<Values>(values)...);
        } catch (...) {
            to->failure = std::current_exception();
        }
        to->ended.set();
    }
    template <class Error>
    void set_error(Error cause) && noexcept {
        if constexpr (std::is_same_v<Error, std::exception_ptr>) {
            to->failure = std::move(cause);
        } else if constexpr (std::is_same_v<Error, std::error_code>) {
            to->failure = std::make_exception_ptr(std::system_error(cause));
        } else {
            to->failure = std::make_exception_ptr(std::move(cause));
        }
        to->ended.set();
    }
    void set_stopped() && noexcept { to->ended.set(); }
    awaiter_env<Scheduler> get_env() const noexcept { return {context}; }

    sender_outcome<Value>* to;
    const task_context* context;
};

template <class... Values>
struct sent_values : std::type_identity<std::tuple<std::decay_t<Values>...>> {};
template <class Value>
struct sent_values<Value> : std::decay<Value> {};
template <>
struct sent_values<> : std::type_identity<void> {};

template <class... Completions>
struct only_completion : std::type_identity<void> {
    static_assert(sizeof...(Completions) == 0, "covey: this sender can complete with values of several types: apply into_variant to it");
};
template <class First, class... Others>
    requires(std::is_same_v<typename First::type, typename Others::type> && ...)
struct only_completion<First, Others...> : First {};

// GCC warns when the frame of a coroutine in a header holds a type without linkage, such as the caller's lambda.
#pragma GCC diagnostic push
#ifndef __clang__
#pragma GCC diagnostic ignored "-Wsubobject-linkage"
#endif
template <class Scheduler, class Sender,
          class Value = typename ex::value_types_of_t<Sender, awaiter_env<Scheduler>, sent_values, only_completion>::type>
task<Value> await_sender(Sender sender) {
    const task_context& context = co_await get_context();
    if (context.scheduler == nullptr) throw_no_scheduler("from_sender()");
    if (context.stop.stop_requested()) throw stopped{};
    sender_outcome<Value> result;
    const awaiter_receiver<Scheduler, Value> receiver{&result, &context};
    // An operation cannot be moved, and may need more alignment than a frame has.
    using operation = decltype(ex::connect(std::move(sender), decltype(receiver)(receiver)));
    const std::unique_ptr<operation> running(new operation(ex::connect(std::move(sender), decltype(receiver)(receiver))));
    ex::start(*running);
    co_await shield(result.ended.wait());
    if (result.failure != nullptr) std::rethrow_exception(result.failure);
    if (!result.value) throw stopped{};
    if constexpr (!std::is_void_v<Value>) co_return std::move(*result.value);
}
#pragma GCC diagnostic pop

}  // namespace covey::detail
