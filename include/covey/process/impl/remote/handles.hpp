// The actors behind the handles of commands and sandboxes on other peers. An actor ends with its last handle, and ends what it holds.
#pragma once

#include <covey/actor/actor.hpp>
#include <covey/process/impl/link.hpp>
#include <covey/process/impl/sandboxes/box.hpp>
#include <covey/process/sandbox.hpp>

#include <mutex>

namespace covey::detail::processes {

/// Throws errc::auth_failed for a client, whose certificate allows calls but not running programs. Every remote function here checks it.
void require_member(const context& call);

/// Passes an object to the constructor of an actor on this peer, whose arguments must be serializable. Thread-safe.
template <class T>
class handover {
public:
    explicit handover(std::shared_ptr<T> object) {
        const std::lock_guard lock(shared.mutex);
        shared.offered[m_ticket = ++shared.tickets] = std::move(object);
    }
    handover(const handover&) = delete;
    handover& operator=(const handover&) = delete;
    ~handover() {
        const std::lock_guard lock(shared.mutex);
        shared.offered.erase(m_ticket);
    }

    std::uint64_t ticket() const noexcept { return m_ticket; }
    /// Throws std::out_of_range for an unknown ticket.
    static std::shared_ptr<T> get(std::uint64_t ticket) {
        const std::lock_guard lock(shared.mutex);
        return shared.offered.at(ticket);
    }

private:
    struct table {
        std::mutex mutex;
        std::map<std::uint64_t, std::shared_ptr<T>> offered;
        std::uint64_t tickets = 0;
    };
    static inline table shared;
    std::uint64_t m_ticket = 0;
};

class process_actor {
public:
    explicit process_actor(std::uint64_t ticket) : m_link(handover<link>::get(ticket)) {}

    task<bool> write(context& call, std::string bytes, bool is_last) { return link_for(call).write(std::move(bytes), is_last); }
    task<std::string> read(context& call, bool from_errors) { return link_for(call).read(from_errors); }
    task<void> require_complete(context& call) { return link_for(call).require_complete(false); }
    task<command_result> end(context& call, ending how) { return link_for(call).end(how); }
    task<void> signal(context& call, int number) { return link_for(call).signal(number); }

    using runs_beside =
        methods<&process_actor::write, &process_actor::read, &process_actor::require_complete, &process_actor::end, &process_actor::signal>;

private:
    link& link_for(const context& call) const {
        require_member(call);
        return *m_link;
    }

    std::shared_ptr<link> m_link;
};

/// Makes a command copy a file in place of running a program.
struct file_transfer {
    action what = action::execute;
    std::uint32_t mode = 0;
    std::uint64_t bytes = 0;
};

class sandbox_actor {
public:
    sandbox_actor(std::uint64_t ticket, endpoint address) : m_box(handover<box>::get(ticket)), m_address(address) {}

    task<actor<process_actor>> start(context& call, command what, bool is_streamed, file_transfer transfer);
    task<endpoint> publish(context& call, std::uint16_t port, endpoint address);
    task<end_reason> end(context& call, ending how);

    using runs_beside = methods<&sandbox_actor::start, &sandbox_actor::publish, &sandbox_actor::end>;

private:
    std::shared_ptr<box> m_box;  // the last copy of this pointer stops it
    endpoint m_address;
};

// The remote functions.
task<command_result> run_for_caller(context& call, command what);
task<actor<process_actor>> start_for_caller(context& call, command what);
task<sandbox> create_for_caller(context& call, image environment, box_settings settings);

task<actor<process_actor>> share_link(peer_id self, std::shared_ptr<link> running);
std::shared_ptr<link> link_to(actor<process_actor> there, const command_spec& spec);
/// Keeps a call's resources until a command or a sandbox's runtime ends, or the peer closes.
void hold_until_end(const task_context& here, std::shared_ptr<const void> resources, std::shared_ptr<child> running);
task<std::shared_ptr<link>> start_inside(actor<sandbox_actor> there, command what, bool is_streamed, file_transfer transfer);

}  // namespace covey::detail::processes
