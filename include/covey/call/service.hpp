// The calls of one peer: a channel for each link, and the choice of where a call runs.
#pragma once

#include <covey/call/detail/locality.hpp>
#include <covey/call/options.hpp>
#include <covey/call/service_host.hpp>
#include <covey/call/waiting.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/core/environment.hpp>
#include <covey/core/function.hpp>
#include <covey/task/context.hpp>
#include <covey/task/task.hpp>

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

namespace covey {

class call_channel;
class semaphore;
struct function_entry;
struct span_list;
namespace detail {
struct call_records;
struct crash_report;
struct resource_request;
struct shutdown_report;
class call_scheduler;
class once_numbers;
}  // namespace detail
namespace mesh {
class member;
struct view;
}  // namespace mesh
namespace detail {
/// Returns the address of the host whose members store most of these bytes; null if none of them is a member.
const endpoint* most_of(const locality& near, const mesh::view& members);
}  // namespace detail
namespace net {
class link;
class link_table;
enum class link_role : std::uint8_t;
struct part_room;
}  // namespace net
namespace wire {
struct frame_header;
}

/// A service of a peer that `task_context::peer` names. Specialised where the peer is defined (peer.hpp), for the rooms do
/// not know that class.
template <class Service>
Service& service_of(peer& self) noexcept;
class call_service;
/// That which makes and serves the calls of a peer.
template <>
call_service& service_of<call_service>(peer& self) noexcept;

/// Thread-safe. Owned by the peer; outlives its links.
class call_service {
public:
    /// Gives the members at the moment.
    using view_source = unique_function<std::shared_ptr<const mesh::view>()>;

    /// `context`: what served functions run under (scheduler, peer). `view`: the members at the moment.
    call_service(environment& env, net::link_table& links, task_context context, peer_id self, std::uint32_t credit_given,
                 view_source view);
    call_service(const call_service&) = delete;
    call_service& operator=(const call_service&) = delete;
    ~call_service();

    /// The peer that it belongs to.
    peer_id self() const noexcept { return m_self; }
    /// What coroutines of this peer run under.
    const task_context& root_context() const noexcept { return m_context; }
    /// The live members of the mesh.
    std::shared_ptr<const mesh::view> members() const;
    /// The service of the peer for which this thread reads a message or runs a coroutine, for values that belong to a peer. Null: there is none.
    static call_service* receiving() noexcept;
    /// Who has sent the message that this thread reads; none: it reads none.
    static peer_id sender() noexcept;
    /// How many more calls the link to a peer takes at once; 0 also when it is congested; 1 when there is none yet.
    std::size_t slots_to(peer_id peer) const;
    /// Returns net::link::round_trip of the link to a peer; zero if there is none.
    duration round_trip_to(peer_id peer) const;
    /// Returns the longest round trip of the links to other members.
    duration max_round_trip() const noexcept;
    /// How many links this peer has lost, to anybody. What it sends after that may overtake what such a link still delivers.
    std::uint32_t links_lost() const noexcept;
    /// The process of a peer to which there is a link that stays on this machine: one of the same user. 0: there is none.
    std::int32_t process_of(peer_id peer) const;
    /// What a peer to which there is a link may do. An id belongs to one certified name, and so to one role.
    net::link_role role_of(peer_id peer) const;
    /// Applies net::link::expect_silence to the current links to that peer.
    void expect_silence(peer_id peer, bool expected);
    environment& env() noexcept { return m_env; }

    /// What becomes of links, from the link table; see net::link_events. @{
    void on_link_up(const std::shared_ptr<net::link>& link);
    void on_frame(net::link& link, const wire::frame_header& h, bytes_view body);
    net::part_room on_part(net::link& link, const wire::frame_header& h);
    void on_part_end(net::link& link, const wire::frame_header& h);
    void on_link_down(const std::shared_ptr<net::link>& link, errc why, const std::string& text);
    /// @}

