#pragma once

#include <covey/tune/impl/programs/idle_commands.hpp>

#include <algorithm>

namespace covey::tune::detail {

void idle_commands::add(std::uint64_t gpus, entry idle) {
    const std::lock_guard lock(m_mutex);
    m_by_gpus.emplace(gpus, std::move(idle));
}

std::optional<process> idle_commands::take(std::uint64_t gpus, std::uint64_t run, const command& wanted) {
    const std::lock_guard lock(m_mutex);
    const auto [begin, end] = m_by_gpus.equal_range(gpus);
    const auto fits = [&](const auto& each) { return each.second.run == run && each.second.variables == wanted.spec().variables; };
    if (const auto found = std::find_if(begin, end, fits); found != end) return std::move(m_by_gpus.extract(found).mapped().running);
    if (begin != end) m_by_gpus.erase(begin);
    return std::nullopt;
}

std::string idle_commands::request_for(const command& wanted) {
    std::string words;
    for (const std::string& each : wanted.spec().arguments) words.append(each).push_back('\0');
    words += wanted.spec().directory;
    return std::to_string(words.size()).append("\n").append(words);
}

}  // namespace covey::tune::detail
