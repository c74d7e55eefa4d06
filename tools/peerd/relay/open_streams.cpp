#include <peerd/relay/open_streams.hpp>

#include <array>
#include <atomic>

namespace peerd {

namespace {

auto& streams_by_port() noexcept {
    static std::array<std::atomic<std::uint32_t>, UINT16_MAX + 1> counts{};
    return counts;
}

}  // namespace

open_stream::open_stream(std::uint16_t port) noexcept : m_port(port) { ++streams_by_port()[port]; }

open_stream::~open_stream() { --streams_by_port()[m_port]; }

std::size_t open_streams(std::uint16_t port) noexcept { return streams_by_port()[port]; }

bool begins_event_stream(std::string_view response) noexcept {
    return response.substr(0, response.find("\r\n\r\n")).find("text/event-stream") != std::string_view::npos;
}

}  // namespace peerd
