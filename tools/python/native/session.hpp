// Starts Python's operations on a peer.
#pragma once

#include <python/native/call.hpp>
#include <python/native/mailbox.hpp>

#include <covey/actor/actor_options.hpp>
#include <covey/call/service_host.hpp>
#include <covey/task/channel.hpp>

#include <unordered_map>

namespace pycovey {

/// A call before it is sent.
struct submission {
    covey::call_options options{};
    order what{};
    std::vector<covey::byte_object> needed{};
    std::vector<call_ptr> inputs{};   ///< each is reserved
    std::vector<payload_ptr> code{};  ///< stays available to the worker
    std::shared_ptr<group> owner{};
    std::string needs{};  ///< says who needs which resources, if any
};

/// An actor as one handle in Python knows it. Only threads that hold the GIL use it.
struct actor_link {
    call_ptr creation;                              ///< its result has the handle
    call_ptr last{};                                ///< the latest call through this link; may be null
    std::vector<std::weak_ptr<call>> concurrent{};  ///< its calls that may be unfinished, if they run concurrently
};

/// The requests for the items of a generator. Closing the channel ends the generator.
struct item_requests {
    covey::channel<call_ptr> pending{1};
    call_ptr opening;
};

/// A peer service. Its operations start at once as control work, and throw errc::shut_down after the peer has closed. Thread-safe.
class session : public std::enable_shared_from_this<session> {
public:
    explicit session(covey::service_host& host);
    void on_close();

    const std::shared_ptr<mailbox>& news() const noexcept { return m_news; }
    /// Makes calls go straight to the latest worker while no other call is in flight. For a main peer that runs no calls itself.
    void use_idle_workers() noexcept { m_uses_idle_workers = true; }
    /// Returns each live member's name, version of Python, and the label of its workers, which is empty unless it runs this build.
    std::vector<std::tuple<std::string, std::string, std::string>> members();

    call_ptr call_function(submission what);
    /// `link` is null for a function.
    std::shared_ptr<item_requests> open_generator(submission what, actor_link* link, bool is_concurrent);
    static call_ptr next_item(item_requests& from);

    call_ptr spawn_actor(submission what, const covey::actor_options& options, actor_plan plan);
    call_ptr find_actor(std::string name);
    call_ptr call_method(submission what, actor_link& link, bool is_concurrent);
    call_ptr stop_actor(actor_link& link);
    call_ptr kill_actor(const actor_link& link, std::string identity);
    /// Cancels a call, and stops it if it runs. Returns false if it has finished in another way.
    bool interrupt(const call_ptr& what);

    call_ptr put(covey::buffer<std::uint8_t> bytes, unsigned replicas);
    call_ptr get(covey::byte_object data);
    /// Without a program, it calls a C++ member of the mesh.
    call_ptr call_cpp(submission what, foreign::program which);

    /// Keeps code available under its key as long as the result lives. Returns the earlier code of that key, if that still lives.
    payload_ptr publish(std::uint64_t key, payload code);
    payload_ptr published(std::uint64_t key);
    call_ptr fetch_code(covey::peer_id from, std::uint64_t key);

private:
    class in_flight;

    /// Runs `body`, which finishes the call.
    call_ptr start(call_ptr made, covey::task<result> body);
    void sign(order& what, call& made);
    covey::task<result> send_function(call* self, submission what);
    covey::task<std::optional<outcome>> try_idle_worker(submission* what);

    const covey::peer_id m_self;
    const std::shared_ptr<mailbox> m_news = std::make_shared<mailbox>();
    const std::shared_ptr<std::atomic<std::size_t>> m_in_flight = std::make_shared<std::atomic<std::size_t>>(0);
    std::atomic<std::uint64_t> m_latest_worker{0};
    std::atomic<std::uint64_t> m_signed{0};
    bool m_uses_idle_workers = false;

    std::mutex m_mutex;  // guards the rest
    covey::service_host* m_host;
    std::unordered_map<std::uint64_t, std::weak_ptr<const payload>> m_code;
    std::size_t m_code_sweep_at = 64;
};

/// These tell a caller about its work, and ignore its loss. Without a peer, text goes to this process's standard error. @{
covey::task<void> send_output(covey::peer_id to, int file, std::string text);
covey::task<void> send_warning(covey::peer_id to, std::string text);
covey::task<void> send_start_notice(covey::peer_id to, std::uint64_t id);
/// @}

}  // namespace pycovey
