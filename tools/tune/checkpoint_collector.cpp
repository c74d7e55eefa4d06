#include <tune/checkpoint_collector.hpp>

#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/scope.hpp>
#include <covey/tune/detail/program_hooks.hpp>

#include <algorithm>
#include <cstdio>

namespace covey_tune {

using covey::tune::trial_record;

std::vector<trial_record> winners_of(const covey::tune::results& found) {
    std::vector<trial_record> front = found.pareto_front();
    if (found.directions().size() == 1 && !front.empty()) front.resize(1);
    return front;
}

covey::task<covey::tune::results> checkpoint_collector::run() {
    if (m_study->what.spec().checkpoints.empty()) co_return co_await covey::tune::run(m_study->how, m_study->what);
    const auto observer = [this](const trial_record& ended) { add_result(ended); };
    covey::task<covey::tune::results> running = covey::tune::detail::run_observed(m_study->how, m_study->what, observer);
    covey::tune::results found;
    std::exception_ptr failure;
    covey::scope background(co_await covey::get_context());
    background.spawn(follow());
    try {
        found = co_await std::move(running);
    } catch (...) {
        failure = std::current_exception();
    }
    background.request_stop();
    co_await background.join();
    if (failure != nullptr) std::rethrow_exception(failure);
    co_return found;
}

covey::task<checkpoints_by_trial> checkpoint_collector::finish(const covey::tune::results* found) {
    const std::vector<trial_record> winners = winners_of(*found);
    checkpoints_by_trial here = co_await collect(&winners);
    for (const trial_record& each : winners) {
        if (here.contains(each.number)) continue;
        std::fprintf(stderr,
                     "covey-tune: the checkpoint of trial %zu is missing: none is known to be its best, or its host is not in this run\n",
                     each.number);
    }
    co_return here;
}

void checkpoint_collector::add_result(const trial_record& ended) {
    const auto& given = m_study->how.objectives.directions();
    std::vector<covey::tune::direction> directions(given.begin(), given.end());
    const std::lock_guard lock(m_mutex);
    m_leaders.push_back(ended);
    std::sort(m_leaders.begin(), m_leaders.end(), [](const trial_record& a, const trial_record& b) { return a.number < b.number; });
    m_leaders = winners_of(covey::tune::results(std::move(directions), m_leaders));
    for (const trial_record& each : m_leaders) m_has_changed = m_has_changed || each.number == ended.number;
}

std::vector<trial_record> checkpoint_collector::take_changed_leaders() {
    const std::lock_guard lock(m_mutex);
    return std::exchange(m_has_changed, false) ? m_leaders : std::vector<trial_record>();
}

covey::task<void> checkpoint_collector::follow() {
    while (true) {
        try {
            co_await covey::schedule_after(std::chrono::milliseconds(100));
            const std::vector<trial_record> leaders = take_changed_leaders();
            for (const trial_record& each : leaders) m_copied[each.number] = each.folder;
            if (!leaders.empty()) static_cast<void>(co_await collect(&leaders));
        } catch (const covey::stopped&) {
            break;
        } catch (const std::exception& e) {
            std::fprintf(stderr, "covey-tune: checkpoints are copied only when the study ends: %s\n", e.what());
            break;
        }
    }
}

covey::task<checkpoints_by_trial> checkpoint_collector::collect(const std::vector<trial_record>* leaders) {
    checkpoints_by_trial here;
    for (const trial_record& each : *leaders) {
        const std::optional<best_checkpoint> best = co_await fetch_best(m_self, &each);
        if (best) here.emplace(each.number, *best);
    }
    const auto remove_beaten = [&] {
        for (const auto& each : m_copied) {
            if (!here.contains(each.first)) remove_copy(each.second);
        }
        std::erase_if(m_copied, [&here](const auto& each) { return !here.contains(each.first); });
    };
    if (here.size() == leaders->size()) co_await covey::blocking(remove_beaten);
    co_return here;
}

}  // namespace covey_tune
