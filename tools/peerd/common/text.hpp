// Tables, quantities and JSON, as peerd's commands print them.
#pragma once

#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <nlohmann/json_fwd.hpp>

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

namespace peerd {

using covey::util::printable;
using covey::util::to_hex;

/// For programs. A name may be bytes that are no UTF-8; they are replaced rather than refused.
/// `indent`: -1: on one line.
void print_json(const nlohmann::json& what, int indent = 2);
/// "1.5 ms"
std::string time_text(std::chrono::nanoseconds t);
/// "1.5 GiB"
std::string bytes_text(std::uint64_t bytes);
/// Prints a table on standard output.
void print_columns(const std::vector<std::vector<std::string>>& rows);

}  // namespace peerd
