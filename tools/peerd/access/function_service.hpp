// What a daemon does for Python's functions, whose replicas have no login. tools/python/README.md lists the requests.
#pragma once

#include <peerd/access/stored_calls.hpp>
#include <peerd/storage/job_volumes.hpp>

#include <chrono>
#include <deque>
#include <map>
#include <mutex>
#include <string>

namespace peerd {

/// The values and secrets that the script of `app.run()` has for its replicas. They are never written to a disk.
/// Thread-safe. It keeps up to 2 GiB for each owner, and forgets those of a script that has been silent for ten minutes.
class run_values {
public:
    /// Takes a request of the script: `keep` with `key` and `text`, or `retain` with `keys`, which drops all others and returns the missing ones.
    nlohmann::json change(const std::string& run, const function_request& request);
    /// Returns null if there is none.
    nlohmann::json find(const std::string& run, const std::string& key);

private:
    struct kept {
        std::map<std::string, std::string> texts;
        std::size_t bytes = 0;
        std::chrono::steady_clock::time_point used;
    };

    std::mutex m_mutex;
    std::map<std::string, kept> m_runs;
};

/// Thread-safe.
class function_service {
public:
    function_service(job_volumes& volumes, own_storage& storage, record_store& records, std::string addresses_file, covey::scope& tasks)
        : m_volumes(volumes), m_calls(storage, records, std::move(addresses_file), tasks), m_tasks(tasks) {}

    /// A launch step: gives the replica of a function a socket's name, and a secret that is valid while its processes run.
    void add_to_replica(const job_spec& spec, launch_options& launch);
    /// Returns and forgets what replicas here have left for the script. `prefix`: what their apps' names have before the dot.
    nlohmann::json take_notes(const std::string& prefix);
    /// Returns the name of its socket, which no other start of a daemon has.
    std::string identity();
    stored_calls& calls() noexcept { return m_calls; }
    run_values& values() noexcept { return m_values; }

private:
    covey::task<void> serve();
    covey::task<void> answer(descriptor client);
    covey::task<nlohmann::json> read_and_run(int client);
    covey::task<nlohmann::json> order_volumes(std::string replica, volume_action action);
    std::string replica_with(const std::string& secret);
    void add_note(std::string app, nlohmann::json note);

    job_volumes& m_volumes;
    stored_calls m_calls;
    run_values m_values;
    covey::scope& m_tasks;
    std::mutex m_mutex;  // guards the rest
    descriptor m_listener;
    std::string m_socket_name;
    std::map<std::string, std::weak_ptr<const std::string>> m_replicas;  // their ids, by secret
    std::deque<std::pair<std::string, nlohmann::json>> m_notes;          // with their apps, the oldest first
    std::size_t m_clients = 0;
};

/// A remote function that needs the deploy role, or is limited to a user's own apps. The request and the answer are JSON.
covey::task<std::string> ask_about_function(covey::context& ctx, std::string app, std::string request);

}  // namespace peerd
