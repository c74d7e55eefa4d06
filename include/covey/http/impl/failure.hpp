// Maps a handler's exception to a status.
#pragma once

#include <covey/call/exception.hpp>
#include <covey/core/environment.hpp>
#include <covey/http/detail/route.hpp>
#include <covey/http/impl/text.hpp>

namespace covey::http::detail {

/// Also recognizes an error that a remote handler let through, which arrives as a remote_error.
inline bool has_code(const std::exception& thrown, errc code) {
    if (const auto* const own = dynamic_cast<const error*>(&thrown)) return own->code() == code;
    const remote_error* const origin = as_remote_error(thrown);
    return origin != nullptr && origin->thrown_code() == code;
}

inline std::optional<status_error> expected_failure(const std::exception& thrown) {
    static_cast<void>(&expose_exception<status_error>::entry);
    if (const auto* const chosen = dynamic_cast<const status_error*>(&thrown)) return status_error(chosen->status(), thrown.what());
    if (dynamic_cast<const std::invalid_argument*>(&thrown) != nullptr) return status_error(400, thrown.what());
    const remote_error* const origin = as_remote_error(thrown);
    if (origin != nullptr && origin->type_name() == "std::invalid_argument") return status_error(400, origin->message());
    if (has_code(thrown, errc::timed_out)) return status_error(504, "the handler did not answer in time");
    if (has_code(thrown, errc::overloaded)) return status_error(503, "the service is overloaded; retry later");
    return std::nullopt;
}

/// Describes the current exception. The text of an unexpected one goes only to the log, because it may reveal internals.
inline status_error current_failure(const route& failed, environment& env) {
    std::string text = "an exception not derived from std::exception";
    bool is_unavailable = false, may_have_run = false;
    try {
        throw;
    } catch (const stopped&) {
        return status_error(503, "the request was cancelled");
    } catch (const std::exception& e) {
        if (const std::optional<status_error> known = expected_failure(e)) return *known;
        text = e.what();
        may_have_run = has_code(e, errc::peer_lost) || has_code(e, errc::link_lost);
        for (const errc code : {errc::peer_lost, errc::link_lost, errc::unreachable, errc::unknown_peer, errc::shut_down, errc::actor_lost,
                                errc::no_such_resources})
            is_unavailable = is_unavailable || has_code(e, code);
    } catch (...) {}
    std::replace_if(text.begin(), text.end(), is_control, ' ');
    env.log(log_level::warning, concat({"http: ", failed.method, " ", failed.path, " failed: ", text}));
    if (may_have_run && !failed.options.idempotent) return status_error(502, "the instance was lost; the request may have run");
    if (is_unavailable) return status_error(503, "the service is unavailable; see the server's log");
    return status_error(500, "the handler failed; see the server's log");
}

}  // namespace covey::http::detail
