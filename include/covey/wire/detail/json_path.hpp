// The position of a value in a JSON document, for error messages.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>

#include <cstdint>
#include <string>
#include <string_view>

namespace covey::wire::detail {

/// A list on the stack: a path must not outlive its parent or its name. It also limits the depth of recursion.
class json_path {
public:
    static constexpr unsigned max_depth = 256;

    explicit json_path(const char* operation) noexcept : m_operation(operation) {}

    json_path field(std::string_view name) const { return child(name, no_index); }
    json_path element(std::size_t index) const { return child({}, index); }

    /// Throws errc::bad_argument, such as "from_json: items[2].price: expected a number, got string".
    [[noreturn]] void fail(std::string_view problem) const {
        throw error(errc::bad_argument, covey::detail::concat({m_operation, ": ", text(), m_parent != nullptr ? ": " : "", problem}));
    }

private:
    static constexpr std::size_t no_index = SIZE_MAX;

    json_path child(std::string_view name, std::size_t index) const {
        if (m_depth == max_depth) fail(covey::detail::concat({"nested more than ", max_depth, " deep"}));
        json_path path(m_operation);
        path.m_parent = this;
        path.m_name = name;
        path.m_index = index;
        path.m_depth = m_depth + 1;
        return path;
    }

    std::string text() const {
        if (m_parent == nullptr) return {};
        if (m_index != no_index) return covey::detail::concat({m_parent->text(), "[", m_index, "]"});
        return covey::detail::concat({m_parent->text(), m_depth > 1 ? "." : "", m_name});
    }

    const char* m_operation;
    const json_path* m_parent = nullptr;
    std::string_view m_name;
    std::size_t m_index = no_index;
    unsigned m_depth = 0;
};

}  // namespace covey::wire::detail
