// Stored formats. The files in samples/ are frozen: add new ones, and change none.
#include "support.hpp"

#include <peerd/apps/gateway_credentials.hpp>

#include <fuzz/targets/deployment.hpp>

#include <nlohmann/json.hpp>

#include <random>

namespace covey_test_apps {

namespace {

std::string replaced(std::string text, const std::string& from, const std::string& to) {
    return text.replace(text.find(from), from.size(), to);
}

/// Returns a stored app of version 2 to 4 as it is written now. Those have the present layout, and get further settings.
std::string as_version_5(const std::string& stored) {
    const std::size_t line = stored.find("covey-app ");
    nlohmann::json app = nlohmann::json::parse(stored.substr(stored.find('\n', line)));
    for (nlohmann::json& each : app.at("versions")) {
        nlohmann::json& extras = each.at("options").at("extras");
        if (has(each.dump(), "COVEY_HTTP_TOKEN") || extras.contains("gateway/token-secret")) extras["gateway/pass-token"] = "1";
        if (!has(extras.dump(), "gateway/")) extras["gateway/mixed"] = "1";
        extras.update({{"app/disposable-files", "1"}, {"app/migrated", "1"}});
    }
    return stored.substr(0, line) + "covey-app 5\n" + app.dump();
}

}  // namespace

TEST_CASE("a version 1 bundle opens, and none may leave the job's folder") {
    const std::string stored = sample("bundle-v1");
    const auto manifest = peerd::bundle_manifest::decode(stored);
    CHECK(manifest.blobs().size() == 4);
    CHECK(manifest.files.at(1).offset == 3);
    nlohmann::json expected = nlohmann::json::parse(stored.substr(peerd::bundle_manifest::magic.size()));
    expected.update({{"version", 4}, {"command", ""}, {"directory", ""}, {"base", true}});
    CHECK(manifest.encode().substr(peerd::bundle_manifest::magic.size()) == expected.dump());
    CHECK_THROWS_WITH(peerd::bundle_manifest::decode(replaced(stored, "\"version\":1", "\"version\":5")), Contains("upgrade"));
    for (const char* const path : {"../x", "/etc/x", "a/../../x", "", ".", "a//b", "a\\u0000b"}) {
        for (const char* const field : {"data/run.sh", "libw.so", "app"})
            CHECK_THROWS_WITH(peerd::bundle_manifest::decode(replaced(stored, field, path)), Contains("invalid bundle"));
    }
}

TEST_CASE("a version 2 bundle opens") {
    const std::string stored = sample("bundle-v2");
    const auto manifest = peerd::bundle_manifest::decode(stored);
    CHECK(manifest.blobs() == manifest.layers);
    CHECK(manifest.command == "/covey-env/pip-1/bin/python");
    CHECK(manifest.directory == "/srv");
    CHECK_FALSE(manifest.has_base);
    CHECK(manifest.encode() == replaced(stored, "\"version\":2", "\"version\":4"));
    CHECK_THROWS_WITH(peerd::bundle_manifest::decode(replaced(stored, "/srv", "srv")), Contains("not absolute"));
}

TEST_CASE("a version 3 bundle opens") {
    const std::string stored = sample("bundle-v3");
    const auto manifest = peerd::bundle_manifest::decode(stored);
    CHECK((manifest.files.at(0).mode == 0640U && manifest.files.at(0).modified_ns == 1'700'000'000'123'456'789));
    CHECK(manifest.files.at(1).link == "/mnt/data");
    CHECK(manifest.named.at(0).path == "../app.js");
    CHECK((manifest.place.path == "/usr/bin/node" && manifest.place.is_any_version && manifest.place.environment == "/env/bin"));
    CHECK(manifest.blobs().size() == 3);
    CHECK(manifest.encode() == replaced(stored, "\"version\":3", "\"version\":4"));
    for (const auto& [from, to] : {std::pair("416", "2541"), std::pair("/usr/bin/node", "../node"), std::pair("../app.js", "../..")})
        CHECK_THROWS_WITH(peerd::bundle_manifest::decode(replaced(stored, from, to)), Contains("invalid bundle"));
}

TEST_CASE("the copies that a stored bundle has beside its links are dropped") {
    peerd::bundle_manifest stored = peerd::bundle_manifest::decode(sample("bundle-v1"));
    const std::string blob = stored.program;
    stored.files = {{"d/f", blob, 0, 3},
                    {.path = "l", .blob = {}, .link = "d"},
                    {.path = "m", .blob = blob, .bytes = 3, .link = "d/f"},
                    {"l/f", blob, 0, 3},
                    {"l2/f", blob, 0, 3}};
    words read;
    for (const auto& each : peerd::bundle_manifest::decode(stored.encode()).files)
        read.push_back(each.path + ">" + each.link + ":" + std::to_string(each.bytes));
    CHECK(read == words{"d/f>:3", "l>d:0", "m>d/f:0", "l2/f>:3"});
}

TEST_CASE("a version 3 bundle with exclusions opens") {
    const std::string stored = sample("bundle-v3-excluded");
    CHECK(peerd::bundle_manifest::decode(stored).encode() == peerd::bundle_manifest::decode(sample("bundle-v3")).encode());
    CHECK(peerd::exclusions_in_manifest(stored.substr(peerd::bundle_manifest::magic.size())) == words{"*.key"});
}

TEST_CASE("a version 4 bundle opens") {
    const std::string stored = sample("bundle-v4");
    const auto manifest = peerd::bundle_manifest::decode(stored);
    CHECK((manifest.host_directory == "/shared/work" && manifest.named.at(1).link == manifest.files.at(0).path));
    CHECK(manifest.encode() == stored);
}

TEST_CASE("version 1 schedules and apps open") {
    const peerd::schedule_record schedule = peerd::decode_schedule(sample("schedule-v1"));
    CHECK(schedule.rule.missed == peerd::missed_policy::skip);
    CHECK(schedule.rule.overlap == peerd::overlap_policy::queue);
    CHECK(schedule.progress.pending == 1774746000);
    CHECK(peerd::encode_schedule(schedule) == sample("schedule-v1"));
    CHECK_THROWS_WITH(peerd::decode_schedule(replaced(sample("schedule-v1"), " 1\n", " 2\n")), Contains("upgrade"));

    const peerd::app_definition app = peerd::decode_app_definition(sample("app-v1"));
    CHECK(app.versions.at(0).build.secrets == words{"TOKEN"});
    const std::string rewritten = peerd::encode_app_definition(app);
    CHECK(peerd::decode_app_definition(rewritten).version_id == app.version_id);
    const auto json_of = [](const std::string& stored) { return nlohmann::json::parse(stored.substr(stored.find('\n'))); };
    nlohmann::json whole = json_of(rewritten), first = whole.at("gateways").at(0);
    for (const nlohmann::json& each : whole.at("versions")) first["builds"].push_back(each.at("build"));
    CHECK(first == json_of(sample("app-v1")));
    CHECK_THROWS_WITH(peerd::decode_app_definition(replaced(sample("app-v1"), " 1\n", " 6\n")), Contains("upgrade"));
}

TEST_CASE("a version 2 app and a version 1 rollout open") {
    const peerd::app_definition app = peerd::decode_app_definition(sample("app-v2"));
    CHECK(app.gateways.at(1).listen == "[::]:8001");
    CHECK(app.versions.at(0).options.max == 6);
    CHECK(peerd::encode_app_definition(app) == as_version_5(sample("app-v2")));
    CHECK(app.gateways.at(0).machine == "a");
    CHECK_THROWS_WITH(peerd::decode_app_definition(replaced(sample("app-v2"), R"("max":6)", R"("max":1)")), Contains("damaged"));

    const peerd::app_rollout rollout = peerd::decode_rollout(sample("rollout-v1"));
    CHECK(rollout.failure == "bad\nbuild");
    CHECK(rollout.app.version_id == app.version_id);
    CHECK(peerd::encode_rollout(rollout) == as_version_5(sample("rollout-v1")));
    CHECK_THROWS_WITH(peerd::decode_rollout(replaced(sample("rollout-v1"), " 1\n", " 2\n")), Contains("upgrade"));
}

TEST_CASE("a version 3 app and version 1 gateway keys open") {
    const peerd::app_definition app = peerd::decode_app_definition(sample("app-v3"));
    const peerd::access_rules rules = peerd::declared_rules(app.versions.at(0));
    CHECK(rules.hosts == words{"a.example", "*.b.example"});
    CHECK(rules.prefix == "/chat");
    CHECK(rules.models == words{"org/small"});
    CHECK(rules.public_paths == words{"/health"});
    CHECK(peerd::gateway_secrets(app.versions[0]) == words{"TLS_KEY"});
    CHECK(app.version_id == 12345);
    CHECK(peerd::encode_app_definition(app) == as_version_5(sample("app-v3")));

    const peerd::gateway_keys keys = peerd::decode_gateway_keys(sample("gateway-keys-v1"));
    CHECK(keys.at("0.0.0.0:443").size() == 2);
    CHECK(peerd::encode_gateway_keys(keys) == sample("gateway-keys-v1"));
    CHECK_THROWS_WITH(peerd::decode_gateway_keys(replaced(sample("gateway-keys-v1"), " 1\n", " 2\n")), Contains("upgrade"));
}

TEST_CASE("a version 4 app opens") {
    const peerd::app_definition app = peerd::decode_app_definition(sample("app-v4"));
    const peerd::job_settings settings = peerd::decode_settings(app.versions.at(0).options.extras);
    CHECK(app.versions[0].secret_of_token() == "ann~CHAT_TOKEN");
    CHECK(settings.gateway.cors_origins == words{"https://a.example", "http://localhost:3000"});
    CHECK(settings.gateway.request_timeout_s == 30U);
    CHECK((settings.gateway.keeps_prefix && settings.gateway.has_access_log && settings.replica.shares_gateway_gpus));
    CHECK(app.version_id == 12345);
    CHECK(peerd::encode_app_definition(app) == as_version_5(sample("app-v4")));
    CHECK_THROWS_WITH(peerd::decode_app_definition(replaced(sample("app-v4"), "ann~CHAT_TOKEN", "OTHER")), Contains("damaged"));
}

TEST_CASE("a version 4 app with its own login does not get the token") {
    const std::string stored = replaced(sample("app-v4"), "gateway/keep-prefix", "gateway/own-login");
    const peerd::job_settings settings = peerd::decode_settings(peerd::decode_app_definition(stored).versions.at(0).options.extras);
    CHECK((!settings.gateway.passes_token && !settings.unknown.contains("gateway/own-login")));
}

TEST_CASE("a version 5 app opens") {
    const peerd::app_definition app = peerd::decode_app_definition(sample("app-v5"));
    const peerd::job_settings settings = peerd::decode_settings(app.versions.at(0).options.extras);
    CHECK((settings.gateway.passes_token && settings.replica.has_disposable_files && !settings.replica.is_migrated));
    CHECK(settings.replica.excluded.at(0) == "*.key");
    CHECK(peerd::encode_app_definition(app) == sample("app-v5"));
}

TEST_CASE("scaling keeps a version's id once it is not local") {
    peerd::app_definition app = peerd::decode_app_definition(sample("app-v1"));
    const std::uint64_t first = app.version_id;
    bool is_local = true;
    for (const std::uint32_t max : {1U, 4U, 5U, 1U}) {
        is_local = is_local && max == 1;
        app.keep_version_id();
        app.versions[0].options.max = max;
        app = peerd::decode_app_definition(peerd::encode_app_definition(app));
        CHECK(app.version_id == (is_local ? first : first ^ app.gateways[0].daemon));
    }
}

TEST_CASE("each line of the token's secret is a token") {
    CHECK(peerd::tokens_in(" new one \r\n\n\told\r") == words{"new one", "old"});
    CHECK(peerd::tokens_in(" \n").empty());
}

TEST_CASE("a schedule or app with a number that does not fit its field is damaged") {
    const std::string number = GENERATE(as<std::string>(), "1e30", "1.5", "18446744073709551615");
    CHECK_THROWS_WITH(peerd::decode_app_definition(replaced(sample("app-v1"), "300", number)), Contains("damaged"));
    CHECK_THROWS_WITH(peerd::decode_schedule(replaced(sample("schedule-v1"), "1774661400", number)), Contains("damaged"));
    CHECK_THROWS_WITH(peerd::decode_schedule(replaced(sample("schedule-v1"), R"("missed":1)", R"("missed":)" + number)),
                      Contains("damaged"));
}

TEST_CASE("a secret opens only intact, with its key and under its name") {
    const auto key = covey::net::cluster_key::parse(std::string(64, '1'));
    const auto other = covey::net::cluster_key::generate();
    const std::string stored = sample("secret-v1");
    CHECK(peerd::open_secret({other, key}, "TOKEN", stored) == "dummy value");
    CHECK_THROWS(peerd::open_secret({other}, "TOKEN", stored));
    CHECK_THROWS(peerd::open_secret({key}, "OTHER", stored));
    CHECK_THROWS_WITH(peerd::open_secret({key}, "TOKEN", replaced(stored, " 1\n", " 2\n")), Contains("upgrade"));
    for (std::size_t i = 0; i < stored.size(); ++i) {
        std::string damaged = stored;
        damaged[i] = static_cast<char>(damaged[i] ^ 1);
        CHECK_THROWS(peerd::open_secret({key}, "TOKEN", damaged));
        CHECK_THROWS(peerd::open_secret({key}, "TOKEN", stored.substr(0, i)));
    }
    const std::string sealed = peerd::seal_secret(key, "TOKEN", "dummy value");
    CHECK(peerd::open_secret({key}, "TOKEN", sealed) == "dummy value");
    CHECK(sealed != stored);
    CHECK_FALSE(has(sealed, "dummy"));
    CHECK_THROWS(peerd::seal_secret(key, "TOKEN", std::string("a\0b", 3)));
    CHECK_THROWS_WITH(peerd::check_secret_name("TOKEN=dummy"), !Contains("dummy"));
}

TEST_CASE("the deployment corpus and its mutations hold the fuzzer's properties") {
    for (const auto& each : fs::directory_iterator(COVEY_TESTS_DIR "/fuzz/corpus/deployment")) {
        for (unsigned seed = 0; seed < 300; ++seed) {
            CAPTURE(each.path(), seed);
            std::mt19937 random(seed);
            std::string text = read_file(each.path());
            for (unsigned i = 0; i < seed % 4; ++i) text[random() % text.size()] = text[random() % text.size()];
            if (seed % 10 == 9) text.resize(random() % text.size());
            REQUIRE_NOTHROW(covey_fuzz::deployment(std::as_bytes(std::span(text))));
        }
    }
}

}  // namespace covey_test_apps
