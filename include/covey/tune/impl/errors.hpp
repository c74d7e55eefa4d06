// Classifies the exceptions of trials and their calls.
#pragma once

#include <covey/call/error_set.hpp>
#include <covey/call/exception.hpp>
#include <covey/storage/error.hpp>

#include <cstdio>
#include <exception>
#include <string>

namespace covey::tune::detail {

inline bool has_code(const std::exception_ptr& thrown, error_set codes) noexcept {
    try {
        std::rethrow_exception(thrown);
    } catch (const error& e) {
        return codes.contains(e.code());
    } catch (...) {
        return false;
    }
}

template <class Exception>
bool is_of_type(const std::exception_ptr& thrown) noexcept {
    try {
        std::rethrow_exception(thrown);
    } catch (const Exception&) {
        return true;
    } catch (...) {
        return false;
    }
}

/// Returns true if a peer or a link is gone.
inline bool is_loss(const std::exception_ptr& thrown) noexcept {
    return has_code(thrown, {errc::peer_lost, errc::link_lost, errc::unreachable, errc::unknown_peer, errc::shut_down, errc::group_broken,
                             errc::gpu_context_lost});
}

/// Returns true if the storage has failed, as opposed to one checkpoint being damaged.
inline bool is_storage_outage(const std::exception_ptr& thrown) noexcept {
    return is_of_type<storage::storage_error>(thrown) && !is_of_type<storage::corrupt>(thrown);
}

/// Tells the user something that the table does not show.
inline void warn(const std::string& text) { std::fprintf(stderr, "covey: tune: %s\n", text.c_str()); }

/// Returns the message, shortened to what a study stores.
inline std::string describe(const std::exception_ptr& thrown) {
    constexpr std::size_t max_size = 4096;
    try {
        std::rethrow_exception(thrown);
    } catch (const std::exception& e) {
        const remote_error* const origin = as_remote_error(e);
        return std::string(std::string_view(origin != nullptr ? origin->message().c_str() : e.what()).substr(0, max_size));
    } catch (...) {
        return "it threw an exception that is not a std::exception";
    }
}

}  // namespace covey::tune::detail
