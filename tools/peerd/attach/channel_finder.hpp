// Finds the daemon that has a process of a job, or the gateway of an app.
#pragma once

#include <peerd/attach/channel.hpp>
#include <peerd/common/observer.hpp>

#include <mutex>

namespace peerd {

/// Thread-safe.
class channel_finder {
public:
    /// `process`: nothing stands for the main one, or for a worker if that does not run on a daemon.
    channel_finder(observer& looking, std::string job, std::optional<std::uint32_t> process, bool is_app)
        : m_looking(looking), m_job(std::move(job)), m_wanted(process), m_is_app(is_app) {}

    /// Blocks until it is found, which takes a while if a job is starting. Throws std::runtime_error if it does not run, and a
    /// request_error if it never will again.
    void find();
    /// Opens a channel where it was last found. Returns null if it is not there any more.
    covey::task<std::unique_ptr<remote_channel>> open(channel_request request) const;

private:
    bool is_at(const covey::member& daemon, const std::string& job, std::uint32_t process, std::string& excuse);
    bool search(const std::string& job, std::uint32_t process, std::string& excuse);

    observer& m_looking;
    const std::string m_job;
    const std::optional<std::uint32_t> m_wanted;
    const bool m_is_app;
    mutable std::mutex m_mutex;  // guards the rest
    covey::peer_id m_daemon;
    std::string m_found_job = m_job;
    std::uint32_t m_process = 0;
};

}  // namespace peerd
