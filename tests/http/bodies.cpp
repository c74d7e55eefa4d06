// Compressed bodies, forms and half-precision tensors.
#include <covey/core/random.hpp>

#include <cluster/process.hpp>
#include <http/site.hpp>
#include <support/skip.hpp>

#include <bit>

namespace http_bodies {

using namespace std::chrono_literals;
using Catch::Contains;
using Catch::StartsWith;
using covey_test::failure_of;
using covey_test::http_client;
using covey_test::http_site;
using nlohmann::json;
namespace http = covey::http;

/// Random bytes mixed with repetitions of earlier ones.
std::string random_data(covey::random_source& random, std::size_t size) {
    std::string data;
    while (data.size() < size) {
        data += static_cast<char>(random.below(256));
        if (random.below(8) == 0) data += data.substr(random.below(data.size()), random.below(300));
    }
    return data.substr(0, size);
}

/// The gzip program is the reference. It stores the file's name in the header.
std::string gzip(const std::string& data, std::uint64_t level = 6) {
    const covey_test::temporary_directory files;
    const std::string path = files.write("data", data);
    REQUIRE(covey_test::process({"/bin/sh", "-c", "gzip -" + std::to_string(level) + " \"$0\"", path}).wait(60s) == 0);
    return covey_test::read_file(path + ".gz");
}

const std::string gzipped = "Content-Encoding: gzip\r\n";

http::bytes echo(const http::request& message) {
    const bool is_described =
        !message.header("content-encoding") && message.header("content-length") == std::to_string(message.body.size());
    return {is_described ? message.body : "the headers describe another body"};
}

TEST_CASE("a compressed body arrives expanded, or is refused", "[http]") {
    http_site site;
    site.routes.post("/echo", echo, {.never_blocks = GENERATE(false, true)});
    http_client client = site.start();
    covey::random_source random(1);
    for (const std::size_t size : {0U, 1U, 100U, 65'536U, 300'000U}) {
        const std::string data = random_data(random, size), packed = gzip(data, 1 + random.below(9));
        CHECK((client.call("POST /echo", packed, gzipped).body == data));
        CHECK((client.call("POST /echo", packed + packed, "Content-Encoding: identity, X-GZIP\r\n").body == data + data));
    }
    const std::string data = random_data(random, 600), packed = gzip(data);
    for (std::size_t at = 1; at < packed.size(); ++at) {
        REQUIRE(client.call("POST /echo", packed.substr(0, at), gzipped).status == 400);
        std::string damaged = packed;
        damaged[at] = static_cast<char>(damaged[at] ^ (1 << random.below(8)));
        const covey_test::http_reply reply = client.call("POST /echo", damaged, gzipped);
        REQUIRE((reply.status == 400 || reply.body == data));
    }
    CHECK(client.call("POST /echo", packed + "x", gzipped).status == 400);
    CHECK_THAT(client.call("POST /echo", packed, gzipped + gzipped).head, Contains(" 415 ") && Contains("Accept-Encoding: gzip"));

    const std::string deflated("\x78\x9c\xcb\x48\xcd\xc9\xc9\x07\x00\x06\x2c\x02\x15", 13), header = "Content-Encoding: deflate\r\n";
    CHECK(client.call("POST /echo", deflated, header).body == "hello");
    for (const std::string& wrong : {deflated.substr(2), deflated.substr(0, 12) + "x", deflated + deflated})
        CHECK(client.call("POST /echo", wrong, header).status == 400);
}

TEST_CASE("an expanded body counts against the limits", "[http]") {
    http_site site;
    covey_test_call::counter begun, released;
    site.routes.post("/echo", echo, {.never_blocks = true});
    site.routes.post("/hold", [&] {
        begun.add();
        released.reaches(1);
    });
    http_client first = site.start({.limits = {.max_body_bytes = 100'000, .max_total_body_bytes = 150'000}});
    const std::string largest = gzip(std::string(100'000, 'x'));
    CHECK_THAT(failure_of(first.call("POST /echo", gzip(std::string(100'001, 'x')), gzipped)), StartsWith("413 the decompressed"));
    CHECK(first.call("POST /echo", largest + largest, gzipped).status == 413);
    first.send("POST /hold", largest, gzipped);
    REQUIRE(begun.reaches(1));
    CHECK(site.connect().call("POST /echo", largest, gzipped).status == 503);
    released.add();
    CHECK(first.receive().status == 204);
    CHECK(first.call("POST /echo", largest, gzipped).body.size() == 100'000);
}

struct uploads {
    http::bytes list(const http::form_data& form) const {
        std::string all;
        for (const http::form_part& each : form.parts)
            all += each.name + "|" + each.filename.value_or("none") + "|" + each.content_type + "|" + each.data + ";";
        return {all};
    }
    http::tensors infer(http::tensors inputs) const { return inputs; }
};

TEST_CASE("a form reaches a method on another peer, or is refused", "[http]") {
    http_site site(2);
    site.routes.post<&uploads::list>("/list", site.peers[0].run(covey::spawn_actor<uploads>({.target = site.peers.id(1)})));
    site.routes.post("/only/{name}", [](const std::string& name, const http::form_data& form) { return form.at(name).data; });
    http_client client = site.start();
    const std::string multipart = "Content-Type: Multipart/Form-Data; boundary=\"a b\"\r\n";
    const auto post = [&](const std::string& body) { return client.call("POST /list", body, multipart); };
    const auto part = [](const std::string& parameters, const std::string& data) {
        return "--a b\r\nContent-Disposition: form-data; " + parameters + "\r\n\r\n" + data + "\r\n";
    };
    const std::string end = "--a b--";
    const std::string body = part("name=x", "") + part(R"(name="x"; filename="c:\d;\"e")", "\r\n--a\r\n") + end;
    CHECK(post(body).body == "x|none||;x|c:\\d;\"e||\r\n--a\r\n;");
    CHECK(post("preamble\r\n" + part("name=x; filename=e; filename*=UTF-8''%C3%A9", "1") + end + "\r\n").body == "x|é||1;");
    CHECK(post(end).status == 200);
    for (std::size_t size = 0; size < body.size(); ++size) REQUIRE(post(body.substr(0, size)).status == 400);
    for (const char* const wrong :
         {"filename=e", "name=x; name=y", "name=\"x", "name=x\r\n folded", "name=x\r\n\r\n\r\n--a bc", "name=x\r\n\r\n\r\n--a b--"})
        CHECK(post(part(wrong, "1") + end).status == 400);
    for (const char* const unsupported : {"name=x\r\nContent-Transfer-Encoding: base64", "name=x; filename*=latin1''%E9"})
        CHECK(post(part(unsupported, "1") + end).status == 415);
    CHECK(client.call("POST /list", "{}", "Content-Type: application/json\r\n").status == 415);
    CHECK(client.call("POST /list", gzip(body), multipart + gzipped).body == post(body).body);

    const std::string encoded = "Content-Type: application/x-www-form-urlencoded\r\n";
    CHECK(client.call("POST /only/b", "a=1&b=x+%26y&a", encoded).body == R"("x &y")");
    CHECK(failure_of(client.call("POST /only/a", "a=1&a", encoded)) == "400 a: repeated form field");
    CHECK(failure_of(client.call("POST /only/a", "", encoded)) == "400 a: missing form field");
    CHECK(client.call("POST /list", "a=%1", encoded).status == 400);
    std::string many;
    for (int i = 0; i <= 10'000; ++i) many += "a&";
    CHECK(client.call("POST /list", many, encoded).status == 413);
    CHECK_THAT(client.call("GET /openapi.json").body, Contains("multipart/form-data"));

    if (::access("/usr/bin/curl", X_OK) != 0) return covey_test::skip("curl is not installed");
    covey::random_source random(2);
    const covey_test::temporary_directory files;
    const std::string data = random_data(random, 200'000), file = files.write("é.bin", data), answer = files.file("answer");
    covey_test::process curl({"/usr/bin/curl", "-qsSf", "--noproxy", "*", "-F", "note=a;type=text/x", "-F", "file=@" + file, "-o", answer,
                              site.server->url() + "/list"});
    CHECK(curl.wait(60s) == 0);
    CHECK((covey_test::read_file(answer) == "note|none|text/x|a;file|é.bin|application/octet-stream|" + data + ";"));
}

TEST_CASE("every half-precision value converts exactly, and others round to the nearest", "[http]") {
    const bool is_fp16 = GENERATE(true, false);
    const auto encode = is_fp16 ? &http::to_fp16 : &http::to_bf16;
    const auto decode = is_fp16 ? &http::from_fp16 : &http::from_bf16;
    const std::uint16_t infinity = is_fp16 ? 0x7c00 : 0x7f80;
    int wrong = 0;
    for (std::uint16_t bits = 0; bits < infinity; ++bits) {
        // Both formats are a float with fewer bits; FP16 also has another exponent bias.
        const float value = std::bit_cast<float>(std::uint32_t{bits} << (is_fp16 ? 13 : 16)) * (is_fp16 ? 0x1p112F : 1);
        wrong += decode(bits) != value || encode(value) != bits || encode(-value) != (bits | 0x8000);
        if (bits == 0) continue;
        const double tie = (double{decode(static_cast<std::uint16_t>(bits - 1))} + double{value}) / 2;
        wrong += encode(tie) != (bits & ~1) || encode(std::nextafter(tie, 0)) != bits - 1 || encode(std::nextafter(tie, 1e300)) != bits;
    }
    CHECK(wrong == 0);
    CHECK(encode(1e300) == infinity);
    CHECK(std::isinf(decode(infinity)));
    CHECK(std::isnan(decode(encode(std::nan("")))));
}

TEST_CASE("a model takes half-precision tensors, and reports its configuration", "[http]") {
    http_site site;
    const std::vector<http::tensor_info> both{{"h", "FP16", {-1}}, {"b", "BF16", {1}}};
    const auto instance = site.peers[0].run(covey::spawn_actor<uploads>());
    http::add_model<&uploads::infer>(site.routes, {"m", both, both}, instance);
    http::add_model<&uploads::infer>(site.routes, {"s", {{"s", "BYTES", {1}}}}, instance);
    site.routes.get("/v2/models/s/versions/1/config", [] { return "own"; });
    http_client client = site.start();
    const auto infer = [&](const std::string& member, const std::string& binary, const std::string& parameters = "{}") {
        const std::string text = R"({"inputs":[{"name":"b","datatype":"BF16","shape":[1],"data":[1.01]},)"
                                 R"({"name":"h","datatype":"FP16","shape":[2],)" +
                                 member + "}],\"parameters\":" + parameters + "}";
        return client.call("POST /v2/models/m/infer", text + binary,
                           "Inference-Header-Content-Length: " + std::to_string(text.size()) + "\r\n");
    };
    const std::string binary = R"("parameters":{"binary_data_size":4})", all_binary = R"({"binary_data_output":true})";
    CHECK(json::parse(infer(R"("data":[0.1,65504])", "").body)["outputs"].dump() ==
          R"([{"data":[0.0999755859375,65504.0],"datatype":"FP16","name":"h","shape":[2]},)"
          R"({"data":[1.0078125],"datatype":"BF16","name":"b","shape":[1]}])");
    CHECK(failure_of(infer(R"("data":[0,65520])", "")) == "400 inputs[1].data: 65520 is outside the range of FP16");
    CHECK(infer(binary, "\x01\x3c\x01\x7e", all_binary).body.ends_with("}\x01\x3c\x01\x7e\x81\x3f"));
    CHECK_THAT(failure_of(infer(binary, "\x01\x3c\x01\x7e")), StartsWith("500 output h has NaN"));

    json configuration = json::parse(client.call("GET /v2/models/m/versions/1/config").body);
    CHECK(configuration["max_batch_size"].dump() == "0");
    CHECK(configuration["output"][0].dump() == R"({"data_type":"TYPE_FP16","dims":[-1],"name":"h"})");
    CHECK_THAT(client.call("GET /v2/models/s/config").body, Contains("TYPE_STRING"));
    CHECK(client.call("GET /v2/models/s/versions/1/config").body == R"("own")");
}

}  // namespace http_bodies
