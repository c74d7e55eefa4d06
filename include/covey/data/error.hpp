// data_error: a dataset cannot be read, computed or written.
#pragma once

#include <covey/call/exception.hpp>
#include <covey/core/error.hpp>

#include <cstdint>
#include <stdexcept>
#include <string>
#include <utility>

namespace covey::data {

/// A place in the input and what is wrong there.
struct bad_record {
    std::string file{};      ///< empty if the cause is not in one file
    std::string position{};  ///< such as "line 7" or "row 12"; empty for the whole file
    std::string cause{};     ///< what is wrong, and the remedy if there is one

    /// Returns "file, position: cause", without the parts that are empty.
    std::string text() const { return file.empty() ? cause : file + (position.empty() ? "" : ", " + position) + ": " + cause; }
    friend bool operator==(const bad_record&, const bad_record&) = default;
};

/// Thrown for bad input, an invalid plan or failed I/O. The caller catches it as this type, whichever peer threw it.
class data_error : public basic_error<> {
public:
    /// An error that has no place in the input.
    explicit data_error(const std::string& cause) : basic_error(cause), m_where{.cause = cause} {}
    /// An error in a file.
    explicit data_error(bad_record where) : basic_error(where.text()), m_where(std::move(where)) {}

    /// Returns the file, position and cause.
    const bad_record& where() const noexcept { return m_where; }

    /// Makes it serializable.
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_where);
    }

private:
    bad_record m_where;
};

}  // namespace covey::data
