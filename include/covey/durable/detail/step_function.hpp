// Turns a user's function into a step_call.
#pragma once

#include <covey/call/remote.hpp>
#include <covey/core/hash.hpp>
#include <covey/durable/detail/canonical.hpp>
#include <covey/durable/detail/codec.hpp>
#include <covey/durable/detail/names.hpp>
#include <covey/durable/detail/steps.hpp>
#include <covey/durable/step_context.hpp>

#include <concepts>
#include <string>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey::durable::detail {

template <class R>
struct awaited {
    using type = std::decay_t<R>;
    static constexpr bool is_task = false;
};
template <class T>
struct awaited<task<T>> {
    using type = T;
    static constexpr bool is_task = true;
};

/// `Lead` is the parameter that the library supplies, or void.
template <class Lead, class R, class... Ps>
struct basic_step_signature {
    using lead = Lead;
    using result = typename awaited<R>::type;
    using values = std::tuple<std::decay_t<Ps>...>;
    static constexpr bool is_coroutine = awaited<R>::is_task;
    static constexpr std::size_t arity = sizeof...(Ps);

    static std::uint64_t schema() { return wire::signature_schema<result, std::decay_t<Ps>...>(); }
    static std::string_view names() { return names_of<result, std::decay_t<Ps>...>(); }
    static constexpr canonicalizer canonical_arguments() { return canonicalizer_of<std::decay_t<Ps>...>(); }
    static std::string encode_arguments(const std::decay_t<Ps>&... arguments) { return encode(arguments...); }
    static values decode_arguments(const std::string& bytes) { return wire::decode_tuple<std::decay_t<Ps>...>(as_bytes_view(bytes)); }
};

template <class F>
struct step_signature;
template <class R, class... Ps>
struct step_signature<R (*)(Ps...)> : basic_step_signature<void, R, Ps...> {};
template <class R, class First, class... Ps>
    requires std::same_as<std::decay_t<First>, step_context> || std::same_as<First, context&>
struct step_signature<R (*)(First, Ps...)> : basic_step_signature<std::decay_t<First>, R, Ps...> {};
template <class R, class... Ps>
struct step_signature<R (*)(Ps...) noexcept> : step_signature<R (*)(Ps...)> {};

/// The mangled name of this type is part of every recorded step. Renaming it would suspend all jobs.
template <auto F>
struct function_name {};

template <auto F>
struct step_function : step_signature<decltype(F)> {
    using signature = step_signature<decltype(F)>;

    static step_request request(std::string_view name, const step_options& options) {
        static const std::uint64_t hash = hash_combine(fnv1a(typeid(function_name<F>).name()), signature::schema());
        step_request made(name, options, hash, &start);
        made.names = signature::names();
        made.canonical = signature::canonical_arguments();
        return made;
    }

    // NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the context outlives the call
    static task<std::string> run(context& call, std::string key, unsigned attempt, std::string arguments) {
        typename signature::values values = signature::decode_arguments(arguments);
        const step_context step{std::move(key), attempt, call.gpus()};
        const auto invoke = [&](auto&... each) {
            if constexpr (std::same_as<typename signature::lead, step_context>) {
                return F(step, std::move(each)...);
            } else if constexpr (std::same_as<typename signature::lead, context>) {
                return F(call, std::move(each)...);
            } else {
                return F(std::move(each)...);
            }
        };
        if constexpr (std::is_void_v<typename signature::result> && signature::is_coroutine) {
            co_await std::apply(invoke, values);
            co_return std::string();
        } else if constexpr (std::is_void_v<typename signature::result>) {
            std::apply(invoke, values);
            co_return std::string();
        } else if constexpr (signature::is_coroutine) {
            const typename signature::result result = co_await std::apply(invoke, values);
            co_return encode(result);
        } else {
            co_return encode(std::apply(invoke, values));
        }
    }

private:
    static task<std::string> start(const call_options& options, std::string key, unsigned attempt, const std::string& arguments) {
        return remote(options, fn<&run>, std::move(key), attempt, arguments);
    }
};

}  // namespace covey::durable::detail
