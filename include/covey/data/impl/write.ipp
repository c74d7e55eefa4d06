// Runs a plan into files, and continues what earlier runs of the same write have done.
#pragma once

#include <covey/call/build.hpp>
#include <covey/core/hash.hpp>
#include <covey/data/detail/missing_column.hpp>
#include <covey/data/impl/actions.ipp>
#include <covey/data/impl/iterate.ipp>
#include <covey/sched/blocking.hpp>

#include <arrow/util/string.h>

#include <sstream>

namespace covey::data::detail {

inline task<void> write_one_file(std::shared_ptr<execution> run, std::int64_t memory_mib, output_transaction* to,
                                 const output_format* how) {
    constexpr std::int64_t buffer_bytes_max = 32 << 20;
    const std::int64_t buffer_bytes = memory_mib == 0 ? buffer_bytes_max : std::min(memory_mib << 16, buffer_bytes_max);
    const std::string path = to->stage(0);
    std::unique_ptr<batch_writer> writer;
    std::int64_t written = 0;
    stream<batch> from = stream_run(std::move(run));
    while (const std::optional<batch> rows = co_await from.next()) {
        auto write = [&] {
            if (writer == nullptr) writer = open_writer(*how, path, (*rows)->schema(), buffer_bytes);
            writer->write(*rows);
        };
        co_await blocking(write);
        written += (*rows)->num_rows();
    }
    auto finish = [&] {
        writer->finish();
        to->accept(0, path, written);
    };
    co_await blocking(finish);
}

struct staged_paths final : partition_consumer {
    explicit staged_paths(output_transaction* output) noexcept : to(output) {}
    std::string new_path(std::size_t partition) override { return to->stage(partition); }
    output_transaction* to;
};

/// A write stores its layout as "workers block engine". The first two engines left out their number.
inline std::string layout_text(const run_layout& layout) {
    return std::to_string(layout.workers) + " " + std::to_string(layout.sizes.block) + " " + std::to_string(engine_version);
}

/// Returns the engine, or 0 if the text does not name it.
inline int parse_layout(const std::string& text, run_layout& layout) {
    std::istringstream words(text);
    if (!(words >> layout.workers >> layout.sizes.block) || layout.workers < 1 || layout.sizes.block < 1024) {
        throw data_error("the records of the earlier run are damaged; write again without `resume`");
    }
    int engine = 0;
    return words >> engine ? engine : 0;
}

/// Returns true if a finished partition's rows may depend on what a user's function gave in an earlier stage or run.
inline bool follows_user_code(const physical_plan& what) {
    const auto is_stored = [](const branch& each) { return std::holds_alternative<stored_node>(each.input); };
    return what.code.is_called && (what.stages.size() > 1 || std::ranges::any_of(what.stages[0].branches, is_stored));
}

/// Adopts the layout of an earlier run. If its partitions are recognized by their input, it sets `run.parts`. Those of the first engines
/// have only numbers, and are kept only if this one would compute the same.
inline void continue_write(execution& run, output_transaction& to) {
    constexpr int first_engine_with_names = 7;
    std::vector<std::string> fingerprints;
    for (const std::uint64_t each : run.fingerprints) fingerprints.push_back(std::to_string(each));
    to.compare_inputs(fingerprints);
    if (to.is_committed()) return;
    run_layout first_layout;
    if (parse_layout(to.layout(), first_layout) < first_engine_with_names || !to.finished_parts()) {
        if (to.inputs() == fingerprints.back() && !follows_user_code(run.what)) {
            run.layout = first_layout;
            return;
        }
        to.start_over();
    }
    parse_layout(to.layout(), run.layout);
    const std::vector<std::string> finished = to.finished_parts().value();
    run.parts.emplace();
    for (const std::string& text : finished) run.parts->earlier.push_back(input_part::parse(text));
}

inline partition_errors errors_of(const partition_result& result) {
    partition_errors errors;
    for (const operator_counts& each : result.counts) {
        if (each.outcomes.skipped > 0) errors.skipped[each.id] = each.outcomes.skipped;
        errors.is_total = errors.is_total || each.outcomes.has_only_failures();
    }
    return errors;
}

inline task<void> write_partitions(std::shared_ptr<execution> run, output_transaction* to, bool resumes) {
    environment& env = service_host::of(co_await get_context()).calls().env();
    const auto warn = [&] {
        for (const std::string& each : to->take_warnings()) env.log(log_level::warning, each);
    };
    co_await list_inputs(run.get());
    auto look_back = [&] { resumes ? continue_write(*run, *to) : to->set_inputs(std::to_string(run->fingerprints.back())); };
    co_await blocking(look_back);
    warn();
    if (to->is_committed()) co_return;

    const std::shared_ptr<stage> last = co_await prepare_last_stage(run);
    auto match = [&] {
        const std::string table = " " + std::to_string(fnv1a(last->output().format.table_schema));
        to->set_parts(std::to_string(run->fingerprints.back()), run->parts->current, table);
    };
    if (run->parts) co_await blocking(match);
    warn();
    const std::map<std::size_t, std::int64_t> finished = to->finished();
    run->record(to->skipped_earlier());
    staged_paths paths(to);
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto write = [&](std::size_t index) -> task<void> {
        if (finished.contains(index)) co_return run->update([](run_statistics& all) { ++all.resumed_partitions; });
        const partition_result result = co_await last->run_partition(index, &paths);
        run->record(env, result);
        auto accept = [&] {
            to->set_columns(last->schema());
            to->accept_files(index, result.files, errors_of(result));
        };
        co_await blocking(accept);
    };
    co_await last->for_partitions(0, last->partitions(), write);
    if (finished.empty()) co_await last->find_columns();
    auto set_columns = [&] { to->set_columns(last->schema()); };
    co_await blocking(set_columns);
    co_await run->pools.stop();
}

inline std::string output_name(const output_request& request) {
    std::string name = request.append ? "append" : "write";
    name += request.how.format == file_format::delta ? " to a Delta table" : " files";
    for (const std::string& key : request.how.partition_by) name.append(", by ").append(key);
    if (request.replaces) name += ", replacing " + request.replaces->text();
    return name;
}

/// Tells the transaction how to recognize this write.
inline void identify(const execution& run, output_request& request) {
    const user_code& code = run.what.code;
    request.earlier_fingerprints.clear();
    for (const std::string& text : run.what.explanations) request.earlier_fingerprints.push_back(std::to_string(fnv1a(text)));
    request.fingerprint = request.earlier_fingerprints.back();
    request.layout = layout_text(run.layout);
    request.has_hidden_arguments = code.has_hidden_arguments;
    if (code.names == 0) return;
    request.code = {std::to_string(hash_combine(fnv1a(build_id()), code.sources)), std::to_string(code.names),
                    std::to_string(code.arguments)};
}

inline void commit_unless_all_failed(execution& run, output_transaction& to, const std::string& path, environment& env) {
    if (to.is_committed()) return;
    if (const std::optional<bad_record> failure = run.total_failure()) {
        const std::string cause = "every row was skipped, the last with: " + failure->text();
        if (to.replaces_output()) {
            to.start_over();
            throw data_error("the output is not replaced, because " + cause);
        }
        env.log(log_level::warning, "in the write to " + path.substr(path.rfind('@') + 1) + ", " + cause);
    }
    to.commit();
}

/// Returns false if it must start again.
inline task<bool> try_write(plan what, output_request request, run_options options, int earlier_runs) {
    const task_context& here = co_await get_context();
    environment& env = service_host::of(here).calls().env();
    const sink output{.what = sink::kind::file, .format = request.how};
    auto run = std::make_shared<execution>(here, optimize(what, output, output_name(request)), options, earlier_runs);
    identify(*run, request);
    auto begin = [&request] { return begin_output(request); };
    const std::unique_ptr<output_transaction> to = co_await blocking(begin);
    try {
        if (to->is_single_file()) run = plan_stream(here, what, options, earlier_runs);
        run->appended_columns = request.appended_columns;
        run->needs_columns = request.appended_columns.empty();
        task<void> writing = to->is_single_file() ? write_one_file(run, options.memory_mib, to.get(), &request.how)
                                                  : coordinate(run, write_partitions(run, to.get(), request.resume));
        co_await std::move(writing);
        auto commit = [&] { commit_unless_all_failed(*run, *to, request.path, env); };
        co_await blocking(commit);
        co_return true;
    } catch (const data_error&) {
        to->abort();
        if (!run->should_start_again(env)) throw;
    } catch (...) {
        to->abort();  // here, because a cancelled coroutine cannot await the blocking pool
        throw;
    }
    co_return false;
}

inline task<void> write_output(plan what, output_request request, run_options options) {
    const bool has_own_keys = !request.how.partition_by.empty();
    auto adopt = [&request] { adopt_format(request); };
    co_await blocking(adopt);
    const std::vector<std::string>& keys = request.how.partition_by;
    const std::vector<sort_key> order(keys.begin(), keys.end());
    if (!keys.empty()) what = make_plan(request.resume ? step::operation(cluster_step{order}) : step::operation(sort_step{order}), {what});
    try {
        bool is_written = false;
        for (int earlier_runs = 0; !is_written; ++earlier_runs) is_written = co_await try_write(what, request, options, earlier_runs);
    } catch (const missing_column& error) {
        if (has_own_keys || !request.overwrite || std::ranges::find(keys, error.name()) == keys.end()) throw;
        throw data_error(error.where().cause +
                         "; the Delta table is partitioned by it, so set `partition_by`, or clear `keep_partitioning`");
    }
}

COVEY_INLINE task<void> write_rows(plan what, file_format format, std::string_view path, const write_options& options,
                                   const expression* replaces) {
    output_request request{std::string(path), {format, std::string(options.compression), options.csv}, options.overwrite, options.resume};
    request.append = options.append;
    request.keeps_partitioning = options.keep_partitioning;
    if (options.add_columns) request.how.change = column_change::add;
    if (replaces != nullptr) {
        request.replaces = *replaces;
        request.append = true;
        request.overwrite = false;
    }
    for (const std::string_view key : arrow::internal::SplitString(options.partition_by, ',')) {
        std::string name = arrow::internal::TrimString(std::string(key));
        if (!name.empty()) request.how.partition_by.push_back(std::move(name));
    }
    return write_output(std::move(what), std::move(request), options.run);
}

}  // namespace covey::data::detail
