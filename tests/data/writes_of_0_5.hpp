// The writes whose runs are in samples/writes_0.5 and samples/appends_0.5. Release 0.5 has made those with `begin_all` and `append_all`,
// so the plans must not change. Their records have the absolute paths and the times of the input, so it is found through the working
// directory's link.
#pragma once

#include <covey/data.hpp>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <vector>

namespace covey_test_0_5 {

namespace data = covey::data;
namespace fs = std::filesystem;

inline constexpr int files = 6;
inline constexpr std::int64_t file_rows = 20;
inline const std::string here = "/proc/self/cwd/";
inline std::atomic<bool> fails_at_end{false};
inline std::atomic<std::int64_t> calls{0};

inline std::int64_t counted(std::int64_t value) {
    if (value == files * file_rows - 1 && fails_at_end) throw std::runtime_error("interrupted");
    ++calls;
    return value;
}

struct model {
    std::vector<std::int64_t> operator()(std::span<const std::int64_t> rows) const {
        std::vector<std::int64_t> all(rows.size());
        std::ranges::transform(rows, all.begin(), counted);
        return all;
    }
};

inline void set_time(const std::string& path, int number) {
    fs::last_write_time(path, std::chrono::file_clock::from_sys(std::chrono::sys_seconds(std::chrono::seconds(1'700'000'000 + number))));
}

inline void write_input(int number, std::int64_t rows = file_rows) {
    const std::string path = "in/" + std::to_string(number) + ".csv";
    fs::create_directory("in");
    std::ofstream file(path);
    file << "value,unused\n";
    for (std::int64_t i = 0; i < rows; ++i) file << number * file_rows + i << ",x\n";
    file.close();
    set_time(path, number);
}

/// Takes the input's name in the working directory, the output's path and the statistics.
using write = std::function<covey::task<void>(const std::string&, const std::string&, data::run_statistics*)>;

/// Each gives the numbers of the input. "groups" reads them from groups.parquet, which has two row groups.
inline std::map<std::string, write> writes() {
    const auto rows = [](const std::string& in) { return data::read(here + in).select("value").as<std::int64_t>(); };
    const auto make = [](auto plan, bool is_delta, bool appends) -> write {
        return [=](const std::string& in, const std::string& out, data::run_statistics* statistics) {
            const data::write_options options{.resume = true, .run = {.block_kib = 1, .statistics = statistics}, .append = appends};
            return is_delta ? plan(in).write_delta(out, options) : plan(in).write_json_lines(out, options);
        };
    };
    const auto mapped = [rows](const std::string& in) { return rows(in).map(covey::fn<counted>); };
    const auto ordered = [rows](const std::string& in) { return rows(in).sort("value").repartition(3).map(covey::fn<counted>); };
    const auto groups = [rows](const std::string&) { return rows("groups.parquet").map_batches<model>({.batch_size = 4}); };
    return {{"folder", make(mapped, false, false)},       {"table", make(mapped, true, false)},
            {"folder_append", make(mapped, false, true)}, {"table_append", make(mapped, true, true)},
            {"sorted", make(ordered, false, false)},      {"groups", make(groups, false, false)}};
}

/// Restores the input that the samples have read, in the working directory.
inline void write_inputs() {
    for (int number = 0; number < files; ++number) write_input(number);
    set_time("groups.parquet", 0);
}

inline covey::task<void> begin_all() {
    write_inputs();
    const std::map<std::string, write> all = writes();
    for (const auto& each : all) {
        for (const bool is_interrupted : {false, true}) {
            fails_at_end = is_interrupted;
            covey::task<void> writing = each.second("in", each.first + (is_interrupted ? "_begun" : "_done"), nullptr);
            try {
                co_await std::move(writing);
            } catch (const std::exception&) {
                if (!is_interrupted) throw;
            }
        }
    }
    fs::remove_all("in");
}

/// Appends whose records in 0.5 name neither files nor partitions. The name of each says what it is: a "folder" or a "table" that is
/// "keyed" by a column, "sorted", or a "load" without `resume`.
inline covey::task<void> append(const std::string& name, const data::dataset<>& rows, const std::string& out, data::write_options options) {
    options.append = true;
    if (name.ends_with("keyed")) options.partition_by = "unused";
    const data::dataset<> plan = name.ends_with("sorted") ? rows.sort("value") : rows;
    return name.starts_with("table") ? plan.write_delta(out, options) : plan.write_json_lines(out, options);
}

inline covey::task<void> append_all() {
    for (int number = 0; number < files; ++number) write_input(number);
    for (const std::string name : {"folder_keyed", "table_keyed", "folder_sorted", "table_sorted", "folder_load", "table_load"}) {
        covey::task<void> writing = append(name, data::read(here + "in"), name, {.resume = !name.ends_with("load")});
        co_await std::move(writing);
    }
    fs::remove_all("in");
}

}  // namespace covey_test_0_5
