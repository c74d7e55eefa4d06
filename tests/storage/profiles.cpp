// AWS profiles and the renewal of credentials, without any network.
#include <covey/storage/detail/renewal.hpp>
#include <storage/support.hpp>

#include <random>

namespace covey_test::storage::profiles {

using namespace covey::storage::detail::aws;
using namespace std::chrono_literals;

TEST_CASE("a profile means the same in every spelling, and damage gives an error at worst", "[storage]") {
    const std::map<std::string, properties> expected{
        {"default", {{"region", "a=b#c"}}}, {"profile my work", {{"s3", ""}, {"s3.addressing_style", "path"}, {"region", "http://d"}}}};
    for (unsigned seed = 0; seed < 2000; ++seed) {
        CAPTURE(seed);
        std::mt19937 random(seed);
        const auto pick = [&random](const keys& choices) { return choices[random() % choices.size()]; };
        const std::string end = pick({"\n", "\r\n", "\r", " \n\n", "\n  # note\n;\n"}), is = pick({"=", " = ", ":\t"}),
                          in = pick({"", "  "});
        std::string text = pick({"", "\xEF\xBB\xBF"});
        for (const std::string& line : {pick({"[default]", "[ default ] # note"}), pick({"region", "Region"}) + is + "a=b#c",
                                        pick({"[profile my work]", "[profile  \"my work\"]"}), "s3" + is,
                                        "\taddressing_style" + is + "path", "region" + is + "http://d"})
            text.append(in).append(line).append(end);
        REQUIRE(parse_sections(text, "config") == expected);

        for (int i = 0; i < 4; ++i)
            text.replace(random() % text.size(), random() % 9, pick({"\n", "[", "]", "=", " ", std::string(1, '\0')}));
        try {
            parse_sections(text, "config");
        } catch (const storage_error& failure) {
            REQUIRE_THAT(failure.what(), Catch::StartsWith("config, line "));
        }
    }
}

TEST_CASE("the endpoint comes from the most specific setting", "[storage]") {
    properties profile{{"endpoint_url", "http://any"}};
    CHECK(settings_of({}, profile).endpoint == "http://any");
    profile["services.s3.endpoint_url"] = "http://service";
    CHECK(settings_of({}, profile).endpoint == "http://service");
    CHECK(settings_of({{"AWS_ENDPOINT_URL", "http://variable"}}, profile).endpoint == "http://variable");
}

TEST_CASE("configured endpoints can be ignored, and FIPS selects Amazon's endpoint for it", "[storage]") {
    const properties variables{{"AWS_ENDPOINT_URL", "http://variable"}, {"AWS_REGION", "us-west-2"}};
    properties profile{{"use_fips_endpoint", "true"}};
    CHECK(settings_of(variables, profile).bucket_url("b") == "http://variable/b");
    profile["ignore_configured_endpoint_urls"] = "true";
    CHECK(settings_of(variables, profile).bucket_url("b") == "https://b.s3-fips.us-west-2.amazonaws.com");
    profile.erase("use_fips_endpoint");
    CHECK(settings_of(variables, profile).endpoint.empty());
}

TEST_CASE("credentials outlast an outage of their source, and are never used after they expire", "[storage]") {
    const auto outage = GENERATE(25min, 45min);
    const auto start = wall_clock::from_time_t(1'800'000'000);
    renewal policy;
    int reads = 0, seconds_without = 0;
    for (auto now = start; now < start + 24h; now += 1s) {
        const bool is_down = now >= start + 30min && now < start + 30min + outage;
        if (policy.is_due(now) && is_down) policy.on_failure(now);
        if (policy.is_due(now)) policy.on_read({.keys = {std::to_string(++reads)}, .expiry = now + 1h}, now, 1h);
        if (!policy.is_usable(now)) ++seconds_without;
    }
    CHECK(seconds_without == (outage == 25min ? 0 : 15 * 60));
    CHECK(reads <= 48);
    CHECK(policy.is_due(start));
}

}  // namespace covey_test::storage::profiles
