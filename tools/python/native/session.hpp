// Starts Python's operations on a peer.
#pragma once

#include <python/native/actor_calls.hpp>
#include <python/native/functions.hpp>

#include <covey/call/service_host.hpp>

#include <unordered_map>

namespace pycovey {

/// A peer service. Its operations start at once as control work, and throw errc::shut_down after the peer has closed. Thread-safe.
class session : public std::enable_shared_from_this<session> {
public:
    explicit session(covey::service_host& host);
    void on_close();

    const std::shared_ptr<mailbox>& news() const noexcept { return m_news; }
    /// For a main peer that runs no calls itself; see idle_workers.
    void use_idle_workers() noexcept { m_idle->are_used = true; }
    /// Returns each live member's name, version of Python, and the label of its workers, which is empty unless it runs this build.
    std::vector<std::tuple<std::string, std::string, std::string>> members();
    /// Returns what each worker offers, as names and amounts.
    std::vector<std::pair<std::string, std::uint32_t>> resources();
    /// Returns this peer's name.
    std::string name();

    /// Returns the calls of functions and methods that the script has made, or on a worker its tasks and actors.
    weak_calls made_calls();

    call_ptr call_function(submission what);
    call_ptr kill_actor(const actor_link& link, std::string identity);
    /// Cancels a call, and stops it if it runs. Returns false if it has finished in another way.
    bool interrupt(const call_ptr& what);

    call_ptr put(covey::buffer<std::uint8_t> bytes, unsigned replicas);
    /// The result has the fetched object. With `may_copy`, it has its bytes instead if there is no room for it.
    call_ptr get(covey::byte_object data, bool may_copy);
    /// Copies the large results that Python has not read into their calls, so that they outlive the workers.
    call_ptr rescue_results();
    /// Takes the handle that share_future has made, on any peer.
    call_ptr follow(covey::actor<shared_future> origin);

    /// Keeps code available under its key as long as the result lives. Returns the earlier code of that key, if that still lives.
    payload_ptr publish(std::uint64_t key, payload code);
    payload_ptr published(std::uint64_t key);
    call_ptr fetch_code(covey::peer_id from, std::uint64_t key);

    /// Returns a new call for the submission, which must then be started.
    call_ptr sign(submission& what);
    /// Runs the body, which finishes the call.
    call_ptr start(call_ptr made, covey::task<result> body);
    /// The same for an operation without a submission.
    call_ptr run(covey::task<result> body) { return start(std::make_shared<call>(), std::move(body)); }

private:
    class in_flight;

    /// As `start`, but makes the body from the caller's context.
    call_ptr start_with(call_ptr made, covey::function_ref<covey::task<result>(const covey::task_context&)> make_body);

    const covey::peer_id m_self;
    const std::shared_ptr<mailbox> m_news = std::make_shared<mailbox>();
    const std::shared_ptr<idle_workers> m_idle = std::make_shared<idle_workers>();
    std::atomic<std::uint64_t> m_signed{0};

    std::mutex m_mutex;  // guards the rest
    covey::service_host* m_host;
    std::unordered_map<std::uint64_t, std::weak_ptr<const payload>> m_code;
    std::size_t m_code_sweep_at = 64;
    weak_calls m_made;
};

}  // namespace pycovey
