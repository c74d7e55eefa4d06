// Does a fault to a simulated cluster, and says what it has done.
#pragma once

#include <covey/simulate/detail/settings.hpp>
#include <covey/simulate/impl/job_cluster.hpp>
#include <covey/simulate/impl/roles.hpp>

#include <algorithm>
#include <set>
#include <string>
#include <vector>

namespace covey::sim::detail {

class fault_injector {
public:
    explicit fault_injector(job_cluster& cluster) : m_cluster(&cluster), m_healthy(cluster.sim.net().everywhere()) {}

    /// Chooses the target of an aimed fault: a peer with its role, or else `fallback`, which may be null. Returns false if there is none.
    bool resolve(job_fault& fault, const job_process* fallback) const {
        if (!fault.is_aimed()) return true;
        const auto role = static_cast<peer_role>(job_fault::active - fault.target);
        const job_process* chosen = role != peer_role::any ? find_with_role(*m_cluster, role, fault.step) : nullptr;
        if (chosen == nullptr) chosen = fallback;
        if (chosen == nullptr) return false;
        fault.target = fault.kind == job_fault_kind::lost_host ? chosen->machine : chosen->index;
        if (fault.kind == job_fault_kind::partition) fault.target = chosen->machine < max_peers ? std::uint64_t{1} << chosen->machine : 0;
        return true;
    }

    /// Before the fault: returns whether it concerns a peer that has work or state. Only a restart concerns the main peer.
    bool would_hit(const job_fault& fault) const {
        if (fault.kind == job_fault_kind::restart || fault.kind == job_fault_kind::join) return fault.kind == job_fault_kind::restart;
        const auto is_hit = [&](const job_process& each) {
            switch (fault.kind) {
                case job_fault_kind::lost_host: return each.machine == fault.target;
                case job_fault_kind::partition: return each.machine < max_peers && ((fault.target >> each.machine) & 1U) != 0;
                case job_fault_kind::delay: return true;
                default: return each.index == fault.target;
            }
        };
        return std::ranges::any_of(m_cluster->processes, [&](const job_process& each) {
            return each.index != 0 && each.runs() && is_hit(each) && has_work_or_state(*m_cluster, each);
        });
    }

    /// Returns the fault in words, or nothing if its target does not run.
    std::string inject(const job_fault& fault) {
        const std::chrono::milliseconds length(fault.length_ms);
        switch (fault.kind) {
            case job_fault_kind::lost_host: return lose_host(fault.target);
            case job_fault_kind::partition: return partition(fault.target, length);
            case job_fault_kind::delay: return delay(std::chrono::milliseconds(fault.target), length);
            case job_fault_kind::join: return m_cluster->find(0) != nullptr ? m_cluster->start_peer(true).name() + " joins" : "";
            default: return hit_peer(fault, length);
        }
    }

private:
    static std::string while_running(const job_process& process) {
        const std::string running = process.index != 0 ? process.running() : "";
        return running.empty() ? "" : " while it runs " + running;
    }

    std::string hit_peer(const job_fault& fault, duration length) {
        const bool is_restart = fault.kind == job_fault_kind::restart;
        job_process* const process = is_restart != (fault.target == 0) ? nullptr : m_cluster->find(fault.target);
        if (process == nullptr) return {};
        const std::string suffix = while_running(*process);
        if (fault.kind == job_fault_kind::pause) {
            m_cluster->sim.suspend(*process->on, length);
            return concat({process->name(), " is paused for ", time_text(length), suffix});
        }
        if (fault.kind == job_fault_kind::leave) {
            if (process->is_leaving || process->on->paused()) return {};
            m_cluster->leave(*process);
            return concat({process->name(), " is asked to leave", suffix});
        }
        m_cluster->sim.kill(*process->on);
        return concat({is_restart ? "the main peer" : process->name(), " is killed", suffix});
    }

    /// Returns the names of the running peers on the chosen hosts.
    template <class Predicate>
    std::string peers_on(Predicate is_chosen, bool says_what_runs) const {
        std::string names;
        for (const job_process& each : m_cluster->processes) {
            if (!each.on->on() || !is_chosen(each.machine)) continue;
            const std::string running = says_what_runs ? each.running() : "";
            names += concat({names.empty() ? "" : ", ", each.name(), running.empty() ? "" : " (running " + running + ")"});
        }
        return names;
    }

    std::string lose_host(std::uint64_t machine) {
        const std::string lost = machine == 0 ? "" : peers_on([machine](std::size_t each) { return each == machine; }, true);
        if (lost.empty()) return {};
        m_cluster->sim.lose_machine(*m_cluster->machines[machine]);
        return "the host of " + lost + " is lost";
    }

    std::string partition(std::uint64_t side, duration length) {
        const auto is_away = [side](std::size_t machine) { return machine < max_peers && ((side >> machine) & 1U) != 0; };
        const std::string away = peers_on(is_away, false), others = peers_on([&](std::size_t each) { return !is_away(each); }, false);
        if (away.empty() || others.empty()) return {};
        std::vector<host_index> one, other;
        for (std::size_t i = 0; i < m_cluster->machines.size(); ++i) (is_away(i) ? one : other).push_back(m_cluster->machines[i]->index());
        network& net = m_cluster->sim.net();
        m_cluster->sim.call_after(length, [&net, rule = net.partition(one, other)] { net.heal(rule); });
        return concat({"a partition separates ", away, " from ", others, " for ", time_text(length)});
    }

    std::string delay(duration latency, duration length) {
        m_cluster->sim.call_after(length, [this, entry = m_latencies.insert(latency)] {
            m_latencies.erase(entry);
            set_latency();
        });
        set_latency();
        return concat({"packets take about ", time_text(latency), " for the next ", time_text(length)});
    }

    void set_latency() {
        faults now = m_healthy;
        if (!m_latencies.empty()) {
            now.delay_mean += *m_latencies.rbegin();
            now.delay_min += *m_latencies.rbegin() / 2;
            now.spread = jitter::uniform;
        }
        m_cluster->sim.net().set_faults(now);
    }

    job_cluster* m_cluster;
    faults m_healthy;
    std::multiset<duration> m_latencies;
};

}  // namespace covey::sim::detail
