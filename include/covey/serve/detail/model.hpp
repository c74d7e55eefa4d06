// The user's object without its type, and how another peer constructs it.
#pragma once

#include <covey/call/context.hpp>
#include <covey/serve/detail/protocol.hpp>
#include <covey/task/stream.hpp>

#include <concepts>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::serve::detail {

template <class R>
struct result_traits {
    static constexpr bool is_task = false, is_stream = false;
    using value = R;
};
template <class R>
struct result_traits<task<R>> {
    static constexpr bool is_task = true, is_stream = false;
    using value = std::decay_t<R>;
};
template <class R>
struct result_traits<stream<R>> {
    static constexpr bool is_task = false, is_stream = true;
    using value = R;
};

template <class F>
task<std::decay_t<std::invoke_result_t<F>>> call_later(F f) {
    co_return f();
}
/// Calls a function that may or may not return a task.
template <std::invocable F>
auto as_task(F f) {
    if constexpr (result_traits<std::invoke_result_t<F>>::is_task) {
        return f();
    } else {
        return call_later(f);
    }
}

class model {
public:
    virtual ~model() = default;
    virtual task<void> start(context* about) = 0;
    virtual task<void> stop() = 0;
    virtual bool has_health_check() const noexcept = 0;
    /// Throws if the object is unhealthy.
    virtual task<void> check_health() = 0;
};

template <class T>
concept checks_health = requires(T& object) { object.check_health(); };

template <class T>
struct model_of final : model {
    template <class... Args>
    explicit model_of(std::in_place_t, Args&&... args) : object(std::forward<Args>(args)...) {}

    task<void> start([[maybe_unused]] context* about) override {
        if constexpr (requires(T& t, context& c) { t.on_start(c); }) {
            co_await as_task([this, about] { return object.on_start(*about); });
        } else if constexpr (requires(T& t) { t.on_start(); }) {
            co_await as_task([this] { return object.on_start(); });
        }
        co_return;
    }
    task<void> stop() override {
        if constexpr (requires(T& t) { t.on_stop(); }) co_await as_task([this] { return object.on_stop(); });
        co_return;
    }
    bool has_health_check() const noexcept override { return checks_health<T>; }
    task<void> check_health() override {
        if constexpr (checks_health<T>) {
            auto checking = as_task([this] { return object.check_health(); });
            if constexpr (std::same_as<decltype(checking), task<void>>) {
                co_await std::move(checking);
            } else {
                const bool is_healthy = co_await std::move(checking);
                if (!is_healthy) throw std::runtime_error("check_health() returned false");
            }
        }
        co_return;
    }

    T object;
};

/// Registers a constructor by name during static initialization.
class model_factory {
public:
    using function = std::unique_ptr<model> (*)(const packed& arguments);
    model_factory(const char* name, function make) noexcept : m_name(name), m_make(make), m_next(std::exchange(first, this)) {
        for (const model_factory* each = m_next; each != nullptr; each = each->m_next) m_namesakes += each->m_name == m_name ? 1 : 0;
    }

    /// Classes in the unnamed namespaces of two files can share a type name, so such names are numbered.
    std::string name() const { return std::string(m_name) + "#" + std::to_string(m_namesakes); }
    static std::unique_ptr<model> construct(const version& from) {
        for (const model_factory* each = first; each != nullptr; each = each->m_next) {
            if (each->name() == from.factory) return each->m_make(from.arguments);
        }
        throw error(errc::build_mismatch, "this program lacks the deployment's constructor; run the same build on every peer");
    }

private:
    static inline constinit const model_factory* first = nullptr;
    std::string_view m_name;
    function m_make;
    const model_factory* m_next;
    int m_namesakes = 0;
};

template <class T, class... Args>
struct factory_of {
    static std::unique_ptr<model> make(const packed& arguments) {
        auto values = arguments.unpack<std::tuple<Args...>>();
        return std::apply([](Args&... each) { return std::make_unique<model_of<T>>(std::in_place, std::move(each)...); }, values);
    }
    static const char* type_name() noexcept { return typeid(factory_of).name(); }
    static inline const model_factory entry{type_name(), &make};
};

/// How a constructor argument is stored.
template <class Arg>
using stored =
    std::conditional_t<std::is_convertible_v<Arg, std::string_view>, std::string, typename covey::detail::unmoved<std::decay_t<Arg>>::type>;

template <class T, class... Args>
version version_of(Args&&... args) {
    static_assert(covey::detail::are_not_braced<Args...>());
    const std::tuple<stored<Args>...> values(std::forward<Args>(args)...);
    return {1, factory_of<T, stored<Args>...>::entry.name(), packed::from(values)};
}

}  // namespace covey::serve::detail
