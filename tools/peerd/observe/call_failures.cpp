#include <peerd/observe/call_failures.hpp>

#include <peerd/observe/mesh_reader.hpp>

#include <covey/call/remote.hpp>

#include <nlohmann/json.hpp>

namespace peerd {

namespace {

struct failure_question {
    covey::peer_id member;
    std::uint64_t count = 0;  // 0: it has not answered
    std::vector<failed_call> answer{};
};

covey::task<failure_question> ask_for_failures(covey::peer_id member, std::uint64_t count) {
    failure_question question{member, count};
    try {
        question.answer = co_await covey::remote(covey::on(question.member, {.deadline = std::chrono::seconds(2)}),
                                                 covey::control_fn<covey::detail::tell_failed_calls>());
    } catch (const covey::error& e) {
        question.count = e.code() == covey::errc::unknown_function ? UINT64_MAX : 0;  // a program without it is asked only once
    }
    co_return question;
}

}  // namespace

std::uint64_t call_failures::count_in(const member_news& news) {
    std::uint64_t count = 0;
    for (const covey::function_statistics& each : news.calls.functions) {
        if (!each.name.starts_with("peerd::")) count += each.served.calls() - each.served.values() - each.served.stops();
    }
    return count;
}

void call_failures::ask(covey::peer& self, const std::vector<member_news>& news) {
    constexpr std::size_t max_asked = 32;
    if (m_counts.size() > 2 * picture::members_max) m_counts.clear();
    std::vector<covey::task<failure_question>> questions;
    for (const member_news& each : news) {
        if (const std::uint64_t count = count_in(each); count > m_counts[each.from] && questions.size() < max_asked)
            questions.push_back(ask_for_failures(each.from, count));
    }
    if (questions.empty()) return;
    for (const failure_question& each : run_all(self, std::move(questions))) {
        m_counts[each.member] = each.count;
        add(each.answer);
    }
}

void call_failures::add(const std::vector<failed_call>& calls) {
    constexpr std::size_t max_functions = 100;
    for (const failed_call& each : calls) {
        if (each.function.starts_with("peerd::")) continue;
        failed_call& known = m_by_function[each.function];
        if (known.function.empty() || each.at_ms >= known.at_ms) known = each;
        if (m_by_function.size() > max_functions) m_by_function.erase(latest().back().function);
    }
}

std::vector<failed_call> call_failures::latest() const {
    std::multimap<std::int64_t, const failed_call*, std::greater<>> by_time;
    for (const auto& [function, each] : m_by_function) by_time.emplace(each.at_ms, &each);
    std::vector<failed_call> all;
    all.reserve(by_time.size());
    for (const auto& [at_ms, each] : by_time) all.push_back(*each);
    return all;
}

nlohmann::json call_failures::to_json() const {
    nlohmann::json all = nlohmann::json::array();
    for (const failed_call& each : latest()) all.push_back({{"function", each.function}, {"message", each.message}, {"at_ms", each.at_ms}});
    return all;
}

}  // namespace peerd
