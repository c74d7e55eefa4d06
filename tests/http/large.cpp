// Large bodies and results on the routes of services, which run as control work.
#include <covey/serve.hpp>

#include <http/site.hpp>

#include <pthread.h>

namespace http_large {

using namespace std::chrono_literals;
using covey_test::http_client;
using nlohmann::json;
namespace http = covey::http;

covey_test_call::counter begun, unblocked;

struct model {
    /// Blocks its worker if the input has one element.
    http::tensors infer(http::tensors inputs) const {
        if (inputs[0].shape[0] == 1) {
            begun.add();
            unblocked.reaches(1);
        }
        return inputs;
    }
};

TEST_CASE("a large request is refused, times out or adds an instance while the workers are blocked", "[http]") {
    const auto [expected, max_instances, max_queued] =
        GENERATE(table<int, std::uint32_t, std::uint32_t>({{503, 1, 0}, {504, 1, 8}, {200, 2, 8}}));
    begun.reset();
    unblocked.reset();
    covey_test::http_site site;
    const auto service =
        site.peers[0].run(covey::serve::deploy<model>({.max_instances = max_instances, .max_concurrency = 1, .max_queued = max_queued}));
    covey::peer_config config;
    config.threads = 1;
    config.join = {to_string(site.peers[0].address())};
    covey::peer spare(config);
    site.peers[0].run(site.peers[0].wait_for_members(2, 60s));

    const http::route_options options{.timeout = expected == 504 ? 50ms : 0ms};
    site.routes.post<&model::infer>("/block", service);
    site.routes.post<&model::infer>("/typed", service, options);
    http::add_model<&model::infer>(site.routes, {"m", {{"x", "INT32", {-1}}}, {{"x", "INT32", {-1}}}}, service, options);
    http_client blocked = site.start();
    blocked.send("POST /block", covey::wire::to_json(http::tensors{{"x", {1}, std::vector{0}}}).dump());
    REQUIRE(begun.reaches(1));

    const std::vector<int> values(8000, 1'000'000'000);
    const std::string typed = covey::wire::to_json(http::tensors{{"x", {8000}, values}}).dump(), data = json(values).dump();
    const std::string standard = R"({"inputs":[{"name":"x","datatype":"INT32","shape":[8000],"data":)" + data + "}]}";
    for (const auto& request : {std::pair("POST /typed", typed), std::pair("POST /v2/models/m/infer", standard)}) {
        const covey_test::http_reply reply = site.connect().call(request.first, request.second);
        CHECK(reply.status == expected);
        CHECK((reply.body.find(data) != std::string::npos) == (expected == 200));
    }
    CHECK(site.connect().call("POST /block", typed + "]").status == 400);
    CHECK(spare.run(service.status()).ready == max_instances);
    unblocked.add();
    CHECK(blocked.receive().status == 200);
    spare.close();
}

bool is_on_blocking_pool() {
    std::array<char, 16> name{};
    ::pthread_getname_np(::pthread_self(), name.data(), name.size());
    return std::string_view(name.data()).starts_with("covey-block");
}

/// Its JSON says whether it was decoded and encoded on the blocking pool.
struct tracer {
    bool was_offloaded = false;
};
void from_json(const json&, tracer& value) { value.was_offloaded = is_on_blocking_pool(); }
void to_json(json& out, const tracer& value) { out = json::array({value.was_offloaded, is_on_blocking_pool()}); }

struct custom {
    std::string text;
};
void to_json(json& out, const custom& value) { out = value.text; }

struct padded {
    tracer trace;
    std::map<std::string, std::optional<std::vector<float>>> values;
};
padded pad(std::size_t count, tracer trace) { return {trace, {{"a", std::vector<float>(count)}}}; }
covey::task<padded> pad_later(std::size_t count, tracer trace) { co_return pad(count, trace); }
covey::stream<padded> pad_stream(std::size_t count, tracer trace) {
    padded item = pad(count, trace);
    co_yield item;
}

TEST_CASE("only large conversions of control work go to the blocking pool", "[http]") {
    covey_test::http_site site;
    site.routes.post("/value/{count}", &pad, {.never_blocks = true});
    site.routes.post("/task/{count}", &pad_later, {.never_blocks = true});
    site.routes.post("/stream/{count}", &pad_stream, {.never_blocks = true});
    site.routes.post("/worker/{count}", &pad);
    http_client client = site.start();
    const std::string large = std::string(70'000, ' ') + "0";
    for (const std::string route : {"POST /value", "POST /task", "POST /stream"}) {
        CHECK_THAT(client.call(route + "/1", "0").body, Catch::Contains("[false,false]"));
        CHECK_THAT(client.call(route + "/1", large).body, Catch::Contains("[true,false]"));
        CHECK_THAT(client.call(route + "/20000", "0").body.substr(0, 40), Catch::Contains("[false,true]"));
    }
    CHECK_THAT(client.call("POST /worker/20000", large).body.substr(0, 40), Catch::Contains("[false,false]"));
    CHECK(http::detail::size_estimate().fits(json{{"a", "b"}}));
    CHECK(http::detail::size_estimate().fits(custom{"a"}));
    CHECK_FALSE(http::detail::size_estimate().fits(custom{large}));
    CHECK_FALSE(http::detail::size_estimate().fits(json{{"a", large}}));
}

struct repeater {
    covey::stream<std::string> generate(std::string prompt) const { co_yield prompt; }
};

TEST_CASE("a generator takes and returns a large text", "[http]") {
    covey_test::http_site site;
    http::add_generator<&repeater::generate>(site.routes, "m", site.peers[0].run(covey::serve::deploy<repeater>({})));
    http_client client = site.start();
    const std::string text(70'000, 'x');
    for (const char* const start : {"POST /v2/models/m/generate", "POST /v2/models/m/generate_stream"})
        CHECK(client.call(start, json{{"text_input", text}}.dump()).body.find(text) != std::string::npos);
}

TEST_CASE("the first readiness probe already knows that a deployment has stopped", "[http]") {
    const bool is_stopped = GENERATE(false, true);
    covey_test::http_site site;
    const auto service = site.peers[0].run(covey::serve::deploy<repeater>({}));
    http::add_generator<&repeater::generate>(site.routes, "m", service);
    if (is_stopped) site.peers[0].run(service.stop());
    http_client client = site.start();
    for (const char* const start : {"GET /v2/health/ready", "GET /v2/models/m/ready"})
        CHECK(client.call(start).status == (is_stopped ? 503 : 200));
}

}  // namespace http_large
