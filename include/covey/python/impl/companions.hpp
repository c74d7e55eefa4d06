// The processes that a peer starts to run the other language.
#pragma once

#include <covey/call/service.hpp>
#include <covey/process/process.hpp>
#include <covey/python/impl/exchange.hpp>

#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <thread>

namespace covey::python::detail {

/// A serving peer on this host, which is killed with this object.
struct companion {
    process child;
    peer_id id;
    std::string name;

    /// Runs a request there. If the process ends, the reply is `process_lost`.
    task<reply> call(request what) const;
};
using companion_ptr = std::shared_ptr<const companion>;

/// This host cannot start the program.
struct unavailable : std::runtime_error {
    using runtime_error::runtime_error;
};

/// A peer service. Thread-safe.
class companions {
public:
    explicit companions(service_host& host) : m_host(&host) {}
    void on_close();

    /// Starts a process, which sees the GPUs that the awaiting call holds, and waits until it has joined. Throws `unavailable`.
    /// That of an actor sees no other GPUs, and has thread pools of the size of its cores, unless those are 0.
    task<companion_ptr> start(program which, std::optional<double> actor_cores = std::nullopt);

    /// Lends out a process that runs no call. `gpus` are those of the calls that it serves. Returns null if there is none.
    companion_ptr take_idle(const program& which, std::uint64_t gpus);
    void put_idle(const program& which, std::uint64_t gpus, companion_ptr idle);

    /// The Python process of this thread's local objects; null if it has none. @{
    companion_ptr of_this_thread();
    void set_of_this_thread(companion_ptr process);
    /// @}

    /// Runs a task as control work, unless the peer has closed.
    void spawn(task<void> work);
    /// Blocks until the task has run as control work, which needs no worker. Throws errc::shut_down if the peer has closed.
    void run(task<void> work);

private:
    struct failure {
        time_point at;
        std::string why;
    };

    task<companion_ptr> launch(program which, std::optional<double> actor_cores);

    std::mutex m_mutex;
    service_host* m_host;
    std::uint64_t m_started = 0;
    std::multimap<std::pair<program, std::uint64_t>, companion_ptr> m_idle;
    std::map<std::thread::id, companion_ptr> m_of_threads;
    std::map<program, failure> m_failures;
};

}  // namespace covey::python::detail
