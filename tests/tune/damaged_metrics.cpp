// Seeded fuzzing of everything that reads a command's output and files.
#include "support.hpp"

#include <covey/train/metrics.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/metric_reader.hpp>

#include <array>
#include <sstream>

namespace covey_test_tune_damaged_metrics {

using namespace covey_test_tune;
using namespace tune::detail;

constexpr auto tokens = std::to_array<std::string_view>({"loss",
                                                         "step",
                                                         "{",
                                                         "}",
                                                         "[",
                                                         "]",
                                                         "\"",
                                                         "\\",
                                                         "\\u",
                                                         ",",
                                                         ";",
                                                         "\t",
                                                         ":",
                                                         "=",
                                                         " ",
                                                         "\n",
                                                         "\r",
                                                         "\x1b[",
                                                         ".",
                                                         "-",
                                                         "e",
                                                         "000",
                                                         "1e999",
                                                         "nan",
                                                         "-inf",
                                                         "tensor(",
                                                         ")",
                                                         " -> ",
                                                         "*10^",
                                                         " ms",
                                                         "val ",
                                                         "\xef\xbb\xbf",
                                                         "\xc2\xa0",
                                                         "\xff\xff\xff\xff\xff\xff\xff\xff\xff\x7f",
                                                         "9223372036854775808"});

/// The result has no spare capacity, so that a sanitizer sees a read beyond its end.
std::vector<char> damage(std::string text, covey::random_source& random) {
    for (auto left = 1 + random.below(6); left != 0; --left) {
        const std::size_t at = random.below(text.size() + 1);
        switch (random.below(8)) {
            case 0: text.resize(at); break;
            case 1: text.erase(at, random.below(8)); break;
            case 2: text.insert(at, text.substr(random.below(text.size() + 1), random.below(40))); break;
            case 3:
            case 4: text.replace(at, 1, 1, static_cast<char>(random.below(256))); break;
            default: text.insert(at, tokens.at(random.below(tokens.size())));
        }
    }
    return {text.begin(), text.end()};
}

std::string sample_events() {
    const temporary_directory folder;
    {
        covey::train::metrics logged({.directory = folder.path(), .terminal = false});
        for (int step = 1; step < 9; ++step) logged.log(step, {{"loss", 1.0 / step}, {"size", step}});
    }
    return read_file(folder.file(match_files(folder.path(), "*tfevents*").at(0).path));
}

bool has_valid_steps(const std::vector<tune::measurement>& reports) {
    return std::all_of(reports.begin(), reports.end(), [](const auto& each) { return each.step >= 0; });
}

TEST_CASE("damaged files give whole records, and valid steps", "[tune]") {
    const metric_names names{{"loss", "size"}, "step"};
    const std::array<std::string, 4> samples{
        "{\"step\": 1, \"loss\": 0.5, \"a\": {\"b\": [1, \"\\\"\"]}}\n{\"step\": 2, \"loss\": NaN, \"size\": \"3\"}\n",
        "{\n \"log\": [\n{\"step\": 2, \"loss\": 3},\n{\"step\": 4, \"loss\": null}\n]\n}",
        "step,loss,\"a,b\",size\r\n1,0.5,\"x\ny\",\n2,tensor(0.25),,7\n", sample_events()};
    for (std::uint64_t seed = 0; seed < 8000; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        const std::vector<char> bytes = damage(samples.at(seed % samples.size()), random);
        const std::string_view text(bytes.data(), bytes.size());
        std::istringstream in{std::string(text)};
        for (const std::vector<metric_record>& records :
             {read_json_records(text, names), read_csv_records(text, names, random.below(2) == 0), read_event_records(in, names)}) {
            const auto is_whole = [](const metric_record& each) {
                return each.values.size() == 2 && (each.has_values() || each.blanks.any() || !each.unreadable.empty()) &&
                       each.is_same(each);
            };
            REQUIRE(std::all_of(records.begin(), records.end(), is_whole));
            metric_reader reader(names.metrics, names.step);
            reader.add(records);
            REQUIRE(has_valid_steps(reader.take_samples()));
        }
    }
}

TEST_CASE("damaged output gives the same reports wherever it is cut in two", "[tune]") {
    const std::string output =
        "step 1/9 val loss=tensor(0.5) size: 3 ms\n\rstep 2: 5% loss=0.5\r\x1b[1mstep 2 loss 1.5e-3 -> 2\nloss: [1, 2] step 100\n"
        "{\"step\": 200, \"loss\": 1}\nloss 123";
    for (std::uint64_t seed = 0; seed < 8000; ++seed) {
        CAPTURE(seed);
        covey::random_source random(seed);
        const std::vector<char> bytes = damage(output, random);
        const std::string_view text(bytes.data(), bytes.size());
        for (const printed_number& each : numbers_in_pattern(text, "step {step}*loss {loss}", "loss")) REQUIRE(!each.text.empty());
        const auto read = [&](std::size_t cut) {
            metric_reader reader({"loss", "size"}, seed % 3 == 0 ? "" : "step");
            for (const std::string_view piece : {text.substr(0, cut), text.substr(cut)}) {
                if (!piece.empty()) reader.read(piece);
            }
            reader.read({});
            const trial_record found{.reports = reader.take_samples()};
            REQUIRE(has_valid_steps(found.reports));
            return summary(found) + reader.problem();
        };
        REQUIRE(read(0) == read(random.below(text.size() + 1)));
    }
}

}  // namespace covey_test_tune_damaged_metrics
