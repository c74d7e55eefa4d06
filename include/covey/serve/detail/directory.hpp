// A per-peer service through which incoming calls find instances and controllers.
#pragma once

#include <map>
#include <memory>
#include <mutex>

namespace covey::serve::detail {

/// Owns nothing. Thread-safe.
template <class Key, class Value>
class directory {
public:
    void add(const Key& key, const std::shared_ptr<Value>& value) {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_entries, [](const auto& each) { return each.second.expired(); });
        m_entries[key] = value;
    }
    std::shared_ptr<Value> find(const Key& key) const {
        const std::lock_guard lock(m_mutex);
        const auto at = m_entries.find(key);
        return at != m_entries.end() ? at->second.lock() : nullptr;
    }

private:
    mutable std::mutex m_mutex;
    std::map<Key, std::weak_ptr<Value>> m_entries;
};

}  // namespace covey::serve::detail
