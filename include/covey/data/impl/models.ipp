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

/// Sets `thrown` to the last exception of the method if it has no retry left. Other failures are thrown.
COVEY_INLINE task<batch> model_instance::call_model(context* about, batch rows, error_policy on_error, std::exception_ptr* thrown) {
    constexpr int losses_max = 8;
    environment& env = service_host::of(co_await get_context()).calls().env();
    for (std::int32_t retries = 0, losses = 0;;) {
        duration pause{};
        bool is_called = false;
        try {
            if (m_is_broken) co_await replace_model(about);
            task<batch> applying = m_model->apply(rows, about);  // throws if the rows do not fit the method
            is_called = true;
            co_return co_await std::move(applying);
        } catch (const std::exception& failure) {
            const auto* const own = dynamic_cast<const error*>(&failure);
            if (own != nullptr && own->code() != errc::shut_down && is_transient(*own)) {
                m_is_broken = true;
                bad_record place = stated_place(*rows, 0);
                place.cause = "one batch has lost its model " + std::to_string(++losses) + " times, last with: " + own->what();
                if (losses == losses_max) throw data_error(std::move(place));
                env.log(log_level::warning, std::string("a model is constructed again, and repeats its batch: ") + own->what());
                pause = std::chrono::milliseconds(10 << losses);
            } else if (!is_called) {
                throw;
            } else {
                *thrown = std::current_exception();
                if (retries == on_error.retries || !is_worth_retrying()) co_return nullptr;
            }
        } catch (...) {
            *thrown = std::current_exception();
            if (!is_called || retries == on_error.retries || !is_worth_retrying()) co_return nullptr;
        }
        if (std::exchange(*thrown, nullptr) != nullptr) pause = on_error.pause_before(retries++);
        co_await schedule_after(pause);
    }
}

COVEY_INLINE task<task_output> model_instance::find_columns(context* about, std::string schema) {
    task_output output;
    try {
        if (m_is_broken) co_await replace_model(about);
        task<batch> applying = m_model->apply(empty_batch(load_schema(schema)), about);
        const batch returned = co_await std::move(applying);
        if (returned != nullptr) output.schema = save_schema(plain_schema(*returned->schema()));
    } catch (const std::exception&) {
        // A model need not accept a batch without rows. The result then has no columns.
    }
    co_return output;
}

COVEY_INLINE task<task_output> model_instance::run_batches(context* about, slice_group input, size_limits sizes, error_policy on_error) {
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
        std::exception_ptr thrown;
        const batch returned = co_await call_model(about, some, on_error, &thrown);
        try {
            if (thrown != nullptr) std::rethrow_exception(thrown);
            counts.outcomes.passed += some->num_rows();
        } catch (...) {
            std::string cause = cause_of_row_error();
            bad_record place = stated_place(*some, 0);
            if (!on_error.skips && place.file.empty()) throw;
            if (!on_error.skips) co_return failed_output(thrown, describe_place(place, some->num_rows()), here);
            if (some->num_rows() > 1) {
                singly_until = at + some->num_rows();
                continue;
            }
            place.cause = std::move(cause);
            if (counts.outcomes.skipped++ == on_error.skipped_max) throw_too_many_errors(std::move(place), on_error.skipped_max);
            output.skipped.push_back(std::move(place));
        }
        at += some->num_rows();
        if (returned == nullptr) continue;
        check(returned->Validate(), "a class has returned an invalid batch");
        results.push_back(counted(plain_batch(returned), counts));
        check_same_columns(*results.front()->schema(), *results.back()->schema());
    }
    if (!results.empty()) output.schema = save_schema(results.front()->schema());
    output.counts.push_back(counts);
    if (counts.rows == 0) co_return output;
    const ordering unordered;
    block stored = co_await store_block(std::move(results), unordered, 0, sizes.batch_bytes());
    output.blocks.push_back(std::move(stored));
    co_return output;
}

}  // namespace covey::data::detail
