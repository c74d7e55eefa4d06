#include <peerd/watch.hpp>

#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <exception>
#include <optional>
#include <stdexcept>
#include <utility>

namespace peerd {

namespace {

using namespace std::chrono_literals;
using clock = std::chrono::steady_clock;

constexpr auto between_looks = 1s;
/// Who does not answer in that time is asked again in the next round; nobody else waits longer for it.
constexpr auto news_limit = 2s;
/// Members that are asked at the same time, and how many of them in a second at most.
constexpr std::size_t asked_at_once = 32;
constexpr auto between_members = 10ms;
/// How many members are tried for a view in a round, and remembered for that.
constexpr std::size_t tries = 3;
constexpr std::size_t addresses_max = 64;
constexpr unsigned strangers_max = 10;

covey::task<member_news> ask_for_all(covey::peer& self, covey::peer_id who, bool has_actors, bool has_metrics) {
    member_news news;
    news.from = who;
    news.calls = co_await self.call_statistics_of(who);
    news.waiting = co_await self.why_at(who);
    try {
        if (has_metrics) news.rdma = co_await self.rdma_statistics_of(who);
        if (has_metrics) news.registered = co_await self.metrics_of(who);
    } catch (const covey::error& e) {
        if (e.code() != covey::errc::unknown_function) throw;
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
covey::task<std::optional<member_news>> ask(covey::peer& self, covey::peer_id who, bool has_actors, bool has_metrics) {
    std::optional<member_news> news;
    try {
        news = co_await covey::timeout(ask_for_all(self, who, has_actors, has_metrics), news_limit);
    } catch (const std::exception&) {
        // It goes, or is busy: then its last answer stands.
    }
    co_return news;
}

covey::task<std::vector<std::optional<member_news>>> ask_some(covey::peer& self, std::vector<covey::peer_id> whom,
                                                              const std::set<covey::peer_id>& without_actors,
                                                              const std::set<covey::peer_id>& without_metrics) {
    std::vector<covey::task<std::optional<member_news>>> all;
    for (const covey::peer_id who : whom) all.push_back(ask(self, who, !without_actors.contains(who), !without_metrics.contains(who)));
    co_return co_await covey::when_all(std::move(all));
}

}  // namespace

watch::watch(const mesh_options& options) : m_options(options), m_picture(options.cluster, options.address, clock::now()) {
    publish();
    m_thread = std::thread([this] { run(); });
}

watch::~watch() {
    {
        const std::lock_guard lock(m_mutex);
        m_is_ending = true;
        if (m_looking != nullptr) m_looking->self().request_stop();
    }
    m_end.notify_all();
    m_thread.join();
}

watch::text watch::state() const {
    const std::lock_guard lock(m_mutex);
    return m_state;
}

watch::text watch::metrics() const {
    const std::lock_guard lock(m_mutex);
    return m_metrics;
}

bool watch::is_ending() const {
    const std::lock_guard lock(m_mutex);
    return m_is_ending;
}

void watch::run() {
    while (!is_ending()) {
        const clock::time_point begun = clock::now();
        look();
        publish();
        std::unique_lock lock(m_mutex);
        m_end.wait_until(lock, begun + between_looks, [this] { return m_is_ending; });
    }
}

void watch::look() {
    std::string why;
    try {
        const covey::mesh::view seen = view();
        covey::peer& self = m_looking->self();
        const auto ended = [&self](covey::peer_id id) -> std::optional<covey::member_state> {
            const std::optional<covey::member> known = self.find(id);
            if (!known || known->is_live()) return std::nullopt;
            return known->state();
        };
        m_picture.see(seen, ended, clock::now());
        // What follows takes longer where somebody does not answer.
        publish();
        ask_all(seen);
        return;
    } catch (const std::exception& e) {
        why = e.what();
    } catch (const covey::stopped&) {
        return;  // so are we
    }
    m_picture.see_nothing(std::move(why), clock::now());
    look_through(nullptr);
}

void watch::look_through(std::shared_ptr<observer> next) {
    {
        const std::lock_guard lock(m_mutex);
        if (next != nullptr && m_is_ending) throw covey::stopped();
        m_looking.swap(next);
    }
    // The old one ends here, which takes a moment.
}

/// What the one sees who was asked last, or another member.
covey::mesh::view watch::view() {
    if (m_looking == nullptr) return begin();
    std::string why;
    for (std::size_t i = 0; i < std::min(m_members.size(), tries); ++i) {
        covey::peer& self = m_looking->self();
        try {
            return self.run(covey::timeout(self.view_at(m_members.front()), news_limit));
        } catch (const std::exception& e) {
            if (why.empty()) why = "no answer from " + to_string(m_members.front()) + ": " + e.what();
            std::rotate(m_members.begin(), m_members.begin() + 1, m_members.end());
        }
    }
    throw std::runtime_error(why);
}

/// The same with a new observer, by the address that was given or those where members were.
covey::mesh::view watch::begin() {
    std::vector<std::string> addresses{m_options.address};
    for (std::size_t i = 0; i < std::min(m_members.size(), tries); ++i) addresses.push_back(to_string(m_members[i]));
    // Another time others.
    std::rotate(m_members.begin(), m_members.begin() + static_cast<std::ptrdiff_t>(addresses.size() - 1), m_members.end());
    std::string why;
    for (const std::string& address : addresses) {
        mesh_options options = m_options;
        options.address = address;
        try {
            // It hears of members by comparing tables alone.
            look_through(std::make_shared<observer>(options, "peerd-dashboard", std::vector<std::string>{"push_pull_interval=1s"}));
            m_strangers = 0;
            return m_looking->view();
        } catch (const std::exception& e) {
            if (why.empty()) why = e.what();
        }
    }
    throw std::runtime_error(why);
}

void watch::ask_all(const covey::mesh::view& seen) {
    m_members.clear();
    std::vector<covey::peer_id> whom;
    covey::peer& self = m_looking->self();
    bool is_stranger = false;
    for (const covey::member& m : seen.members) {
        if (m.role() == covey::member_role::observer || m.state() != covey::member_state::alive) continue;
        if (m_members.size() < addresses_max) m_members.push_back(m.address());
        if (whom.size() == picture::members_max) continue;
        if (self.find(m.id())) {
            whom.push_back(m.id());
        } else {
            is_stranger = true;
        }
    }
    if (clock::now() < m_next_asking) return;
    m_next_asking = clock::now() + whom.size() * between_members;
    for (auto* without : {&m_without_actors, &m_without_metrics})
        std::erase_if(*without, [&seen](covey::peer_id id) { return seen.find(id) == nullptr; });
    for (std::size_t i = 0; i < whom.size(); i += asked_at_once) {
        const std::size_t end = std::min(i + asked_at_once, whom.size());
        std::vector<covey::peer_id> some(whom.begin() + static_cast<std::ptrdiff_t>(i), whom.begin() + static_cast<std::ptrdiff_t>(end));
        for (const std::optional<member_news>& news : self.run(ask_some(self, std::move(some), m_without_actors, m_without_metrics))) {
            if (!news) continue;
            if (!news->has_actors) m_without_actors.insert(news->from);
            if (!news->registered) m_without_metrics.insert(news->from);
            m_picture.hear(*news);
        }
    }
    // A mesh that has begun anew at the same address: who looked at the old one never hears of it.
    m_strangers = is_stranger ? m_strangers + 1 : 0;
    if (m_strangers >= strangers_max) look_through(nullptr);
}

void watch::publish() {
    using std::chrono::system_clock;
    const auto wall = std::chrono::duration_cast<std::chrono::milliseconds>(system_clock::now().time_since_epoch());
    // Names may be bytes that are no UTF-8.
    auto state = std::make_shared<const std::string>(
        m_picture.state(clock::now(), wall.count()).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace));
    auto metrics = std::make_shared<const std::string>(m_picture.metrics());
    const std::lock_guard lock(m_mutex);
    m_state = std::move(state);
    m_metrics = std::move(metrics);
}

}  // namespace peerd
