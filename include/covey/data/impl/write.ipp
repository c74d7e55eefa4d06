// Runs a plan into files, and continues what earlier runs of the same write have done.
#pragma once

#include <covey/call/build.hpp>
#include <covey/core/hash.hpp>
#include <covey/data/detail/missing_column.hpp>
#include <covey/data/detail/untyped_column.hpp>
#include <covey/data/impl/actions.ipp>
#include <covey/data/impl/feed.ipp>
#include <covey/data/impl/iterate.ipp>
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
        co_await blocking([&] {
            if (writer == nullptr) writer = open_writer(*how, path, (*rows)->schema(), buffer_bytes);
            writer->write(*rows);
        });
        written += (*rows)->num_rows();
    }
    co_await blocking([&] {
        writer->finish();
        to->accept(0, path, written);
    });
}

struct staged_paths final : partition_consumer {
    staged_paths(output_transaction* output, std::size_t number) noexcept : to(output), partition(number) {}
    std::string new_path() override { return to->stage(partition); }
    output_transaction* to;
    std::size_t partition;
};

/// Adopts the layout and the partitions of the run that began the write.
inline void continue_write(execution& run, const output_transaction& to) {
    std::istringstream words(to.layout());
    if (!(words >> run.layout.workers >> run.layout.sizes.block) || run.layout.workers < 1 || run.layout.sizes.block < 1024)
        throw data_error("the records of the earlier run are damaged; write again without `resume`");
    run.parts.emplace();
    for (const std::string& text : to.finished_parts()) run.parts->earlier.push_back(input_part::parse(text));
}

/// Returns true if rows of a stage may have their order from `sort` or `random_shuffle`. A materialized dataset does not tell.
inline bool may_be_ordered(const physical_plan& what, std::size_t number) {
    return std::ranges::any_of(what.stages[number].branches, [&what](const branch& each) {
        const auto* const from = std::get_if<exchange>(&each.input);
        if (from == nullptr) return std::holds_alternative<stored_node>(each.input);
        const ordering::kind order = what.stages[from->stages[0]].output.order.what;
        if (from->stages.size() != 1 || order == ordering::kind::hash) return false;
        return order != ordering::kind::none || may_be_ordered(what, from->stages[0]);
    });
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
inline partition_errors record_retry(execution& run, partition_result result, const retried_rows& only) {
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
        run.env.log(log_level::warning, "the output lacks " + std::to_string(absent.size()) +
                                            " rows that have failed in an earlier run, because the steps before \"" +
                                            run.what.operators[only.id].name +
                                            "\" have not given them again; run again, or write with `overwrite` to compute all rows");
        std::ranges::copy(absent, std::back_inserter(errors.failed[only.id]));
    }
    if (only.is_committed) {
        run.record_repeated(std::move(result));
    } else {
        run.record(result);
    }
    return errors;
}

/// `retries` are the partitions of the stage that compute only some of their rows.
inline task<void> write_partitions(execution* run, stage* last, output_transaction* to, std::map<std::size_t, retried_rows> retries) {
    const std::map<std::size_t, std::int64_t> finished = to->finished();
    run->record(to->skipped_earlier());
    run->columns_of_models->prefer(to->pool_columns());
    if (run->has_failed_rows()) to->note_failed_rows();
    std::size_t count = last->partitions();
    for (retried_rows& each : to->retries()) retries[count++] = std::move(each);
    // NOLINTNEXTLINE(cppcoreguidelines-avoid-capturing-lambda-coroutines): it outlives its calls
    const auto write = [&](std::size_t index) -> task<void> {
        const auto retry = retries.find(index);
        const retried_rows* const only = retry == retries.end() ? nullptr : &retry->second;
        if (index < last->partitions() && finished.contains(index))
            co_return run->update([](run_statistics& all) { ++all.resumed_partitions; });
        if (only != nullptr && only->hashes.empty()) co_return;
        staged_paths paths(to, only == nullptr ? index : only->partition);
        const partition_result result = co_await last->run_partition(only == nullptr ? index : only->original, &paths, only);
        if (only == nullptr) run->record(result);
        const partition_errors errors = only == nullptr ? errors_of(result) : record_retry(*run, result, *only);
        co_await blocking([&] {
            run->check_model_columns();
            to->set_pool_columns(run->columns_of_models->in_use());
            to->set_columns(last->schema());
            to->accept_files(paths.partition, result.files, errors);
        });
    };
    co_await last->for_partitions(0, count, write);
    if (finished.empty()) co_await last->find_columns();
    co_await blocking([&] { to->set_columns(last->schema()); });
    co_await run->pools.stop();
}

/// Throws if every row has failed. Such a run leaves nothing to resume.
inline void check_some_passed(execution& run, output_transaction& to) {
    const std::optional<bad_record> failure = run.total_failure();
    if (!failure) return;
    to.discard_staged();
    throw data_error("nothing is written, because every row was skipped, the last with: " + failure->text());
}