    /// Fails what is in flight to a peer that the membership has given up, with errc::peer_lost, without waiting for its links.
    void on_peer_lost(peer_id peer, const std::string& text);
    /// It closes its links by itself, and what is in flight to it fails then.
    void on_peer_left(peer_id peer, const std::string& text);
    /// Whether it was a member, and has died or left since; so there is no use in waiting for it. Known of the last so many.
    bool has_gone(peer_id peer) const;
    static constexpr std::size_t gone_max = 1024;  ///< so many that have gone are remembered
    /// No calls are made or taken any more.
    void close(const std::string& text);
    bool is_closed() const noexcept;
    /// Calls being served, whether they compute or wait.
    std::size_t serving() const noexcept;
    /// Adds the one-way messages that this peer has sent over its links, and that have not finished.
    void count_sent_tells(detail::shutdown_report& report) const;
    /// Blocks until no call is being served; false: some were after `limit`. Not for workers.
    bool wait_served(duration limit);
    /// Takes no more calls of others: they fail with errc::unreachable, after which they are made elsewhere. Those that were taken go on.
    void refuse_calls() noexcept;
    /// For calls that must not run twice.
    detail::once_numbers& numbers() noexcept;
    /// Statistics and spans of the calls of this peer.
    detail::call_records& records() noexcept;
    /// From now on the first so many spans are kept; `name`: of this peer. Call it before there are links, or never.
    void keep_spans(std::string name, std::size_t spans_max);
    /// Empty if none are kept.
    span_list spans() const;

    /// The channel to a member to which there is a link; null: there is none. A lambda is refused with errc::build_mismatch where the
    /// other program is not the same.
    std::shared_ptr<call_channel> find(peer_id peer, const function_entry& function) const;
    /// The same, but over a link that is made if there is none. Throws errc::unknown_peer (after some seconds where nobody has told of that peer: the
    /// news may be on its way); errc::unreachable and others, after at most `connect_limit`; errc::timed_out when the deadline passes before that:
    /// then the link is made nevertheless, for it is everybody's. A failure counts as one of a call of `function`.
    task<std::shared_ptr<call_channel>> connect(peer_id peer, time_point deadline, const function_entry& function);
    static constexpr duration connect_limit = std::chrono::seconds(3);  ///< for making a link

    /// One of the functions that this peer told itself and that may run at a time: as many as another peer may have running here.
    class told_room {
    public:
        explicit told_room(semaphore& all) noexcept : m_all(&all) {}  ///< acquired
        told_room(told_room&& other) noexcept : m_all(std::exchange(other.m_all, nullptr)) {}
        told_room& operator=(told_room&&) = delete;
        ~told_room() { give_back(); }
        /// Somebody else may run one now.
        void give_back() noexcept;

    private:
        semaphore* m_all;
    };
    /// Waits for it. Throws errc::timed_out, errc::shut_down after close(), and `stopped`.
    task<told_room> room_to_tell(const function_entry& function, time_point deadline);
    /// Runs a task that this peer told itself and nobody awaits, as if it were served; it throws nothing. `job`: that of who told it.
    void run_told(told_room room, task<void> t, time_point deadline, std::uint64_t job);
    /// Another task that nobody awaits, and that throws nothing. It too counts as one that is served.
    void run_detached(task<void> t, const task_context& context);

    /// Returns the scheduler of calls without a target, which a peer installs when it starts.
    detail::call_scheduler& call_scheduler() noexcept;
    /// What the calls of this peer, and of others here, wait for; the longest wait first.
    std::vector<waiting_calls> waiting() const;
    /// For the library: returns the channels of all links.
    std::vector<std::shared_ptr<call_channel>> channels() const;
    /// What other rooms wait for, so that `waiting()` has it too: said as long as this lives.
    class waiting_note {
    public:
        /// `function`: the name that calls are shown under.
        waiting_note(call_service& at, std::string function);
        waiting_note(const waiting_note&) = delete;
        waiting_note& operator=(const waiting_note&) = delete;
        ~waiting_note();
        /// What is waited for now. `text`: the same in words.
        void set(waiting_calls::reason why, std::string text);

    private:
        friend class call_service;
        call_service& m_service;
        const time_point m_since;
        waiting_calls m_what;
    };
    /// How many of our calls run on this very peer. Channels count those to others.
    std::atomic<int>& own_load() noexcept;

