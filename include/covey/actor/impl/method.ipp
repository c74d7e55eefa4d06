#pragma once

#include <covey/actor/detail/method.hpp>

#include <exception>

namespace covey::detail {

COVEY_INLINE void rethrow_from_method(peer_id self, bool is_local) {
    try {
        throw;
    } catch (const stopped&) {
        throw;
    } catch (const refused_result& e) {
        if (is_local) throw error(e);
        throw;
    } catch (const refusal& e) {  // of an actor that this one has called
        if (is_local) throw remote_error("covey::error", e.what(), self, e.code());
        throw error(e);
    } catch (const carried_exception& e) {
        if (!is_local) throw;
        throw_remote(e.type(), e.record(), self);
    } catch (...) {
        if (!is_local) throw;
        throw_remote(current_exception_type(), current_exception_record(), self);
    }
}

}  // namespace covey::detail