/// Stages the files of a folder or table, and returns what their commit adds to its ledger.
inline task<ledger_change> write_folder(std::shared_ptr<execution> run, output_transaction* to, const output_request* request) {
    co_await list_inputs(run.get());
    std::optional<feed_run> feed;
    co_await blocking([&] {
        check_own_output(*run, request->path);
        to->set_inputs(std::to_string(run->fingerprint));
        if (request->resume && !to->is_committed()) continue_write(*run, *to);
        if (request->is_feed()) feed.emplace(*run, *request, to->read_ledger(), to->has_rows());
    });
    if (to->is_committed()) {
        run->env.log(log_level::warning,
                     comparable_path(request->path) + " is finished, so nothing runs; set `overwrite` to compute it again");
        co_return ledger_change();
    }
    stage_preparer preparer(run);
    if (feed) co_await feed->review(&preparer);
    const bool has_work = !feed || feed->has_work();
    bound_branches branches;
    if (has_work) branches = co_await bind_last_stage(run.get(), &preparer);
    const std::size_t number = run->what.stages.size() - 1;
    auto match = [&] {
        part_names names;
        for (const bound_branch& each : branches) std::ranges::copy(each.parts, std::back_inserter(names));
        to->set_parts(std::move(names), " " + std::to_string(fnv1a(request->how.table_schema)), may_be_ordered(run->what, number));
    };
    if (request->resume) co_await blocking(match);
    if (has_work) {
        std::map<std::size_t, retried_rows> retries;
        if (feed) retries = feed->follow(branches);
        const std::shared_ptr<stage> last = preparer.make_stage(number, std::move(branches));
        co_await write_partitions(run.get(), last.get(), to, std::move(retries));
    }
    if (has_work || !feed->has_known_files()) check_some_passed(*run, *to);
    if (feed) co_return feed->finish(to->failures());
    ledger_change change = co_await record_load(run.get(), request);
    if (!to->failures().empty()) change.added.loaded.make_unsure();
    co_return change;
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
    request.fingerprint = std::to_string(fnv1a(run.what.shape));
    request.layout = std::to_string(run.layout.workers) + " " + std::to_string(run.layout.sizes.block);
    request.engine = engine_version;
    request.feed_plan = hash_combine(fnv1a(run.what.shape), code.arguments);
    for (const scan_plan* const scan : scans_of(run.what)) {
        source from = scan->from;
        from.column_types.clear();  // the output checks the types
        request.feed_plan = hash_combine(request.feed_plan, hash_options(from));
    }
    if (code.names == 0) return;
    request.code = {std::to_string(hash_combine(fnv1a(build_id()), code.sources)), std::to_string(code.names),
                    std::to_string(code.arguments)};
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
        if (!run->should_start_again(*history)) throw;
        co_return true;
    }
    co_return false;
}

/// Returns false if it must start again.
inline task<bool> try_write(plan what, output_request request, run_options options, run_history* history) {
    const task_context& here = co_await get_context();
    const sink output{.what = sink::kind::file, .format = request.how};
    auto run = std::make_shared<execution>(here, optimize(what, output, output_name(request), &request), options, *history);
    identify(*run, request);
    const std::unique_ptr<output_transaction> to = co_await blocking([&request] { return begin_output(request); });
    std::exception_ptr untyped;
    try {
        if (to->is_single_file()) run = plan_stream(here, what, options, *history);
        run->needs_columns = request.appended_columns.empty();
        const bool sets_types = run->needs_columns && (request.append || request.how.format == file_format::delta);
        run->appended_columns = sets_types ? save_schema(arrow::schema(arrow::FieldVector{})) : request.appended_columns;
        ledger_change change;
        if (to->is_single_file()) {
            co_await write_one_file(run, options.memory_mib, to.get(), &request.how);
        } else {
            change = co_await coordinate(run, write_folder(run, to.get(), &request));
        }
        co_await blocking([&] {
            if (to->is_single_file()) {
                check_own_output(*run, request.path);
                check_some_passed(*run, *to);
            }
            to->commit(change);
        });
        co_return true;
    } catch (const data_error& failure) {
        if (!run->columns_of_models->change().empty()) to->discard_staged();
        to->abort();
        if (run->should_start_again(*history)) co_return false;
        if (dynamic_cast<const untyped_column*>(&failure) == nullptr || !run->columns_of_models->has_untyped()) throw;
        untyped = std::current_exception();
    } catch (...) {
        to->abort();  // here, because a cancelled coroutine cannot await the blocking pool
        throw;
    }
    if (!co_await find_types(run->what, options, history)) std::rethrow_exception(untyped);
    co_return false;
}

inline task<void> write_output(plan what, output_request request, run_options options) {
    const bool has_own_keys = !request.how.partition_by.empty();
    co_await blocking([&request] { adopt_format(request); });
    const std::vector<std::string>& keys = request.how.partition_by;
    const std::vector<sort_key> order(keys.begin(), keys.end());
    if (!keys.empty()) what = make_plan(step::operation(cluster_step{order}), {what});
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
    request.feed = std::string(options.feed);
    request.if_changed = options.if_changed;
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
