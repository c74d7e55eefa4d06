#include <python/native/ending.hpp>
#include <python/native/instance.hpp>
#include <python/native/session.hpp>

#include <covey/call/on_every.hpp>
#include <covey/mesh/view.hpp>

namespace pycovey {

using covey::task;

/// For asking all workers. One that is lost is left out, because the launcher reports that.
constexpr covey::call_options without_retries{.retries = 0};

/// Of one peer, or of all.
struct activity {
    std::uint64_t working = 0;
    std::uint64_t idle = 0;
    std::uint64_t started = 0;
    std::map<std::string, std::uint64_t> unfinished;  ///< the calls that it has made, by title

    void add_calls(const weak_calls& made) {
        for (const std::weak_ptr<call>& each : made.all()) {
            const call_ptr alive = each.lock();
            if (alive == nullptr || alive->is_done()) continue;
            alive->want();
            ++unfinished[alive->title];
        }
    }
};

task<activity> find_activity(bool cancels_idle) {
    covey::service_host& host = covey::service_host::of(co_await covey::get_context());
    activity found;
    for (const interpreter_ptr& process : host.get<interpreter_pool>()->interpreters()) {
        for (const job_ptr& work : process->jobs()) {
            const job::state now = work->current_state();
            if (now == job::state::working) ++found.working;
            if (now != job::state::idle) continue;
            ++found.idle;
            if (cancels_idle) process->stop(work, outcome_of(status::cancelled));
        }
    }
    found.started = job::count();
    found.add_calls(host.get<session>()->made_calls());
    co_return found;
}

task<std::vector<outcome>> find_unseen_failures() {
    const std::shared_ptr<session> own = covey::service_host::of(co_await covey::get_context()).get<session>();
    std::vector<outcome> found;
    for (const result_ptr& each : own->news()->take_unseen_failures(true)) found.push_back(*each);
    co_return found;
}

task<void> end_interpreters() {
    covey::service_host& host = covey::service_host::of(co_await covey::get_context());
    retire_residents(host);
    const std::shared_ptr<interpreter_pool> pool = host.get<interpreter_pool>();
    co_await pool->close_unused();
    const std::shared_ptr<mailbox> news = host.get<session>()->news();
    co_await send_output(covey::peer_id(), static_cast<int>(output_kind::last_files), std::string());
    co_await news->has_sent_files.wait();
}

task<result> survey_work(bool cancels_idle) {
    covey::service_host& host = covey::service_host::of(co_await covey::get_context());
    activity all;
    all.add_calls(host.get<session>()->made_calls());  // first, because a call that ends meanwhile may have made others
    const std::vector<covey::peer_id> workers = worker_peers(host.calls());
    const auto answers = co_await covey::try_on_every(without_retries, workers, covey::control_fn<find_activity>(), cancels_idle);
    for (const covey::peer_result<activity>& each : answers) {
        if (!each) continue;
        all.working += each->working;
        all.idle += each->idle;
        all.started += each->started;
        for (const auto& [title, count] : each->unfinished) all.unfinished[title] += count;
    }
    std::string text = std::to_string(all.working) + " " + std::to_string(all.idle) + " " + std::to_string(all.started);
    for (const auto& [title, count] : all.unfinished) text += "\n" + std::to_string(count) + " " + title;
    co_return result(outcome_of(status::returned, std::move(text)));
}

task<result> send_to_script(int kind, std::string text) {
    const std::shared_ptr<const covey::mesh::view> view = (co_await own_calls())->members();
    const auto script = std::ranges::find(view->members, covey::member_role::main, &covey::member::role);
    if (script != view->members.end()) co_await send_output(script->id(), kind, std::move(text));
    co_return result();
}

task<result> wind_down(std::shared_ptr<mailbox> news) {
    const std::vector<covey::peer_id> workers = worker_peers(*co_await own_calls());
    auto answers = co_await covey::try_on_every(without_retries, workers, covey::control_fn<find_unseen_failures>());
    for (covey::peer_result<std::vector<outcome>>& found : answers) {
        if (!found) continue;
        for (outcome& each : *found) {
            const auto failure = std::make_shared<result>(std::move(each));
            failure->is_seen = std::make_shared<std::atomic<bool>>(false);
            news->add_failure(failure);
        }
    }
    news->ignore_later_failures();
    co_await covey::try_on_every(without_retries, workers, covey::control_fn<end_interpreters>());
    co_return result();
}

}  // namespace pycovey
