// Reads a mesh repeatedly through an observer, and switches to another member when the queried one fails.
#pragma once

#include <peerd/common/observer.hpp>
#include <peerd/observe/picture.hpp>

#include <covey/call/detail/failed_calls.hpp>
#include <covey/peer.hpp>
#include <covey/task/when_all.hpp>

#include <chrono>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <utility>
#include <vector>

namespace peerd {

using covey::detail::failed_call;

/// Keeps the latest message of the failed calls of up to 100 functions. Not thread-safe.
class call_failures {
public:
    /// Returns how many of the calls that the member has served have failed.
    static std::uint64_t count_in(const member_news& news);

    /// Asks some of the members at which more calls have failed. Blocks for two seconds at most.
    void ask(covey::peer& self, const std::vector<member_news>& news);
    void add(const std::vector<failed_call>& calls);
    /// Returns them, the latest first.
    std::vector<failed_call> latest() const;
    nlohmann::json to_json() const;

private:
    std::map<covey::peer_id, std::uint64_t> m_counts;  // when the member last answered
    std::map<std::string, failed_call> m_by_function;
};

/// A covey::member that can be sent.
struct member_record {
    covey::peer_id id;
    covey::mesh::description what;
    bool is_suspect = false;
    std::uint16_t load = 0;
    bool is_flaky = false;
    bool is_unreachable = false;
};

/// One round of answers from a mesh.
struct mesh_sample {
    std::vector<member_record> members;  ///< in the order of a view
    std::uint64_t members_at_most = 0;
    bool is_split_suspected = false;
    std::vector<std::pair<covey::peer_id, bool>> gone;  ///< recent members, and whether they left gracefully
    std::vector<member_news> news;                      ///< of those that answered
};

/// Runs the tasks at the same time on that peer, and blocks until it has all results.
template <class T>
std::vector<T> run_all(covey::peer& self, std::vector<covey::task<T>> tasks) {
    const auto join = [](std::vector<covey::task<T>> all) -> covey::task<std::vector<T>> {
        co_return co_await covey::when_all(std::move(all));
    };
    return self.run(join(std::move(tasks)));
}

/// Throws covey::error for a member that cannot exist.
covey::mesh::view view_of(const mesh_sample& sample);

/// For one thread at a time, except `stop`. Its functions block for some seconds at most.
class mesh_reader {
public:
    /// `is_user`: the mesh is a cluster, whose daemons give this caller only the metrics of its own apps.
    explicit mesh_reader(mesh_options options, bool is_user = false) : m_options(std::move(options)), m_is_user(is_user) {}

    /// Connects if necessary. Throws std::exception if no member answers, and covey::stopped after `stop`.
    covey::mesh::view view();
    /// Returns the answers of the view's members; none if they were asked too recently for their number.
    std::vector<member_news> ask_all(const covey::mesh::view& seen);
    /// Returns how a member has ended, if that is known.
    std::optional<covey::member_state> end_of(covey::peer_id id) const;
    /// All of the above. A recent sample is returned again, so that more readers do not add load.
    const mesh_sample& sample();
    /// Of the members in the last sample.
    std::vector<failed_call> failed_calls();
    covey::span_list spans_of(covey::peer_id id);
    std::vector<covey::running_call> calls_of(covey::peer_id id);

    /// Null while it is not connected.
    const std::shared_ptr<observer>& client() const noexcept { return m_client; }
    void stop();

private:
    covey::mesh::view connect();
    covey::mesh::view view_from_members();
    void replace_client(std::shared_ptr<observer> next);
    void note_gone(const covey::mesh::view& seen);

    const mesh_options m_options;
    const bool m_is_user;
    std::vector<covey::endpoint> m_members;      // the one that answered last comes first
    std::set<covey::peer_id> m_without_actors;   // they are not asked again, because they count that as a refused call
    std::set<covey::peer_id> m_without_metrics;  // likewise
    unsigned m_rounds_with_unknown = 0;          // in a row, with a member that the observer has not heard of
    std::chrono::steady_clock::time_point m_next_asking{}, m_next_sample{};
    mesh_sample m_sample;
    call_failures m_failures;
    std::vector<covey::peer_id> m_missing;  // from the view, latest last

    std::mutex m_mutex;  // guards m_is_stopped and changes of m_client
    bool m_is_stopped = false;
    std::shared_ptr<observer> m_client;
};

}  // namespace peerd
