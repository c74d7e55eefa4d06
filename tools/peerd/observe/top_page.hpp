// Lays out the state of a watch as the text of `peerd top`.
#pragma once

#include <nlohmann/json_fwd.hpp>

#include <cstddef>
#include <string>
#include <vector>

namespace peerd {

struct top_layout {
    std::string sort = "load";  ///< members by load, calls or name
    std::string job;            ///< show only this one; empty: everything
    std::size_t rows = std::size_t{1} << 20;
    std::size_t columns = std::size_t{1} << 20;
    bool has_colours = false;  ///< otherwise the text has no escape codes
};

std::vector<std::string> draw_top(const nlohmann::json& state, const top_layout& layout);

}  // namespace peerd
