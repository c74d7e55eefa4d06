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

TEST_CASE("JSON values of different kinds become their text, wherever they are", "[data]") {
    const temporary_directory folder;
    const strings kinds{"1", R"("n/a")", "true", "[1]", R"({"a":1})"};
    covey_test::run_seeds(20, [&](std::uint64_t seed) {
        covey::random_source random(seed);
        const std::size_t usual = random.below(kinds.size());
        const bool is_nested = random.chance(0.5);
        const std::uint64_t odd_line = random.below(60);
        std::string text;
        strings expected;
        for (std::uint64_t line = 0; line < 60; ++line) {
            const std::string& value = kinds[line == odd_line ? (usual + 1 + random.below(kinds.size() - 1)) % kinds.size() : usual];
            text += is_nested ? R"({"o":[{"x": )" + value + "}]}\n" : R"({"x": )" + value + " }\n";
            expected.push_back(value == kinds[1] ? "n/a" : value);
        }
        CAPTURE(text);
        io::contents found = io::scan(io::at(folder.write("a.jsonl", text)));
        if (is_nested) {
            const auto lists = std::static_pointer_cast<arrow::ListArray>(found.whole()->column(0));
            found.batches = {io::value_of(arrow::RecordBatch::FromStructArray(lists->values()))};
        }
        CHECK(found.rows() == expected);
    });
    const std::string typed = folder.write("b.jsonl", "{\"n\":\"n/a\"}\n{\"n\":2}\n{\"N\":3}\n");
    CHECK(io::scan(io::skipping(io::with_row_type(typed, {arrow::field("n", arrow::int64())}))).rows() == strings{"2", "3"});
    CHECK(io::describe(*io::scan(io::at(folder.write("c.jsonl", R"({"a":[1,"x",null]})"))).schema) == "a: list<item: string>");
    CHECK(io::rows_at(folder.write("d.jsonl", "{\"v\":2.5}\n{\"v\":1000000000.428571428571}\n")) ==
          strings{"2.5", "1000000000.428571428571"});
}

TEST_CASE("a JSON type holds the values after the sample and the first chunk", "[data]") {
    group peers(1);
    const temporary_directory folder;
    std::string text = "{\"n\":\"n/a\"}\n";
    for (int i = 0; i < 9; ++i) text.append(R"({"pad":")").append(1'000'000, 'x').append("\"}\n");
    text += "{\"n\":1}\n{\"n\":2}\n";
    const auto rows = data::read(folder.write("a.jsonl", text)).filter(!col("n").is_null()).select("n");
    CHECK(peers[0].run(rows.as<std::string>().collect()) == strings{"n/a", "1", "2"});
    CHECK_THAT(failure_of(peers[0], rows.sort("n").count()), Contains("n=string"));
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
    CHECK(entries(many, "").size() == 6300);
    CHECK(entries(many, "m=map<string,string>").size() == 6300);
}

}  // namespace covey_test_data_json
