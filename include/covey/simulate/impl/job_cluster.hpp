// The hosts and peers of a simulated job, and the operating system below them.
#pragma once

#include <covey/actor/detail/actor_home.hpp>
#include <covey/actor/detail/names.hpp>
#include <covey/call/detail/records.hpp>
#include <covey/call/detail/resource_ledger.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/impl/job_end.hpp>
#include <covey/impl/serve_job.hpp>
#include <covey/net/link_table.hpp>
#include <covey/object/detail/objects.hpp>
#include <covey/sim/simulation.hpp>
#include <covey/simulate/detail/run.hpp>

#include <algorithm>
#include <deque>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

namespace covey {

template <>
net::link_table& service_of<net::link_table>(peer& self) noexcept;

}  // namespace covey

namespace covey::sim::detail {

using covey::detail::concat;

/// Returns false for the library's own functions, unless they stand for one of the job, as templates do.
inline bool is_of_job(const std::string& function) { return !function.starts_with("covey::") || function.find('<') != std::string::npos; }

struct job_process {
    host* on = nullptr;
    std::size_t index = 0;    ///< among the peers of its start of the job; 0 is the main peer
    std::size_t machine = 0;  ///< among the hosts of that start
    std::unique_ptr<peer> self;
    bool is_leaving = false;
    std::uint64_t messages = 0;

    bool runs() const { return on->on() && self != nullptr; }
    std::string name() const { return peer_name(index); }
    call_service& calls() const { return self->services().calls(); }

    /// Returns the functions that it is running, such as "f (3 times), g".
    std::string running() const {
        std::map<std::string, std::size_t> counts;
        const covey::detail::running_calls::snapshot now = calls().records().running.read();
        for (const auto& each : now.calls) {
            std::string function = each.name();
            if (is_of_job(function)) ++counts[std::move(function)];
        }
        constexpr std::size_t max_bytes = 300;
        std::string text;
        for (const auto& [function, count] : counts) {
            if (text.size() > max_bytes) return text + ", and more";
            text += concat({text.empty() ? "" : ", ", function, count > 1 ? concat({" (", count, " times)"}) : ""});
        }
        return text;
    }
};

/// Each start of the job gets new hosts. Processes stay until the end, also after they were killed.
class job_cluster final : public simulated_system {  // NOLINT(cppcoreguidelines-virtual-class-destructor): it is final
public:
    job_cluster(std::uint64_t seed, const check_options& options, bool keeps_spans)
        : sim(seed, options.network), m_options(&options), m_keeps_spans(keeps_spans), m_random(hash_combine(seed, 9)) {}

    /// Starts all peers of the job.
    void start_job() {
        m_first = processes.size();
        machines.clear();
        for (unsigned i = 0; i < m_options->peers; ++i) start_peer(i % m_options->peers_per_host == 0);
    }

    job_process& start_peer(bool has_new_host) {
        const std::size_t index = processes.size() - m_first;
        host& on = has_new_host ? sim.add_host(peer_name(index)) : sim.add_process(*machines.back(), peer_name(index));
        if (has_new_host) machines.push_back(&on);
        job_process& added = processes.emplace_back();
        added.on = &on;
        added.index = index;
        added.machine = machines.size() - 1;
        active = &added;
        on.set_concurrency(std::max(m_options->peer.threads, 1U));
        added.self = std::make_unique<peer>(on, config_of(index));
        added.self->services().get<covey::detail::job_membership>()->follows_main = index != 0;
        // Now, because looking for a peer with a role would create them, and a replay does not look.
        covey::detail::objects::of(added.calls());
        covey::detail::names::of(added.calls());
        if (index != 0 && !m_options->has_launcher) added.self->services().spawn_control(follow_main(&added));
        return added;
    }

    /// Returns that peer of the latest start, or null if it does not run.
    job_process* find(std::uint64_t index) {
        job_process* const found = index < processes.size() - m_first ? &processes[m_first + index] : nullptr;
        return found != nullptr && found->on->on() ? found : nullptr;
    }
    job_process& main_process() { return processes[m_first]; }

