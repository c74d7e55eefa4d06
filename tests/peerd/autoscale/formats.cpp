// The configuration file, the stored record and node names.
#include <peerd/autoscale/autoscale_config.hpp>
#include <peerd/autoscale/autoscale_names.hpp>
#include <peerd/autoscale/autoscale_record.hpp>

#include <fuzz/targets/autoscale.hpp>

#include <catch2/catch.hpp>

#include <filesystem>
#include <fstream>
#include <sstream>

namespace covey_test_autoscale_formats {

using namespace peerd;
using namespace std::chrono_literals;

const std::filesystem::path source_root = std::filesystem::path(COVEY_TESTS_DIR).parent_path();

std::string text_of_file(const std::filesystem::path& path) {
    std::ostringstream text;
    text << std::ifstream(path).rdbuf();
    return text.str();
}

TEST_CASE("the example configurations are read as written") {
    const autoscale_config slurm = read_autoscale_config(source_root / "examples/autoscale/slurm.toml");
    CHECK(slurm.rules.idle_timeout == 2min);
    const node_rule& gpu = slurm.rules.types.at(1);
    CHECK(gpu.type == covey::node_type{"gpu", 8, 1, 60 << 10, {}, {{"node-type", "gpu"}}, 4});
    CHECK(gpu.price == 3);
    CHECK(gpu.boot_timeout == 2h);
    CHECK(slurm.provider.type_options.at("gpu") == std::vector<std::string>{"--partition=gpu"});
    CHECK(read_autoscale_config(source_root / "examples/autoscale/local.toml").provider.directory ==
          source_root / "examples/autoscale/nodes");
    CHECK(read_autoscale_config(source_root / "examples/autoscale/kubernetes.toml").provider.pod_templates.at("gpu") == "lab-gpu");
    CHECK(read_autoscale_config(source_root / "examples/autoscale/commands.toml").provider.stop.size() == 2);
    CHECK_THROWS_WITH(read_autoscale_config("/nonexistent.toml"), "cannot read /nonexistent.toml: No such file or directory");
    CHECK_THROWS_WITH(read_autoscale_config("/dev/zero"), Catch::Contains("larger than"));
}

TEST_CASE("a bad configuration names line and key") {
    const auto [from, to, message] = GENERATE(table<std::string, std::string, std::string>({
        {"cpus = 1", "cpu = 1", "a.toml:9: node.small.cpu: unknown key; the keys here are cpus, gpus"},
        {"cpus = 1", "", "a.toml:8: node.small.cpus: this key is missing"},
        {"cpus = 1", "cpus = 1.5", "a.toml:9: node.small.cpus: expected a whole number from 1 to 1024"},
        {"cpus = 1", "cpus = ", "a.toml:9: cpus: "},
        {"max = 8", "max = 8\nmin = 9", "a.toml:11: node.small.min: expected a whole number from 0 to 8"},
        {"max = 8", "max = 8\nmemory = 16", "a.toml:11: node.small.memory: expected a size with a unit"},
        {"max = 8", "max = 8\nlabels = {zone = 'a,b'}", "a.toml:11: node.small.labels.zone: expected up to 63"},
        {"max = 8", "max = 8\nlabels = {state = 'a'}", "a.toml:11: node.small.labels.state: peerd sets"},
        {"max = 8", "max = 8\nresources = 3", "a.toml:11: node.small.resources: expected a table"},
        {"max = 8", "max = 8\npod_template = 'a'", "a.toml:11: node.small.pod_template: unknown key"},
        {"0.05", "nan", "a.toml:11: node.small.price: expected a number"},
        {"\"10s\"", "10", "a.toml:2: idle_timeout: expected a duration"},
        {"\"lab\"", "\"../lab\"", "a.toml:1: name: expected up to 40"},
        {"\"local\"", "\"aws\"", "a.toml:5: provider.kind: expected \"local\""},
        {"\"local\"\ndirectory = \"nodes\"", "'commands'\nlist = ['a']\nstart = ['a']",
         "a.toml:7: provider.start: an argument must contain {name}"},
        {"\"nodes\"", "'n'\narguments = [1]", "a.toml:7: provider.arguments: expected a string"},
        {"\"nodes\"", "'n'\narguments = ['--storage=/a']", "a.toml:7: provider.arguments: --storage is set by"},
        {"\"local\"\ndirectory = \"nodes\"", "'kubernetes'\nnamespace = '../a'",
         "a.toml:6: provider.namespace: expected a Kubernetes name"},
        {"[node.small]", "[node.Small]", "a.toml:8: node.Small: a type's name has"},
    }));
    std::string text = text_of_file(source_root / "examples/autoscale/local.toml");
    text.replace(text.find(from), from.size(), to);
    CHECK_THROWS_WITH(parse_autoscale_config(text, "a.toml"), Catch::StartsWith(message));
}

TEST_CASE("a configuration may come from Windows, and its paths start at its folder") {
    const autoscale_config config = parse_autoscale_config(
        "\xEF\xBB\xBFname = 'lab'\r\n[provider]\r\nkind = 'slurm'\r\nkey_file = 'key'\r\npeerd = 'bin/peerd'\r\n[node.a]\r\ncpus = "
        "1\r\nmax = 2",
        "/lab/a.toml");
    CHECK(config.rules.name == "lab");
    CHECK(config.provider.key_file == "/lab/key");
    CHECK(config.provider.peerd == "/lab/bin/peerd");
    CHECK(config.provider.place == "/lab/a.toml:2");
}

TEST_CASE("names are found in the usual forms of a list") {
    const std::string text = GENERATE(as<std::string>{}, "a-1\nb-2\n", "\357\273\277a-1\r\nb-2", R"(["a-1", "b-2"])", "a-1,b-2,");
    CHECK(names_in(text) == std::vector<std::string>{"a-1", "b-2"});
}

TEST_CASE("the autoscale corpus and its mutations hold the fuzzer's properties") {
    for (const auto& file : std::filesystem::directory_iterator(source_root / "tests/fuzz/corpus/autoscale")) {
        const std::string original = text_of_file(file.path());
        covey::random_source random(original.size());
        for (int round = 0; round < 300; ++round) {
            std::string text = original;
            for (int i = 0; i < round % 4; ++i) text[random.below(text.size())] = original[random.below(text.size())];
            CAPTURE(text);
            REQUIRE_NOTHROW(covey_fuzz::autoscale(covey::as_bytes_view(text)));
        }
    }
}

TEST_CASE("a mutated configuration is rejected or valid") {
    covey::random_source random(3);
    std::size_t accepted = 0;
    for (const auto& file : std::filesystem::directory_iterator(source_root / "examples/autoscale")) {
        const std::string original = file.path().extension() == ".toml" ? text_of_file(file.path()) : "";
        for (int round = 0; round < 500 && !original.empty(); ++round) {
            std::string text = original;
            for (int i = 0; i <= round % 3; ++i) text[random.below(text.size())] = original[random.below(text.size())];
            CAPTURE(text);
            try {
                const autoscale_config config = parse_autoscale_config(text, "a.toml");
                for (const node_rule& rule : config.rules.types)
                    REQUIRE(type_of_node(config.rules.name, make_node_name(config.rules.name, rule.type.name, 1)) == rule.type.name);
                ++accepted;
            } catch (const config_error& e) {
                REQUIRE_THAT(e.what(), Catch::StartsWith("a.toml:"));
            }
        }
    }
    CHECK(accepted > 10);
}

TEST_CASE("the frozen record opens, and a newer or damaged one is refused") {
    const std::string frozen = text_of_file(source_root / "tests/peerd/autoscale/samples/record-1");
    const autoscale_record record = decode_autoscale(frozen);
    CHECK(record.owner == 18'446'744'073'709'551'615U);
    CHECK(record.types.at(0).resources.at("seats") == 2);
    const std::string& node = *record.intents.requested.begin();
    CHECK(make_node_name("lab", "gpu-small", 0x1a2b3c4d) == node);
    CHECK(type_of_node("lab", node) == "gpu-small");
    CHECK_FALSE(type_of_node("lab-gpu", node));
    CHECK(encode_autoscale(record) + "\n" == frozen);
    CHECK_THROWS_WITH(decode_autoscale("covey-autoscale 2\n{}"), Catch::Contains("newer format"));
    for (std::size_t size = 1; size + 1 < frozen.size(); ++size)
        REQUIRE_THROWS_AS(decode_autoscale(frozen.substr(0, size)), std::runtime_error);
    for (const char* const number : {"1e30", "1.5", "-1", "4294967296"})
        CHECK_THROWS_WITH(decode_autoscale(std::string(frozen).replace(frozen.find("15000"), 5, number)), Catch::Contains("damaged"));
}

}  // namespace covey_test_autoscale_formats
