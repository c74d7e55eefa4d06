// Runs a plan into files, and continues what earlier runs of the same write have done.
#pragma once

#include <covey/call/build.hpp>
#include <covey/core/hash.hpp>
#include <covey/data/detail/missing_column.hpp>
#include <covey/data/detail/untyped_column.hpp>
#include <covey/data/impl/actions.ipp>
#include <covey/data/impl/iterate.ipp>
#include <covey/data/impl/own_output.ipp>
#include <covey/data/impl/plan.ipp>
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
    staged_paths(output_transaction* output, std::size_t number) noexcept : to(output), partition(number) {}
    std::string new_path() override { return to->stage(partition); }
    output_transaction* to;
    std::size_t partition;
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
inline void continue_write(execution& run, output_transaction& to, bool appends) {
    constexpr int first_engine_with_names = 7;
    std::vector<std::string> fingerprints;
    for (const std::uint64_t each : run.fingerprints) fingerprints.push_back(std::to_string(each));
    to.compare_inputs(fingerprints, appends ? resolved_files(run) : source_files());
    if (to.is_committed()) return;
    run_layout first_layout;
    const int first_engine = parse_layout(to.layout(), first_layout);
    if (first_engine < first_engine_with_names || !to.finished_parts()) {
        if (to.inputs() == fingerprints[7] && !follows_user_code(run.what)) {
            run.layout = first_layout;
            return;
        }
        to.start_over();
    } else if (first_engine < engine_version && to.finished_parts()->empty()) {
        to.start_over();
    }
    const int engine = parse_layout(to.layout(), run.layout);
    const std::vector<std::string> finished = to.finished_parts().value();
    run.parts = input_parts{.irreplaceable = to.irreplaceable_parts(), .engine = engine};
    run.parts->appended = dynamic_cast<informed_transaction&>(to).appended_files();
    for (const std::string& text : finished) run.parts->earlier.push_back(input_part::parse(text));
}

inline partition_errors errors_of(const partition_result& result) {
    partition_errors errors;
    for (const operator_counts& each : result.counts) {
        if (each.outcomes.skipped > 0) errors.skipped[each.id] = each.outcomes.skipped;
        errors.is_total = errors.is_total || (each.outcomes.has_only_failures() && result.rows == 0);
    }
    for (const failed_row& each : result.failed) errors.failed[each.id].push_back(each.hash);
    return errors;
}

/// Counts a retry, without what the steps before its operator have skipped, for which the original partition has accounted. The rows that
/// those have not given again stay failed.
inline partition_errors record_retry(execution& run, environment& env, partition_result result, const retried_rows& only) {
    if (result.failed.size() > skipped_max) {  // a task lists no more, so some that are still missing would count as written
        const auto first = std::ranges::find_if(result.failed, [](const failed_row& each) { return each.id != not_counted; });
        bad_record cause = first == result.failed.end() ? bad_record() : first->record;
        cause.cause += "; the limit of 100,000 skipped records is reached while the failed rows of an earlier run are tried again";
        throw data_error(std::move(cause));
    }
    std::vector<std::uint64_t> absent;
    for (const failed_row& each : result.failed) {
        if (each.id == not_counted) absent.push_back(each.hash);
    }
    result.skipped.clear();
    std::erase_if(result.failed, [&only](const failed_row& each) { return each.id < only.id || each.id == not_counted; });
    for (operator_counts& each : result.counts) {
        if (each.id < only.id) each.outcomes.skipped = 0;
    }
    partition_errors errors = errors_of(result);
    errors.is_total = errors.is_total || absent.size() == only.hashes.size();
    if (!absent.empty()) {
        env.log(log_level::warning, "the output lacks " + std::to_string(absent.size()) +
                                        " rows that have failed in an earlier run, because the steps before \"" +
                                        run.what.operators[only.id].name +
                                        "\" have not given them again; run again, or write without `resume` to compute all rows");
        std::ranges::copy(absent, std::back_inserter(errors.failed[only.id]));
    }
    if (only.is_committed) {
        run.record_repeated(env, std::move(result));
    } else {
        run.record(env, result);
    }
    return errors;
}

