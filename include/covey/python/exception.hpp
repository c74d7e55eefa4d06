// The C++ form of a Python exception.
#pragma once

#include <covey/core/error.hpp>

#include <string>
#include <utility>

/// Calls between C++ and Python.
namespace covey::python {

/// Thrown for an exception of a Python function, method or constructor. `what()` has the type, the message and the traceback.
class exception : public basic_error<> {
public:
    /// Takes the whole text, and its parts.
    explicit exception(const std::string& what, std::string type = {}, std::string message = {})
        : basic_error(what), m_type(std::move(type)), m_message(std::move(message)) {}

    /// Returns the name of the Python class, such as "ValueError".
    const std::string& type_name() const noexcept { return m_type; }
    /// Returns `str(exception)`.
    const std::string& message() const noexcept { return m_message; }

    /// Writes or reads the parts.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_type, m_message);
    }

private:
    std::string m_type;
    std::string m_message;
};

}  // namespace covey::python
