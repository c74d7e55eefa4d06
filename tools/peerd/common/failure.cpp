#include <peerd/common/failure.hpp>

#include <peerd/launch/process.hpp>

#include <covey/core/error.hpp>
#include <covey/storage/error.hpp>

#include <algorithm>
#include <array>
#include <charconv>
#include <string_view>
#include <utility>

namespace peerd {

namespace {

constexpr std::array failure_names{"failed",      "bad_argument", "not_found",  "conflict",      "auth_failed",  "too_old",
                                   "unreachable", "timed_out",    "overloaded", "insecure_bind", "start_failed", "commit_failed"};
static_assert(failure_names.size() == static_cast<std::size_t>(failure_code::commit_failed) + 1, "coded_error.cpp has the last code too");
constexpr std::string_view before_remedy = "; ";

failure_report split_message(failure_code code, const std::string& message, std::size_t cause_bytes) {
    const bool has_remedy = cause_bytes < message.size();
    return {code, message.substr(0, cause_bytes), has_remedy ? message.substr(cause_bytes + before_remedy.size()) : "", message};
}

/// For a message that was not thrown in two parts. Advice at its end is shown as the remedy.
failure_report split_advice(failure_code code, const std::string& message) {
    constexpr std::array verbs{"add ", "ask ",   "check ", "give ", "install ", "leave ",   "make ", "remove ", "retry ", "run ",   "see ",
                               "set ", "start ", "stop ",  "to ",   "try ",     "upgrade ", "use ",  "wait ",   "write ", "`peerd "};
    const std::size_t last = message.rfind(before_remedy);
    const std::string rest = last != std::string::npos ? message.substr(last + before_remedy.size()) : "";
    const bool is_advice = std::ranges::any_of(verbs, [&rest](const char* each) { return rest.starts_with(each); });
    return split_message(code, message, is_advice ? last : std::string::npos);
}

failure_code code_of_library(covey::errc code) {
    using covey::errc;
    switch (code) {
        case errc::unreachable: return failure_code::unreachable;
        case errc::timed_out: return failure_code::timed_out;
        case errc::unknown_function: return failure_code::too_old;
        case errc::auth_failed:
        case errc::wrong_cluster: return failure_code::auth_failed;
        case errc::bad_address:
        case errc::bad_argument: return failure_code::bad_argument;
        case errc::insecure_bind: return failure_code::insecure_bind;
        case errc::address_in_use: return failure_code::conflict;
        case errc::overloaded: return failure_code::overloaded;
        default: return failure_code::failed;
    }
}

/// Finds the code of a failure of which another process has sent only the text, as daemons up to 0.5 do for all. No other function may
/// take a failure_code from a message.
failure_report translate_message(const std::string& message) {
    using phrase = std::pair<std::string_view, failure_code>;
    constexpr std::array starts{phrase{"there is no ", failure_code::not_found},
                                phrase{"not allowed: ", failure_code::auth_failed},
                                phrase{"unknown time zone ", failure_code::bad_argument},
                                phrase{"other machines can reach ", failure_code::insecure_bind},
                                phrase{"these options need a newer peerd", failure_code::too_old},
                                phrase{"the program ", failure_code::start_failed},
                                phrase{"cannot place a replica: ", failure_code::start_failed},
                                phrase{"the app ", failure_code::conflict}};
    for (const auto& [start, meaning] : starts) {
        if (message.starts_with(start)) return split_advice(meaning, message);
    }
    // The wire does not carry the code of a covey::error that a remote function throws, but its text begins with the code's own words.
    for (int value = 1; value <= static_cast<int>(covey::last_errc); ++value) {
        const auto code = static_cast<covey::errc>(value);
        if (message.starts_with(make_error_code(code).message() + ": ")) return split_advice(code_of_library(code), message);
    }
    return split_advice(failure_code::failed, message);
}

failure_report read_remote_error(const covey::remote_error& error) {
    constexpr std::string_view start = "peerd::coded_error<";
    const std::string& type = error.type_name();
    if (!type.starts_with(start)) return translate_message(error.message());
    std::size_t number = 0;
    std::from_chars(type.data() + start.size(), type.data() + type.size(), number);
    const auto code = number / 2 < failure_names.size() ? static_cast<failure_code>(number / 2) : failure_code::failed;
    return split_message(code, error.message(), number % 2 != 0 ? error.message().rfind(before_remedy) : std::string::npos);
}

}  // namespace

const char* code_name(failure_code code) { return failure_names.at(static_cast<std::size_t>(code)); }

failure_report current_failure() {
    try {
        throw;
    } catch (const request_error& e) {
        return split_message(e.code(), e.what(), e.cause_bytes());
    } catch (const covey::remote_error& e) {
        return read_remote_error(e);
    } catch (const covey::error& e) {
        return split_advice(code_of_library(static_cast<covey::errc>(e.code().value())), e.what());
    } catch (const start_failure& e) {
        return split_advice(e.exit_code == 2 ? failure_code::bad_argument : failure_code::start_failed, e.what);
    } catch (const covey::storage::storage_error& e) {
        return translate_message(e.what());  // a store passes on only the text of a daemon's failure
    } catch (const std::exception& e) {
        return split_advice(failure_code::failed, e.what());
    }
}

}  // namespace peerd
