// Servers on real sockets: access, limits, cancellation and shutdown.
#include <covey/http/detail/access.hpp>

#include <cluster/process.hpp>
#include <http/site.hpp>
#include <net/certificates.hpp>
#include <support/skip.hpp>

#include <thread>

namespace http_server {

using namespace std::chrono_literals;
using Catch::Contains;
using covey_test::http_client;
using covey_test_call::counter;
namespace http = covey::http;

struct signals {
    counter begun, stopped, unblocked, produced;
    covey::event released;
};

covey::task<void> hold(signals* shared) {
    shared->begun.add();
    try {
        co_await shared->released.wait();
    } catch (const covey::stopped&) {
        shared->stopped.add();
        throw;
    }
}

covey::stream<http::server_event> flood(signals* shared) {
    const std::shared_ptr<void> at_exit(nullptr, [shared](void*) { shared->stopped.add(); });
    http::server_event item{std::string(1 << 16, 'x')};
    for (int i = 0; i < 4000; ++i) {
        shared->produced.add();
        item.id = std::to_string(i);
        co_yield item;
    }
}

struct fixture : signals, covey_test::http_site {
    explicit fixture(unsigned threads = 1) : http_site(1, threads) {
        const auto waits = [this] { return hold(this); };
        const auto blocks = [this] {
            begun.add();
            unblocked.reaches(1);
        };
        routes.post("/echo", [](http::bytes body) { return body; });
        routes.get("/health", [] {}, {.is_public = true, .never_blocks = true});
        routes.get("/hold", waits);
        routes.get("/hold/briefly", waits, {.timeout = 20ms});
        routes.get("/block", blocks);
        routes.get("/flood", [this] { return flood(this); });
    }
};

TEST_CASE("concurrent clients get their own answers, small and large", "[http]") {
    fixture site(3);
    site.start();
    counter correct;
    std::vector<std::thread> threads(4);
    char letter = 'a';
    for (std::thread& each : threads) {
        each = std::thread([&site, &correct, own = letter++] {
            http_client client = site.connect();
            for (std::size_t size = 0; size < 200; ++size) client.send("POST /echo", std::string(size, own));
            for (std::size_t size = 0; size < 200; ++size) correct.add(client.receive().body == std::string(size, own));
            const std::string large(8 << 20, own);
            correct.add(client.call("POST /echo", large).body == large);
        });
    }
    for (std::thread& each : threads) each.join();
    CHECK(correct.value() == 4 * 201);
}

TEST_CASE("a disconnect or timeout cancels the handler, and a half-close does not", "[http]") {
    fixture site;
    http_client half = site.start();
    half.send("GET /hold");
    half.end_writing();
    for (const int round : {1, 2}) {
        http_client gone = site.connect();
        gone.send("GET /hold");
        REQUIRE(site.begun.reaches(1 + round));
        if (round == 2) gone.write(std::string(20'000, 'x'));  // pauses reading
        gone.close();
        REQUIRE(site.stopped.reaches(round));
    }
    CHECK(site.connect().call("GET /hold/briefly").status == 504);
    site.released.set();
    CHECK(half.receive().head.starts_with("HTTP/1.1 204 No Content\r\n"));
}

TEST_CASE("a stream waits for a slow client, and ends when the client leaves", "[http]") {
    fixture site;
    http_client client = site.start();
    client.send("GET /flood");
    REQUIRE(site.produced.reaches(1));
    int before = 0;
    while (std::exchange(before, site.produced.value()) != site.produced.value()) std::this_thread::sleep_for(100ms);
    REQUIRE(before < 1000);
    for (int i = 0; i < before + 5; ++i) client.read_through("id: " + std::to_string(i) + "\n");
    client.close();
    CHECK(site.stopped.reaches(1));
    CHECK(site.produced.value() < 4000);
}

TEST_CASE("the server answers while user code blocks every worker", "[http]") {
    fixture site;
    http_client blocked = site.start({.limits = {.max_in_flight = 2}});
    blocked.send("GET /block");
    REQUIRE(site.begun.reaches(1));
    CHECK(site.connect().call("GET /health").status == 204);
    CHECK(site.connect().call("GET /nothing").status == 404);
    CHECK(site.connect().call("GET /hold/briefly").status == 504);
    CHECK_THAT(site.connect().call("POST /echo").head, Contains(" 503 ") && Contains("Retry-After"));
    site.unblocked.add();
    CHECK(blocked.receive().status == 204);
    site.peers[0].run(site.server->stop());
    CHECK(site.begun.value() == 1);  // the expired request never ran
}

TEST_CASE("limits on connections, bodies and slow clients", "[http]") {
    fixture site;
    SECTION("connections") {
        http_client first = site.start({.limits = {.max_connections = 1}});
        CHECK(site.connect().receive().status == 429);
        CHECK(first.call("GET /health").status == 204);
    }
    SECTION("bodies") {
        const std::string body(100'000, 'x');
        http_client first = site.start({.limits = {.max_body_bytes = 100'000, .max_total_body_bytes = 150'000}});
        CHECK(site.connect().call("POST /echo", body + body).status == 413);
        first.send("GET /hold", body);
        REQUIRE(site.begun.reaches(1));
        CHECK(site.connect().call("POST /echo", body).status == 503);
        site.released.set();
        CHECK(first.receive().status == 204);
        CHECK(first.call("POST /echo", body).status == 200);
    }
    SECTION("the body of an expired request counts until its handler ends") {
        const std::string body(100'000, 'x');
        http_client blocked = site.start({.limits = {.max_body_bytes = 100'000, .max_total_body_bytes = 150'000}});
        blocked.send("GET /block");
        REQUIRE(site.begun.reaches(1));
        CHECK(site.connect().call("GET /hold/briefly", body).status == 504);
        CHECK(site.connect().call("GET /hold/briefly", body).status == 503);
        site.unblocked.add();
    }
    SECTION("unsent responses") {
        site.routes.get("/large", [] { return http::bytes{std::string(48 << 20, 'x')}; });
        http_client slow = site.start({.limits = {.max_total_body_bytes = 16 << 20}});
        slow.send("GET /large");
        slow.read_through("\r\n\r\n");
        int status = 0;
        for (int i = 0; i < 3000 && status != 503; ++i, std::this_thread::sleep_for(10ms))
            status = site.connect().call("POST /echo").status;
        CHECK(status == 503);
    }
    SECTION("a stalled TLS handshake") {
        covey::net::test::certificate_maker maker;
        const auto [certificate, key, authority] = maker.issue(covey::net::test::node_1);
        http_client silent = site.start({.certificate_file = certificate, .private_key_file = key, .limits = {.read_timeout = 20ms}});
        CHECK_THROWS_WITH(silent.receive(), "closed after: ");
    }
    SECTION("a slow client") {
        http_client slow = site.start({.limits = {.read_timeout = 20ms}});
        slow.write("GET /");
        CHECK(slow.receive().status == 408);
    }
}

TEST_CASE("a stopping server finishes its requests", "[http]") {
    const bool leaves = GENERATE(false, true);
    fixture site;
    http_client idle = site.start(), busy = site.connect();
    busy.send("GET /hold");
    REQUIRE(site.begun.reaches(1));
    std::thread stopping([&] { leaves ? site.peers[0].leave() : site.peers[0].run(site.server->stop()); });
    CHECK_THROWS_WITH(idle.receive(), "closed after: ");
    site.released.set();
    CHECK_THAT(busy.receive().head, Contains(" 204 "));
    busy.close();
    stopping.join();
}

TEST_CASE("handlers are cancelled after the drain timeout, and when the peer closes", "[http]") {
    const bool closes = GENERATE(false, true);
    fixture site;
    http_client busy = site.start({.limits = {.drain_timeout = closes ? 1h : 10ms}});
    busy.send("GET /hold");
    REQUIRE(site.begun.reaches(1));
    if (closes) {
        site.peers[0].close();
        site.peers.destroy(0);
    } else {
        CHECK(covey_test_call::outcome_of(site.peers[0], covey::timeout(site.server->wait(), 1ms)).code == covey::errc::timed_out);
    }
    CHECK(site.stopped.value() == 1);
    CHECK(busy.receive().status == 503);
}

TEST_CASE("a listening socket passes from server to server without losing a connection", "[http]") {
    fixture site;
    const covey::detail::descriptor shared(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const sockaddr_in address = http_client::loopback(0);
    REQUIRE(::bind(shared.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0);
    CHECK_THROWS_WITH(site.start({.listening_socket = shared.get()}), Contains("not a listening TCP socket"));
    REQUIRE(::listen(shared.get(), 8) == 0);
    CHECK(site.start({.listening_socket = shared.get()}).call("GET /health").status == 204);
    site.peers[0].run(site.server->stop());
    http_client between = site.connect();
    between.send("POST /echo", "kept");
    site.start({.listening_socket = shared.get()});
    CHECK(between.receive().body == "kept");
}

TEST_CASE("a token guards every route that is not public", "[http]") {
    fixture site;
    http_client client = site.start({.token = "0123456789abcdef\n"});
    for (const char* const start : {"POST /echo", "GET /openapi.json", "GET /nothing"}) CHECK(client.call(start).status == 401);
    for (const std::string wrong : {"Bearer", "Bearer 0123456789abcde", "Bearer 0123456789abcdeF", "Basic 0123456789abcdef"})
        CHECK(client.call("POST /echo", "", "Authorization: " + wrong + "\r\n").status == 401);
    CHECK(client.call("POST /echo", "", "authorization: bearer 0123456789abcdef\r\n").status == 200);
    CHECK(client.call("GET /health").status == 204);
}

TEST_CASE("without a token, foreign host names and origins are refused", "[http]") {
    fixture site;
    http_client client = site.start();
    const auto status_for = [&](const std::string& host) {
        client.write("GET /health HTTP/1.1\r\nHost: " + host + "\r\n\r\n");
        return client.receive().status;
    };
    for (const char* const host : {"LocalHost:80", "127.0.0.1:80", "[::1]:80"}) CHECK(status_for(host) == 204);
    for (const char* const host : {"a.test", "localhost.a.test", "127.0.0.1.a.test:80"}) CHECK(status_for(host) == 403);
    CHECK(client.call("POST /echo", "", "Origin: http://localhost\r\n").status == 200);
    CHECK(client.call("POST /echo", "", "Origin: http://a.test\r\n").status == 403);
    CHECK(client.call("POST /echo", "", "Origin: null\r\n").status == 403);
    CHECK(client.call("POST /echo", "", "Sec-Fetch-Site: cross-site\r\n").status == 403);
    client = site.start({.allowed_hosts = "b.test, A.test"});
    CHECK(status_for("a.test:80") == 204);
}

TEST_CASE("only pages of allowed origins may read responses", "[http]") {
    const bool has_token = GENERATE(false, true);
    const std::string token = has_token ? "0123456789abcdef" : "", authorized = "Authorization: Bearer " + token + "\r\n";
    const std::string page = "Origin: https://a.test\r\nSec-Fetch-Site: cross-site\r\n", other = "Origin: https://a.test:8\r\n";
    const std::string preflight = "Access-Control-Request-Method: PUT\r\nAccess-Control-Request-Headers: authorization\r\n";
    const auto allowed = Contains("Access-Control-Allow-Origin: https://a.test\r\n");
    fixture site;
    CHECK_THAT(site.start({.token = token}).call("OPTIONS /echo", "", page + preflight).head, !Contains("Access-Control"));
    site.routes.allowed_origins = "http://b.test:3000, https://A.test";
    http_client client = site.start({.token = token, .limits = {.max_body_bytes = 10}});
    CHECK_THAT(client.call("OPTIONS /echo", "", page + preflight).head,
               Contains(" 204 ") && allowed && Contains("Allow-Methods: PUT\r\n") && Contains("Allow-Headers: authorization\r\n"));
    CHECK_THAT(client.call("POST /echo", "a", page + authorized).head, Contains(" 200 ") && allowed);
    CHECK_THAT(client.call("POST /echo", "a", page).head, Contains(has_token ? " 401 " : " 200 ") && allowed);
    CHECK_THAT(client.call("GET /hold/briefly", "", page + authorized).head, Contains(" 504 ") && allowed);
    for (const std::string& headers : {other, other + preflight}) {
        CHECK_THAT(client.call("OPTIONS /echo", "", headers).head,
                   Contains(has_token ? " 401 " : " 403 ") && Contains("Vary: Origin") && !Contains("Access-Control"));
    }
    CHECK_THAT(client.call("POST /echo", std::string(11, 'x'), page).head, Contains(" 413 ") && allowed);
    http_client streaming = site.connect();
    streaming.send("GET /flood", "", page + authorized);
    CHECK_THAT(streaming.read_through("\r\n\r\n"), Contains("event-stream") && allowed);
    streaming.close();

    site.routes.allowed_origins = "*";
    CHECK_THAT(site.start({.allow_unauthenticated = true}).call("POST /echo", "", page).head, Contains(" 200 ") && allowed);
    for (const char* const wrong : {"*", "a.test", "https://a.test/", "https://*.a.test", "https://a.test:443", "null"}) {
        site.routes.allowed_origins = wrong;
        CHECK_THROWS_WITH(site.start(), Contains("origin"));
    }
}

TEST_CASE("each request is counted once, by route and status", "[http]") {
    const auto count = [](const char* route, int status) {
        return covey::metrics::counter("covey_http_responses_total", "", {{"route", route}, {"status", std::to_string(status)}}).value();
    };
    const std::pair<const char*, int> outcomes[] = {{"GET /status/{code}", 200},
                                                    {"GET /status/{code}", 599},
                                                    {"GET /status/{code}", 400},
                                                    {"GET /hold/briefly", 504},
                                                    {"none", 404},
                                                    {"none", 400},
                                                    {"GET /hold", 499}};
    std::vector<double> before;
    for (const auto& [route, status] : outcomes) before.push_back(count(route, status));
    fixture site;
    site.routes.get("/status/{code}", [](int code) { return http::response(code); });
    http_client client = site.start(), gone = site.connect();
    gone.send("GET /hold");
    REQUIRE(site.begun.reaches(1));
    gone.close();
    for (const char* const path : {"/status/200", "/status/599", "/status/x", "/hold/briefly", "/nothing"})
        site.connect().call(std::string("GET ") + path);
    CHECK(client.call("GET /%").status == 400);
    client.close();
    site.peers[0].run(site.server->stop());
    for (std::size_t i = 0; i < before.size(); ++i) CHECK(count(outcomes[i].first, outcomes[i].second) == before[i] + 1);
    CHECK(covey::metrics::remove("covey_http_request_seconds", {{"route", "GET /status/{code}"}}));
}

TEST_CASE("unsafe or invalid options are refused", "[http]") {
    const auto on_all_addresses = [](const http::server_options& options) {  // opens no socket
        return http::detail::access_policy(http::detail::settings(options), covey::endpoint::v4(0, 0, 0, 0, 0));
    };
    CHECK_THROWS_WITH(on_all_addresses({}), Contains("insecure bind") && Contains("token"));
    CHECK_THROWS_WITH(on_all_addresses({.token = "0123456789abcdef"}), Contains("unencrypted") && Contains("behind_tls_proxy"));
    CHECK_THROWS_WITH(on_all_addresses({.token = "0123456789abcdef", .allow_unauthenticated = true}), Contains("unencrypted"));
    CHECK_NOTHROW(on_all_addresses({.token = "0123456789abcdef", .certificate_file = "crt", .private_key_file = "key"}));
    CHECK_NOTHROW(on_all_addresses({.token = "0123456789abcdef", .behind_tls_proxy = true}));
    ::setenv("COVEY_HTTP_TLS_PROXY", "1", 1);
    CHECK_NOTHROW(on_all_addresses({.token = "0123456789abcdef"}));
    ::unsetenv("COVEY_HTTP_TLS_PROXY");
    CHECK_NOTHROW(on_all_addresses({.allow_unauthenticated = true}));
    fixture site;
    CHECK_THROWS_WITH(site.start({.token = "short"}), Contains("16"));
    CHECK_THROWS_WITH(site.start({.limits = {.max_in_flight = 0}}), Contains("max_in_flight must be positive"));
    CHECK_THROWS_WITH(site.start({.private_key_file = "key"}), Contains("together"));
    CHECK_THROWS_WITH(site.start({.certificate_file = "absent.crt", .private_key_file = "key"}), Contains("absent.crt"));
    site.start();
    const std::string taken = to_string(site.server->address());
    CHECK(covey_test_call::outcome_of(site.peers[0], http::listen({.bind = taken}, site.routes)).code == covey::errc::address_in_use);
}

TEST_CASE("curl exchanges a large body over TLS", "[http]") {
    if (::access("/usr/bin/curl", X_OK) != 0) return covey_test::skip("curl is not installed");
    covey::net::test::certificate_maker maker;
    const auto [certificate, key, authority] = maker.issue(covey::net::test::node_1);
    fixture site;
    http_client plain = site.start({.certificate_file = certificate, .private_key_file = key});
    CHECK_THROWS(plain.call("GET /health"));
    std::string body;
    for (int i = 0; body.size() < 6'000'000; ++i) body.append(std::to_string(i)).append(100, ' ');
    const std::string sent = maker.write("sent", body), received = maker.directory + "/received", url = site.server->url() + "/echo";
    for (const char* const version : {"1.2", "1.3"}) {
        covey_test::process curl(
            {"/usr/bin/curl", "-qsSfk", "--noproxy", "*", "--tls-max", version, "-d", "@" + sent, "-o", received, url});
        CHECK(curl.wait(60s) == 0);
        CHECK((covey_test::read_file(received) == body));
    }
}

}  // namespace http_server
