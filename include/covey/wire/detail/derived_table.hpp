// The classes whose objects can be sent through a pointer to a base class.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/error.hpp>

#include <cstddef>
#include <memory>
#include <string_view>
#include <typeinfo>

namespace covey::wire {

class output_archive;
class input_archive;

namespace detail {

/// The operations on one class. Each `object` is the address of a complete object of that class.
struct derived_class {
    const std::type_info* type;
    std::size_t size;
    void* (*make)();
    void (*destroy)(void* object);
    std::shared_ptr<void> (*make_shared)();
    void (*save)(output_archive& out, const void* object);
    void (*load)(input_archive& in, void* object);
    /// Throws a pointer to the object. A handler can convert it to any base, so a registration need not name the bases.
    void (*throw_pointer)(void* object);
};

/// The class that a pointer is declared with.
struct base_class {
    const std::type_info* type;
    const derived_class* itself;  ///< null unless its own objects can be sent; they need no registration
    /// Returns the base within an object, or null if it is not a public and unambiguous base.
    void* (*convert)(const derived_class& derived, void* object);
};

/// Adds a class to the table, and must live as long as the program.
struct derived_registration {
    explicit derived_registration(const derived_class& exposed) noexcept;
    derived_registration(const derived_registration&) = delete;
    derived_registration& operator=(const derived_registration&) = delete;

    const derived_class& entry;
    const std::string_view name;
    const derived_registration* next = nullptr;
};

/// For the encoder: returns the class of an object, of which `pointer` is the base. Throws errc::bad_argument if it could not be decoded.
const derived_class& class_to_send(const base_class& base, const void* pointer, const std::type_info& type, const void* object);
/// For the decoder: returns the class with this mangled name. Throws errc::bad_message if there is none, or more than one.
const derived_class& class_to_receive(const base_class& base, std::string_view name);
/// Returns the base within an object. Throws errc::bad_message if it has no such base. Thread-safe.
void* base_within(const base_class& base, const derived_class& derived, void* object);

}  // namespace detail

}  // namespace covey::wire

#ifndef COVEY_COMPILED
#include <covey/wire/impl/derived_table.ipp>
#endif
