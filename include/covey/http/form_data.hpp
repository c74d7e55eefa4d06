// Forms and file uploads.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace covey::http {

/// One field or file of a form. Serializable.
struct form_part {
    std::string name{};                     ///< The field's name.
    std::string data{};                     ///< The bytes as they were sent.
    std::optional<std::string> filename{};  ///< Set for a file. The client chooses it, so do not use it as a path.
    std::string content_type{};             ///< Empty if the client sent none.
};

/// As a parameter, a body of type multipart/form-data or application/x-www-form-urlencoded. Serializable.
struct form_data {
    std::vector<form_part> parts{};  ///< In the order of arrival. A name may repeat.

    /// Returns the first part with this name, or null.
    const form_part* find(std::string_view name) const noexcept;
    /// Returns the only part with this name. Throws status_error with status 400 if it is missing or repeated.
    const form_part& at(std::string_view name) const;
};

namespace detail {

/// Throws status_error.
form_data parse_form(std::string_view content_type, std::string_view body);

}  // namespace detail

}  // namespace covey::http
