// Why a request has failed, in a form that programs can act on.
#pragma once

#include <concepts>
#include <cstdint>
#include <exception>
#include <stdexcept>
#include <string>

namespace peerd {

/// Their names are printed: never change one.
enum class failure_code : std::uint8_t {
    failed,
    bad_argument,
    not_found,
    conflict,  ///< the present state does not allow it
    auth_failed,
    too_old,  ///< another cluster protocol, or stored data of a later release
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

/// What an exception with a code says. Catch it as a request_error, or use `current_failure`.
class coded_failure {
public:
    virtual failure_report report() const = 0;

protected:
    ~coded_failure() = default;
};

/// The caller of a remote function gets it as the same type, with its fields. failure.cpp exposes it for each Base.
template <std::derived_from<std::runtime_error> Base>
class coded_error : public Base, public coded_failure {
public:
    coded_error(failure_code code, const std::string& cause, const std::string& remedy)
        : Base(remedy.empty() ? cause : cause + "; " + remedy), m_code(code), m_remedy(remedy) {}
    /// For the receiver, which then reads the fields.
    explicit coded_error(const char* message) : Base(message) {}

    failure_code code() const noexcept { return m_code; }
    failure_report report() const override {
        const std::string message = Base::what();
        return {m_code, message.substr(0, message.size() - (m_remedy.empty() ? 0 : m_remedy.size() + 2)), m_remedy, message};
    }

    void serialize(auto& archive) { archive(m_code, m_remedy); }

private:
    failure_code m_code = failure_code::failed;
    std::string m_remedy;
};
using request_error = coded_error<std::runtime_error>;

[[noreturn]] inline void throw_failure(failure_code code, const std::string& cause, const std::string& remedy = {}) {
    throw request_error(code, cause, remedy);
}

/// Returns true if a function has thrown it on another peer, so that the call itself has worked.
bool is_from_callee(const std::exception& caught) noexcept;

/// Call it in a handler. It rethrows what is neither a standard exception nor a start_failure.
failure_report current_failure();

}  // namespace peerd
