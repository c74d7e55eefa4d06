// What functions of the library throw when others call them.
#pragma once

#include <covey/core/error.hpp>

#include <stdexcept>
#include <string>
#include <utility>

namespace covey::detail {

/// Arrives at the caller as the `error` that it is; any other that a function throws arrives as a remote_error.
class refusal : public error {
public:
    using error::error;
};

/// The result of a function or method cannot be sent. Unlike other refusals, it also passes through an actor's method.
class refused_result : public refusal {
public:
    using refusal::refusal;
};

/// An exception of which only this is known any more. Arrives at the caller as if it were thrown there.
class carried_exception : public basic_error<> {
public:
    carried_exception(std::string type, std::string record) : basic_error(record), m_type(std::move(type)), m_record(std::move(record)) {}
    const std::string& type() const noexcept { return m_type; }
    /// See exception_table.hpp.
    const std::string& record() const noexcept { return m_record; }

private:
    std::string m_type;
    std::string m_record;
};

}  // namespace covey::detail
