// The JSON header of a safetensors file. No I/O, and no libtorch.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

namespace covey::libtorch::detail {

struct safetensors_header {
    static constexpr std::uint64_t size_max = 100'000'000;  ///< the format's own limit

    struct entry {
        std::string name;
        std::string type{};
        std::vector<std::int64_t> shape{};
        std::int64_t begin = 0, end = 0;  ///< bytes after the header
    };
    std::vector<entry> entries;
    std::map<std::string, std::string> metadata;
};

/// Checks only the syntax, and that no name is repeated. Throws errc::bad_message.
safetensors_header parse_header(std::string_view text);
/// Pads the text to a multiple of 8 bytes. Throws errc::bad_argument for text that is not UTF-8, and for a reserved name.
std::string format_header(const safetensors_header& header);

}  // namespace covey::libtorch::detail
