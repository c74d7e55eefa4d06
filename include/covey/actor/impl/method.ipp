#pragma once

#include <covey/actor/detail/method.hpp>

#include <exception>

namespace covey::detail {

COVEY_INLINE void throw_gives_handles() {
    throw error(errc::bad_argument,
                "a non-const method of a named actor cannot return a handle to an object or an unnamed actor, because its result is "
                "replicated: return it from a const method");
}

COVEY_INLINE void rethrow_from_method(peer_id self, bool is_here) {
    try {
        throw;
    } catch (const stopped&) {
        throw;
    } catch (const refusal& e) {  // of an actor that this one has called
        if (is_here) throw remote_error("covey::error", e.what(), self);
        throw error(e);
    } catch (...) {
        if (!is_here) throw;
        throw remote_error(current_exception_type(), current_exception_text(), self);
    }
}

}  // namespace covey::detail
