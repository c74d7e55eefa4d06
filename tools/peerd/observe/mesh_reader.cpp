#include <peerd/observe/mesh_reader.hpp>

#include <peerd/observe/view_service.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/timeout.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <exception>
#include <ranges>
#include <stdexcept>

namespace peerd {

namespace {

using namespace std::chrono_literals;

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

/// Who does not answer in that time is asked again in the next round; nobody else waits longer for it.
constexpr auto news_limit = 2s;
/// Members that are asked at the same time, and how many of them in a second at most.
constexpr std::size_t asked_at_once = 32;
constexpr auto between_members = 10ms;
/// How many members are tried for a view in a round, and remembered for that.
constexpr std::size_t tries = 3;
constexpr std::size_t addresses_max = 64;
constexpr unsigned max_rounds_with_unknown = 10;

covey::task<member_news> ask_for_all(covey::peer& self, covey::peer_id who, bool has_actors, bool has_metrics, bool is_user) {
    member_news news;
    news.from = who;
    news.calls = co_await self.call_statistics_of(who);
    news.waiting = co_await self.why_at(who);
    try {
        if (has_metrics) news.rdma = co_await self.rdma_statistics_of(who);
        if (has_metrics && is_user) news.registered = co_await covey::remote(covey::on(who), tell_app_metrics);
        if (has_metrics && !is_user) news.registered = co_await self.metrics_of(who);
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::unknown_function && e.code() != covey::errc::auth_failed) throw;
    }
    news.has_actors = has_actors;
    if (!has_actors) co_return news;
    try {
        news.actors = co_await covey::names_at(who);
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::unknown_function) throw;
        news.has_actors = false;
    }
    co_return news;
}

/// Nothing: it did not answer.
covey::task<std::optional<member_news>> ask(covey::peer& self, covey::peer_id who, bool has_actors, bool has_metrics, bool is_user) {
    try {
        co_return co_await covey::timeout(ask_for_all(self, who, has_actors, has_metrics, is_user), news_limit);
    } catch (const std::exception&) {
        co_return std::nullopt;  // it goes, or is busy: then its last answer stands
    }
}

bool can_be_asked(const covey::member& m) { return m.role() != covey::member_role::observer && m.state() == covey::member_state::alive; }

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
    std::multimap<std::int64_t, failed_call, std::greater<>> by_time;
    for (const auto& [function, each] : m_by_function) by_time.emplace(each.at_ms, each);
    return std::ranges::to<std::vector>(std::views::values(by_time));
}

nlohmann::json call_failures::to_json() const {
    nlohmann::json all = nlohmann::json::array();
    for (const failed_call& each : latest()) all.push_back({{"function", each.function}, {"message", each.message}, {"at_ms", each.at_ms}});
    return all;
}

covey::mesh::view view_of(const mesh_sample& sample) {
    covey::mesh::view view;
    view.members_at_most = sample.members_at_most;
    view.is_split_suspected = sample.is_split_suspected;
    for (const member_record& each : sample.members) {
        const covey::member described(covey::mesh::member_info{each.what, each.id});
        view.members.emplace_back(each.id, 1, 0, described.shared_record(),
                                  each.is_suspect ? covey::member_state::suspect : covey::member_state::alive,
                                  covey::mesh::load::unpack(each.load), each.is_flaky, each.is_unreachable);
    }
    return view;
}

void mesh_reader::stop() {
    const std::lock_guard lock(m_mutex);
    m_is_stopped = true;
    if (m_client != nullptr) m_client->self().request_stop();
}

void mesh_reader::replace_client(std::shared_ptr<observer> next) {
    const std::lock_guard lock(m_mutex);
    if (next != nullptr && m_is_stopped) throw covey::stopped();
    m_client.swap(next);  // the old one closes after the lock is released
}

covey::mesh::view mesh_reader::view() {
    // A new mesh at the same address never tells the observer of the old one about its members.
    if (m_rounds_with_unknown >= max_rounds_with_unknown) replace_client(nullptr);
    try {
        return m_client == nullptr ? connect() : view_from_members();
    } catch (const std::exception&) {
        replace_client(nullptr);
        throw;
    }
}

covey::mesh::view mesh_reader::view_from_members() {
    if (m_members.empty()) return m_client->view();
    std::string why;
    for (std::size_t i = 0; i < std::min(m_members.size(), tries); ++i) {
        covey::peer& self = m_client->self();
        try {
            return self.run(covey::timeout(self.view_at(m_members.front()), news_limit));
        } catch (const std::exception& e) {
            if (why.empty()) why = "no answer from " + to_string(m_members.front()) + ": " + e.what();
            std::rotate(m_members.begin(), m_members.begin() + 1, m_members.end());
        }
    }
    throw std::runtime_error(why);
}

