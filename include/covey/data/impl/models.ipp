// Runs batches through an instance of a user's class.
#pragma once

#include <covey/data/impl/worker.ipp>
#include <covey/task/schedule.hpp>

namespace covey::data::detail {

COVEY_INLINE task<void> model_instance::on_stop() {
    if (m_model != nullptr) co_await m_model->stop();
}

COVEY_INLINE task<void> model_instance::replace_model(context* about) {
    try {
        co_await on_stop();
    } catch (const std::exception&) {
        // It may need the process that is gone.
    }
    m_model = nullptr;
    std::unique_ptr<batch_model> next = m_make(m_arguments);
    co_await next->start(about, m_cores);
    m_model = std::move(next);
    m_is_broken = false;
}

constexpr int model_losses_max = 8;

inline failed_row first_row_of(const batch& rows, std::string cause) {
    failed_row row{.hash = hash_row(rows, 0), .record = stated_place(*rows, 0)};
    row.record.cause = std::move(cause);
    return row;
}

/// Throws the failures that say nothing about the rows.
COVEY_INLINE task<model_instance::call_result> model_instance::call_model(context* about, batch rows, error_policy on_error,
                                                                          int losses_allowed) {
    environment& env = service_host::of(co_await get_context()).calls().env();
    call_result result;
    for (std::int32_t retries = 0, losses = 0;;) {
        duration pause{};
        bool is_called = false;
        try {
            if (m_is_broken) co_await replace_model(about);
            task<batch> applying = m_model->apply(rows, about);  // throws if the rows do not fit the method
            is_called = true;
            result.rows = co_await std::move(applying);
            m_fatal_rows = 0;
            co_return result;
        } catch (const std::exception& failure) {
            const auto* const own = dynamic_cast<const error*>(&failure);
            if (own != nullptr && own->code() != errc::shut_down && is_transient(*own)) {
                m_is_broken = true;
                const std::string cause = "has lost its model " + std::to_string(++losses) + " times, last with: " + own->what();
                if (is_called && losses >= losses_allowed) {
                    result.loss = cause;
                    co_return result;
                }
                if (losses == model_losses_max) throw data_error("one batch " + cause);
                env.log(log_level::warning, std::string("a model is constructed again, and repeats its batch: ") + own->what());
                pause = std::chrono::milliseconds(10 << losses);
            } else if (!is_called) {
                throw;
            } else {
                result.thrown = std::current_exception();
                if (retries == on_error.retries || !is_worth_retrying()) co_return result;
            }
        } catch (...) {
            result.thrown = std::current_exception();
            if (!is_called || retries == on_error.retries || !is_worth_retrying()) co_return result;
        }
        if (std::exchange(result.thrown, nullptr) != nullptr) pause = on_error.pause_before(retries++);
        co_await schedule_after(pause);
    }
}

/// For a batch that keeps losing the model. Returns the failure of the run, which names the first row that does so alone.
COVEY_INLINE task<task_output> model_instance::find_fatal_row(context* about, batch rows, std::string loss) {
    task_output output;
    for (std::int64_t row = 0; row < rows->num_rows(); ++row) {
        if (about->stop_token().stop_requested()) throw stopped{};
        const batch one = slice_rows(rows, row, 1);
        const call_result alone = co_await call_model(about, one, error_policy(), 1);
        if (alone.loss.empty()) continue;
        output.culprit =
            first_row_of(one, "the batch with this row " + loss + "; so does the row alone, which `skip_errors` would leave out");
        co_return output;
    }
    output.culprit = first_row_of(rows, "the batch that starts with this row " + loss + "; no row does that alone, so lower `batch_size`");
    co_return output;
}

COVEY_INLINE task<task_output> model_instance::find_columns(context* about, std::string schema) {
    task_output output;
    try {
        if (m_is_broken) co_await replace_model(about);
        const batch returned = co_await m_model->apply(empty_batch(load_schema(schema)), about);
        if (returned != nullptr) output.schema = save_schema(plain_schema(*returned->schema()));
    } catch (const std::exception&) {
        // A model need not accept a batch without rows. The result then has no columns.
    }
    co_return output;
}

COVEY_INLINE task<task_output> model_instance::run_batches(context* about, slice_group input, size_limits sizes, error_policy on_error) {
    constexpr int losses_before_skip = 3;
    const int losses_allowed = on_error.skips ? losses_before_skip : model_losses_max;
    const task_context& here = co_await get_context();
    task_output output;
    const schema_ptr schema = load_schema(input.schema);
    std::vector<batch> parts;
    try {
        parts = co_await fetch_slice(input.slices.at(0), schema, false);
    } catch (const error& e) {
        if (!is_transient(e)) throw;
        output.interrupted = {e.what()};
        co_return output;
    }
    const batch rows = concatenate(parts);
    operator_counts counts;
    std::vector<batch> results;
    std::int64_t singly_until = 0;  // the end of a batch that has failed
    for (std::int64_t at = 0; at < rows->num_rows();) {
        if (about->stop_token().stop_requested()) throw stopped{};
        const stopwatch timing(counts);
        const batch some = slice_rows(rows, at, at < singly_until ? 1 : m_batch_size);
        const call_result called = co_await call_model(about, some, on_error, losses_allowed);
        if (!called.loss.empty() && !on_error.skips) co_return co_await find_fatal_row(about, some, called.loss);
        std::optional<std::string> cause;
        if (!called.loss.empty()) cause = "the row " + called.loss;
        try {
            if (called.thrown != nullptr) std::rethrow_exception(called.thrown);
        } catch (...) {
            cause = cause_of_row_error();
        }
        if (cause && !on_error.skips) {
            output = failed_output(called.thrown, here);
            output.culprit = first_row_of(some, {});
            output.culprit_rows = some->num_rows();
            co_return output;
        }
        if (cause && some->num_rows() > 1) {
            singly_until = at + some->num_rows();
            continue;
        }
        at += some->num_rows();
        if (cause) {
            const bool is_too_many = counts.outcomes.skipped++ == on_error.skipped_max;
            const bool is_hopeless = !called.loss.empty() && ++m_fatal_rows >= model_losses_max;
            if (is_too_many || is_hopeless) {
                output.culprit = first_row_of(some, *cause + (is_too_many ? too_many_errors(on_error.skipped_max)
                                                                          : "; so have the rows before it, so repair the model"));
                co_return output;
            }
            output.failed.push_back(first_row_of(some, *cause));
            if (on_error.saves_rows) output.failed.back().values = save_rows(some);
            continue;
        }
        counts.outcomes.passed += some->num_rows();
        if (called.rows == nullptr) continue;
        check(called.rows->Validate(), "a class has returned an invalid batch");
        if (called.rows->num_rows() != 0) {
            results.push_back(counted(plain_batch(called.rows), counts));
        } else if (output.schema.empty()) {
            output.schema = save_schema(plain_schema(*called.rows->schema()));
        }
    }
    if (!results.empty()) {
        output.shown = unify_batches(results);
        output.schema = save_schema(results.front()->schema());
    }
    output.counts.push_back(counts);
    if (counts.rows == 0) co_return output;
    output.blocks.push_back(co_await store_block(std::move(results), ordering(), 0, sizes.batch_bytes()));
    co_return output;
}

}  // namespace covey::data::detail
