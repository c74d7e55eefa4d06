// Asio's sockets as this room uses them, and addresses and errors there and here.
#pragma once

#include <covey/core/endpoint.hpp>
#include <covey/core/error.hpp>
#include <covey/sched/detail/pool_context.hpp>

#include <asio/basic_socket_acceptor.hpp>
#include <asio/basic_stream_socket.hpp>
#include <asio/generic/stream_protocol.hpp>
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/ip/udp.hpp>
#include <asio/steady_timer.hpp>

#include <fcntl.h>

#include <algorithm>
#include <string>

namespace covey::detail {

/// What a program that this one starts must not hold open: its peers would not notice the end of this one, nor could its port be used again.
inline void close_on_exec(int fd) noexcept { static_cast<void>(::fcntl(fd, F_SETFD, FD_CLOEXEC)); }

// Asio's sockets and timers bound to the context's own executor: its default one is type-erased, which costs an allocation
// here and there and, in a header, a second of compile time.
using asio_executor = asio::io_context::executor_type;
using asio_udp_socket = asio::basic_datagram_socket<asio::ip::udp, asio_executor>;
using asio_tcp_socket = asio::basic_stream_socket<asio::ip::tcp, asio_executor>;
using asio_any_socket = asio::basic_stream_socket<asio::generic::stream_protocol, asio_executor>;
using asio_tcp_acceptor = asio::basic_socket_acceptor<asio::ip::tcp, asio_executor>;
using asio_timer = asio::basic_waitable_timer<std::chrono::steady_clock, asio::wait_traits<std::chrono::steady_clock>, asio_executor>;

template <class Protocol>
typename Protocol::endpoint to_asio(const endpoint& e) {
    if (e.is_v4()) {
        const asio::ip::address_v4::bytes_type four{e.address[12], e.address[13], e.address[14], e.address[15]};
        return {asio::ip::address_v4(four), e.port};
    }
    asio::ip::address_v6::bytes_type six;
    std::copy(e.address.begin(), e.address.end(), six.begin());
    return {asio::ip::address_v6(six), e.port};
}

template <class AsioEndpoint>
endpoint from_asio(const AsioEndpoint& e) {
    endpoint result;
    result.port = e.port();
    const auto six = e.address().is_v4() ? asio::ip::make_address_v6(asio::ip::v4_mapped, e.address().to_v4()).to_bytes()
                                         : e.address().to_v6().to_bytes();
    std::copy(six.begin(), six.end(), result.address.begin());
    return result;
}

/// As std::errc can be compared with: Asio's own category of system errors cannot.
inline std::error_code to_standard(const std::error_code& why) noexcept {
    return why.category() == asio::system_category() ? std::error_code(why.value(), std::generic_category()) : why;
}

[[noreturn]] inline void throw_bind_error(const std::error_code& asio_error, const endpoint& local) {
    const std::error_code why = to_standard(asio_error);
    const std::string where = to_string(local);
    if (why == std::errc::address_in_use) {
        throw error(errc::address_in_use, where + " is used by another process; choose another port, or 0 for any free one");
    }
    if (why == std::errc::address_not_available) {
        throw error(errc::bad_address, where + " is not an address of this machine; bind to one of its own");
    }
    throw error(errc::bad_address, "cannot bind to " + where + ": " + why.message());
}

}  // namespace covey::detail
