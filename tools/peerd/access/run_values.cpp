#include <peerd/access/run_values.hpp>

#include <sstream>

namespace peerd {

nlohmann::json run_values::change(const std::string& run, const function_request& request) {
    constexpr std::size_t max_bytes = std::size_t{2} << 30, overhead = 256;
    const auto now = std::chrono::steady_clock::now();
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_runs,
                  [now](const auto& each) { return each.second.texts.empty() || now - each.second.used > std::chrono::minutes(10); });
    kept& own = m_runs[run];
    own.used = now;
    if (request.at("verb") == "keep") {
        const std::string &key = request.at("key"), &text = request.at("text");
        const std::size_t size = key.size() + text.size() + overhead;
        std::size_t all = size;
        for (const auto& [name, each] : m_runs) all += owner_in(name) == owner_in(run) ? each.bytes : 0;
        if (all > max_bytes) return false;
        if (own.texts.emplace(key, text).second) own.bytes += size;
        return true;
    }
    kept retained{{}, 0, now};
    nlohmann::json missing = nlohmann::json::array();
    std::istringstream keys(request.at("keys"));
    for (std::string key; keys >> key;) {
        if (auto found = own.texts.extract(key)) {
            retained.bytes += key.size() + found.mapped().size() + overhead;
            retained.texts.insert(std::move(found));
        } else {
            missing.push_back(key);
        }
    }
    own = std::move(retained);
    return missing;
}

nlohmann::json run_values::find(const std::string& run, const std::string& key) {
    const std::lock_guard lock(m_mutex);
    const auto own = m_runs.find(run);
    if (own == m_runs.end()) return nullptr;
    const auto found = own->second.texts.find(key);
    return found == own->second.texts.end() ? nlohmann::json() : nlohmann::json(found->second);
}

}  // namespace peerd
