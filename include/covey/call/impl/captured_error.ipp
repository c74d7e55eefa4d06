#pragma once

#include <covey/call/captured_error.hpp>
#include <covey/call/remote.hpp>

namespace covey {

COVEY_INLINE captured_error captured_error::current(peer_id self) {
    try {
        throw;
    } catch (const stopped&) {
        throw;
    } catch (const remote_error& e) {
        return {0, e.type_name(), detail::error_record(e.message(), e.thrown_code()), e.peer()};
    } catch (const detail::received_exception& e) {
        return {0, e.origin.type_name(), detail::current_exception_record(), e.origin.peer()};
    } catch (const error& e) {
        return {static_cast<std::uint16_t>(e.code().value()), {}, detail::without_code(e.code(), e.what()), e.peer()};
    } catch (...) {
        return {0, detail::current_exception_type(), detail::current_exception_record(), self};
    }
}

COVEY_INLINE void captured_error::rethrow() const {
    if (code == 0) detail::throw_remote(type, record, peer);
    throw error(errc_from(code, errc::bad_message), record, peer);
}

}  // namespace covey
