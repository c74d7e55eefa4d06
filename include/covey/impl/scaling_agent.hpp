// The part of covey::run that lets a job grow and shrink: it reports demand, receives node types, and ends an idle worker.
#pragma once

#include <covey/call/detail/node_types.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/core/detail/quantity.hpp>
#include <covey/impl/scaling_file.hpp>
#include <covey/peer.hpp>
#include <covey/task/event.hpp>

#include <algorithm>
#include <cstdlib>
#include <map>
#include <mutex>

namespace covey::detail {

struct scaling_settings {
    std::optional<std::vector<node_type>> types;  ///< none: the job does not scale
    std::optional<duration> idle_limit;
    std::optional<duration> drain_limit;
    std::string file;

    /// Throws errc::bad_argument.
    static scaling_settings from_environment() {
        const auto time_of = [](const char* name) -> std::optional<duration> {
            constexpr std::uint64_t max_ns = std::uint64_t{1} << 60;
            const char* const text = std::getenv(name);
            if (text == nullptr || *text == '\0') return std::nullopt;
            return duration(std::min(parse_quantity(text, duration_quantity, name), max_ns));
        };
        scaling_settings settings;
        if (const char* const text = std::getenv(node_types_variable)) settings.types = parse_node_types(text);
        if (const char* const text = std::getenv(scaling_file::variable)) settings.file = text;
        settings.idle_limit = time_of(leave_when_idle_variable);
        settings.drain_limit = time_of(drain_timeout_variable);
        return settings;
    }

    /// Returns how long a worker that is told to end may take. Its launcher's word comes first.
    std::optional<duration> time_to_drain() const {
        if (const std::optional<std::uint32_t> ms = scaling_file(file).read_drain_ms()) return std::chrono::milliseconds(*ms);
        return drain_limit;
    }
};

/// What the main peer answers to a worker's demand.
struct scaling_reply {
    std::optional<std::vector<node_type>> types{};
    bool has_waiting_gang = false;  ///< idle workers stay, or its slots would never be there at the same time
};

/// A peer service. Workers send their demand to the main peer, which adds it up for the launcher. Thread-safe.
class scaling_agent {
public:
    explicit scaling_agent(call_service& calls) : m_calls(calls), m_self(*calls.root_context().peer) {}

    /// Call it at most once.
    void start(const scaling_settings& settings, bool is_main) {
        if (!settings.types && !settings.idle_limit) return;
        const std::lock_guard lock(m_mutex);
        m_has_types = settings.types.has_value();
        m_idle_limit = settings.idle_limit;
        m_busy_at = m_calls.env().now();
        if (is_main) m_file.emplace(settings.file);
        m_calls.services().add_maintenance([this, is_main] { is_main ? collect() : report(); }, interval);
    }
    /// Set when this worker should leave.
    event& has_been_idle() noexcept { return m_has_been_idle; }

private:
    static constexpr duration interval = std::chrono::milliseconds(100);
    static constexpr duration quiet_interval = std::chrono::seconds(5);  // without demand, a worker asks only for the node types
    static constexpr duration report_lifetime = std::chrono::seconds(3);

    struct worker_report {
        std::vector<demand> waiting;
        time_point at{};
    };

    // ---- at the main peer

    static scaling_reply receive(context& ctx, std::vector<demand> waiting) {
        call_service& calls = calls_of(*running_context());
        scaling_agent& self = *calls.services().get<scaling_agent>();
        const bool is_member = calls.members()->find(ctx.caller()) != nullptr;
        const std::lock_guard lock(self.m_mutex);
        if (!self.m_file || !is_member) return {};
        if (waiting.empty()) {
            self.m_reports.erase(ctx.caller());
        } else {
            self.m_reports[ctx.caller()] = {std::move(waiting), calls.env().now()};
        }
        scaling_reply reply{.has_waiting_gang = self.m_has_waiting_gang};
        if (self.m_has_types) reply.types = calls.records().demand.node_types();
        return reply;
    }

    void collect() {
        if (std::optional<std::vector<node_type>> types = m_file->read_node_types()) m_self.set_node_types(std::move(*types));
        job_demand all{m_self.demand(), {}};
        const std::shared_ptr<const mesh::view> view = m_calls.members();
        for (const member& m : view->members) {
            if (call_service::is_in_reach(m, {})) all.peers.push_back(m.name());
        }
        const time_point now = m_calls.env().now();
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_reports, [&](const auto& each) { return each.second.at + report_lifetime <= now || !view->find(each.first); });
        for (const auto& [id, each] : m_reports) all.waiting.insert(all.waiting.end(), each.waiting.begin(), each.waiting.end());
        merge_demand(all.waiting);
        m_has_waiting_gang =
            std::any_of(all.waiting.begin(), all.waiting.end(), [](const demand& each) { return each.from == demand::source::gang; });
        m_file->write_demand(all);
    }

    // ---- at a worker

    bool is_busy() const {
        const call_records& records = m_calls.records();
        return records.demand.has_actors.load(std::memory_order_relaxed) || !records.running.read().calls.empty() ||
               records.asked_for.load(std::memory_order_relaxed) != 0 || !records.resources.entries().empty();
    }

    /// Short calls keep a queue filled all the time, so a worker reports a change of its count at most twice a second.
    void report() {
        const std::optional<peer_id> main = m_self.main_peer();
        std::vector<demand> waiting = m_self.demand();
        const time_point now = m_calls.env().now();
        const std::lock_guard lock(m_mutex);
        if (m_idle_limit && (!main || !waiting.empty() || is_busy())) m_busy_at = now;
        const bool is_idle = m_idle_limit && now - m_busy_at > *m_idle_limit;
        const bool is_due = now >= m_next_report || is_idle || waiting.empty() == m_has_reported_demand;
        if (!main || m_is_sending || !is_due) return;
        m_has_reported_demand = !waiting.empty();
        m_next_report = now + (waiting.empty() ? quiet_interval : 5 * interval);
        m_calls.services().spawn_control(send(*main, std::move(waiting), is_idle));
        m_is_sending = true;
    }

    task<void> send(peer_id main, std::vector<demand> waiting, bool is_idle) {
        std::optional<scaling_reply> reply;
        try {
            reply = co_await remote(on(main, {.deadline = report_lifetime}), control_fn<&scaling_agent::receive>(), waiting);
        } catch (const std::exception&) {
            // The next report follows.
        }
        if (reply && reply->types) m_self.set_node_types(std::move(*reply->types));
        const std::lock_guard lock(m_mutex);
        m_is_sending = false;
        if (!reply || reply->has_waiting_gang) {
            m_busy_at = m_calls.env().now();
        } else if (is_idle && !is_busy()) {
            m_has_been_idle.set();
        }
    }

    call_service& m_calls;
    peer& m_self;
    event m_has_been_idle;
    std::mutex m_mutex;  // guards the rest
    bool m_has_types = false;

    std::optional<scaling_file> m_file;          // set once, at the main peer
    std::map<peer_id, worker_report> m_reports;  // bounded by the members
    bool m_has_waiting_gang = false;

    std::optional<duration> m_idle_limit;
    time_point m_busy_at{};
    time_point m_next_report{};
    bool m_has_reported_demand = false;
    bool m_is_sending = false;
};

}  // namespace covey::detail
