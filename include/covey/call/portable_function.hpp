// portable_function: a function pointer that can be sent to another peer of the same program.
#pragma once

#include <covey/core/error.hpp>

#include <concepts>
#include <string>
#include <string_view>
#include <type_traits>
#include <typeinfo>
#include <utility>

namespace covey {

/// Names a function of this program, for libraries that store users' code without its type. Unlike the functions of `remote`, it runs
/// where it is invoked, so its parameters and result need not be serializable.
template <class Signature>
    requires std::is_function_v<Signature>
class portable_function {
public:
    /// Returns the name of F, which is registered during static initialization.
    template <Signature* F>
    static portable_function of() {
        portable_function named;
        named.m_name = registration<F>::value.name;
        named.m_number = registration<F>::value.number;
        return named;
    }

    /// Calls the function. Throws errc::build_mismatch if this program lacks it.
    template <class... Args>
        requires std::invocable<Signature*, Args...>
    decltype(auto) operator()(Args&&... args) const {
        for (const entry* each = first; each != nullptr; each = each->next) {
            if (each->number == m_number && each->name == m_name) return each->function(std::forward<Args>(args)...);
        }
        throw error(errc::build_mismatch, "this program lacks a function that another peer has named; run the same build on every peer");
    }

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_name, m_number);
    }

private:
    struct entry {
        entry(const char* type_name, Signature* f) noexcept : name(type_name), function(f), next(std::exchange(first, this)) {
            for (const entry* each = next; each != nullptr; each = each->next) number += each->name == name ? 1 : 0;
        }

        std::string_view name;
        Signature* function;
        const entry* next;
        int number = 0;  // functions in the unnamed namespaces of two files can share a name
    };

    template <Signature* F>
    struct registration {
        static const char* type_name() noexcept { return typeid(registration).name(); }
        static inline const entry value{type_name(), F};
    };

    static inline constinit const entry* first = nullptr;
    std::string m_name;
    int m_number = 0;
};

}  // namespace covey
