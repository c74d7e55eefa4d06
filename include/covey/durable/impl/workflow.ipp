#include <covey/durable/detail/journal.hpp>
#include <covey/durable/detail/shared_storage.hpp>
#include <covey/durable/workflow.hpp>

#include <cstdio>

namespace covey::durable {
namespace {

task<workflow> open_workflow(detail::journal_request wanted, bool retries_failures) {
    const detail::journal_place place = co_await detail::resolve_shared(&wanted);
    std::shared_ptr<detail::journal> log = co_await detail::journal::open(detail::io_of(place.store), place.options);
    co_return workflow(std::make_shared<detail::steps>(std::move(log), retries_failures));
}

task<void> run_sleep(std::shared_ptr<detail::steps> steps, std::string name, duration length) {
    co_await steps->sleep(std::move(name), length);
}

}  // namespace

task<workflow> workflow::open(const open_options& options) {
    return open_workflow(detail::journal_request(options, "steps"), options.retry_failed_steps);
}

task<void> workflow::sleep(std::string_view name, time_span length) const { return run_sleep(m_steps, std::string(name), length); }

task<int> workflow::supervise(task<workflow> opening, unique_function<task<int>(workflow&)> body) {
    workflow opened = co_await std::move(opening);
    try {
        const int code = co_await body(opened);
        opened.m_steps->check_not_suspended();  // the body may have caught it
        co_return code;
    } catch (const suspended& e) {
        static_cast<void>(std::fprintf(stderr, "covey: the job is suspended: %s\n", e.what()));
        co_return exit_suspended;
    }
}

task<int> detail::exit_code_of(task<void> body) {
    co_await std::move(body);
    co_return 0;
}

}  // namespace covey::durable
