#include <python/native/ending.hpp>
#include <python/native/instance.hpp>
#include <python/native/session.hpp>

#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <numeric>

namespace pycovey {

using covey::task;

/// Of the calls that a worker's tasks and actors have made.
struct loose_ends {
    std::uint64_t unfinished = 0;
    std::vector<outcome> failures;
};

task<loose_ends> find_loose_ends() {
    const std::shared_ptr<session> own = covey::service_host::of(co_await covey::get_context()).get<session>();
    try {
        task<void> waiting = wait_for_calls(own->nested_calls());
        co_await covey::timeout(std::move(waiting), std::chrono::seconds(2));
    } catch (const covey::error&) {
        // They are counted next.
    }
    loose_ends found;
    for (const std::weak_ptr<call>& each : own->nested_calls().take()) {
        if (const call_ptr alive = each.lock(); alive != nullptr && !alive->is_done()) ++found.unfinished;
    }
    for (const result_ptr& each : own->news()->take_unseen_failures(true)) found.failures.push_back(*each);
    co_return found;
}

task<void> end_interpreters() {
    covey::service_host& host = covey::service_host::of(co_await covey::get_context());
    retire_residents(host);
    const std::shared_ptr<interpreter_pool> pool = host.get<interpreter_pool>();
    co_await pool->close_unused();
}

namespace {

task<std::uint64_t> count_unfinished_on(covey::peer_id worker, mailbox* news) {
    try {
        loose_ends found = co_await covey::remote(covey::on(worker, {.retries = 0}), covey::control_fn<find_loose_ends>());
        for (outcome& each : found.failures) {
            const auto failure = std::make_shared<result>(std::move(each));
            failure->is_seen = std::make_shared<std::atomic<bool>>(false);
            news->add_failure(failure);
        }
        co_return found.unfinished;
    } catch (const covey::error&) {
        co_return 0;  // the launcher reports the loss of a worker
    }
}

task<void> end_interpreters_on(covey::peer_id worker) {
    try {
        co_await covey::remote(covey::on(worker, {.retries = 0}), covey::control_fn<end_interpreters>());
    } catch (const covey::error&) {
        // The launcher reports the loss of a worker.
    }
}

}  // namespace

task<result> wind_down(std::shared_ptr<mailbox> news) {
    const std::vector<covey::peer_id> workers = worker_peers(*co_await own_calls());
    std::vector<task<std::uint64_t>> counting;
    std::vector<task<void>> ending;
    for (const covey::peer_id each : workers) {
        counting.push_back(count_unfinished_on(each, news.get()));
        ending.push_back(end_interpreters_on(each));
    }
    const std::vector<std::uint64_t> counts = co_await covey::when_all(std::move(counting));
    if (const std::uint64_t unfinished = std::reduce(counts.begin(), counts.end()); unfinished != 0) {
        std::string text =
            "the workers end while calls that tasks or actors have made are unfinished, and drop them: " + std::to_string(unfinished) +
            "; wait for their futures there, or return them";
        co_await send_warning(covey::peer_id(), std::move(text));
    }
    news->ignore_later_failures();
    co_await covey::when_all(std::move(ending));
    co_return result();
}

}  // namespace pycovey
