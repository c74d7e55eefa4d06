#include <peerd/relay/forced_stops.hpp>

#include <array>
#include <atomic>

namespace peerd {

namespace {

auto& stops_by_port() noexcept {
    static std::array<std::atomic<std::uint8_t>, UINT16_MAX + 1> counts{};
    return counts;
}

}  // namespace

void note_forced_stop(std::uint16_t port) noexcept { ++stops_by_port()[port]; }

void note_forced_stop_of_all() noexcept {
    for (auto& each : stops_by_port()) ++each;
}

unsigned forced_stops(std::uint16_t port) noexcept { return stops_by_port()[port]; }

}  // namespace peerd