    /// Does what peer::leave does, without blocking.
    void leave(job_process& leaving) {
        leaving.is_leaving = true;
        active = &leaving;
        leaving.self->start_leave([this, &leaving] {
            later(leaving, {}, [this, &leaving] {
                leaving.calls().close("this peer has left");
                service_of<net::link_table>(*leaving.self).close_all("the peer has left");
                exit_after_goodbyes(leaving, sim.now() + m_options->peer.links.goodbye_timeout);
            });
        });
    }

    void kill_all() {
        for (const job_process& each : processes) sim.kill(*each.on);
    }

    /// Returns the objects, actors and resources that stay held for minutes after the job has returned. A named actor and a call that
    /// still runs may hold anything, so there is no answer while one exists.
    std::string wait_until_released() {
        // Unlike real peers, these stay, and a keeper drops an outdated record only when it tries to restart the actor.
        for (const job_process& each : processes) {
            if (each.runs()) each.self->services().get<covey::detail::job_membership>()->is_over = false;
        }
        std::string held;
        for (const time_point limit = sim.now() + m_options->max_fault_length + std::chrono::minutes(5); sim.now() < limit;) {
            held.clear();
            for (const job_process& each : processes) {
                if (!each.on->on() || each.is_leaving) continue;
                if (each.self->mesh_view()->is_split_suspected) return {};  // it keeps what the other side may refer to
                if (!each.running().empty() || !covey::detail::names::of(each.calls())->all_here().empty()) return {};
                for (const auto& taken : each.calls().records().resources.entries())
                    held += concat({", ", taken.what.text(), " on ", each.name()});
                if (const std::size_t count = covey::detail::objects::of(each.calls())->size())
                    held += concat({", ", count, count == 1 ? " object or actor on " : " objects or actors on ", each.name()});
            }
            if (held.empty()) return held;
            sim.run_for(std::chrono::seconds(1));
        }
        return concat({"it never releases", held.substr(1), ". ", leak_advice});
    }

    /// Closes all peers. Returns what has outlived the job on those that still ran; nothing may be destroyed then.
    std::string shut_down() {
        std::vector<job_process*> survivors;
        for (job_process& each : processes) {
            if (!each.on->on()) continue;
            survivors.push_back(&each);
            active = &each;
            each.self->close();
        }
        const auto is_idle = [](const job_process* each) { return each->calls().serving() == 0; };
        sim.run_until([&] { return std::ranges::all_of(survivors, is_idle); }, m_options->max_fault_length + std::chrono::seconds(60));
        for (const job_process* const each : survivors) {
            if (is_idle(each)) continue;
            const std::string running = each->running();
            return concat({running.empty() ? "a task" : running, " still runs on ", each->name(), ", long after it was asked to stop"});
        }
        sim.run_for(m_options->max_fault_length + std::chrono::seconds(5));
        for (job_process* const each : survivors) {
            active = each;
            const std::weak_ptr<const void> objects = covey::detail::objects::of(each->calls());
            const std::weak_ptr<const void> actors = covey::detail::actors_of(each->calls());
            each->self.reset();
            m_tables.emplace_back(objects, each->name());
            m_tables.emplace_back(actors, each->name());
        }
        sim.run_for(std::chrono::seconds(1));
        const auto held = std::ranges::find_if(m_tables, [](const auto& each) { return !each.first.expired(); });
        if (held == m_tables.end()) return {};
        return concat({"a handle of an object or actor outlives ", held->second, ". ", leak_advice});
    }

    /// After shut_down. The frames of a killed peer's coroutines are never freed.
    void destroy_killed_peers() {
        for (job_process& each : processes) {
            active = &each;
            each.self.reset();
        }
    }

