// data_job COMMAND FOLDER NUMBER [PHASE]: the jobs of processes.cpp.
#include <covey/covey.hpp>

#include <data/tables.hpp>

#include <atomic>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <numeric>

namespace {

using namespace covey_test_tables;

/// Kills the process after it has seen so many rows, unless another has created the marker first.
data::batch kill_once(const data::batch& rows, const std::string& marker, std::int64_t after_rows, int signal_number) {
    static std::atomic<std::int64_t> seen{0};
    std::error_code ignored;
    seen += data::detail::row_count(rows);
    if (seen > after_rows && std::filesystem::create_directory(marker, ignored)) static_cast<void>(std::raise(signal_number));
    return rows;
}

struct killing_model {
    std::string marker;
    std::int64_t after_rows = 0;
    data::batch operator()(const data::batch& rows) const { return kill_once(rows, marker, after_rows, SIGKILL); }
};

/// Phases: `scan` is before the shuffle, `pool` in a stateful stage there, `write` after it, and `stream` while the caller reads.
covey::task<void> query(std::string name, std::string folder, std::int64_t rows, std::string phase) {
    const std::string marker = folder + "/killed-" + name + "-" + phase;
    const data::batch_options large{.batch_size = 16'384};
    const auto kill_if = [&](bool is_now, const data::dataset<>& plan, std::int64_t after_rows) {
        return is_now ? plan.map_batches(large, covey::fn<kill_once>, marker, after_rows, SIGKILL) : plan;
    };
    data::dataset<> plan = kill_if(phase == "scan", data::read(folder + "/orders"), rows / 3);
    if (phase == "pool") plan = plan.map_batches<killing_model>(large, marker, rows / 3);
    if (phase == "crash") plan = plan.map_batches(large, covey::fn<kill_once>, marker, 0, SIGSEGV);
    if (name == "group") plan = group_query(plan);
    if (name == "sort") plan = plan.sort("price", data::descending("customer"));
    if (name == "join") plan = plan.join(data::read(folder + "/customers"), data::join_kind::left, "customer");
    plan = kill_if(phase == "write" || phase == "stream", plan, name == "group" ? 1000 : rows / 3);

    data::run_statistics statistics;
    const data::write_options options{.overwrite = true,
                                      .resume = phase == "write",
                                      .run = {.block_kib = static_cast<std::uint32_t>(rows / 1000), .statistics = &statistics}};
    const std::string out = folder + (phase == "stream" ? "/one.parquet" : "/out");
    co_await plan.write_parquet(out, options);
    std::cout << "restarted " << statistics.restarted_partitions << "\nresumed " << statistics.resumed_partitions << "\n";
}

/// A service times out for other rows after the process that calls it was killed, during a write to one file.
covey::task<void> skip_other_rows(std::string folder, std::int64_t rows, bool fails_before) {
    const auto look_up = [fails_before](std::int64_t n, const std::string& marker) {
        return n % 50 == 7 && std::filesystem::exists(marker) != fails_before ? throw std::runtime_error("timed out") : n;
    };
    const std::string marker = folder + "/killed";
    const auto found = data::range(rows).repartition(1).map(look_up, marker).skip_errors().as<data::batch>();
    data::run_statistics statistics;
    const data::write_options options{.run = {.block_kib = 16, .statistics = &statistics}};
    const auto plan = found.map_batches(covey::fn<kill_once>, marker, rows / 2, SIGKILL);
    co_await plan.write_parquet(folder + "/out.parquet", options);
    const std::vector<std::int64_t> written = co_await data::read<std::int64_t>(folder + "/out.parquet").collect();
    const std::vector<std::int64_t> expected = co_await found.as<std::int64_t>().collect(options.run);
    std::cout << "same " << (written == expected) << "\n";
}

std::int64_t process_figure(const char* file, std::string_view label) {
    std::ifstream figures(file);
    std::string word;
    while (figures >> word && word != label) continue;
    std::int64_t value = 0;
    figures >> value;
    return value;
}

std::int64_t peak_resident_mib() { return process_figure("/proc/self/status", "VmHWM:") >> 10; }

/// Prints what a sort, a random shuffle and a hash shuffle read, in percent of their input.
covey::task<void> measure_reads(std::int64_t megabytes, data::run_options options) {
    const data::dataset<> all = data::range(megabytes * 1000)
                                    .with_column("value", data::col("value") * 7919 % 10'007'000)
                                    .with_column("text", std::string(988, 'x'));
    const std::vector<std::pair<const char*, data::dataset<>>> plans{
        {"sort", all.sort("value")}, {"random", all.random_shuffle(1)}, {"hash", all.distinct()}};
    for (const auto& each : plans) {
        const data::dataset<> plan = each.second.filter(!data::col("text").is_null());
        const std::int64_t before = process_figure("/proc/self/io", "rchar:");
        const std::int64_t rows = co_await plan.count(options);
        if (rows != megabytes * 1000) throw std::runtime_error("rows are missing");
        std::cout << each.first << " " << (process_figure("/proc/self/io", "rchar:") - before) / megabytes / 10'000 << "\n";
    }
}

struct wide_row {
    std::uint64_t key = 0;
    std::string payload;
};

/// All rows have one key, a null one or one of their own, or the wide rows have neighbouring keys.
covey::task<void> run_one_key(std::size_t number, std::int64_t rows, data::run_options options) {
    const std::string padding(100, 'x');
    const data::dataset<> all =
        data::range(rows).with_column("key", 1).with_column("text", data::concat(padding, data::col("value").cast("string")));
    const data::dataset<> nulls = all.with_column("key", data::expression(std::nullopt).cast("int64"));
    const std::vector<std::pair<data::dataset<>, std::int64_t>> plans{
        {all.group_by("key").aggregate(data::count_distinct("text").as("n")).filter(data::col("n") == rows), 1},
        {all.join(all, "key").limit(10), 10},
        {nulls.join(nulls, data::join_kind::full, "key"), 2 * rows},
        {all.sort("key"), rows},
        {all.group_by("value").aggregate(data::max("text")), rows},
        {all.with_column("text", data::if_else(data::col("value") % 50 == 0, std::string(5000, 'x'), ""))
             .with_column("key", data::col("value") % 50)
             .sort("key"),
         rows},
        {all.with_column("text", padding).drop("value").distinct(), 1}};
    auto batches = plans.at(number).first.batches(0, options);
    std::int64_t seen = 0;
    while (const auto some = co_await batches.next()) seen += data::detail::row_count(*some);
    if (seen != plans[number].second) throw std::runtime_error("the number of rows is wrong");
    std::cout << "peak " << peak_resident_mib() << "\n";
}

/// Runs `times` the budget of all peers through a pipeline, checks the result, and prints the highest peak of any peer.
covey::task<void> measure_memory(covey::peer& self, bool sorts, std::uint32_t budget_mib, std::int64_t times) {
    constexpr std::int64_t row_bytes = 128;
    const std::int64_t rows = times * std::ssize(self.members()) * (std::int64_t{budget_mib} << 20) / row_bytes;
    data::dataset<wide_row> plan = data::range(rows).map(
        [](std::int64_t n) { return wide_row{covey::mix64(static_cast<std::uint64_t>(n)), std::string(row_bytes - 12, 'x')}; });
    if (sorts) plan = plan.sort("key");
    auto batches = plan.batches(0, {.memory_mib = budget_mib});
    std::int64_t seen = 0;
    std::uint64_t last = 0;
    while (const auto some = co_await batches.next()) {
        for (const wide_row& each : *some) {
            if (std::exchange(last, each.key) > each.key && sorts) throw std::runtime_error("the rows are not sorted");
        }
        seen += std::ssize(*some);
    }
    if (seen != rows) throw std::runtime_error("rows are missing");
    std::int64_t peak = 0;
    for (const covey::member& each : self.members()) {
        const std::int64_t mib = co_await covey::remote(covey::on(each.id()), covey::fn<peak_resident_mib>);
        peak = std::max(peak, mib);
    }
    std::cout << "peak " << peak << "\n";
}

struct byte_counter {
    std::vector<std::int64_t> operator()(std::span<const data::tar_sample> samples) const {
        std::vector<std::int64_t> sizes;
        sizes.reserve(samples.size());
        for (const data::tar_sample& each : samples) sizes.push_back(std::ssize(each.at("jpg")));
        return sizes;
    }
};

/// Streams a shard through a pool.
covey::task<void> measure_shard(std::string path, data::run_options options) {
    const auto sizes = data::read_tar(path).map_batches<byte_counter>({.batch_size = 16});
    const std::vector<std::int64_t> all = co_await sizes.collect(options);
    std::cout << "bytes " << std::reduce(all.begin(), all.end()) << "\npeak " << peak_resident_mib() << "\n";
}

covey::task<void> job(covey::peer& self) {
    const std::vector<std::string> args(self.args().begin(), self.args().end());
    const std::string& command = args.at(1);
    const std::int64_t number = std::stoll(args.at(3));
    if (command == "generate") {
        co_await orders(number).repartition(16).write_parquet(args[2] + "/orders");
        co_await customers(number).write_parquet(args[2] + "/customers");
    } else if (command == "skip") {
        co_await skip_other_rows(args[2], number, args.at(4) == "before");
    } else if (command == "convert") {
        const data::dataset<> rows = data::read(args[2]);
        co_await rows.write_parquet(args.at(4));
        std::cout << "peak " << peak_resident_mib() << "\n";
    } else if (command == "one-key") {
        const data::run_options options{.memory_mib = static_cast<std::uint32_t>(number)};
        co_await run_one_key(std::stoul(args[2]), std::stoll(args.at(4)), options);
    } else if (command == "reads") {
        const data::run_options options{.memory_mib = static_cast<std::uint32_t>(number)};
        co_await measure_reads(std::stoll(args.at(4)), options);
    } else if (command == "shard") {
        const data::run_options options{.memory_mib = static_cast<std::uint32_t>(number)};
        co_await measure_shard(args[2], options);
    } else if (command == "memory") {
        co_await measure_memory(self, args[2] == "sort", static_cast<std::uint32_t>(number), std::stoll(args.at(4)));
    } else {
        co_await query(command, args[2], number, args.at(4));
    }
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, job); }
