// unique_ptr and shared_ptr to a polymorphic base class, and expose_derived<T>, which names the classes that they may point to.
#pragma once

#include <covey/core/detail/dependent.hpp>
#include <covey/wire/archive.hpp>
#include <covey/wire/detail/derived_table.hpp>

#include <cstdlib>
#include <memory>
#include <string_view>
#include <type_traits>
#include <typeinfo>

namespace covey::wire {

namespace detail {

/// A class that only overrides functions needs no serialize().
template <class T>
concept only_overrides = !has_layout<T> && !mentions_cereal<T> && data_size<T>() <= sizeof(void*);

/// Unlike other values, these objects are never moved.
template <class T>
concept creatable_pointee = !std::is_abstract_v<T> && has_placeholder<T> && (has_layout<T> || has_cereal<T> || only_overrides<T>);

template <class T>
struct derived_operations {
    static T* create() { return new T(make_placeholder<T>()); }
    static void* make() { return create(); }
    static void destroy(void* object) { std::default_delete<T>()(static_cast<T*>(object)); }
    static std::shared_ptr<void> make_shared() { return std::shared_ptr<T>(create()); }
    static void save([[maybe_unused]] output_archive& out, [[maybe_unused]] const void* object) {
        if constexpr (!only_overrides<T>) out(*static_cast<const T*>(object));
    }
    static void load([[maybe_unused]] input_archive& in, [[maybe_unused]] void* object) {
        if constexpr (!only_overrides<T>) in(*static_cast<T*>(object));
    }
    static void throw_pointer(void* object) { throw static_cast<T*>(object); }

    static constexpr derived_class all{&typeid(T), sizeof(T), &make, &destroy, &make_shared, &save, &load, &throw_pointer};
};

template <class Base>
void* convert_to_base(const derived_class& derived, void* object) {
    try {
        derived.throw_pointer(object);
    } catch (Base* converted) {
        return converted;
    } catch (...) {
        // It has no such base.
    }
    return nullptr;
}

template <class Base>
base_class describe_base() noexcept {
    if constexpr (creatable_pointee<Base>) {
        return {&typeid(Base), &derived_operations<Base>::all, &convert_to_base<Base>};
    } else {
        return {&typeid(Base), nullptr, &convert_to_base<Base>};
    }
}

template <class T>
concept base_pointee = std::is_class_v<T> && requires { sizeof(T); } && sliceable<T>;

/// What the layouts of both pointers share.
struct polymorphic_layout {
    using parts = type_list<>;
    static constexpr bool is_polymorphic = true;
    /// A derived class may contain anything, so a call on the same peer copies and checks it too.
    static constexpr bool shares_mutable = true;

    static void save_object(output_archive& out, const derived_class& derived, const void* object) {
        const std::string_view name = derived.type->name();
        out.size(name.size());
        out.raw(name.data(), name.size());
        out.claim(1, memory_of(derived));
        derived.save(out, object);
    }
    static const derived_class& load_class(input_archive& in, const base_class& base) {
        const derived_class& derived = class_to_receive(base, as_text(in.raw(in.count())));
        in.claim(1, memory_of(derived));
        return derived;
    }

private:
    static std::size_t memory_of(const derived_class& derived) noexcept { return derived.size + 2 * bounds::node_overhead; }
};

}  // namespace detail

/// Whether there is an object; then the mangled name of its class, and the object.
template <detail::base_pointee T>
    requires std::has_virtual_destructor_v<T>
struct layout<std::unique_ptr<T>> : detail::polymorphic_layout {
    using base_type = std::remove_const_t<T>;

