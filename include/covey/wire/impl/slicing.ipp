#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/wire/demangle.hpp>
#include <covey/wire/detail/slicing.hpp>

namespace covey::wire::detail {

COVEY_INLINE std::string sliced_message(const std::type_info& actual, const std::type_info& copied) {
    const std::string derived = covey::detail::demangle(actual.name());
    const std::string base = covey::detail::demangle(copied.name());
    return covey::detail::concat({"cannot send a ", derived, " as a ", base, ", which would slice it: use a unique_ptr or shared_ptr to ",
                                  base, ", which needs one `template struct covey::expose_derived<", derived, ">;`"});
}

COVEY_INLINE void throw_sliced(const std::type_info& actual, const std::type_info& copied) {
    throw error(errc::bad_argument, sliced_message(actual, copied));
}

}  // namespace covey::wire::detail
