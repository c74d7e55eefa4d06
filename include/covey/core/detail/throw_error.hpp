// Throws an error without adding the code for it to every inline function and template that may fail.
#pragma once

#include <covey/core/config.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>

#include <initializer_list>

namespace covey::detail {

[[noreturn, gnu::cold]] COVEY_NOINLINE inline void throw_joined(errc code, std::initializer_list<text_piece> pieces) {
    throw error(code, concat(pieces));
}

/// Throws `code` with a message made of texts and numbers.
template <class... Pieces>
[[noreturn, gnu::cold]] COVEY_NOINLINE void throw_error(errc code, Pieces... pieces) {
    throw_joined(code, {pieces...});
}

}  // namespace covey::detail
