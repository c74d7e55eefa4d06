// How covey::run hands a program over to the simulator.
#pragma once

#include <covey/core/function.hpp>
#include <covey/peer.hpp>

#include <string>
#include <vector>

namespace covey::detail {

inline constexpr std::string_view simulate_flag = "--covey-simulate";

struct simulated_program {
    function_ref<task<int>(peer&)> main;
    peer_config config;
    std::string settings;              ///< the flag's value
    std::vector<std::string> command;  ///< all other arguments, the program first
    std::size_t flag_position = 1;     ///< how many of them came before the flag
};

}  // namespace covey::detail

/// Returns the exit code. Its address is null unless the program links covey::sim, which names it to the linker.
extern "C" [[gnu::weak]] int covey_simulate_program(const covey::detail::simulated_program* program);
