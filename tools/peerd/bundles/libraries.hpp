// Finds the shared libraries of a program, and decides which of them are shipped.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

/// Empty for anything but a dynamically linked 64-bit little-endian ELF file.
struct elf_summary {
    std::string interpreter;
    std::string soname;
    std::vector<std::string> needed;
    /// The file offset of a DT_RPATH tag that names a directory outside $ORIGIN, or 0.
    std::uint64_t absolute_rpath_tag = 0;
    std::vector<std::string> versions;                                 ///< of the symbols that it defines
    std::vector<std::pair<std::string, std::string>> needed_versions;  ///< each with its library first
};
/// Accepts any bytes.
elf_summary parse_elf(std::string_view bytes);
/// Throws std::system_error.
elf_summary read_elf(const std::string& path);

enum class library_source : std::uint8_t {
    bundle,
    host,             ///< it must match the host's loader or kernel driver
    host_if_present,  ///< it loads plugins that must match the host
};
library_source source_of_library(std::string_view name);

/// Returns the paths of the libraries that the loader finds for `program` and `plugins`, by each name that they are needed under.
/// Adds the parts that well-known libraries load with dlopen. For a script or an empty `program`, only `plugins` count.
/// Runs the program's loader, but not the program. Throws std::runtime_error with the loader's message.
std::map<std::string, std::string> find_libraries(const std::string& program, const std::vector<std::string>& plugins);

}  // namespace peerd
