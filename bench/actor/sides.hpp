// What is measured on both sides: the same patterns with covey's actors and with CAF's.
#pragma once

#include <cstddef>

namespace bench {

/// A side is set up once, and measures each pattern as often as it is asked.
struct actor_side {
    const char* name = "";
    double (*ask_us)(unsigned rounds) = nullptr;    ///< one actor asks another, again and again: microseconds for each
    double (*tell_millions)(unsigned n) = nullptr;  ///< one actor tells another n times, then asks how often: millions a second
    double (*spawn_s)(unsigned n) = nullptr;        ///< seconds for n actors, which are there at the end
    double (*bytes_each)(unsigned n) = nullptr;     ///< allocated for each of n idle actors, with a handle
};

actor_side covey_side(unsigned threads);
/// Without functions where CAF is not installed.
actor_side caf_side(unsigned threads);

/// Actors of other processes.
class report;
void measure_others(report& out, unsigned repeat);

/// Prints one table row. A baseline that was not measured has no value and no ratio.
struct figure;
void print_row(const figure& f);

/// On the heap, in all arenas.
std::size_t allocated_bytes() noexcept;

}  // namespace bench
