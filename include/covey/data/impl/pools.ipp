#pragma once

#include <covey/data/detail/execution.hpp>
#include <covey/data/detail/folds.hpp>

#include <algorithm>
#include <cmath>
#include <sstream>

namespace covey::data::detail {

using amounts = std::map<std::string, double>;

/// Calls `visit(name, value)` for each `name=value` in a list. The scheduler reports invalid ones.
template <class Visit>
void for_each_pair(const std::string& list, Visit visit) {
    const auto trimmed = [](std::string text) { return text.erase(text.find_last_not_of(' ') + 1).erase(0, text.find_first_not_of(' ')); };
    std::istringstream items(list);
    for (std::string item; std::getline(items, item, ',');) {
        const std::size_t equals = item.find('=');
        if (equals != std::string::npos) visit(trimmed(item.substr(0, equals)), trimmed(item.substr(equals + 1)));
    }
}

inline amounts needs_of(const pool_node& pool) {
    amounts needs{{"gpus", pool.options.gpus}, {"cores", pool.options.cores}, {"memory_mib", pool.options.memory_mib}};
    for_each_pair(pool.resources,
                  [&needs](const std::string& name, const std::string& value) { needs[name] += std::strtod(value.c_str(), nullptr); });
    std::erase_if(needs, [](const auto& each) { return each.second <= 0; });
    return needs;
}

inline bool has_labels(const member& candidate, const std::string& where) {
    bool has_all = true;
    for_each_pair(where, [&](std::string name, const std::string& value) {
        const bool excludes = name.ends_with('!');
        if (excludes) name.erase(name.find_last_not_of("! ") + 1);
        has_all = has_all && (candidate.label(name) == std::string_view(value)) != excludes;
    });
    return has_all;
}

/// Places instances on paper, to learn how many fit.
class capacity {
public:
    explicit capacity(const std::vector<member>& members) : m_members(members) {
        for (const member& each : members) {
            amounts& free = m_free.emplace_back(each.resources().begin(), each.resources().end());
            free.insert({{"gpus", each.gpus()}, {"cores", each.threads()}, {"memory_mib", each.memory_mib()}});
        }
    }

    bool place(const pool_node& pool) {
        constexpr double rounding = 1e-6;
        const amounts needs = needs_of(pool);
        for (std::size_t i = 0; i < m_members.size(); ++i) {
            const auto fits = [&](const auto& need) { return m_free[i][need.first] + rounding >= need.second; };
            if (!has_labels(m_members[i], pool.where) || !std::all_of(needs.begin(), needs.end(), fits)) continue;
            for (const auto& [name, amount] : needs) m_free[i][name] -= amount;
            return true;
        }
        return false;
    }

    std::string describe_shortage(const pool_node& pool) {
        std::ostringstream text;
        for (const auto& [name, amount] : needs_of(pool)) {
            double left = 0;
            for (std::size_t i = 0; i < m_members.size(); ++i)
                left = has_labels(m_members[i], pool.where) ? std::max(left, m_free[i][name]) : left;
            text << " " << name << "=" << amount << " (at most " << left << " left on a peer)";
        }
        if (!pool.where.empty()) text << " on a peer with " << pool.where;
        return text.str();
    }

private:
    const std::vector<member>& m_members;
    std::vector<amounts> m_free;
};

COVEY_INLINE pool_set::pool_set(const physical_plan& what, const std::vector<member>& members) {
    for (const branch* const each : branches_of(what)) {
        for (const segment& part : each->segments) {
            if (part.pool) m_pools.try_emplace(part.pool_id, entry{&*part.pool, part.pool->options.min_instances});
        }
    }
    // The pools with the most specific needs are placed first.
    auto order = vector_of(m_pools, [](const auto& each) { return std::pair(each.first, &each.second); });
    const auto size_of = [](const pool_node& pool) {
        return std::tuple(!pool.where.empty(), !pool.resources.empty(), pool.options.gpus, pool.options.cores, pool.options.memory_mib);
    };
    std::sort(order.begin(), order.end(),
              [&](const auto& a, const auto& b) { return size_of(*a.second->what) > size_of(*b.second->what); });

    capacity free(members);
    for (const auto& [id, pool] : order) {
        for (std::uint32_t i = 0; i < pool->max_instances; ++i) {
            if (free.place(*pool->what)) continue;
            throw data_error("the peers cannot hold the min_instances of all " + std::to_string(m_pools.size()) +
                             " stateful stages at once: " + what.operators[id].name + " needs" + free.describe_shortage(*pool->what) +
                             "; add peers, request less, or materialize between the stages");
        }
    }
    constexpr std::uint32_t instances_max = 4096;
    const std::uint32_t workers = sum_of(members, [](const member& each) -> std::uint32_t { return each.threads(); });
    for (bool has_grown = true; std::exchange(has_grown, false);) {
        for (auto& [id, pool] : m_pools) {
            const bool is_limited_by_gpus = pool.what->options.gpus > 0;
            const std::uint32_t limit = is_limited_by_gpus ? instances_max : std::min(workers, instances_max);
            if (pool.what->options.max_instances != 0 || pool.max_instances >= limit || !free.place(*pool.what)) continue;
            ++pool.max_instances;
            has_grown = true;
        }
    }
    for (auto& [id, pool] : m_pools) pool.max_instances = std::max(pool.max_instances, pool.what->options.max_instances);
}

COVEY_INLINE task<void> pool_set::start() {
    for (const auto& each : m_pools) m_kept.push_back(co_await get(each.first));
}

COVEY_INLINE task<void> pool_set::stop() {
    for (const std::shared_ptr<running_pool>& pool : std::exchange(m_kept, {})) co_await pool->stop();
}

COVEY_INLINE task<std::shared_ptr<running_pool>> pool_set::get(std::uint32_t id) {
    const async_mutex::guard lock = co_await m_mutex.lock();
    entry& pool = m_pools.at(id);
    if (std::shared_ptr<running_pool> running = pool.running.lock()) co_return running;
    const pool_node& what = *pool.what;
    const actor_pool_options options{.min_instances = what.options.min_instances,
                                     .max_instances = pool.max_instances,
                                     .max_queued = 1'000'000,
                                     .gpus = what.options.gpus,
                                     .cores = what.options.cores,
                                     .memory_mib = what.options.memory_mib,
                                     .resources = what.resources,
                                     .where = what.where};
    auto running = std::make_shared<running_pool>(
        co_await spawn_pool<model_instance>(options, what.make, what.arguments, what.options.batch_size, what.options.cores));
    pool.running = running;
    co_return running;
}

}  // namespace covey::data::detail
