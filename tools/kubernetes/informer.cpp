#include <kubernetes/informer.hpp>

#include <kubernetes/objects.hpp>

#include <covey/util/backoff.hpp>

#include <random>
#include <utility>

namespace kubernetes {

using namespace std::chrono_literals;

informer::informer(connection to, resource type, selection which, handlers handle)
    : m_api(std::move(to)),
      m_type(type),
      m_which(std::move(which)),
      m_handle(std::move(handle)),
      m_thread(&informer::run, this, m_end.get_future()) {}

informer::~informer() {
    m_end.set_value();
    m_api.close();
    m_thread.join();
}

bool informer::is_synced() const {
    const std::lock_guard lock(m_mutex);
    return m_is_synced;
}

std::vector<json> informer::controlled_by(const std::string& owner_uid) const {
    const std::lock_guard lock(m_mutex);
    std::vector<json> found;
    const auto uids = m_by_owner.find(owner_uid);
    if (uids == m_by_owner.end()) return found;
    found.reserve(uids->second.size());
    for (const std::string& uid : uids->second) found.push_back(m_objects.at(uid));
    return found;
}

std::vector<json> informer::select(const std::function<bool(const json&)>& is_wanted) const {
    const std::lock_guard lock(m_mutex);
    std::vector<json> found;
    for (const auto& [uid, object] : m_objects) {
        if (is_wanted(object)) found.push_back(object);
    }
    return found;
}

/// Replaces an object, or removes it if `object` is null. Returns the old one. The caller holds the mutex.
json informer::store(const std::string& uid, json object) {
    json old;
    if (auto node = m_objects.extract(uid)) {
        old = std::move(node.mapped());
        const auto siblings = m_by_owner.find(text(field(controller_of(old), "uid")));
        siblings->second.erase(uid);
        if (siblings->second.empty()) m_by_owner.erase(siblings);
    }
    if (!object.is_null()) {
        if (field(object, "metadata").is_object()) object["metadata"].erase("managedFields");
        m_by_owner[text(field(controller_of(object), "uid"))].insert(uid);
        m_objects.emplace(uid, std::move(object));
    }
    return old;
}

std::string informer::list() {
    listing all = m_api.list(m_type, m_which);
    std::map<std::string, json> before;
    {
        const std::lock_guard lock(m_mutex);
        before.swap(m_objects);
        m_by_owner.clear();
        for (const json& object : all.items) store(uid_of(object), object);
        m_is_synced = true;
    }
    for (const json& object : all.items) {
        const auto old = before.find(uid_of(object));
        if (old != before.end() && version_of(old->second) == version_of(object)) {
            before.erase(old);
        } else {
            m_handle.on_change(object);
        }
    }
    for (const auto& [uid, old] : before) m_handle.on_change(old);
    return std::move(all.version);
}

void informer::watch(std::string& version) {
    const std::chrono::seconds duration(120 + std::random_device()() % 120);  // so that the watches do not all end together
    m_api.watch(m_type, m_which, version, duration, [&](const std::string& what, const json& object) {
        version = version_of(object);
        if (what == "BOOKMARK") return;
        json old;
        {
            const std::lock_guard lock(m_mutex);
            old = store(uid_of(object), what == "DELETED" ? json() : object);
        }
        if (!old.is_null()) m_handle.on_change(old);
        m_handle.on_change(object);
    });
}

void informer::run(const std::future<void>& ending) {
    constexpr covey::util::backoff pauses{100ms, 30s};
    std::string version;
    for (covey::duration pause = pauses.min;; pause = pauses.after(pause)) {
        const auto began = std::chrono::steady_clock::now();
        std::string failure;
        try {
            if (version.empty()) version = list();
            watch(version);
        } catch (const api_error& e) {
            // After a broken connection the watch resumes. Any refusal may mean that the server no longer has the version.
            if (e.status() != 0 && e.status() != 429) version.clear();
            if (e.status() != 410) failure = e.what();
        } catch (const std::exception& e) {
            version.clear();
            failure = e.what();
        }
        if (std::chrono::steady_clock::now() - began > pauses.max) pause = pauses.min;
        if (ending.wait_for(pause) == std::future_status::ready) return;
        if (!failure.empty()) m_handle.on_error(failure);
    }
}

}  // namespace kubernetes
