// A cache of one type of object, kept current by list and watch.
#pragma once

#include <kubernetes/client.hpp>

#include <future>
#include <map>
#include <mutex>
#include <set>
#include <thread>

namespace kubernetes {

class informer {
public:
    /// Both are called on the informer's thread.
    struct handlers {
        std::function<void(const json&)> on_change;  ///< With the old and with the new form of an object, after the cache has changed.
        std::function<void(const std::string&)> on_error;
    };

    /// Starts a thread that retries with pauses of up to 30 s, until destruction.
    informer(connection to, resource type, selection which, handlers handle);
    ~informer();

    /// True once the first list is in the cache.
    bool is_synced() const;
    std::vector<json> controlled_by(const std::string& owner_uid) const;
    std::vector<json> select(const std::function<bool(const json&)>& is_wanted) const;

private:
    void run(const std::future<void>& ending);
    std::string list();
    void watch(std::string& version);
    json store(const std::string& uid, json object);

    client m_api;
    const resource m_type;
    const selection m_which;
    const handlers m_handle;
    std::promise<void> m_end;
    mutable std::mutex m_mutex;             // guards the rest
    std::map<std::string, json> m_objects;  // by uid
    std::map<std::string, std::set<std::string>> m_by_owner;
    bool m_is_synced = false;
    std::thread m_thread;
};

}  // namespace kubernetes
