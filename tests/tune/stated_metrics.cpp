// Metrics in JSON, CSV and TensorBoard's events, and the files that hold them.
#include "support.hpp"

#include <covey/train/metrics.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/metric_files.hpp>

#include <fstream>
#include <sstream>

namespace covey_test_tune_stated_metrics {

using namespace covey_test_tune;
using namespace tune::detail;

std::string text_of(const std::vector<metric_record>& records) {
    std::string text;
    for (const metric_record& each : records) {
        if (each.blanks.any()) continue;
        text.append(text.empty() ? "" : " ").append(each.step ? format_number(*each.step) : "-").append(":");
        text.append(each.values[0] ? format_number(*each.values[0]) : "?" + each.unreadable);
    }
    return text;
}

TEST_CASE("JSON is read as lines or as one document", "[tune]") {
    const metric_names names{{"loss"}, "step"};
    const auto read = [&names](const char* text) { return text_of(read_json_records(text, names)); };
    CHECK(read(R"({"step": 1, "a": {"loss": 9}, "note": "\"loss\": 8", "loss": 0.5})") == "1:0.5");
    CHECK(read("{\"step\":1,\"loss\":NaN}\ntext\n{\"step\":2,\"lo\n{\"loss\":\"2e-1\"}\n{\"step\":4,\"loss\":0.1") == "1:nan -:0.2");
    CHECK(read("{\n \"loss\": \"mse\",\n \"log\": [\n{\"step\": 2, \"loss\": 3},\n{\"step\": 4, \"loss\": null}\n]\n}") == "2:3");
    CHECK(read("{\n \"log\": [\n{\"step\": 2, \"loss\": 3},\n").empty());
    CHECK(read(R"({"step": 1, "loss": "1,5"})") == "1:?loss 1,5");
    CHECK(read(R"([{"step": 1, "loss": -Infinity}, {"step": 2, "l\u006fss": 0.12345678901234568}])") == "1:-inf 2:0.12345678901234568");
    CHECK(read(std::string(10'000, '[').c_str()).empty());
    CHECK(text_of(read_json_records(R"({"val": {"loss": 2}})", {{"val.loss"}, ""})) == "-:2");
}

TEST_CASE("CSV is read by its header, and a row counts once it is whole", "[tune]") {
    const metric_names names{{"loss"}, "epoch"};
    const std::string text = "epoch,\"a,b\",  loss\r\n0,1,\r\n0,\"x\ny\",0.5\nepoch,\"a,b\",  loss\r\n1,,0.2";
    CHECK(text_of(read_csv_records(text, names, false)) == "0:0.5");
    CHECK(text_of(read_csv_records(text, names, true)) == "0:0.5 1:0.2");
    CHECK_THAT(text_of(read_csv_records("epoch,loss\n1,0,25\n", names, true)), Contains("too many cells"));
}

TEST_CASE("a stated value is read or refused, and never skipped", "[tune]") {
    const metric_names names{{"loss"}, "epoch"};
    const auto csv = [&names](const std::string& text) { return text_of(read_csv_records(text, names, true)); };
    const auto json = [&names](const char* text) { return text_of(read_json_records(text, names)); };
    for (const char* text :
         {"epoch;loss;a,b\n1;0.5;2\n", "epoch\tloss\n1\t0.5\n", "\ufeffepoch,loss\n1,0.5\n", "epoch,loss\n1,tensor(0.5000)\n",
          "epoch,loss\n1,\"tensor(0.5, device='cuda:0')\"\n", "epoch,loss,loss\n1,0.5,0.5\n", "epoch,loss,a,b\n1,0.5,2"})
        CHECK(csv(text) == "1:0.5");
    for (const char* cell : {"\u22120.5", "(0.5)", "about 0.5", "\xef\xbc\x95", "\"tensor([0.5, 2])\"", "tf.Tensor(0.5)"})
        CHECK_THAT(csv(std::string("epoch,loss\n1,") + cell + "\n"), Contains("?loss "));
    for (const char* cell : {"None", "n/a", "l2", "Huber(delta=1)"}) CHECK(csv(std::string("epoch,loss\n1,") + cell + "\n").empty());
    CHECK_THAT(csv("epoch;loss\n1;0,5\n"), Contains("?loss 0,5"));
    CHECK_THAT(read_csv_records("epoch,loss,loss\n1,0.5,0.7\n", names, true).at(0).unreadable, Contains("twice"));
    CHECK_THAT(csv("epoch,loss,accuracy\n1,0."), Contains("cut off"));

    CHECK(json("\xef\xbb\xbf[{\"epoch\": 1, \"loss\": 0.5,},]") == "1:0.5");
    CHECK_THAT(json("{'epoch': 1, 'loss': 0.5}\n"), Contains("invalid JSON"));
    CHECK(json("{'note': 1}\n{\"epoch\": 1, \"lo{\"epoch\": 1, \"loss\": 3}\n{\"epoch\": 2, \"loss\": 2}\n") == "2:2");
}

TEST_CASE("the scalars of one step in an event file are a record, at any length of the file", "[tune]") {
    const temporary_directory folder;
    {
        covey::train::metrics logged({.directory = folder.path(), .terminal = false});
        logged.log(7, {{"loss", 0.5}});
        logged.log(7, {{"epoch", 0}});
        logged.log(9, {{"other", 1}, {"epoch", 1}});
        logged.log(15, {{"epoch", 1}, {"loss", 0.25}});
    }
    const std::string bytes = read_file(folder.file(match_files(folder.path(), "*tfevents*").at(0).path));
    const auto read = [&bytes](const char* step, std::size_t size) {
        std::istringstream in(bytes.substr(0, size));
        return text_of(read_event_records(in, {{"loss"}, step}));
    };
    CHECK(read("epoch", bytes.size()) == "0:0.5 1:0.25");
    CHECK(read("step", bytes.size()) == "7:0.5 15:0.25");
    for (std::size_t size = 0; size < bytes.size(); ++size) CHECK(std::string("7:0.5").starts_with(read("step", size)));
}

TEST_CASE("each record of a file counts once, and those of an earlier attempt only if this one continues them", "[tune]") {
    const temporary_directory folder;
    const auto write = [&folder](const char* rows) { folder.write("v0/m.csv", std::string("epoch,loss\n") + rows); };
    const auto attempt = [&folder] { return metric_files(folder.path(), "*/m.csv", {{"loss"}, "epoch"}); };
    metric_files first = attempt();
    write("1,5\n");
    CHECK(text_of(first.poll(false)) == "1:5");
    write("");
    CHECK(text_of(first.poll(false)).empty());
    write("1,5\n2,4\n");
    CHECK(text_of(first.poll(true)) == "2:4");

    metric_files idle = attempt(), restarted = attempt(), resumed = attempt(), repeated = attempt();
    CHECK(text_of(idle.poll(true)).empty());
    write("1,5\n2,4\n1,6\n");
    CHECK(text_of(restarted.poll(false)) == "1:6");
    write("1,5\n2,4\n3,3\n");
    CHECK(text_of(resumed.poll(false)) == "1:5 2:4 3:3");
    write("1,5\n2,4.0\n");
    CHECK(text_of(repeated.poll(false)).empty());
    CHECK(text_of(repeated.poll(true)) == "1:5 2:4");
}

TEST_CASE("a pattern finds the step in a name, and no wildcard leads through a link", "[tune]") {
    const temporary_directory folder;
    for (const char* each : {"a/epoch=03-step=8.ckpt", "a/epoch=-1-step=8.ckpt", "a/epoch=4-step=9.ckpt.tmp"}) folder.write(each, "");
    std::filesystem::create_symlink("a", folder.file("b"));
    const std::vector<matched_file> found = match_files(folder.path(), "./*/epoch={step+1}-*.ckpt");
    REQUIRE(found.size() == 1);
    CHECK((found[0].path == "a/epoch=03-step=8.ckpt" && found[0].step == 2));
}

}  // namespace covey_test_tune_stated_metrics
