// The typed code of a recording: the cells that hold its values, and the kernels that run its calls.
#pragma once

#include <covey/core/bytes.hpp>
#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/object/object.hpp>
#include <covey/wire/codec.hpp>

#include <concepts>
#include <cstdint>
#include <memory>
#include <optional>
#include <tuple>
#include <type_traits>
#include <typeinfo>
#include <unordered_map>
#include <utility>
#include <vector>

namespace covey::flow::detail {

/// Holds one value at one rank.
class cell {
public:
    cell() = default;
    cell(const cell&) = delete;
    cell& operator=(const cell&) = delete;
    virtual ~cell() = default;

    virtual void encode(byte_buffer& out) const = 0;
    virtual void decode(bytes_view in) = 0;
    /// Moves the value out of a cell of the same type.
    virtual void take(cell& other) = 0;
    virtual void reset() noexcept = 0;
    virtual bool owns_memory() const noexcept = 0;
};

/// A handle counts on being read once, whereas these bytes go to several ranks and into commits.
template <class T>
void encode_value(byte_buffer& out, const T& value) {
    if constexpr (std::is_trivially_copyable_v<T>) {
        wire::encode(out, value);
    } else {
        const covey::detail::writing_handles handles;
        wire::encode(out, value);
        if (!handles.written().empty())
            throw error(errc::bad_argument, "a value of a recording holds a handle of an object or an actor; use the value itself");
    }
}

template <class T>
class typed_cell final : public cell {
public:
    void encode(byte_buffer& out) const override { encode_value(out, *value); }
    void decode(bytes_view in) override { wire::decode_into(in, value.emplace(wire::make_placeholder<T>())); }
    void take(cell& other) override {
        value.emplace(std::move(*static_cast<typed_cell&>(other).value));
        other.reset();
    }
    void reset() noexcept override { value.reset(); }
    bool owns_memory() const noexcept override { return !std::is_trivially_destructible_v<T>; }

    std::optional<T> value;
};

template <class T>
std::optional<T>& value_in(cell* from) noexcept {
    return static_cast<typed_cell<T>*>(from)->value;
}

struct bound_input {
    cell* from = nullptr;
    bool may_move = false;
};

struct kernel {
    /// `ends` has the end of each parameter's inputs.
    void (*run)(cell* output, const bound_input* inputs, const std::uint32_t* ends);
    std::unique_ptr<cell> (*make_output)();
};

/// The kernels of this program by the hash of their name; null where two share a name. Constant after static initialization.
inline std::unordered_map<std::uint64_t, const kernel*>& kernels() {
    static std::unordered_map<std::uint64_t, const kernel*> all;
    return all;
}

inline const kernel& kernel_with(std::uint64_t id) {
    const auto found = kernels().find(id);
    if (found == kernels().end())
        throw error(errc::unknown_function, "a rank lacks a function of the recording; run the same program on all peers");
    if (found->second == nullptr) {
        throw error(errc::bad_argument,
                    "two source files have a local function or type of the same name in recorded calls; rename one of them");
    }
    return *found->second;
}

// ---- arguments

/// Marks an argument that is a vector of values.
template <class T>
struct list_of;

/// A parameter by value gets its own, which is moved if nothing else reads it.
template <class Parameter, class T>
struct passer {
    static constexpr bool is_by_value = !std::is_lvalue_reference_v<Parameter> && std::same_as<std::remove_cvref_t<Parameter>, T>;
    using type = std::conditional_t<is_by_value, T, const T&>;

    static type pass(const bound_input* input, const bound_input* /*end*/) {
        T& value = *value_in<T>(input->from);
        if constexpr (is_by_value && !std::is_trivially_copyable_v<T>) {
            if (input->may_move) return std::move(value);
        }
        return value;
    }
};
template <class Parameter, class T>
struct passer<Parameter, list_of<T>> {
    static constexpr bool is_by_value = false;
    using type = std::vector<T>;

    static type pass(const bound_input* input, const bound_input* end) {
        std::vector<T> all;
        all.reserve(static_cast<std::size_t>(end - input));
        for (; input != end; ++input) all.push_back(passer<T, T>::pass(input, end));
        return all;
    }
};

// ---- functions

template <class F>
struct callable {
    static_assert(requires { &F::operator(); }, "covey: a recorded function is fn<f>, or a lambda whose parameters have types");
    static_assert(std::is_empty_v<F> && std::is_default_constructible_v<F>,
                  "covey: a recorded lambda captures nothing: pass what it needs as arguments");
    using pointer = decltype(+F{});
    static constexpr pointer function = +F{};
};
template <class F>
    requires std::is_pointer_v<decltype(F::function)>
struct callable<F> {
    using pointer = std::remove_const_t<decltype(F::function)>;
    static constexpr pointer function = F::function;
};

template <class Pointer>
struct signature_of;
template <class R, class... Ps>
struct signature_of<R (*)(Ps...)> {
    using result = std::remove_cvref_t<R>;
    using parameters = std::tuple<Ps...>;
};
template <class R, class... Ps>
struct signature_of<R (*)(Ps...) noexcept> : signature_of<R (*)(Ps...)> {};

template <class F>
using recorded_result = typename signature_of<typename callable<F>::pointer>::result;
template <class F>
using parameters_of = typename signature_of<typename callable<F>::pointer>::parameters;

/// Runs F on cells of these types.
template <class F, class... Ts>
class typed_kernel {
    using result = recorded_result<F>;
    template <std::size_t I>
    using passer_at = passer<std::tuple_element_t<I, parameters_of<F>>, std::tuple_element_t<I, std::tuple<Ts...>>>;

public:
    /// Throws errc::bad_argument if the name is ambiguous.
    static std::uint64_t id() {
        static_cast<void>(&is_registered);
        static const std::uint64_t checked = (kernel_with(hash()), hash());
        return checked;
    }

    /// The one parameter that takes memory of the result's type by value; otherwise the number of parameters.
    static constexpr std::size_t updated = []<std::size_t... I>(std::index_sequence<I...>) {
        constexpr std::size_t count = (0 + ... + (passer_at<I>::is_by_value && std::same_as<Ts, result> ? 1 : 0));
        if (count != 1 || std::is_trivially_copyable_v<result>) return sizeof...(Ts);
        return (std::size_t{0} + ... + (passer_at<I>::is_by_value && std::same_as<Ts, result> ? I : 0));
    }(std::index_sequence_for<Ts...>());

private:
    static std::uint64_t hash() noexcept { return fnv1a(typeid(typed_kernel).name()); }

    static void run(cell* output, [[maybe_unused]] const bound_input* inputs, [[maybe_unused]] const std::uint32_t* ends) {
        [&]<std::size_t... I>(std::index_sequence<I...>) {
            value_in<result>(output).emplace(
                callable<F>::function(passer_at<I>::pass(inputs + (I == 0 ? 0 : ends[I - 1]), inputs + ends[I])...));
        }(std::index_sequence_for<Ts...>());
    }
    static std::unique_ptr<cell> make_output() { return std::make_unique<typed_cell<result>>(); }

    static bool add() {
        static constexpr kernel own{&run, &make_output};
        const auto [at, is_new] = kernels().try_emplace(hash(), &own);
        if (!is_new && at->second != &own) at->second = nullptr;
        return true;
    }
    static inline const bool is_registered = add();
};

template <class T>
struct copier {
    static T copy(T value) { return value; }
    static constexpr T (*function)(T) = &copy;
};

/// The kernel that copies a T also stands for that type.
template <class T>
std::uint64_t type_id() {
    return typed_kernel<copier<T>, T>::id();
}

}  // namespace covey::flow::detail
