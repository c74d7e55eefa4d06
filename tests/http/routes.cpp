// Typed routes, OpenAPI, the Open Inference Protocol, and servers on every peer.
#include <covey/actor/pool.hpp>
#include <covey/core/random.hpp>

#include <cluster/process.hpp>
#include <http/site.hpp>

#include <thread>

namespace http_routes {

using namespace std::chrono_literals;
using Catch::Contains;
using Catch::StartsWith;
using covey_test::failure_of;
using covey_test::http_client;
using covey_test::http_site;
using nlohmann::json;
namespace http = covey::http;

struct tree {
    std::uint8_t size = 7;
    std::optional<std::string> label;
    std::vector<tree> children;
};

tree same(const tree& given) { return given; }

std::string search(int id, std::string_view name, std::optional<bool> exact, const std::vector<int>& tags) {
    return std::to_string(id).append(name).append(exact ? "!" : "").append(json(tags).dump());
}

struct sampling {
    int count = 1;
};

struct backend {
    void fail(int how) const {
        if (how == 400) throw std::invalid_argument("too small");
        if (how == 500) throw std::runtime_error("a secret");
        if (how == 502) throw covey::error(covey::errc::peer_lost, "a later stage died");
        if (how == 503) throw covey::error(covey::errc::overloaded, "a later stage is full");
        throw http::status_error(how, "chosen");
    }
    covey::stream<std::string> spell(std::string text) const {
        for (const char c : text) {
            if (c == '!') throw std::invalid_argument("too loud");
            co_yield std::string(1, c);
        }
    }
    covey::stream<std::string> repeat(std::string text, sampling given) const {
        for (int i = 0; i < given.count; ++i) co_yield text;
    }
    http::tensors infer(http::tensors inputs) const { return inputs; }
};

TEST_CASE("path and query parameters become arguments", "[http]") {
    http_site site;
    site.routes.get("/items/{id}/{name}?exact&tag", search);
    site.routes.get("/items/1/first", [] { return "literal"; });
    site.routes.remove("/items/{id}", [](const http::request& message) {
        http::response answer(202, std::string(*message.parameter("id")));
        answer.add_header("X-Note", message.parameter("note").value_or(""));
        return answer;
    });
    site.routes.get("/required?id&name&exact&tag", search);
    http_client client = site.start();
    CHECK(client.call("GET /items/-3/a%2Fb+c/").body == R"("-3a/b+c[]")");
    CHECK(client.call("GET /items/1/x?tag=4&exact=true&tag=5").body == R"("1x![4,5]")");
    CHECK_THAT(failure_of(client.call("GET /items/1/x?tags=4")), StartsWith("400 tags: unknown query parameter"));
    CHECK(client.call("GET /items/1/x?id=4").status == 400);
    CHECK(client.call("GET /items/1/first").body == R"("literal")");
    CHECK(failure_of(client.call("GET /items/one/x")) == "400 id: expected an integer, got string");
    CHECK(failure_of(client.call("GET /required?id=1")) == "400 name: missing query parameter");
    CHECK(failure_of(client.call("GET /required?id=1&id=2")) == "400 id: repeated query parameter");
    CHECK(client.call("GET /items//x").status == 404);
    CHECK_THAT(client.call("PUT /items/1/first").head, Contains(" 405 ") && Contains("Allow: GET, HEAD\r\n"));
    CHECK_THAT(client.call("DELETE /items/9?note=a+b").head, Contains(" 202 ") && Contains("X-Note: a b\r\n"));
    CHECK_THAT(client.call("DELETE /items/9?note=%0D%0AExtra:1").head, Contains(" 500 ") && !Contains("Extra"));
    for (const char* const pattern : {"a?b&c&d", "/few", "/many?a&b&c&d&e", "/x{a}?b&c&d", "/{a}?a&b&c", "/items/{a}/{b}?c&d"})
        CHECK_THROWS_WITH(site.routes.get(pattern, search), Contains("cannot add GET"));
}

TEST_CASE("bad JSON gets 400 with the field, and OpenAPI describes the good", "[http]") {
    http_site site;
    site.routes.post("/tree", same, {.summary = "Echoes"});
    site.routes.put("/tree", same, {.allow_missing_fields = true, .allow_unknown_fields = true});
    site.routes.get("/z/{id}?name&exact&tag", search);
    http_client client = site.start();
    const auto refusal = [&](const std::string& body) { return failure_of(client.call("POST /tree", body)); };
    const std::string good = R"({"children":[],"label":"\")" + std::string(100, '[') + R"(","size":1})";
    CHECK(client.call("POST /tree", good).body == good);
    CHECK(client.call("PUT /tree?other", R"({"other":1})").body == R"({"children":[],"label":null,"size":7})");
    CHECK(refusal(R"({"size":1,"children":[{"size":256}]})") == "400 body: children[0].size: expected an integer from 0 to 255, got 256");
    CHECK(refusal("{}") == "400 body: size: missing field");
    CHECK_THAT(refusal("{\"\xff"), StartsWith("400 body: invalid JSON"));
    CHECK_THAT(refusal(good + '\0'), StartsWith("400 body: invalid JSON"));
    CHECK_THAT(refusal(std::string(100'000, '[')), StartsWith("400 body: nested more than 64"));
    std::string wide = "[";
    for (int i = 0; i < 1'000'000; ++i) wide += "{},";
    CHECK_THAT(refusal(wide), StartsWith("413 body: more than a million"));
    CHECK(client.call("POST /tree", good, "Content-Encoding: br\r\n").status == 415);
    const std::string latin = "Content-Type: application/json; Charset=\"ISO-8859-1\"\r\n";
    CHECK(client.call("POST /tree", good, latin).status == 200);
    CHECK(client.call("PUT /tree", R"({"label":"é"})", latin).status == 415);
    CHECK(client.call("PUT /tree", R"({"label":"é"})", "Content-Type: application/json;charset=UTF-8\r\n").status == 200);

    json document = json::parse(client.call("GET /openapi.json").body);
    json& schema = document["components"]["schemas"]["tree"];
    CHECK(schema["required"].dump() == R"(["size","children"])");
    CHECK(schema["properties"]["children"].dump() == R"({"items":{"$ref":"#/components/schemas/tree"},"type":"array"})");
    CHECK(document["paths"]["/tree"]["post"]["summary"].dump() == R"("Echoes")");
    CHECK(document["paths"]["/z/{id}"]["get"]["parameters"][1].dump() ==
          R"({"in":"query","name":"name","required":true,"schema":{"type":"string"}})");
}

std::atomic<bool> fails_once{false};

http::routes backend_routes(const covey::actor<backend>& instance) {
    if (fails_once.exchange(false)) throw std::runtime_error("not ready yet");
    http::routes routes;
    routes.get<&backend::fail>("/fail/{how}", instance);
    routes.post<&backend::fail>("/fail/{how}", instance);
    routes.events<&backend::spell>("/spell", instance);
    const std::vector<http::tensor_info> both{{"x", "INT8", {-1, 2}}, {"s", "BYTES", {1}}};
    http::add_model<&backend::infer>(routes, {"same", both, both}, instance);
    http::add_model<&backend::infer>(routes, {"wrong", {}, both}, instance);
    http::add_generator<&backend::spell>(routes, "letters", instance);
    http::add_generator<&backend::repeat>(routes, "parrot", instance);
    http::add_generator<&backend::repeat>(routes, "lenient", instance, {.allow_unknown_fields = true});
    return routes;
}

TEST_CASE("a method's exceptions and streams look the same from any peer", "[http]") {
    http_site site(2);
    const auto instance = site.peers[0].run(covey::spawn_actor<backend>({.target = site.peers.id(GENERATE(0U, 1U))}));
    site.routes = backend_routes(instance);
    http_client client = site.start();
    CHECK(failure_of(client.call("GET /fail/400")) == "400 too small");
    CHECK(failure_of(client.call("GET /fail/409")) == "409 chosen");
    CHECK(failure_of(client.call("GET /fail/500")) == "500 the handler failed; see the server's log");
    CHECK(client.call("POST /fail/502").status == 502);
    CHECK(client.call("GET /fail/502").status == 503);
    CHECK(client.call("GET /fail/503").status == 503);
    CHECK(client.call("POST /spell", R"("a\n")").body == "data: \"a\"\n\ndata: \"\\n\"\n\n");
    CHECK(client.call("POST /spell", R"("")").status == 200);
    CHECK(failure_of(client.call("POST /spell", R"("!")")) == "400 too loud");
    client.send("POST /spell", R"("a!")");
    CHECK_THAT(client.read_through("event: error"), Contains("data: \"a\""));
    CHECK_THROWS_WITH(client.read_through("0\r\n\r\n"), StartsWith("closed"));
    CHECK(site.connect().call("GET /v2/models/same/ready").status == 200);
    site.peers[0].run(instance.stop());
    CHECK(site.connect().call("GET /fail/400").status == 503);
    int readiness = 200;  // a busy peer may report the end too late for one probe
    for (int i = 0; i < 300 && readiness == 200; ++i) readiness = site.connect().call("GET /v2/health/ready").status;
    CHECK(readiness == 503);
}

TEST_CASE("a pool is ready until it stops, and a probe starts no instance", "[http]") {
    http_site site;
    const std::uint32_t instances = GENERATE(0U, 1U);
    const auto pool = site.peers[0].run(covey::spawn_pool<backend>({.min_instances = instances}));
    http::add_model<&backend::infer>(site.routes, {"pooled", {}, {}}, pool);
    http_client client = site.start();
    CHECK(client.call("GET /v2/health/ready").status == 200);
    CHECK(pool.statistics().starting + pool.statistics().ready == instances);
    site.peers[0].run(pool.stop());
    CHECK(client.call("GET /v2/health/ready").status == 503);
}

TEST_CASE("input that no parameter takes is refused", "[http]") {
    http_site site;
    site.routes.post("/reset?dry", [](std::optional<bool> dry) { return dry.value_or(false); });
    http_client client = site.start();
    for (const char* const body : {"", "{}", "null"}) CHECK(client.call("POST /reset?dry=true", body).body == "true");
    CHECK(client.call("POST /reset", R"( {"dry":true})").status == 400);
    CHECK(client.call("POST /reset", "dry=true", "Content-Type: application/x-www-form-urlencoded\r\n").status == 400);
    CHECK(client.call("POST /reset", "{}", "Content-Range: bytes 0-1/9\r\n").status == 400);
}

TEST_CASE("inference requests and results are checked against the model", "[http]") {
    http_site site(2);
    site.routes = backend_routes(site.peers[0].run(covey::spawn_actor<backend>({.target = site.peers.id(1)})));
    http_client client = site.start();
    const auto with = [](const std::string& from, const std::string& to) {
        std::string body = R"({"id":"7","outputs":[{"name":"x"}],"inputs":[{"name":"s","datatype":"BYTES","shape":[1],"data":["a"]},
            {"name":"x","datatype":"INT8","shape":[2,2],"data":[[1,2],[3,4]]}]})";
        return body.replace(body.find(from), from.size(), to);
    };
    const auto infer = [&](const std::string& text, const std::string& binary = "") {
        return client.call("POST /v2/models/same/infer", text + binary,
                           "Inference-Header-Content-Length: " + std::to_string(text.size()) + "\r\n");
    };
    const std::string expected =
        R"({"id":"7","model_name":"same","model_version":"1","outputs":[{"data":[1,2,3,4],"datatype":"INT8","name":"x","shape":[2,2]}]})";
    CHECK(client.call("POST /v2/models/same/versions/1/infer", with("", "")).body == expected);
    CHECK(failure_of(infer(with("INT8", "FP16"))) == "400 inputs[1].datatype: expected INT8, got FP16");
    CHECK(failure_of(infer(with("[2,2]", "[4]"))) == "400 inputs[1].shape: expected [-1,2], got [4]");
    CHECK(failure_of(infer(with("[2,2]", "[3,2]"))) == "400 inputs[1].data: the shape has 6 elements, got 4");
    for (const char* const rows : {"[[1,2,3],[4]]", "[[1,2],3,4]", "[[1,2],[],[3,4]]"})
        CHECK(failure_of(infer(with("[[1,2],[3,4]]", rows))) == "400 inputs[1].data: its rows differ from the shape");
    CHECK(infer(with(R"([2,2],"data":[[1,2],[3,4]])", R"([3,2],"data":[[1,2,3],[4,5,6]])")).status == 400);
    for (const char* const rows : {"[1,2,3,4]", "[[1,2,3,4]]"}) CHECK(infer(with("[[1,2],[3,4]]", rows)).body == expected);
    CHECK_THAT(failure_of(infer(with(R"("shape":[1])", R"("shape":[5],"shape":[1])"))), Contains("a key twice"));
    CHECK_THAT(failure_of(infer(with("4", "400"))), StartsWith("400 inputs[1].data: expected an integer from -128"));
    CHECK_THAT(failure_of(infer(with("\"s\"", "\"x\""))), StartsWith("400 inputs[1].name"));
    CHECK_THAT(failure_of(infer(with("\"x\"", "\"y\""))), StartsWith("400 outputs[0].name"));
    CHECK(failure_of(infer(R"({"inputs":[]})")) == "400 inputs: \"x\" is missing");
    CHECK(client.call("POST /v2/models/wrong/infer", R"({"inputs":[]})").status == 500);
    CHECK(client.call("GET /v2/models/same/versions/2/ready").status == 404);

    const std::string binary = with(R"("data":["a"])", R"("parameters":{"binary_data_size":5})");
    CHECK(infer(binary, {1, 0, 0, 0, 'a'}).body == expected);
    CHECK(infer(binary, {2, 0, 0, 0, 'a'}).status == 400);
    CHECK(infer(binary, "abc").status == 400);
    CHECK(infer(with("{", R"({"parameters":{"binary_data_output":true},)")).body.ends_with("}\1\2\3\4"));
    CHECK(infer(with(R"("data":["a"])", R"("data":["a"],"parameters":{"binary_data_size":5})"), {1, 0, 0, 0, 'a'}).status == 400);
    const std::string returns_bytes = std::string(binary).replace(binary.find("\"x\""), 3, "\"s\"");
    CHECK_THAT(failure_of(infer(returns_bytes, {1, 0, 0, 0, '\x89'})), StartsWith("500 output s is not UTF-8"));

    const auto adding = [&](const std::string& before, const std::string& member) { return infer(with(before, member + "," + before)); };
    CHECK(adding("\"id\"", R"("model_name":"same")").body == expected);
    CHECK(adding("\"id\"", R"("model_name":"other")").status == 400);
    CHECK_THAT(failure_of(adding("\"id\"", R"("output":[])")), StartsWith("400 output: not supported"));
    CHECK_THAT(failure_of(adding("\"id\"", R"("parameters":{"sequence_id":1})")), StartsWith("400 parameters.sequence_id: not"));
    CHECK_THAT(failure_of(adding("\"name\"", R"("parameters":{"classification":1})")), StartsWith("400 outputs[0].parameters.class"));
    CHECK_THAT(failure_of(adding("\"name\"", R"("parameters":{"binary_data_output":true})")), StartsWith("400 outputs[0].parameters"));
    CHECK_THAT(failure_of(adding("\"shape\"", R"("parameters":{"shared_memory_region":"a"})")), StartsWith("400 inputs[0].parameters"));

    const std::string answer = R"({"model_name":"letters","model_version":"1","text_output":"€"})";  // three tokens
    CHECK(client.call("POST /v2/models/letters/generate", R"({"text_input":"€"})").body == answer);
    CHECK(client.call("POST /v2/models/letters/generate_stream", R"({"text_input":"€"})").body == "data: " + answer + "\n\n");
}

TEST_CASE("a generator's parameters reach the model or are refused", "[http]") {
    http_site site;
    site.routes = backend_routes(site.peers[0].run(covey::spawn_actor<backend>()));
    http_client client = site.start();
    const auto generate = [&](const std::string& model, const std::string& members) {
        const auto reply = client.call("POST /v2/models/" + model + "/generate", R"({"text_input":"a",)" + members + "}");
        return reply.status == 200 ? reply.body : failure_of(reply);
    };
    CHECK_THAT(generate("parrot", R"("count":3)"), Contains("\"aaa\""));
    CHECK_THAT(generate("parrot", R"("id":"7","parameters":{"count":2})"), Contains("\"aa\"") && Contains(R"("id":"7")"));
    CHECK_THAT(generate("lenient", R"("count":2,"top_p":1)"), Contains("\"aa\""));
    CHECK_THAT(generate("parrot", R"("count":3,"parameters":{"count":2})"), StartsWith("400 count: is also"));
    for (const char* const model : {"parrot", "letters"}) {
        for (const char* const unknown : {R"("top_p":1)", R"("parameters":{"top_p":1})"})
            CHECK_THAT(generate(model, unknown), StartsWith("400 parameters") && Contains("top_p"));
        CHECK_THAT(generate(model, R"("parameters":[1])"), StartsWith("400 parameters"));
    }
}

/// Yields the body in pieces of one to five bytes.
template <class Item>
covey::stream<Item> in_pieces(http::bytes body) {
    covey::random_source random(body.data.size());
    for (std::size_t at = 0, size = 0; at < body.data.size(); at += size) {
        size = 1 + random.below(5);
        Item item{body.data.substr(at, size)};
        co_yield item;
    }
}

TEST_CASE("text arrives unchanged or is refused", "[http]") {
    http_site site;
    site.routes.post("/tokens", in_pieces<std::string>);
    site.routes.post("/events", in_pieces<http::server_event>);
    site.routes.post("/json", [](const http::bytes& body) { return std::map<std::string, int>{{body.data, 1}}; });
    http_client client = site.start();
    const std::string characters[] = {"a", "\r", "\n", "é", "€", "\xF0\x9F\x99\x82", "\xC2\x85", "\xE2\x80\xA8"};
    covey::random_source random(1);
    for (std::string text; text.size() < 100; text += characters[random.below(std::size(characters))]) {
        const covey_test::http_reply reply = client.call("POST /tokens", text);
        REQUIRE_THAT(reply.head, Contains("text/event-stream; charset=utf-8"));
        REQUIRE_THAT(reply.body, !Contains(characters[6]) && !Contains(characters[7]));
        std::string joined;
        for (std::size_t at = 0, end = 0; at < reply.body.size(); at = end + 2) {
            end = reply.body.find('\n', at);
            joined += json::parse(reply.body.substr(at + 6, end - at - 6)).get<std::string>();
        }
        REQUIRE(joined == text);
    }
    for (const char* const start : {"POST /tokens", "POST /events", "POST /json"}) {
        for (const char* const invalid : {"\xC3", "\x89", "\xFF"})
            CHECK_THAT(failure_of(client.call(start, invalid)), StartsWith("500") && Contains("UTF-8"));
        CHECK(client.call(start, "a", "Content-Encoding: identity\r\nContent-Encoding: zstd\r\n").status == 415);
    }
    CHECK_THAT(failure_of(client.call("POST /events", "\r")), Contains("carriage return"));
}

TEST_CASE("every peer serves, including one that joins later", "[http][waits]") {
    covey_test_call::group peers(2);
    const auto instance = peers[0].run(covey::spawn_actor<backend>({.target = peers.id(1)}));
    const auto start = [&](const http::server_options& options) {
        return peers[0].run(http::start_on_every_peer<backend_routes>(options, instance));
    };
    CHECK_THROWS_WITH(start({.bind = "127.0.0.1:0", .certificate_file = "absent.crt", .private_key_file = "key"}), Contains("absent.crt"));
    const std::uint16_t shared_port = covey_test::free_port();
    const http::ingress sharing = start({.bind = "127.0.0.1:" + std::to_string(shared_port)});
    CHECK(sharing.addresses().at(peers.id(0)) == sharing.addresses().at(peers.id(1)));
    CHECK(http_client(shared_port).call("GET /fail/409").status == 409);
    CHECK_THROWS_WITH(start({.bind = "127.0.0.1:" + std::to_string(shared_port)}), Contains("choose another port"));
    peers[0].run(sharing.stop());

    const http::ingress all = start({.bind = "127.0.0.1:0"});
    CHECK(all.addresses().size() == 2);
    covey::peer_config config;
    config.threads = 1;
    config.join = {to_string(peers[0].address())};
    fails_once = true;
    const covey::peer late(config);
    for (int i = 0; i < 6000 && all.addresses().size() < 3; ++i) std::this_thread::sleep_for(10ms);
    for (const auto& each : all.addresses()) CHECK(http_client(each.second.port).call("GET /fail/409").status == 409);
    http_client client(all.addresses().at(late.id()).port);
    SECTION("the servers stop together") {
        peers[0].run(all.stop());
        CHECK_THROWS_WITH(client.receive(), "closed after: ");
    }
    SECTION("the servers outlive the peer that started them") {
        peers[0].close();
        REQUIRE(peers[0].drain(60s));
        CHECK(client.call("GET /fail/409").status == 409);
    }
}

}  // namespace http_routes
