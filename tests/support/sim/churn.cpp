#include "churn.hpp"

#include <covey/core/error.hpp>
#include <covey/core/hash.hpp>
#include <covey/core/random.hpp>

#include <algorithm>
#include <map>
#include <set>
#include <utility>

namespace covey::sim {

namespace detail {

class churn_drawer {
public:
    churn_drawer(std::uint64_t seed, const churn_shape& shape) : m_shape(shape), m_random(hash_combine(seed, 6)) {
        for (host_index i = 0; i < shape.machines * shape.processes_per_machine; ++i) m_unused.insert(i);
    }

    churn draw() {
        const std::uint64_t first_machines = 1 + m_random.below(std::min<host_index>(m_shape.machines, 3));
        for (host_index machine = 0; machine < first_machines; ++machine) {
            for (const host_index each : start_on(machine, -m_shape.recovery)) m_drawn.first.push_back(each);
        }
        std::size_t losses = 0;
        for (std::uint64_t left = 1 + m_random.below(m_shape.max_changes); left != 0; --left) {
            m_now += pause();
            const std::uint64_t kind = m_random.below(3);
            const bool is_done = kind == 0 ? leave() : kind == 1 && losses < m_shape.max_losses && lose();
            if (is_done && kind == 1) ++losses;
            if (!is_done) join();
        }
        m_drawn.length = m_now + m_shape.recovery;
        for (fault& each : m_drawn.faults) {
            if (each.kind == fault_kind::isolate || each.kind == fault_kind::leave) each.lasts = m_drawn.length - each.at;
        }
        return std::move(m_drawn);
    }

private:
    host_index machine_of(host_index process) const noexcept { return process / m_shape.processes_per_machine; }
    void add(fault_kind kind, std::vector<host_index> whom) { m_drawn.faults.push_back({m_now, {}, kind, std::move(whom), {}, 0}); }

    duration pause() {
        const std::uint64_t scale = m_random.below(3);
        return std::chrono::milliseconds(1 + m_random.below(scale == 0 ? 50 : scale == 1 ? 1000 : 10'000));
    }

    std::vector<host_index> start_on(host_index machine, duration when) {
        std::vector<host_index> started;
        const std::uint64_t wanted = 1 + m_random.below(m_shape.processes_per_machine);
        for (const host_index each : m_unused) {
            if (machine_of(each) == machine && started.size() < wanted) started.push_back(each);
        }
        for (const host_index each : started) {
            m_unused.erase(each);
            m_running[each] = when;
        }
        return started;
    }

    /// Returns for each machine when its oldest running process started, earliest first.
    std::vector<std::pair<duration, host_index>> machines_by_age() const {
        std::map<host_index, duration> oldest;
        for (const auto& [process, since] : m_running) {
            duration& known = oldest.try_emplace(machine_of(process), since).first->second;
            known = std::min(known, since);
        }
        std::vector<std::pair<duration, host_index>> sorted;
        sorted.reserve(oldest.size());
        for (const auto& [machine, since] : oldest) sorted.emplace_back(since, machine);
        std::sort(sorted.begin(), sorted.end());
        return sorted;
    }

    void join() {
        const auto machine = static_cast<host_index>(m_random.below(m_shape.machines));
        if (std::vector<host_index> started = start_on(machine, m_now); !started.empty()) add(fault_kind::join, std::move(started));
    }

    /// One process, or all of its machine. A process that has run for the recovery time must remain.
    bool leave() {
        const host_index chosen = std::next(m_running.begin(), static_cast<std::ptrdiff_t>(m_random.below(m_running.size())))->first;
        const bool is_machine = m_random.chance(0.4);
        std::vector<host_index> leaving;
        bool has_heir = false;
        for (const auto& [process, since] : m_running) {
            if (process == chosen || (is_machine && machine_of(process) == machine_of(chosen))) {
                leaving.push_back(process);
            } else if (since + m_shape.recovery <= m_now) {
                has_heir = true;
            }
        }
        if (!has_heir) return false;
        for (const host_index each : leaving) m_running.erase(each);
        add(fault_kind::leave, std::move(leaving));
        return true;
    }

    bool lose() {
        const auto machines = machines_by_age();
        if (machines.size() < 2) return false;
        m_now = std::max(m_now, std::max(machines[1].first, m_last_loss) + m_shape.recovery);
        m_last_loss = m_now;
        const host_index lost = machines[m_random.below(machines.size())].second, first = lost * m_shape.processes_per_machine;
        std::vector<host_index> processes;
        for (host_index each = first; each < first + m_shape.processes_per_machine; ++each) {
            processes.push_back(each);
            m_running.erase(each);
            m_unused.erase(each);
        }
        add(fault_kind::isolate, {first});
        add(fault_kind::crash, std::move(processes));
        return true;
    }

    churn_shape m_shape;
    random_source m_random;
    churn m_drawn;
    duration m_now{}, m_last_loss = -m_shape.recovery;
    std::map<host_index, duration> m_running;  // and since when
    std::set<host_index> m_unused;
};

}  // namespace detail

churn draw_churn(std::uint64_t seed, const churn_shape& shape) {
    if (shape.machines == 0 || shape.processes_per_machine == 0 || shape.max_changes == 0)
        throw error(errc::bad_argument, "draw_churn: machines, processes_per_machine and max_changes must be at least 1");
    return detail::churn_drawer(seed, shape).draw();
}

}  // namespace covey::sim