/// Tries the given address, then some former members.
covey::mesh::view mesh_reader::connect() {
    std::vector<std::string> addresses{m_options.address};
    for (std::size_t i = 0; i < std::min(m_members.size(), tries); ++i) addresses.push_back(to_string(m_members[i]));
    std::rotate(m_members.begin(), m_members.begin() + static_cast<std::ptrdiff_t>(addresses.size() - 1), m_members.end());
    std::exception_ptr first_failure;
    for (const std::string& address : addresses) {
        mesh_options options = m_options;
        options.address = address;
        try {
            // An observer hears of members only by comparing tables.
            replace_client(std::make_shared<observer>(options, "peerd-watch", std::vector<std::string>{"push_pull_interval=1s"}));
            m_rounds_with_unknown = 0;
            return m_client->view();
        } catch (const std::exception&) {
            if (!first_failure) first_failure = std::current_exception();
        }
    }
    std::rethrow_exception(first_failure);
}

std::optional<covey::member_state> mesh_reader::end_of(covey::peer_id id) const {
    const std::optional<covey::member> known = m_client->self().find(id);
    if (!known || known->is_live()) return std::nullopt;
    return known->state();
}

std::vector<member_news> mesh_reader::ask_all(const covey::mesh::view& seen) {
    m_members.clear();
    std::vector<covey::peer_id> whom;
    covey::peer& self = m_client->self();
    bool has_unknown = false;
    for (const covey::member& m : seen.members) {
        if (!can_be_asked(m)) continue;
        if (m_members.size() < addresses_max) m_members.push_back(m.address());
        if (whom.size() == picture::members_max) continue;
        if (self.find(m.id())) {
            whom.push_back(m.id());
        } else {
            has_unknown = true;
        }
    }
    std::vector<member_news> all;
    const auto now = std::chrono::steady_clock::now();
    if (now < m_next_asking) return all;
    m_next_asking = now + whom.size() * between_members;
    for (auto* without : {&m_without_actors, &m_without_metrics})
        std::erase_if(*without, [&seen](covey::peer_id id) { return seen.find(id) == nullptr; });
    for (std::size_t i = 0; i < whom.size(); i += asked_at_once) {
        std::vector<covey::task<std::optional<member_news>>> some;
        for (const covey::peer_id who : std::span(whom).subspan(i, std::min(asked_at_once, whom.size() - i)))
            some.push_back(ask(self, who, !m_without_actors.contains(who), !m_without_metrics.contains(who), m_is_user));
        for (std::optional<member_news>& news : run_all(self, std::move(some))) {
            if (!news) continue;
            if (!news->has_actors) m_without_actors.insert(news->from);
            if (!news->registered) m_without_metrics.insert(news->from);
            all.push_back(std::move(*news));
        }
    }
    m_rounds_with_unknown = has_unknown ? m_rounds_with_unknown + 1 : 0;
    return all;
}

void mesh_reader::note_gone(const covey::mesh::view& seen) {
    for (const member_record& before : m_sample.members) {
        if (seen.find(before.id) == nullptr) m_missing.push_back(before.id);
    }
    if (m_missing.size() > picture::gone_max) m_missing.erase(m_missing.begin(), m_missing.end() - picture::gone_max);
    m_sample.gone.clear();
    for (const covey::peer_id id : m_missing) {
        if (const auto how = end_of(id)) m_sample.gone.emplace_back(id, how == covey::member_state::left);
    }
}

const mesh_sample& mesh_reader::sample() {
    if (std::chrono::steady_clock::now() < m_next_sample) return m_sample;
    const covey::mesh::view seen = view();
    try {
        for (const covey::member& m : seen.members) {
            if (can_be_asked(m)) m_client->wait_for(m.id());
        }
    } catch (const covey::error&) {
        // The sample lacks its news.
    }
    m_sample.news = ask_all(seen);
    note_gone(seen);
    m_sample.members.clear();
    for (const covey::member& m : seen.members) {
        m_sample.members.push_back(
            {m.id(), m.what(), m.state() == covey::member_state::suspect, m.load().packed(), m.is_flaky(), m.is_unreachable()});
    }
    m_sample.members_at_most = seen.members_at_most;
    m_sample.is_split_suspected = seen.is_split_suspected;
    m_next_sample = std::max(m_next_asking, std::chrono::steady_clock::now() + 400ms);
    return m_sample;
}

std::vector<failed_call> mesh_reader::failed_calls() {
    if (m_client != nullptr) m_failures.ask(m_client->self(), m_sample.news);
    return m_failures.latest();
}

covey::span_list mesh_reader::spans_of(covey::peer_id id) {
    if (m_client == nullptr) view();
    m_client->wait_for(id);
    return m_client->self().run(m_client->self().spans_of(id));
}

std::vector<covey::running_call> mesh_reader::calls_of(covey::peer_id id) {
    if (m_client == nullptr) view();
    m_client->wait_for(id);
    return m_client->self().run(m_client->self().running_at(id));
}

}  // namespace peerd
