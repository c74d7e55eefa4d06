// Why a request has failed, in a form that programs can act on.
#pragma once

#include <cstdint>
#include <exception>
#include <stdexcept>
#include <string>

namespace peerd {

/// Values are part of the wire format, and names are printed: never change either.
enum class failure_code : std::uint8_t {
    failed,
    bad_argument,
    not_found,
    conflict,  ///< the present state does not allow it
    auth_failed,
    too_old,
    unreachable,
    timed_out,
    overloaded,
    insecure_bind,
    start_failed,
    commit_failed,
};
const char* code_name(failure_code code);

struct failure_report {
    failure_code code = failure_code::failed;
    std::string cause;
    std::string remedy;   ///< may be empty
    std::string message;  ///< both, as a command prints them
};

/// The base of what `throw_failure` throws.
class request_error : public std::runtime_error {
public:
    request_error(failure_code code, const std::string& cause, const std::string& remedy)
        : runtime_error(remedy.empty() ? cause : cause + "; " + remedy), m_code(code), m_cause_bytes(cause.size()) {}

    failure_code code() const noexcept { return m_code; }
    std::size_t cause_bytes() const noexcept { return m_cause_bytes; }

private:
    failure_code m_code;
    std::size_t m_cause_bytes;
};

/// The caller of a remote function gets all three fields too, and one of an earlier version gets their text. A remedy has no "; ".
[[noreturn]] void throw_failure(failure_code code, const std::string& cause, const std::string& remedy = {});

/// Call it in a handler. It rethrows what is neither a standard exception nor a start_failure.
failure_report current_failure();

}  // namespace peerd
