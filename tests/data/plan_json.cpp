// JSON records that disagree about a type, and objects whose keys are data.
#include <covey/core/random.hpp>

#include <data/io_support.hpp>
#include <data/support.hpp>
#include <support/seeds.hpp>

namespace covey_test_data_json {

using namespace covey_test_data;
namespace io = covey_test::io;
using Catch::Contains;
using data::col;
using io::strings;

TEST_CASE("the JSON records of the minority are the bad ones, wherever they are", "[data]") {
    const temporary_directory folder;
    const strings kinds{"1", R"("n/a")", "true", "[1]", R"({"a":1})"};
    covey_test::run_seeds(20, [&](std::uint64_t seed) {
        covey::random_source random(seed);
        const std::size_t usual = random.below(kinds.size());
        const bool is_nested = random.chance(0.5);
        std::string text;
        strings bad_lines;
        for (int line = 1; line <= 60; ++line) {
            const bool is_bad = line == 1 || (line % 20 == 0 && random.chance(0.5));
            const std::string& value = kinds[is_bad ? (usual + 1 + random.below(kinds.size() - 1)) % kinds.size() : usual];
            const std::string member = is_bad || line % 5 == 2 ? "\"x\": " + value : line % 2 == 0 ? R"("x":null)" : R"("y":"}")";
            text += is_nested ? R"({"o":[{)" + member + "}]}\n" : "{" + member + "}\n";
            if (is_bad) bad_lines.push_back("line " + std::to_string(line));
        }
        CAPTURE(text);
        const std::string path = folder.write("a.jsonl", text);
        CHECK(io::scan(io::skipping(io::at(path))).skipped_positions() == bad_lines);
        CHECK_THROWS_WITH(io::rows_at(path), Contains("line 1: "));
    });
    const std::string typed = folder.write("b.jsonl", "{\"n\":\"n/a\"}\n{\"n\":2}\n{\"n\":3}\n");
    CHECK(io::scan(io::skipping(io::with_row_type(typed, {arrow::field("n", arrow::int64(), false)}))).rows() == strings{"2", "3"});
}

TEST_CASE("the whole JSON file outvotes its sample and its first chunk", "[data]") {
    group peers(1);
    const temporary_directory folder;
    std::string text = "{\"n\":\"n/a\"}\n";
    for (int i = 0; i < 9; ++i) text.append(R"({"pad":")").append(1'000'000, 'x').append("\"}\n");
    text += "{\"n\":1}\n{\"n\":2}\n";
    const auto rows = data::read(folder.write("a.jsonl", text), {.on_bad_input = data::bad_input::skip});
    CHECK(peers[0].run(rows.filter(col("n") > 0).select("n").as<std::int64_t>().collect()) == numbers{1, 2});
}

TEST_CASE("objects are exploded in the same way as structs, as maps and as declared maps", "[data]") {
    group peers(1);
    const temporary_directory folder;
    const auto entries = [&](const std::string& path, const char* types) {
        const auto rows = data::read(path, {.column_types = types}).explode("m");
        const auto plan = rows.with_column("key", col("m").field("key")).with_column("m", col("m").field("value"));
        return io::contents{.batches = {peers[0].run(plan.collect())}}.rows();
    };
    const std::string few = folder.write("few.jsonl", R"({"id":1,"m":{"a":1,"b":2.5}}
{"id":2,"m":{}}
{"id":3}
{"id":4,"m":{"c":3}}
)");
    for (const char* types : {"", "m=map<string, double>, id=int8", "m=map<string,string>"})
        CHECK(entries(few, types) == strings{"1|1|a", "1|2.5|b", "4|3|c"});

    const std::string mixed = folder.write("mixed.jsonl", R"({"m":{"a":1,"b":"x","c":{"d":[null]},"e":null}})");
    CHECK_THROWS_WITH(entries(mixed, ""), Contains("\"b\"") && Contains("m=map<string,string>"));
    CHECK(entries(mixed, "m=map<string,string>") == strings{"1|a", "x|b", R"({"d":[null]}|c)", "null|e"});

    std::string text;
    for (int i = 0; i < 300; ++i) {
        text += R"({"m":{"text":"x")";
        for (int k = 0; k < 20; ++k) text.append(",\"").append(std::to_string(20 * i + k)).append("\":1");
        text += "}}\n";
    }
    const std::string many = folder.write("many.jsonl", text);
    CHECK_THROWS_WITH(entries(many, ""), Contains("line 1: ") && Contains("m=map<string,string>"));
    CHECK(entries(many, "m=map<string,string>").size() == 6300);
}

}  // namespace covey_test_data_json
