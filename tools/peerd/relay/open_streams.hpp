// Counts the responses of this machine's replicas that have no end of their own: event streams and WebSockets. Thread-safe.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace peerd {

/// It counts for the replica at that port while it exists.
class open_stream {
public:
    explicit open_stream(std::uint16_t port) noexcept;
    open_stream(const open_stream&) = delete;
    open_stream& operator=(const open_stream&) = delete;
    ~open_stream();

private:
    std::uint16_t m_port;
};

std::size_t open_streams(std::uint16_t port) noexcept;
/// `response`: its first bytes.
bool begins_event_stream(std::string_view response) noexcept;

}  // namespace peerd
