#pragma once

#include <covey/storage/store.hpp>
#include <covey/train/detail/rank_metrics.hpp>
#include <covey/train/impl/agreement.hpp>
#include <covey/wire/codec.hpp>

#include <algorithm>

namespace covey::train::detail {

using step_map = std::map<std::string, std::vector<std::int64_t>, std::less<>>;

/// Removes the values whose steps are in `taken`, and adds the steps of the others to it.
template <class Values>
void take_new_steps(Values& values, step_map& taken) {
    for (auto& each : values) {
        std::vector<std::int64_t>& steps = taken[each.first];
        std::erase_if(each.second, [&steps](const auto& point) { return std::ranges::binary_search(steps, point.first); });
        for (const auto& point : each.second) steps.push_back(point.first);
        std::ranges::sort(steps);
    }
}

COVEY_INLINE void rank_metrics::add(std::int64_t step, std::span<const scalar> values) {
    const std::lock_guard lock(m_mutex);
    if (m_count >= max_values) throw error(errc::overloaded, "log: too many values wait for rank 0; call flush() from time to time");
    for (const scalar& each : values) {
        auto found = m_values.find(each.name);
        if (found == m_values.end()) found = m_values.try_emplace(std::string(each.name)).first;
        found->second.emplace_back(step, each.value);
    }
    m_count += values.size();
}

COVEY_INLINE bool rank_metrics::is_due() {
    const std::lock_guard lock(m_mutex);
    return m_count >= due_values;
}

COVEY_INLINE task<void> rank_metrics::exchange(const cpu_group* group, metrics* recorder) {
    if (group->size() == 1) co_return;
    value_map own;
    {
        const std::lock_guard lock(m_mutex);
        own.swap(m_values);
        m_count = 0;
    }
    step_map taken;
    if (group->rank() == 0) take_new_steps(own, taken);
    taken = wire::decode<step_map>(as_bytes_view(co_await broadcast_text(group, encode_text(taken), 0)));
    take_new_steps(own, taken);
    const std::vector<std::string> by_rank = co_await gather_texts(group, encode_text(own));

    std::multimap<std::int64_t, forwarded_value> by_step;
    for (const std::string& encoded : by_rank) {
        auto values = wire::decode<value_map>(as_bytes_view(encoded));
        take_new_steps(values, taken);
        for (const auto& each : values) {
            const std::string_view name = taken.find(each.first)->first;
            for (const auto& point : each.second) by_step.emplace(point.first, forwarded_value{point.first, name, point.second});
        }
    }
    std::vector<forwarded_value> forwarded;
    forwarded.reserve(by_step.size());
    for (const auto& each : by_step) forwarded.push_back(each.second);
    recorder->merge(forwarded);
}

inline task<void> put_probe(storage::store folder, std::string key, bool is_first_rank) {
    if (is_first_rank) co_await folder.put(key, storage::bytes());
}

COVEY_INLINE task<void> require_shared_directory(const cpu_group* group, std::string directory, std::uint64_t token) {
    if (group->size() == 1 || directory.empty()) co_return;
    const storage::store folder = storage::store::open(directory);
    const std::string key = "probe-" + std::to_string(token);
    co_await succeed_together(group, put_probe(folder, key, group->rank() == 0));
    const bool is_shared = co_await folder.exists(key);
    std::string failure = is_shared ? "" : "rank " + std::to_string(group->rank());
    failure = co_await first_text(group, std::move(failure));
    if (group->rank() == 0) co_await folder.remove(key);
    co_await group->barrier();  // so that no rank ends the team before the probe is gone
    if (failure.empty()) co_return;
    throw storage::storage_error(failure + " does not see the same " + directory +
                                 " as rank 0; any rank may come to write the metrics, so `metrics.directory` must be shared");
}

}  // namespace covey::train::detail
