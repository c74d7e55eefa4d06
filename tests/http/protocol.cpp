// The connection's state machine, in virtual time.
#include <covey/core/random.hpp>

#include <catch2/catch.hpp>
#include <cluster/process.hpp>
#include <fuzz/targets/http_connection.hpp>
#include <support/bin_dir.hpp>

#include <filesystem>

namespace http_protocol {

using namespace std::chrono_literals;
using Catch::Contains;
using Catch::StartsWith;
using covey_fuzz::http_echo;
namespace http = covey::http;

std::string head(const std::string& start, const std::string& headers = "") {
    return start + " HTTP/1.1\r\nHost: a\r\n" + headers + "\r\n";
}
const std::string chunked = "Transfer-Encoding: chunked\r\n";
const std::string ok = "HTTP/1.1 200 OK\r\nDate: D\r\n";

TEST_CASE("pipelined requests are answered in order, however they are split", "[http]") {
    const std::string input = head("POST /a?x=1+2&y=%26", "Content-Length: 2\r\n") + "hi\r\n" + head("PUT http://b/c", chunked) +
                              "1;e=1\r\nx\r\n2\r\nyz\r\n0\r\nOrigin: trailer\r\n\r\n" + head("HEAD /", "Content-Length: 1\r\n") + "h" +
                              head("GET /", "Connection: close\r\n") + head("GET /ignored");
    const std::string typed = ok + "Content-Type: t\r\nContent-Length: ";
    const std::string output =
        typed + "2\r\n\r\nhi" + typed + "3\r\n\r\nxyz" + typed + "1\r\n\r\n" + ok + "Connection: close\r\nContent-Length: 0\r\n\r\n";
    for (std::size_t step = 1; step <= input.size(); ++step) {
        http_echo echo;
        REQUIRE(echo.feed(input, step) == output);
        REQUIRE(echo.seen[0] == "POST /a|x=1 2|y=&|host=a|content-length=2|hi");
        REQUIRE(echo.seen[1] == "PUT /c|host=b|host=a|transfer-encoding=chunked|xyz");
        REQUIRE(echo.state.has_output_ended());
    }
}

TEST_CASE("a malformed or oversized request gets its 4xx at once and ends the connection", "[http]") {
    const std::string filler(256, '0');
    const std::pair<std::string, const char*> cases[] = {
        {"\x16\x03\x01", "400"},
        {"GET / HTTP/1.1\n", "400"},
        {"GET / HTTP/1.1\r\n\r\n", "400"},
        {"PRI * HTTP/2.0\r\n\r\n", "400"},
        {head("GET /", "Host: b\r\n"), "400"},
        {head("GET /", "A : b\r\n"), "400"},
        {head("GET /", "A: b\r\n c\r\n"), "400"},
        {head("GET a"), "400"},
        {head("GET /%4"), "400"},
        {head("GET /?a=%00"), "400"},
        {head("POST /", "Content-Length: -1\r\n"), "400"},
        {head("POST /", "Content-Length: 1\r\nContent-Length: 2\r\n"), "400"},
        {head("POST /", chunked + "Content-Length: 1\r\n"), "400"},
        {head("POST /", "Transfer-Encoding: gzip\r\n"), "400"},
        {head("POST /", chunked) + "xyz\r\n", "400"},
        {head("POST /", "Content-Length: 65\r\nExpect: 100-continue\r\n"), "413"},
        {head("POST /", chunked) + "1\r\nx\r\n40\r\n", "413"},
        {"GET /" + filler, "414"},
        {head("POST /", "Expect: more\r\n"), "417"},
        {"GET / HTTP/1.1\r\nA: " + filler, "431"},
        {head("GET /", "a:\r\nb:\r\nc:\r\nd:\r\ne:\r\nf:\r\n"), "431"},
        {head("POST /", chunked) + filler, "431"},
    };
    for (const auto& each : cases) {
        INFO(each.first);
        http_echo echo;
        CHECK(echo.feed(each.first).substr(0, 12) == std::string("HTTP/1.1 ") + each.second);
        CHECK(echo.state.has_output_ended());
        CHECK(echo.seen.empty());
    }
}

TEST_CASE("100 Continue goes only to admitted requests", "[http]") {
    const std::string expects = "Expect: 100-continue\r\nContent-Length: 1\r\n";
    http_echo echo;
    CHECK(echo.feed(head("POST /", expects)) == "HTTP/1.1 100 Continue\r\n\r\n");
    CHECK_THAT(echo.feed("x"), StartsWith(ok));
    CHECK_THAT(echo.feed(head("POST /refused", "Content-Length: 1\r\n") + "x"), StartsWith("HTTP/1.1 403") && !Contains("close"));
    CHECK_THAT(echo.feed(head("POST /refused", expects)), StartsWith("HTTP/1.1 403") && Contains("close"));
}

TEST_CASE("HTTP 1.0 gets keep-alive on request, and no chunks", "[http]") {
    http_echo echo;
    CHECK_THAT(echo.feed("GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n"), Contains("Connection: keep-alive"));
    CHECK_THAT(echo.feed("GET /events HTTP/1.0\r\nConnection: keep-alive\r\n\r\n"), Catch::EndsWith("close\r\n\r\ndata: \n\n"));
    CHECK(echo.state.has_output_ended());
}

TEST_CASE("every state has a time limit", "[http]") {
    http_echo echo;
    SECTION("idle") {
        echo.wait(74s);
        echo.feed("\r\n");
        CHECK(!echo.state.is_closed());
        CHECK(echo.wait(1s).empty());
    }
    SECTION("trickled headers") {
        echo.feed("G");
        CHECK(echo.wait(9s).empty());
        echo.feed("E");
        CHECK_THAT(echo.wait(1s), StartsWith("HTTP/1.1 408"));
    }
    SECTION("a body that falls below the minimum rate") {
        echo.feed(head("POST /", "Content-Length: 64\r\n"));
        for (int i = 0; i < 32; ++i) {
            REQUIRE(echo.wait(i < 30 ? 1s : 5s).empty());
            echo.feed("x");
        }
        CHECK_THAT(echo.wait(5s), StartsWith("HTTP/1.1 408"));
    }
    SECTION("a handler, behind which reading pauses") {
        echo.feed(head("GET /wait") + std::string(20'000, 'x'));
        CHECK(!echo.state.wants_input());
        CHECK_THAT(echo.wait(5min), StartsWith("HTTP/1.1 504"));
        CHECK(echo.state.is_cancelled());
    }
    SECTION("a client that does not read") {
        echo.state.receive(head("GET /refused"), echo.now);
        CHECK(echo.wait(60s).empty());
    }
    echo.wait(2s);
    CHECK(echo.state.is_closed());
}

TEST_CASE("a client must read at the min rate, except for small events", "[http]") {
    const auto seconds_open = [](bool is_stream, std::size_t size, std::size_t rate) {
        http_echo echo;
        echo.limits.min_bytes_per_second = 100;
        echo.feed(head("GET /wait"));
        const std::string data(size, 'x');
        echo.state.respond(is_stream ? http::response(covey::stream<http::server_event>()) : http::response(200, data), echo.now);
        if (is_stream) echo.state.send_event(data, echo.now);
        echo.state.sent(size / 2, echo.now);  // a fast start earns no extra time
        int seconds = 0;
        for (; seconds < 200 && !echo.state.is_closed(); ++seconds) {
            echo.state.sent(rate, echo.now += 1s);
            echo.state.tick(echo.now);
        }
        return seconds;
    };
    for (const bool is_stream : {false, true}) {
        CHECK(seconds_open(is_stream, 200'000, 100) == 200);
        CHECK(seconds_open(is_stream, 200'000, 50) == 120);
    }
    CHECK(seconds_open(true, 10'000, 1) == 200);
}

TEST_CASE("a stream fails with a status before its head, and with an event after it", "[http]") {
    http_echo echo;
    for (const bool is_late : {false, true}) {
        echo.feed(head("GET /wait"));
        echo.state.respond(http::response(covey::stream<http::server_event>()), echo.now);
        if (is_late) CHECK_THAT(echo.wait(1s), StartsWith(ok));
        if (is_late) CHECK(echo.wait(15s) == "3\r\n:\n\n\r\n");
        echo.state.fail(503, "a\nb", echo.now);
        CHECK_THAT(echo.feed({}), StartsWith(is_late ? "25\r\nevent: error\ndata: {\"error\":\"a\\nb\"}\n\n\r\n" : "HTTP/1.1 503"));
        CHECK(echo.state.has_output_ended() == is_late);
    }
}

TEST_CASE("text never becomes a header line or an event field", "[http]") {
    using http::detail::encode_event;
    CHECK(encode_event({"a\r\n\nevent: x\rid: y", "n", "7"}) == "event: n\nid: 7\ndata: a\ndata: \ndata: event: x\ndata: id: y\n\n");
    http::response answer;
    for (const char c : {'\r', '\n', '\0'}) {
        const std::string text{'a', c, 'b'};
        CHECK_THROWS_AS(encode_event({"", text, ""}), covey::error);
        CHECK_THROWS_AS(encode_event({"", "", text}), covey::error);
        CHECK_THROWS_AS(answer.add_header("A", text), covey::error);
        CHECK_THROWS_AS(answer.add_header(text, "a"), covey::error);
        CHECK_THROWS_AS(http::response(200, "body", text), covey::error);
    }
    CHECK_THROWS_AS(answer.add_header("content-LENGTH", "1"), covey::error);
}

TEST_CASE("the fuzz corpus and its mutations", "[http]") {
    int files = 0;
    for (const auto& file : std::filesystem::directory_iterator(covey_test::in_bin_dir("../corpus/http_connection"))) {
        const std::string original = covey_test::read_file(file.path());
        covey::random_source random(original.size());
        for (int round = 0; round < 100; ++round) {
            std::string input = original;
            for (int edit = 0; edit < round % 4; ++edit) {
                const std::string inserted = original.substr(random.below(original.size()), 3);
                input.replace(random.below(input.size()), static_cast<std::size_t>(round % 5), inserted);
            }
            INFO(input);
            REQUIRE_NOTHROW(covey_fuzz::http_connection(covey::as_bytes_view(input)));
        }
        ++files;
    }
    CHECK(files >= 5);
}

}  // namespace http_protocol
