#pragma once

#include <covey/tune/detail/space.hpp>

#include <mutex>
#include <unordered_map>

namespace covey::tune {

configuration_list::configuration_list(const std::vector<configuration>& list) {
    struct table {
        std::mutex mutex;
        std::unordered_map<const void*, std::vector<configuration>> lists;  // by their interned description
    };
    static auto* const all = new table;  // never destroyed, because static options refer to it

    std::string description;
    const auto add = [&description](char kind, const std::string& text) { description += kind + std::to_string(text.size()) + ':' + text; };
    for (const configuration& values : list) {
        for (const setting& each : values) {
            const double* const number = std::get_if<double>(&each.value);
            add('p', each.name);
            add(number != nullptr ? 'n' : 't', number != nullptr ? detail::format_number(*number) : std::get<std::string>(each.value));
        }
        description += ';';
    }
    const void* const key = covey::detail::intern(description.data(), description.size());
    const std::lock_guard lock(all->mutex);
    m_list = &all->lists.try_emplace(key, list).first->second;
}

}  // namespace covey::tune
