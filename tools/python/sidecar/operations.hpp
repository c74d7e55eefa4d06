// What Python can ask of its sidecar. Each function returns the fields of the reply.
#pragma once

#include <python/sidecar/link.hpp>

#include <covey/core/environment.hpp>

namespace sidecar {

/// The verbs "workflow.*", "dict.*" and "queue.*". All but "*.open" first name the id of that operation.
covey::task<fields> use_durable(operation asked);
/// The verbs "calls.*". "calls.run" comes first, and lasts until it is cancelled.
covey::task<fields> use_spawned_calls(operation asked, covey::environment* env);

/// What operations have opened. Thread-safe.
template <class T>
class open_objects {
public:
    void add(const std::string& id, T object) {
        const std::lock_guard lock(m_mutex);
        m_all.emplace(id, std::move(object));
    }
    /// Throws errc::bad_argument.
    T find(const std::string& id) {
        const std::lock_guard lock(m_mutex);
        const auto found = m_all.find(id);
        if (found == m_all.end()) throw covey::error(covey::errc::bad_argument, "it is closed");
        return found->second;
    }
    void remove(const std::string& id) {
        const std::lock_guard lock(m_mutex);
        m_all.erase(id);
    }

private:
    std::mutex m_mutex;
    std::map<std::string, T> m_all;
};

}  // namespace sidecar