inline task<void> write_partitions(std::shared_ptr<execution> run, output_transaction* to, const output_request* request) {
    environment& env = service_host::of(co_await get_context()).calls().env();
    const auto warn = [&] {
        for (const std::string& each : to->take_warnings()) env.log(log_level::warning, each);
    };
    co_await list_inputs(run.get());
    auto look_back = [&] {
        check_own_output(*run, *request, env);
        request->resume ? continue_write(*run, *to, request->append) : to->set_inputs(std::to_string(run->fingerprints.back()));
    };
    co_await blocking(look_back);
    warn();
    if (to->is_committed()) co_return;

    partition_paths read_paths;
    partition_paths* const wanted_paths = request->append ? &read_paths : nullptr;
    const std::shared_ptr<stage> last = co_await prepare_last_stage(run, wanted_paths);
    auto match = [&] {
        partition_facts facts = facts_of(*run, *run->parts, read_paths);
        if (request->append) describe_sources(*run, facts);
        dynamic_cast<informed_transaction&>(*to).set_facts(std::move(facts));
        const std::string table = " " + std::to_string(fnv1a(last->output().format.table_schema));
        to->set_parts(std::to_string(run->fingerprints.back()), run->parts->current, table);
    };
    if (run->parts) co_await blocking(match);
    warn();
    if (to->is_committed()) {
        co_await run->pools.stop();
        co_return;
    }
    const std::map<std::size_t, std::int64_t> finished = to->finished();
    run->record(to->skipped_earlier());
    run->columns_of_models->prefer(to->pool_columns());
    if (run->has_failed_rows()) to->note_failed_rows();
    const std::vector<retried_rows> retries = to->retries();
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto write = [&](std::size_t index) -> task<void> {
        const retried_rows* const only = index < last->partitions() ? nullptr : &retries[index - last->partitions()];
        if (only == nullptr && finished.contains(index)) co_return run->update([](run_statistics& all) { ++all.resumed_partitions; });
        staged_paths paths(to, only == nullptr ? index : only->partition);
        const std::size_t original = only == nullptr ? index : only->original;
        const partition_result result = co_await last->run_partition(original, &paths, only);
        if (only == nullptr) run->record(env, result);
        const partition_errors errors = only == nullptr ? errors_of(result) : record_retry(*run, env, result, *only);
        auto accept = [&] {
            run->check_model_columns();
            to->set_pool_columns(run->columns_of_models->in_use());
            to->set_columns(last->schema());
            to->accept_files(paths.partition, result.files, errors);
        };
        co_await blocking(accept);
    };
    co_await last->for_partitions(0, last->partitions() + retries.size(), write);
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
    request.shape = std::to_string(fnv1a(run.what.shape));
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

/// For output that needs a type where a class has returned only nulls so far. Runs the plan without writing, and returns true as soon as
/// the class shows more.
inline task<bool> find_types(physical_plan what, run_options options, run_history* history) {
    const task_context& here = co_await get_context();
    what.stages.back().output.what = sink::kind::count;
    const auto run = std::make_shared<execution>(here, std::move(what), options, *history);
    try {
        co_await coordinate(run, count_partitions(run));
    } catch (const data_error&) {
        if (!run->should_start_again(service_host::of(here).calls().env(), *history)) throw;
        co_return true;
    }
    co_return false;
}

inline void warn_of_commas_in_tsv(const output_request& request, environment& env) {
    const std::string& path = request.path;
    std::string name = arrow::internal::AsciiToLower(path.substr(0, path.find("://") == path.npos ? path.npos : path.find('?')));
    if (is_compressed({name})) name.resize(name.rfind('.'));
    if (request.how.csv.delimiter != ',' || !name.ends_with(".tsv")) return;
    env.log(log_level::warning, name.substr(name.rfind('/') + 1) + " is written with commas; set csv.delimiter to '\\t' for tabs");
}

/// Returns false if it must start again.
inline task<bool> try_write(plan what, output_request request, run_options options, run_history* history) {
    const task_context& here = co_await get_context();
    environment& env = service_host::of(here).calls().env();
    const sink output{.what = sink::kind::file, .format = request.how};
    const bool adds_files = request.append && request.resume && !request.replaces;
    auto run = std::make_shared<execution>(here, optimize(what, output, output_name(request), adds_files), options, *history);
    identify(*run, request);
    if (adds_files) request.respellings = respelled_fingerprints(what, output, output_name(request));
    auto begin = [&request] { return begin_output(request); };
    const std::unique_ptr<output_transaction> to = co_await blocking(begin);
    std::exception_ptr untyped;
    try {
        if (to->is_single_file()) run = plan_stream(here, what, options, *history);
        run->appended_columns = request.appended_columns;
        run->needs_columns = request.appended_columns.empty();
        task<void> writing = to->is_single_file() ? write_one_file(run, options.memory_mib, to.get(), &request.how)
                                                  : coordinate(run, write_partitions(run, to.get(), &request));
        co_await std::move(writing);
        auto commit = [&] {
            if (to->is_single_file()) {
                check_own_output(*run, request, env);
                warn_of_commas_in_tsv(request, env);
            } else {
                dynamic_cast<informed_transaction&>(*to).set_sources(loaded_by(*run, request.path));
            }
            commit_unless_all_failed(*run, *to, request.path, env);
        };
        co_await blocking(commit);
        co_return true;
    } catch (const data_error& failure) {
        if (!run->columns_of_models->change().empty()) to->discard_staged();
        to->abort();
        if (run->should_start_again(env, *history)) co_return false;
        if (dynamic_cast<const untyped_column*>(&failure) == nullptr || !run->columns_of_models->has_untyped()) throw;
        untyped = std::current_exception();
    } catch (...) {
        to->abort();  // here, because a cancelled coroutine cannot await the blocking pool
        throw;
    }
    const bool has_more_types = co_await find_types(run->what, options, history);
    if (!has_more_types) std::rethrow_exception(untyped);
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
        for (run_history history; !is_written;) is_written = co_await try_write(what, request, options, &history);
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
    request.new_files_only = options.new_files_only;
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
