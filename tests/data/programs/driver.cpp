// Runs the requests of oracle.py: a JSON object on each line of its input, and an answer on each line of its output.
#include <covey/covey.hpp>
#include <covey/data.hpp>
#include <covey/data/image.hpp>

#include <nlohmann/json.hpp>

#include <filesystem>
#include <iostream>

namespace {

namespace data = covey::data;
using data::col;
using nlohmann::json;

std::string text(const json& request, const char* name) { return request.value(name, ""); }

data::image decoded(const data::binary_file& file, std::uint32_t length, bool is_cubic) {
    data::image picture = data::decode_image(file.bytes);
    if (length == 0) return picture;
    const auto filter = is_cubic ? data::resize_filter::bicubic : data::resize_filter::bilinear;
    return data::center_crop(data::resize_shorter_side(picture, length, filter), length, length);
}

data::dataset<> plan_of(const json& request) {
    const std::string plan = text(request, "plan");
    const std::string path = text(request, "from");
    const data::read_options options{.on_bad_input = request.value("skip", false) ? data::bad_input::skip : data::bad_input::fail};
    if (plan == "binary") return data::read_binary<data::batch>(path, options);
    if (plan == "images") {
        const auto length = request.at("length").get<std::uint32_t>();
        return data::read_binary(path).map(covey::fn<decoded>, length, request.value("cubic", true)).skip_errors().as<data::batch>();
    }
    data::dataset<> rows = data::read(path, options);
    if (plan == "text") {
        return rows.with_column("found", col("s").extract(text(request, "pattern"), request.at("group").get<int>()))
            .with_column("replaced", col("s").replace_matches(text(request, "pattern"), text(request, "with")))
            .with_column("parts", col("s").split(text(request, "separator")))
            .with_column("part", col("parts").element(request.at("position").get<std::int64_t>()))
            .with_column("shown", col("t").format_time(text(request, "format")))
            .sort("id")
            .offset(request.at("offset").get<std::int64_t>())
            .limit(request.at("limit").get<std::int64_t>());
    }
    if (plan == "quantiles") {
        const std::vector<data::aggregation> results{data::median("x"), data::quantile("y", request.at("fraction").get<double>())};
        return rows.cross_join(rows.limit(3).select("id").rename("id", "other"))
            .with_column("y", col("id") * col("other"))
            .group_by(request.at("keys").get<std::vector<std::string>>())
            .aggregate(results);
    }
    return rows;
}

covey::task<void> writing(const json& request, data::run_statistics* statistics) {
    const data::dataset<> rows = plan_of(request);
    const std::string to = text(request, "to");
    const std::string format = text(request, "as");
    const data::write_options options{
        .overwrite = text(request, "mode") == "overwrite",
        .resume = request.value("resume", false),
        .run = {.memory_mib = request.value("memory_mib", 0U), .block_kib = request.value("block_kib", 0U), .statistics = statistics},
        .append = text(request, "mode") == "append",
        .partition_by = text(request, "partition_by"),
        .add_columns = request.value("add_columns", false)};
    if (request.contains("replace")) return rows.replace_delta_partitions(to, col("k").cast("string") == text(request, "replace"), options);
    if (format == "delta") return rows.write_delta(to, options);
    return format == "csv" ? rows.write_csv(to, options) : rows.write_parquet(to, options);
}

json answer_to(covey::peer& self, const json& request) {
    if (request.contains("cwd")) std::filesystem::current_path(text(request, "cwd"));
    data::run_statistics statistics;
    self.run(writing(request, &statistics));
    json answer{{"ignored", json::array()}, {"skipped", json::array()}};
    for (const data::bad_record& each : statistics.ignored) answer["ignored"].push_back(each.file);
    for (const data::bad_record& each : statistics.skipped) answer["skipped"].push_back(each.text());
    return answer;
}

}  // namespace

int main() {
    covey::peer self(covey::peer_config{.threads = 2});
    for (std::string line; std::getline(std::cin, line);) {
        json answer;
        try {
            answer = answer_to(self, json::parse(line));
        } catch (const std::exception& error) {
            answer = {{"error", error.what()}};
        }
        std::cout << answer.dump(-1, ' ', false, json::error_handler_t::replace) << std::endl;
    }
}
