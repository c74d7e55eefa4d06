// python::exported<f>: lets Python call a C++ function.
#pragma once

#include <covey/python/detail/convert.hpp>
#include <covey/python/detail/protocol.hpp>

#include <span>
#include <string_view>

namespace covey::python {

namespace detail {

struct export_entry {
    std::string name;
    std::vector<std::string> parameters;
    /// Converts the arguments, which throws errc::bad_argument, and returns the call that has not started.
    task<message> (*bind)(const export_entry& self, const request& what) = nullptr;
};

/// Before there is a peer.
void add_export(const export_entry& entry);
/// Returns the value for a parameter, which is None if an optional one is left out. Throws errc::bad_argument.
const value& argument_for(const export_entry& entry, const request& what, std::size_t index, bool is_optional);

/// What holds the argument of a parameter during the call.
template <class P>
struct stored {
    using type = P;
};
template <>
struct stored<std::string_view> {
    using type = std::string;
};
template <class T>
struct stored<std::span<const T>> {
    using type = std::vector<T>;
};

template <auto F, class R, class... Ps>
struct export_of {
    static constexpr std::size_t arity = sizeof...(Ps);
    using values = std::tuple<typename stored<std::remove_cvref_t<Ps>>::type...>;

    template <std::size_t I, class T = std::tuple_element_t<I, values>>
    static T read(const export_entry& self, const request& what) {
        const std::string name = "argument '" + self.parameters[I] + "' of " + self.name;
        return reader(argument_for(self, what, I, is_a<T, std::optional>), what.arguments.arrays, name).template get<T>();
    }
    static task<message> bind(const export_entry& self, const request& what) {
        return [&]<std::size_t... Is>(std::index_sequence<Is...>) {
            return run(values{read<Is>(self, what)...});
        }(std::index_sequence_for<Ps...>());
    }
    static task<message> run(values arguments) {
        message result;
        if constexpr (std::same_as<R, task<void>>) {
            co_await std::apply(F, std::move(arguments));
        } else if constexpr (std::is_void_v<R>) {
            std::apply(F, std::move(arguments));
        } else if constexpr (!is_a<R, task>) {
            result.root = detail::write(std::apply(F, std::move(arguments)), result.arrays);
        } else {
            const auto returned = co_await std::apply(F, std::move(arguments));
            result.root = detail::write(returned, result.arrays);
        }
        co_return result;
    }
};

template <auto F, class R, class... Ps>
export_of<F, R, Ps...> export_for(R (*)(Ps...));

}  // namespace detail

/// `const python::exported<scale> exported_scale("scale", "values", "factor");` at namespace scope lets Python call the function, which
/// may return a `task`. Python may leave out the arguments of `std::optional` parameters.
template <auto F>
    requires std::is_function_v<std::remove_pointer_t<decltype(F)>>
class exported {
    using binding = decltype(detail::export_for<F>(F));

public:
    /// Takes the name for Python, and that of each parameter, for keyword arguments and errors.
    template <std::convertible_to<std::string>... Names>
    explicit exported(std::string name, const Names&... parameters) {
        static_assert(sizeof...(Names) == binding::arity, "covey: python::exported needs one name for each parameter of the function");
        detail::add_export({std::move(name), {std::string(parameters)...}, &binding::bind});
    }
};

}  // namespace covey::python
