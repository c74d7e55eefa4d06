// The actor class of Python peers.
#pragma once

#include <python/native/serving.hpp>

namespace pycovey {

/// The origin and id of a call.
using call_key = std::pair<covey::peer_id, std::uint64_t>;

class local_ranks;
class residents;

/// A Python object in an interpreter. It restarts that interpreter itself; the runtime restarts it after the loss of the host.
/// Thread-safe, but exclusive jobs come one at a time.
class resident : public std::enable_shared_from_this<resident> {
public:
    resident(order create, actor_plan plan);
    resident(const resident&) = delete;
    resident& operator=(const resident&) = delete;
    ~resident();

    const actor_plan& plan() const noexcept { return m_plan; }
    /// Returns false for one whose first construction is not over, or has failed.
    bool is_constructed() const noexcept { return m_has_started; }
    covey::task<void> start(covey::peer_id self, std::uint64_t gpus);
    covey::task<void> stop();

    /// See instance. @{
    covey::task<outcome> call_method(order what, std::vector<covey::byte_object> needed);
    covey::task<outcome> begin(order what, std::vector<covey::byte_object> needed);
    covey::task<outcome> collect(call_key key);
    covey::stream<outcome> items_of(order what, std::vector<covey::byte_object> needed, bool is_exclusive);
    /// @}

    /// Stops a call. Returns false if it has no such call.
    bool interrupt(const call_key& key);
    /// Fails all calls from now on, and kills the interpreter unless other actors live in it.
    void kill();
    /// After `kill`, warns the script if a shared interpreter has survived.
    covey::task<void> report_kill();
    /// At the end of the job: stops its calls, and fails all further ones.
    void retire();

private:
    struct running {
        interpreter_ptr process;  ///< null: the job has its outcome without having been sent
        job_ptr work;
        covey::time_point asked_at{};  ///< when its caller has last asked for it
    };

    covey::task<outcome> construct();
    /// Returns false if the interpreter is shared, and this has not killed it.
    bool kill_process(interpreter& process, std::string why);
    /// Tells the other ranks, if the job is a part of a call on all of them.
    void leave_gang_call(job& work, status how);
    /// Constructs the object again if its process has ended, or else makes the actor lost.
    covey::task<void> restart();
    /// `is_exclusive`: it first waits for an earlier job whose caller has given up.
    covey::task<running> send(order what, std::uint64_t target, fetched_objects fetched, bool is_exclusive);
    /// Waits for the outcome, and repeats the job if a restart has interrupted it.
    covey::task<outcome> finish(running sent, bool is_exclusive);

    order m_create;
    const actor_plan m_plan;
    const std::string m_title = m_create.how.title;  // these two: for other threads
    const covey::peer_id m_printer = m_create.printer;
    const std::uint64_t m_number = new_target();
    std::uint64_t m_gpus = 0;
    std::shared_ptr<interpreter_pool> m_pool;
    std::shared_ptr<residents> m_all;
    std::shared_ptr<local_ranks> m_ranks;  // of its gang, if it has one
    std::atomic<bool> m_is_shared{false};
    std::atomic<bool> m_has_killed_shared{false};
    std::atomic<interpreter_pool::eviction> m_unreported{interpreter_pool::eviction::none};
    std::optional<std::int64_t> m_counted_kib;  // see interpreter_pool::count_actor
    std::atomic<bool> m_has_started{false};
    job_ptr m_last;  // of the exclusive jobs

    covey::async_mutex m_restarting;  // guards the next two
    std::uint32_t m_restarts = 0;
    covey::time_point m_constructed_at{};

    std::mutex m_mutex;  // guards the rest
    interpreter_ptr m_process;
    bool m_is_constructed = false;
    std::weak_ptr<job> m_blocking;  // the same as m_last, for other threads
    std::string m_loss;             // why it has ended for good
    std::atomic<covey::errc> m_loss_code{covey::errc::actor_lost};
    std::map<call_key, running> m_calls;
    std::size_t m_sweep_at = 64;
};

/// The actor as the runtime knows it.
class instance {
public:
    instance(order create, actor_plan plan) : m_self(std::make_shared<resident>(std::move(create), std::move(plan))) {}

    covey::task<void> on_start(covey::context& about) { return m_self->start(about.self(), about.gpus()); }
    covey::task<void> on_stop() { return m_self->stop(); }
    static constexpr bool flushes_on_stop = false;  // it releases the interpreter, also after a restart elsewhere

    /// For an actor that runs one method at a time. @{
    covey::task<outcome> call_method(order what, std::vector<covey::byte_object> needed) {
        return m_self->call_method(std::move(what), std::move(needed));
    }
    covey::stream<outcome> generate(order what, std::vector<covey::byte_object> needed) {
        return m_self->items_of(std::move(what), std::move(needed), true);
    }
    /// @}

    /// For the others. `begin` keeps the order of the calls, and `collect` waits for one. It gives `crashed` for a call that an earlier
    /// instance has begun, and `pending` after a second, because calls in flight are limited and must not keep out the one that they
    /// wait for. Of an actor with a name, only const methods can run beside others. @{
    covey::task<outcome> begin(order what, std::vector<covey::byte_object> needed) {
        return m_self->begin(std::move(what), std::move(needed));
    }
    covey::task<outcome> collect(covey::peer_id origin, std::uint64_t id) const { return m_self->collect({origin, id}); }
    covey::stream<outcome> generate_concurrently(order what, std::vector<covey::byte_object> needed) const {
        return m_self->items_of(std::move(what), std::move(needed), false);
    }
    using runs_beside = covey::methods<&instance::collect, &instance::generate_concurrently>;
    /// @}

private:
    std::shared_ptr<resident> m_self;
};

/// Retires all actors of this peer.
void retire_residents(covey::service_host& host);

/// Remote functions for the peer of an actor, because any method would wait for the one that is running. @{
/// Stops a call, also one that has not arrived yet.
covey::task<void> interrupt_method(covey::peer_id origin, std::uint64_t id);
/// Kills an actor, or the instances of a pool. Returns false if none is here.
covey::task<bool> kill_resident(std::string identity);
/// Returns the description of the actor with this name, or nothing if it is not here.
covey::task<std::string> describe_resident(std::string name);
/// @}

}  // namespace pycovey