    void run_blocking(unique_function<void()> work) override {
        const std::chrono::microseconds time(20 + m_random.below(2000));
        later(*active, time, [this, work = std::move(work)] {
            work();
            ++steps;
        });
    }
    std::chrono::nanoseconds wall_time() const noexcept override {
        constexpr std::chrono::seconds january_2030(1'893'456'000);
        return january_2030 + sim.now().time_since_epoch();
    }
    std::uint64_t number_of(const void* object) noexcept override {
        return m_numbers.try_emplace(object, m_numbers.size() + 1).first->second;
    }
    std::uint64_t random() noexcept override { return m_random.next(); }
    std::shared_ptr<void>& storage() noexcept override { return m_storage; }
    void refuse(std::string message) noexcept override {
        if (refusal.empty()) refusal = std::move(message);
    }
    bool spend_call_time(const function_entry& function, std::coroutine_handle<> waiter) override {
        const auto [known, is_new] = m_takes_time.try_emplace(&function);
        if (is_new) known->second = !function.is_control.load() && is_of_job(function.readable_name());
        const auto longest = static_cast<std::uint64_t>(m_options->max_call_time.count());
        if (!known->second || longest == 0) return false;
        host& on = *active->on;
        const duration time((longest / 10) + m_random.below(longest - (longest / 10)));
        if (on.concurrency() == 1) on.hold_worker(time);  // a host cannot hold one worker of several
        later(*active, time, [&on, waiter] { on.control().post(waiter); });
        return true;
    }
    void note_padding() noexcept override { has_padding = true; }

private:
    static constexpr const char* leak_advice = "Look for a handle in a global, in leaked memory, or in a cycle of actors";

    struct delayed_work : timer {
        delayed_work() noexcept : timer(&on_due) {}
        static void on_due(timer& due) noexcept {
            auto& self = static_cast<delayed_work&>(due);
            const unique_function<void()> work = std::move(self.work);
            self.all->erase(self.position);
            work();
        }
        unique_function<void()> work;
        std::list<delayed_work>* all = nullptr;
        std::list<delayed_work>::iterator position;
    };

    /// Runs `work` as an event of the process, so not while that is paused or after it was killed.
    void later(const job_process& process, duration delay, unique_function<void()> work) {
        delayed_work& added = m_delayed.emplace_front();
        added.work = std::move(work);
        added.all = &m_delayed;
        added.position = m_delayed.begin();
        process.on->arm_real(added, process.on->real_now() + delay);
    }

    /// Ends a worker as covey::run does when its main peer is lost.
    task<void> follow_main(job_process* worker) {
        const int code = co_await covey::detail::serve_job(*worker->self);
        if (code != 0) sim.call_after({}, [this, worker] { sim.kill(*worker->on); });
    }

    void exit_after_goodbyes(job_process& leaving, time_point limit) {
        if (sim.now() < limit && !service_of<net::link_table>(*leaving.self).links().empty())
            return later(leaving, std::chrono::milliseconds(5), [this, &leaving, limit] { exit_after_goodbyes(leaving, limit); });
        leaving.self->close();
        sim.call_after(std::chrono::milliseconds(1), [this, &leaving] { sim.kill(*leaving.on); });
    }

    peer_config config_of(std::size_t index) {
        peer_config config = m_options->peer;
        // A simulated host binds this to its own address, and needs no key for it.
        config.bind = concat({"127.0.0.1:", 7400 + index});
        config.advertise = config.key_file = config.certificate_file = config.private_key_file = config.authority_file = {};
        config.trace_file = config.pause_file = {};
        config.join.clear();
        if (index != 0) config.join.push_back(to_string(main_process().self->address()));
        config.name = peer_name(index);
        config.role = index == 0 ? member_role::main : member_role::serve;
        config.reports_to_launcher = config.gpu_processes = false;
        if (config.profile.empty() && !config.membership) config.profile = m_options->peers_per_host < m_options->peers ? "lan" : "local";
        if (config.args.empty()) config.args.emplace_back("program");
        // Traced calls have longer messages, so every run traces them: a replay with a trace is then the same run.
        config.spans_max = std::max<std::size_t>(config.spans_max, m_keeps_spans ? peer_config::spans_ordinary : 1);
        return config;
    }

    std::list<delayed_work> m_delayed;  // outlives the simulation, whose end marks its timers

public:
    simulation sim;
    std::deque<job_process> processes;  ///< by the index of their host in the simulation
    std::vector<host*> machines;        ///< of the latest start
    job_process* active = nullptr;      ///< whose code runs
    std::uint64_t steps = 0;
    std::string refusal;
    bool has_padding = false;

private:
    const check_options* m_options;
    bool m_keeps_spans;
    random_source m_random;
    std::size_t m_first = 0;
    std::shared_ptr<void> m_storage;
    std::map<const void*, std::uint64_t> m_numbers;
    std::map<const function_entry*, bool> m_takes_time;
    std::vector<std::pair<std::weak_ptr<const void>, std::string>> m_tables;
};

}  // namespace covey::sim::detail
