#pragma once

#include <covey/actor/detail/method.hpp>

#include <exception>

namespace covey::detail {

COVEY_INLINE void rethrow_from_method(peer_id self, bool is_here) {
    try {
        throw;
    } catch (const stopped&) {
        throw;
    } catch (const refusal& e) {  // of an actor that this one has called
        if (is_here) throw remote_error("covey::error", e.what(), self);
        throw error(e);
    } catch (const carried_exception& e) {
        if (!is_here) throw;
        throw_remote(e.type(), e.record(), self);
    } catch (...) {
        if (!is_here) throw;
        throw_remote(current_exception_type(), current_exception_record(), self);
    }
}

}  // namespace covey::detail
