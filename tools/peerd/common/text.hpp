// Tables, quantities and JSON, as peerd's commands print them.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

/// A name as others have it may be anything: control characters become '?', so that a terminal only shows it.
std::string printable(std::string text);
/// How many columns of a terminal a text in UTF-8 takes, as good as always.
std::size_t width_of(std::string_view text) noexcept;

/// For programs. A name may be bytes that are no UTF-8; they are replaced rather than refused.
/// `indent`: -1: on one line.
void print_json(const nlohmann::json& what, int indent = 2);
/// "1.5 ms"
std::string time_text(std::chrono::nanoseconds t);
/// "1.5 GiB"
std::string bytes_text(std::uint64_t bytes);
/// A line for each row, each column as wide as its widest text.
std::vector<std::string> align(const std::vector<std::vector<std::string>>& rows);
/// The same on standard output.
void print_columns(const std::vector<std::vector<std::string>>& rows);

}  // namespace peerd
