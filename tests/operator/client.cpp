// The API client, the informer and the election, against the mock server.
#include <kubernetes/election.hpp>
#include <kubernetes/informer.hpp>
#include <kubernetes/objects.hpp>
#include <operator/mock_api.hpp>

#include <catch2/catch.hpp>

#include <atomic>

namespace operator_client_tests {

using namespace kubernetes;
using namespace std::chrono_literals;
using covey_test::comes_true;
using covey_test::mock_api;

json pod_named(const std::string& name) { return {{"metadata", {{"name", name}, {"namespace", "work"}}}}; }

std::string names_of(const std::vector<json>& objects) {
    std::multiset<std::string> sorted;
    for (const json& each : objects) sorted.insert(name_of(each));
    std::string names;
    for (const std::string& name : sorted) names += name;
    return names;
}

int refusal_of(const std::function<void()>& request) {
    try {
        request();
    } catch (const api_error& e) {
        return e.status();
    }
    return -1;
}

struct watched_pods {
    explicit watched_pods(const mock_api& server)
        : cache(server.connection(), pods, {"work", ""},
                {[this](const json& pod) { changes_of_a += name_of(pod) == "a"; }, [](const std::string&) {}}) {}
    bool comes_to(const std::string& names) const {
        return comes_true([&] { return names_of(cache.select([](const json&) { return true; })) == names; });
    }
    std::atomic<int> changes_of_a{0};
    informer cache;
};

TEST_CASE("a list reads all pages, and starts over when one has expired", "[operator][waits]") {
    mock_api server;
    for (const char* const name : {"a", "b", "c", "d", "e"}) server.put("pods", pod_named(name));
    client api(server.connection());
    CHECK(names_of(api.list(pods, {"work", ""}, 2).items) == "abcde");
    CHECK(server.count("GET") == 3);

    server.intercept([&server, page = 0](const std::string&) mutable {
        if (++page != 2) return 0;
        server.erase("pods", "a");
        return 410;
    });
    const listing all = api.list(pods, {"work", ""}, 2);
    CHECK(names_of(all.items) == "bcde");
    CHECK(all.version == "6");
    CHECK(kind_of(all.items[0]) == "Pod");

    server.intercept([](const std::string&) { return 410; });
    CHECK(refusal_of([&] { api.list(pods, {"work", ""}); }) == 410);
}

TEST_CASE("writes report conflicts and missing objects", "[operator][waits]") {
    const mock_api server;
    client api(server.connection());
    const json first = api.create(pods, pod_named("a"));
    CHECK(refusal_of([&] { api.create(pods, pod_named("a")); }) == 409);
    CHECK(version_of(api.replace(pods, first)) != version_of(first));
    CHECK(refusal_of([&] { api.replace(pods, first); }) == 409);
    CHECK(api.remove(pods, "work", "a"));
    CHECK_FALSE(api.remove(pods, "work", "a"));
    CHECK_FALSE(api.get(pods, "work", "a").has_value());
}

TEST_CASE("names and selectors stay text in a request", "[operator][waits]") {
    const mock_api server;
    client api(server.connection());
    for (const char* const name : {"", "..", "a/b"}) CHECK(refusal_of([&] { api.remove(pods, "work", name); }) == 400);
    CHECK(server.count("DELETE") == 0);
    api.list(pods, {"work", "a=b&c"});
    CHECK(server.count("labelSelector=a%3Db%26c&") == 1);
}

TEST_CASE("a bad connection is refused before any request", "[operator]") {
    for (const char* const url :
         {"", "api:6443", "https://", "https://api:port", "https://api:99999", "https://api/v1", "http://api.invalid"})
        CHECK_THROWS_AS(client({url, "", ""}), std::invalid_argument);
    CHECK_THROWS_WITH(client({"http://[::1]:8001", "/nonexistent/token", ""}), Catch::Contains("/nonexistent/token"));
}

TEST_CASE("the client follows a rotated token, and waits when it is throttled", "[operator][waits]") {
    mock_api server;
    client api(server.connection());
    server.rotate_token("second");
    api.create(pods, pod_named("a"));
    CHECK(server.count("POST") == 1);

    server.intercept([&server, request = 0](const std::string&) mutable {
        if (++request == 1) server.rotate_token("third");  // after the client has read the file
        return request == 2 ? 429 : 0;
    });
    CHECK(api.get(pods, "work", "a").has_value());
    CHECK(server.count("GET") == 3);

    server.intercept([](const std::string&) { return 401; });
    CHECK(refusal_of([&] { api.get(pods, "work", "a"); }) == 401);
    CHECK(server.count("GET") == 4);
}

TEST_CASE("an informer resumes an ended watch from its bookmark, with the new token", "[operator][waits]") {
    mock_api server;
    server.put("pods", pod_named("a"));
    const watched_pods watched(server);
    REQUIRE(comes_true([&] { return server.count("watch=true") != 0; }));
    server.put("pods", pod_named("b"));
    server.put("services", pod_named("other"));
    server.rotate_token("second");
    server.end_watches();
    REQUIRE(comes_true([&] { return server.count("resourceVersion=3&") != 0; }));
    server.erase("pods", "a");
    CHECK(watched.comes_to("b"));
    CHECK(server.count("limit=") == 1);
}

TEST_CASE("an informer lists again after its version has expired, and reports what it has missed", "[operator][waits]") {
    mock_api server;
    server.put("pods", pod_named("a"));
    const watched_pods watched(server);
    REQUIRE(comes_true([&] { return server.count("watch=true") != 0; }));
    const bool is_http_status = GENERATE(false, true);
    if (is_http_status)
        server.intercept([](const std::string& request) { return request.find("resourceVersion=1&") != std::string::npos ? 410 : 0; });
    server.compact_after([&] {
        server.erase("pods", "a");
        server.put("pods", pod_named("b"));
    });
    CHECK(watched.comes_to("b"));
    CHECK(comes_true([&] { return watched.changes_of_a == 2; }));
    server.put("pods", pod_named("c"));
    CHECK(watched.comes_to("bc"));
    CHECK(server.count("limit=") == 2);
}

TEST_CASE("one candidate leads until it stops renewing or resigns", "[operator][waits]") {
    mock_api server;
    client api(server.connection());
    election first(api, "work", "lease", "first", 15s), second(api, "work", "lease", "second", 15s);
    const auto leads = [](election& candidate, std::chrono::seconds at) {
        return candidate.campaign(election::time_point(at)) > election::time_point(at);
    };
    for (std::chrono::seconds at = 0s; at <= 40s; at += 10s) {
        CHECK(leads(first, at));
        CHECK_FALSE(leads(second, at));
    }
    CHECK_FALSE(leads(second, 42s));
    CHECK_FALSE(leads(second, 56s));
    CHECK(leads(second, 57s));
    CHECK_FALSE(leads(first, 58s));
    first.resign();
    CHECK_FALSE(leads(first, 59s));
    second.resign();
    server.intercept([](const std::string& request) { return request.starts_with("PUT") ? 409 : 0; });
    CHECK_FALSE(leads(first, 60s));
    server.intercept(nullptr);
    CHECK(leads(first, 61s));
}

}  // namespace operator_client_tests