    static void save(output_archive& out, const std::unique_ptr<T>& p) {
        out(p != nullptr);
        if (p == nullptr) return;
        const T& pointee = *p;
        const void* const object = dynamic_cast<const void*>(p.get());
        save_object(out, detail::class_to_send(detail::describe_base<base_type>(), p.get(), typeid(pointee), object), object);
    }
    static void load(input_archive& in, std::unique_ptr<T>& p) {
        bool there = false;
        in(there);
        if (!there) return p.reset();
        const detail::base_class base = detail::describe_base<base_type>();
        const detail::derived_class& derived = load_class(in, base);
        std::unique_ptr<covey::detail::dependent<void, T>, void (*)(void*)> made(derived.make(), derived.destroy);
        p.reset(static_cast<T*>(detail::base_within(base, derived, made.get())));
        derived.load(in, made.release());
    }
};

/// As any other shared_ptr, with the mangled name of the class before a new object. Pointers to different bases can share one object.
template <detail::base_pointee T>
struct layout<std::shared_ptr<T>> : detail::polymorphic_layout {
    using base_type = std::remove_const_t<T>;

    template <class Out>
    static void save(Out& out, const std::shared_ptr<T>& p) {
        if constexpr (!std::is_const_v<T>) static_cast<void>(&detail::notes_cereal_sharing<Out>);
        if (p == nullptr) return out.size(0);
        const T& pointee = *p;
        void* const object = const_cast<void*>(dynamic_cast<const void*>(p.get()));
        const detail::derived_class& derived = detail::class_to_send(detail::describe_base<base_type>(), p.get(), typeid(pointee), object);
        const std::uint64_t distance = out.shared().find(object, *derived.type);
        out.size(1 + distance);
        if (distance != 0) return;
        out.shared().begin();
        save_object(out, derived, object);
        out.shared().end(std::shared_ptr<void>(p, object), *derived.type);
    }
    static void load(input_archive& in, std::shared_ptr<T>& p) {
        const std::uint64_t tag = in.varint();
        if (tag == 0) return p.reset();
        const detail::base_class base = detail::describe_base<base_type>();
        const bool is_new = tag == 1;
        const detail::derived_class& derived =
            is_new ? load_class(in, base) : detail::class_to_receive(base, in.shared().type_of(tag - 1).name());
        const std::shared_ptr<void> object = is_new ? derived.make_shared() : in.shared().resolve(tag - 1, *derived.type);
        T* const pointer = static_cast<T*>(detail::base_within(base, derived, object.get()));
        if (is_new) {
            in.shared().begin();
            derived.load(in, object.get());
            in.shared().end(object, *derived.type);
        }
        p = std::shared_ptr<T>(object, pointer);
    }
};

namespace detail {

template <class T>
void cannot_expose() {
    if constexpr (std::is_abstract_v<T>) {
        static_assert(never<T>, "covey: an abstract class has no objects: expose the classes that derive from it");
    } else if constexpr (!has_placeholder<T>) {
        static_assert(never<T>,
                      "covey: the receiver cannot create this class. Add a public default constructor, or write: "
                      "template <> struct covey::wire::placeholder<T> { static T make() { return T(any, arguments); } };");
    } else {
        static_assert(never<T>,
                      "covey: this class has members that would be lost. List them, inherited ones included: "
                      "template <class Archive> void serialize(Archive& ar) { ar(a, b); }");
    }
}

template <class T>
derived_registration register_derived() {
    if constexpr (creatable_pointee<T>) {
        return derived_registration(derived_operations<T>::all);
    } else {
        cannot_expose<T>();
        std::abort();
    }
}

}  // namespace detail

}  // namespace covey::wire

namespace covey {

/// `template struct covey::expose_derived<T>;` at global scope lets a T be sent through a `unique_ptr` or `shared_ptr` to any of its public
/// bases. T needs cereal functions unless it has no data, and a default constructor or a placeholder. Both peers must expose T.
template <class T>
    requires std::is_polymorphic_v<T>
struct expose_derived {
    /// Registers T during static initialization.
    static inline const wire::detail::derived_registration registration = wire::detail::register_derived<T>();
};

}  // namespace covey
