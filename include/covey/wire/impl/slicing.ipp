#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/wire/demangle.hpp>
#include <covey/wire/detail/slicing.hpp>

#include <string>

namespace covey::wire::detail {

COVEY_INLINE void throw_sliced(const std::type_info& actual, const std::type_info& copied) {
    const std::string derived = covey::detail::demangle(actual.name());
    const std::string base = covey::detail::demangle(copied.name());
    constexpr const char* remedy =
        ", which slices it: pass a copy of the base if that is meant, or a unique_ptr or shared_ptr to it, which needs one `template "
        "struct covey::expose_derived<";
    throw error(errc::bad_argument, covey::detail::concat({"a ", derived, " would be sent as a ", base, remedy, derived, ">;`"}));
}

}  // namespace covey::wire::detail