    /// Where a call without a target runs: of the members with the same function table, this peer included, the one with the
    /// fewest of our calls per thread; ties by chance. Avoids `failed`, and those that are suspect or flaky, while there is another.
    /// `what`: only those that suit (null: all); of peers that it names, whatever program they run, the first if none is a member, which connect()
    /// refuses. Throws errc::no_such_resources if there are some, and none suits.
    /// `near`: what the call will read. It goes to the machine that has most of that, unless only others have a thread that is free.
    peer_id choose(std::span<const peer_id> failed, const detail::resource_request* what = nullptr, const detail::locality& near = {}) {
        return choose_for(nullptr, failed, what, near);
    }
    /// `function`: for what it throws; null: something that is called.
    peer_id choose_for(const function_entry* function, std::span<const peer_id> failed, const detail::resource_request* what,
                       const detail::locality& near);
    /// Returns true if the member is one of `among` or, if that is empty, serves this program.
    static bool is_in_reach(const mesh::member& m, std::span<const peer_id> among);
    /// Whether it has the same code as this process, or the same functions and peer_config::build_tag.
    static bool runs_this_build(const mesh::member& m) noexcept;
    /// All that run this program.
    std::vector<peer_id> in_reach() const;
    /// Those of them that are there for everything, and not for their GPUs only; if there are none, all.
    std::vector<peer_id> for_everything() const;
    /// Returns true if no member suits the request, but one is expected: a GPU process, the replacement of a crashed worker, or a
    /// peer on a new node.
    bool should_wait_for(const detail::resource_request& what) const;
    /// Returns the names of the node types that would suit a request which no member suits. Empty: it waits for no node.
    std::string awaited_node_types(const detail::resource_request& what) const;
    /// Returns the request of a call without a target: `what`, or if that is null on an isolated main peer, one that only workers suit.
    const detail::resource_request* effective_request(const detail::resource_request* what) const noexcept;
    /// Waits while `should_wait_for` the effective request; for at most 30 seconds, unless for a node. Throws errc::timed_out at the deadline.
    task<void> wait_for_member(const detail::resource_request* what, time_point deadline = never);
    /// Records the crash of another peer, which explains the errors of the calls in flight there.
    void on_crash_report(detail::crash_report report);
    /// How many calls that take so much can run at a time, at least 1; 0: they take nothing. @{
    std::size_t places_for(const call_options& options) const;
    std::size_t places_for(const detail::resource_request& what) const;
    /// @}
    /// Returns the GPUs of this peer that the call or actor around a coroutine holds, as `context::gpus` does.
    std::uint64_t gpus_held_by(const task_context& here);
    /// Threads of all members that `choose` would consider.
    std::size_t threads_in_reach(std::span<const peer_id> among = {}) const;

    /// Returns the host of this peer's services.
    service_host& services() noexcept { return m_services; }
    /// The same as `*services().get<Part>()`. A member `task<void> hand_over()` is its drain hook.
    template <class Part>
    Part& part() {
        return *m_services.get<Part>();
    }

    /// Before this peer leaves: has the parts give what others still need to one of them. Throws nothing.
    task<void> hand_over();
    static constexpr duration hand_over_limit = std::chrono::seconds(30);  ///< each part may take so long
    /// For a peer that is running out of time to leave: stops the calls that it has stolen, and other peers' calls that hold a thread
    /// and began at least `min_age` ago. Their callers see errc::peer_lost.
    void evict_calls(duration min_age);
    /// Destroys the parts. For a peer that is closed and drained, before anything that they may ask is destroyed: they have timers.
    void end_parts() noexcept;

private:
    /// Returns false if no report is expected for the peer of a broken link, so that the caller closes the channel at once.
    bool close_after_crash_report(const std::shared_ptr<call_channel>& channel, const std::string& text);

    class connect_awaiter;
    struct state;
    /// Neither there nor gone.
    bool is_unheard_of(peer_id peer) const;
    /// How long to wait for the news that it is there: some seconds from when it was called first. Past: it is known.
    time_point news_of(peer_id peer);

    /// In words; empty: it is a member, or was none.
    std::string how_it_went(peer_id peer) const;
    /// How many calls of ours run on a peer.
    std::shared_ptr<std::atomic<int>> load_of(peer_id peer);

    environment& m_env;
    const task_context m_context;
    const peer_id m_self;
    const detail::owning_ptr<state> m_state;
    service_host m_services{*this};
};

}  // namespace covey

#ifndef COVEY_COMPILED
#include <covey/call/impl/channel.ipp>
#include <covey/call/impl/channel_parts.ipp>
#include <covey/call/impl/channel_pushes.ipp>
#include <covey/call/impl/channel_serving.ipp>
#include <covey/call/impl/channel_waits.ipp>
#include <covey/call/impl/outgoing.ipp>
#include <covey/call/impl/served.ipp>
#include <covey/call/impl/service.ipp>
#include <covey/call/impl/service_choice.ipp>
#include <covey/call/impl/service_connect.ipp>
#include <covey/call/impl/service_crashes.ipp>
#include <covey/call/impl/service_host.ipp>
#include <covey/call/impl/streams.ipp>
#include <covey/call/impl/waiting.ipp>
#endif
