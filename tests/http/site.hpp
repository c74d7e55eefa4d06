// Peers with a server on a free loopback port.
#pragma once

#include <covey/covey.hpp>
#include <covey/http.hpp>

#include <call/support.hpp>
#include <http/client.hpp>

namespace covey_test {

struct http_site {
    explicit http_site(std::size_t count = 1, unsigned threads = 1) : peers(count, {}, threads) {}

    http_client start(covey::http::server_options options = {}) {
        options.bind = "127.0.0.1:0";
        server = peers[0].run(covey::http::start(options, routes));
        return connect();
    }
    http_client connect() const { return http_client(server->address().port); }

    covey_test_call::group peers;
    covey::http::routes routes;
    std::optional<covey::http::server> server;
};

/// Returns the status and the message of an error.
inline std::string failure_of(const http_reply& reply) {
    return std::to_string(reply.status) + " " + nlohmann::json::parse(reply.body).at("error").get<std::string>();
}

}  // namespace covey_test
