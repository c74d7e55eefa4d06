// Properties of the client's parsers.
#include <kubernetes/parsing.hpp>
#include <support/seeds.hpp>

#include <catch2/catch.hpp>

#include <array>
#include <random>
#include <vector>

namespace operator_parsing_tests {

using namespace kubernetes;

std::string url_of(const server_address& address) {
    const bool is_ipv6 = address.host.find(':') != std::string::npos;
    return (address.has_tls ? "https://" : "http://") + (is_ipv6 ? "[" + address.host + "]" : address.host) + ":" +
           std::to_string(address.port);
}

TEST_CASE("a server's URL gives its host and port, and a damaged one is refused or stays well formed", "[operator]") {
    CHECK((parse_server_url("https://[fd00:10:96::1]/") == server_address{true, "fd00:10:96::1", 443}));
    CHECK((parse_server_url("http://localhost") == server_address{false, "localhost", 80}));
    for (const char* const url : {"https://[::1", "https://[::1]x", "https://[]", "https://a:0", "https://a:", "https://a@b", "https:///"})
        CHECK_FALSE(parse_server_url(url).has_value());
    covey_test::run_seeds(200, [](std::uint64_t seed) {
        CAPTURE(seed);
        std::mt19937_64 random(seed);
        constexpr std::array hosts{"api", "Api-1.example.org", "10.96.0.1", "::1", "fd00:ABCD::a", "::ffff:10.0.0.1"};
        const server_address address{random() % 2 == 0, hosts[random() % hosts.size()], static_cast<int>(1 + random() % 65535)};
        std::string url = url_of(address);
        REQUIRE((parse_server_url(url) == address));
        constexpr std::string_view damage = "[]:/@?#% \r\n09a";
        for (int i = 0; i < 4; ++i) {
            const std::size_t at = random() % url.size(), erased = random() % 3;
            url.replace(at, erased, 1, damage[random() % damage.size()]);
            CAPTURE(url);
            const std::optional<server_address> parsed = parse_server_url(url);
            if (!parsed) continue;
            REQUIRE(parsed->host.find_first_of("[]/@?#% \r\n") == std::string::npos);
            REQUIRE((parse_server_url(url_of(*parsed)) == parsed));
        }
    });
}

TEST_CASE("the lines of a watch do not depend on how its bytes arrive", "[operator]") {
    covey_test::run_seeds(200, [](std::uint64_t seed) {
        CAPTURE(seed);
        std::mt19937_64 random(seed);
        std::vector<std::string> sent(1 + random() % 8);
        std::string stream;
        for (std::string& line : sent) {
            line.resize(1 + random() % 40);
            for (char& c : line) c = static_cast<char>(('\n' + 1 + random() % 255) % 256);
            stream.append(line).append(1 + random() % 2, '\n');
        }
        const std::string unfinished(random() % 3, '{');
        stream += unfinished;

        std::vector<std::string> received;
        std::string pending;
        for (std::string_view rest = stream; !rest.empty();) {
            const std::string_view piece = rest.substr(0, random() % 60);
            split_lines(pending, piece, [&received](std::string_view line) { received.emplace_back(line); });
            rest.remove_prefix(piece.size());
        }
        REQUIRE(received == sent);
        REQUIRE(pending == unfinished);
    });
}

}  // namespace operator_parsing_tests
