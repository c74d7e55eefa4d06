// The example serve_echo as a process.
#include <catch2/catch.hpp>
#include <cluster/process.hpp>
#include <http/client.hpp>
#include <support/skip.hpp>

TEST_CASE("serve_echo returns the body, and ends on SIGTERM", "[http]") {
    const std::string path = covey_test::program("serve_echo");
    if (::access(path.c_str(), X_OK) != 0) return covey_test::skip("the examples are not built");
    covey_test::process server({path, "--port", "0"});
    const int port = std::stoi(server.expect("listening on http://127.0.0.1:", std::chrono::minutes(1)));
    covey_test::http_client client(static_cast<std::uint16_t>(port));
    CHECK(client.call("GET /echo").status == 200);
    for (const std::string& body : {std::string("a\0\xff", 3), std::string(1 << 20, 'x')})
        CHECK((client.call("POST /echo", body).body == body));
    server.signal(SIGTERM);
    CHECK(server.wait() == 128 + SIGTERM);
}
