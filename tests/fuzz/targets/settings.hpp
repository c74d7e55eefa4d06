// The text of flags, variables and key files.
#pragma once

#include <covey/call/detail/node_types.hpp>
#include <covey/core/detail/setting_numbers.hpp>
#include <covey/core/detail/variables.hpp>
#include <covey/core/error.hpp>
#include <covey/net/detail/key_text.hpp>

#include <fuzz/targets/support.hpp>

namespace covey_fuzz {

inline void node_types_read_back(const std::string& text) {
    std::vector<covey::node_type> types;
    try {
        types = covey::detail::parse_node_types(text);
    } catch (const covey::error& e) {
        require(e.code() == covey::errc::bad_argument, "node types are refused with another error");
    }
    require(covey::detail::parse_node_types(covey::detail::format_node_types(types)) == types, "node types do not read back");
}

inline void settings(bytes_view bytes) {
    using namespace covey::detail;
    std::string text;
    for (const std::byte b : bytes) text += static_cast<char>(b);
    node_types_read_back(text);
    const std::string retyped = ' ' + folded(text) + '\r';
    require(read_size(text) == read_size(retyped), "case or spaces change a size");
    require(read_duration(text) == read_duration(retyped), "case or spaces change a duration");
    require(read_switch(text) == read_switch(retyped), "case or spaces change a switch");
    if (const auto size = read_size(text)) require(read_size(std::to_string(*size)) == size, "a size does not read back");
    if (const auto ns = read_duration(text); ns && *ns != 0) {
        const auto twice = read_duration(text + text);
        require(*ns > UINT64_MAX / 2 ? !twice : twice == 2 * *ns, "durations do not add up");
    }
    for (const std::string& item : split_list(text)) {
        const std::string address = with_default_port(item);
        require(!address.empty() && with_default_port(address) == address, "an address gets two ports");
    }
    require(intended_variable(intended_variable(text)).empty(), "a suggestion is itself misspelt");
    std::string converted;
    const std::string_view utf8 = covey::net::detail::as_utf8(text, converted).value_or("");
    for (const covey::net::detail::key_line& line : covey::net::detail::key_lines(utf8))
        require(!line.text.empty() && line.text.find_first_of("#\r\n") == std::string_view::npos, "a key line has a comment or a line end");
}

}  // namespace covey_fuzz
