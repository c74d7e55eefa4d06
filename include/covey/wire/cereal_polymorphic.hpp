// Makes each later CEREAL_REGISTER_TYPE(T) act as covey::expose_derived<T> too. covey.hpp does not include it, because a program may
// register classes for other archives that covey could not send.
#pragma once

#include <covey/wire/codec.hpp>

#include <cereal/types/polymorphic.hpp>

namespace covey::wire::detail {

template <class T>
const void* registration_of() {
    return &expose_derived<T>::registration;
}

/// Instantiating this class registers T. It has no `type`, which removes the overload below after it has had that effect.
template <class T>
struct cereal_registration {
    [[gnu::used]] static const void* keep() { return registration_of<T>(); }
    using instantiated = std::integral_constant<const void* (*)(), &keep>;
};

}  // namespace covey::wire::detail

/// @cond
namespace cereal::detail {

// CEREAL_REGISTER_TYPE considers one such overload for each archive.
template <class T, class Tag>
typename covey::wire::detail::cereal_registration<T>::type instantiate_polymorphic_binding(T*, covey::wire::output_archive*, Tag, adl_tag);

}  // namespace cereal::detail
/// @endcond
