#pragma once

#include <covey/train/detail/agreement.hpp>
#include <covey/train/detail/logged_steps.hpp>
#include <covey/util/text.hpp>
#include <covey/wire/codec.hpp>

#include <algorithm>
#include <cstdio>

namespace covey::train::detail {

template <class T>
std::string encode_text(const T& value) {
    byte_buffer encoded;
    wire::encode(encoded, value);
    return std::string(as_text(encoded.view()));
}

COVEY_INLINE void logged_steps::add(std::int64_t step, std::span<const scalar> values) {
    const std::lock_guard lock(m_mutex);
    for (const scalar& each : values) {
        auto found = m_steps.find(each.name);
        if (found == m_steps.end() && m_steps.size() < max_names) found = m_steps.try_emplace(std::string(each.name)).first;
        if (found != m_steps.end() && found->second.size() < max_steps) found->second.insert(step);
    }
}

COVEY_INLINE std::vector<std::string> logged_steps::missing_names(const step_map& own, const step_map& recorded) {
    std::vector<std::string> names;
    for (const auto& each : own) {
        const auto found = recorded.find(each.first);
        const auto is_recorded = [&found](std::int64_t step) {
            return found->second.contains(step) || (found->second.size() == max_steps && step > *found->second.rbegin());
        };
        if (found == recorded.end() || !std::all_of(each.second.begin(), each.second.end(), is_recorded)) names.push_back(each.first);
    }
    return names;
}

COVEY_INLINE task<void> logged_steps::compare(const cpu_group* group) {
    step_map own;
    {
        const std::lock_guard lock(m_mutex);
        own.swap(m_steps);
    }
    if (group->size() == 1) co_return;
    std::string text = group->rank() == 0 ? encode_text(own) : std::string();
    text = co_await broadcast_text(group, std::move(text), 0);
    text = encode_text(missing_names(own, wire::decode<step_map>(as_bytes_view(text))));
    const std::vector<std::string> by_rank = co_await gather_texts(group, std::move(text));
    for (std::size_t rank = 1; rank < by_rank.size(); ++rank) {
        for (const std::string& name : wire::decode<std::vector<std::string>>(as_bytes_view(by_rank[rank]))) {
            if (m_warned.size() == max_names || !m_warned.insert(name).second) continue;
            static_cast<void>(std::fprintf(stderr,
                                           "covey: warning: rank %zu has logged \"%s\" at a step at which rank 0 has not, and only rank "
                                           "0's values are recorded; combine them with total(), and log the result on rank 0\n",
                                           rank, util::printable(name, 200).c_str()));
        }
    }
}

}  // namespace covey::train::detail
