#pragma once

#include <covey/actor/detail/lease_holder.hpp>
#include <covey/actor/detail/lease_voter.hpp>
#include <covey/actor/lease.hpp>
#include <covey/call/detail/call_start.hpp>
#include <covey/call/detail/host_spread.hpp>
#include <covey/call/detail/replica_report.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>
#include <array>
#include <chrono>
#include <exception>
#include <mutex>
#include <new>
#include <optional>
#include <utility>
#include <vector>

namespace covey::detail {

/// What a peer knows of leases: as a voter, and how those that it holds or wants reach its calls. Thread-safe. Leases may outlive the peer.
class lease_desk {
public:
    /// Who waits at this voter for a lease to be given back. In the frame of a served call.
    class place {
    public:
        place(std::shared_ptr<lease_desk> desk, std::string name);
        place(const place&) = delete;
        place& operator=(const place&) = delete;
        ~place();
        bool is_refused() const noexcept { return m_is_refused; }

        event moved;

    private:
        friend class lease_desk;
        const std::shared_ptr<lease_desk> m_desk;
        const std::string m_name;
        bool m_is_refused = false;
    };
    static constexpr std::size_t waiting_max = 256;

    explicit lease_desk(call_service& of) noexcept : calls(&of) {}
    static const std::shared_ptr<lease_desk>& of(call_service& calls);

    lease_vote vote(const lease_bid& bid);
    void on_close() noexcept {
        const std::lock_guard lock(mutex);
        calls = nullptr;
    }

    std::mutex mutex;     // guards all of these, and the claims of this peer
    call_service* calls;  // null: the peer is gone
    bool has_warned_of_hosts = false;

private:
    lease_voter m_voter;
    std::vector<place*> m_waiting;
};

COVEY_INLINE const std::shared_ptr<lease_desk>& lease_desk::of(call_service& calls) { return calls.services().get<lease_desk>(); }

COVEY_INLINE lease_vote lease_desk::vote(const lease_bid& bid) {
    const std::lock_guard lock(mutex);
    const time_point now = calls->env().now();
    if (bid.is == lease_bid::purpose::prepare) return m_voter.prepare(bid, now);
    if (bid.is == lease_bid::purpose::accept) return m_voter.accept(bid, now);
    if (m_voter.release(bid)) {
        // None of them can go away meanwhile: for that it needs the mutex.
        for (place* const each : m_waiting) {
            if (each->m_name == bid.name) each->moved.set();
        }
    }
    return {lease_vote::answer::given, bid.number, {}, {}};
}

COVEY_INLINE lease_desk::place::place(std::shared_ptr<lease_desk> desk, std::string name)
    : m_desk(std::move(desk)), m_name(std::move(name)) {
    const std::lock_guard lock(m_desk->mutex);
    m_is_refused = m_desk->m_waiting.size() >= waiting_max;
    if (m_is_refused) return;
    m_desk->m_waiting.push_back(this);
    if (!m_desk->m_voter.is_held(m_name, m_desk->calls->env().now())) moved.set();
}

COVEY_INLINE lease_desk::place::~place() {
    const std::lock_guard lock(m_desk->mutex);
    std::erase(m_desk->m_waiting, this);
}

// ---- what peers call at a voter

COVEY_INLINE task<lease_vote> vote_on_lease(lease_bid bid) { co_return lease_desk::of(calls_of(co_await get_context()))->vote(bid); }

/// Completes with true when the lease was given back; with false at once if too many wait here. The caller has a deadline for when it runs out.
COVEY_INLINE task<bool> wait_for_lease(std::string name) {
    const std::shared_ptr<lease_desk> desk = lease_desk::of(calls_of(co_await get_context()));
    lease_desk::place here(desk, name);
    if (here.is_refused()) co_return false;
    co_await here.moved.wait();
    co_return true;
}

// ---- who wants a lease, or has it

/// Thread-safe.
class lease_claim final : public std::enable_shared_from_this<lease_claim> {
public:
    lease_claim(std::shared_ptr<lease_desk> desk, const lease_bid& bid, std::vector<peer_id> voters)
        : m_desk(std::move(desk)), m_name(bid.name), m_voters(std::move(voters)), m_length(bid.length), m_holder(bid, m_voters.size()) {}

    lease_claim(const lease_claim&) = delete;
    lease_claim& operator=(const lease_claim&) = delete;
    ~lease_claim() {
        if (m_under_replicated) m_under_replicated->add(-1);
    }

    /// hold_lease(), which see.
    static task<lease> hold(std::string name, std::vector<peer_id> voters, lease_options options);
    static task<void> wait_lost(std::shared_ptr<lease_claim> self);
    static task<void> give_back(std::shared_ptr<lease_claim> self);

    bool is_held() const { return left() > duration::zero(); }
    /// It is over. True: voters are being told.
    bool end();

private:
    friend struct resumable_lease;
    /// Renewals in flight to one voter. Their deadlines do not pass while the job is paused.
    static constexpr unsigned max_renewals = 8;

    /// The time to show the state machine: the real time, except that a lapsed lease has not expired. With the mutex held.
    time_point holder_now() const;

    /// Counts and logs it if the loss of one host would leave no majority of several voters.
    void check_hosts(call_service& calls);
    /// Completes when it is held. Throws errc::shut_down, bad_argument, and `stopped`.
    static task<void> take(std::shared_ptr<lease_claim> self);
    /// Renews it until it is over.
    static task<void> keep(std::shared_ptr<lease_claim> self);

    std::uint64_t token() const {
        const std::lock_guard lock(m_desk->mutex);
        return m_holder.token();
    }
    /// Who had it when this peer last asked; none: too few voters agreed.
    peer_id held_by() const {
        const std::lock_guard lock(m_desk->mutex);
        return m_held_by;
    }
    /// In words.
    std::string hindrance() const;

    /// How long voters have to answer before something else is tried; and to answer at all.
    duration patience() const noexcept { return std::min<duration>(m_length / 3, std::chrono::seconds(1)); }
    duration answer_limit() const noexcept { return std::min<duration>(m_length, std::chrono::seconds(5)); }

    /// For so long it is held, unless it is renewed or given back.
    duration left() const;
    /// Begins the next round. False: the peer is gone.
    bool ask();
    /// The same with the mutex held.
    bool ask_locked();
    static task<void> ask_one(std::shared_ptr<lease_claim> self, std::size_t voter, lease_round round, time_point sent);
    /// False: it is over.
    bool renew();
    static task<void> wait_for_holder(std::shared_ptr<lease_claim> self, std::size_t voter, duration limit);

    const std::shared_ptr<lease_desk> m_desk;
    const std::string m_name;
    const std::vector<peer_id> m_voters;
    const duration m_length;
    lease_holder m_holder;  // guarded by the desk's mutex, as are the next two
    peer_id m_held_by;      // another, when this peer last asked
    std::string m_trouble;  // the last of a voter that did not answer
    std::optional<metrics::gauge> m_under_replicated;
    event m_decided;  // this round is
    event m_over;
    std::array<unsigned, lease_holder::voters_max> m_in_flight{};  // guarded by the desk's mutex, as are the next two
    bool m_is_resumable = false;
    time_point m_resumable_until{};  // its expiry on the clock that leaves out pauses
};

/// Returns when it is set, or that much real time has passed.
inline task<void> wait_at_most(event& e, duration limit) { co_await when_any(e.wait(), schedule_after(limit)); }

COVEY_INLINE time_point lease_claim::holder_now() const {
    const environment& env = m_desk->calls->env();
    const time_point real = env.real_now();
    return m_is_resumable ? std::min(real, m_holder.until() - (m_resumable_until - env.now())) : real;
}

COVEY_INLINE duration lease_claim::left() const {
    const std::lock_guard lock(m_desk->mutex);
    if (m_desk->calls == nullptr) return {};
    const time_point now = holder_now();
    return m_holder.is_held(now) ? m_holder.until() - now : duration::zero();
}

COVEY_INLINE void resumable_lease::enable(const lease& held) {
    const std::lock_guard lock(held.m_claim->m_desk->mutex);
    held.m_claim->m_is_resumable = true;
}

COVEY_INLINE bool resumable_lease::has_lapsed(const lease& held) {
    const lease_claim* const claim = held.m_claim.get();
    if (claim == nullptr) return false;
    const std::lock_guard lock(claim->m_desk->mutex);
    call_service* const calls = claim->m_desk->calls;
    return calls != nullptr && claim->m_holder.is_held(claim->holder_now()) && !claim->m_holder.is_held(calls->env().real_now());
}

COVEY_INLINE task<void> resumable_lease::settle(const lease* held) {
    while (has_lapsed(*held)) co_await schedule_after(std::chrono::milliseconds(50));
}

COVEY_INLINE bool lease_claim::ask_locked() {
    call_service* const calls = m_desk->calls;
    if (calls == nullptr || calls->is_closed()) return false;
    const time_point sent = calls->env().now();
    const lease_round round = m_holder.begin(calls->env().real_now());
    m_decided.reset();
    task_context context = calls->services().control_context();
    // Voters are told of the end also where everything was asked to stop. That holds nobody up for longer than the limit of an answer.
    if (round.bid.is == lease_bid::purpose::release) context.stop = {};
    for (std::size_t i = 0; i < m_voters.size(); ++i) {
        if (m_holder.where() == lease_holder::stage::held && m_in_flight[i] >= max_renewals) continue;
        calls->run_detached(ask_one(shared_from_this(), i, round, sent), context);
        ++m_in_flight[i];
    }
    return true;
}

COVEY_INLINE bool lease_claim::ask() {
    const std::lock_guard lock(m_desk->mutex);
    return ask_locked();
}

COVEY_INLINE task<void> lease_claim::ask_one(std::shared_ptr<lease_claim> self, std::size_t voter, lease_round round, time_point sent) {
    lease_vote said;
    std::string trouble;
    const call_options where = on(self->m_voters[voter], {.deadline = self->answer_limit()});
    try {
        said = co_await remote(where, control_fn<vote_on_lease>(), round.bid);
    } catch (const std::exception& e) {
        trouble = e.what();
    } catch (const stopped&) {
        co_return;
    }
    const std::lock_guard lock(self->m_desk->mutex);
    if (self->m_desk->calls == nullptr) co_return;
    // No answer is one too.
    if (!trouble.empty()) self->m_trouble = std::move(trouble);
    --self->m_in_flight[voter];
    const time_point before = self->m_holder.until();
    if (self->m_holder.hear(voter, round, said, self->holder_now())) self->m_decided.set();
    const time_point until = self->m_holder.until();
    if (until > before) self->m_resumable_until = std::max(self->m_resumable_until, sent + (until - round.sent));
}

/// Until the holder gives it back, or his time is over; one voter that he had is asked to say so.
COVEY_INLINE task<void> lease_claim::wait_for_holder(std::shared_ptr<lease_claim> self, std::size_t voter, duration limit) {
    const call_options where = on(self->m_voters[voter], {.deadline = std::max<duration>(limit, std::chrono::milliseconds(1))});
    bool may_wait = true;
    try {
        may_wait = co_await remote(where, control_fn<wait_for_lease>(), self->m_name);
    } catch (const std::exception&) {
        // It has run out, or this voter has gone: the others know.
    }
    if (!may_wait) co_await schedule_after(limit);
}

COVEY_INLINE task<void> lease_claim::take(std::shared_ptr<lease_claim> self) {
    call_service& calls = calls_of(co_await get_context());
    for (int failures = 0;;) {
        if (!self->ask())
            throw error(errc::shut_down, concat({"cannot acquire the lease \"", self->m_name, "\": this peer has left the mesh"}));
        co_await wait_at_most(self->m_decided, self->patience());
        lease_vote refusal;
        std::size_t refused_by = 0;
        {
            const std::lock_guard lock(self->m_desk->mutex);
            const lease_holder::stage reached = self->m_holder.where();
            if (reached == lease_holder::stage::held) co_return;
            if (reached == lease_holder::stage::promised) continue;
            refusal = self->m_holder.refusal();
            refused_by = self->m_holder.refused_by();
            self->m_held_by = refusal.holder;
            if (reached == lease_holder::stage::proposed) self->ask_locked();  // takes it back from those who have accepted
        }
        if (refusal.is == lease_vote::answer::other_voters) {
            throw error(errc::bad_argument,
                        concat({"peer ", to_string(refusal.holder), " holds the lease \"", self->m_name,
                                "\" with other voters: all candidates must name the same voters"}),
                        refusal.holder);
        }
        if (refusal.is == lease_vote::answer::held) {
            failures = 0;
            co_await wait_for_holder(self, refused_by, refusal.left);
        }
        // Of several who bid against each other one comes first sooner or later.
        co_await schedule_after(retry_pause(++failures, calls.env().random()));
    }
}

COVEY_INLINE bool lease_claim::renew() {
    const std::lock_guard lock(m_desk->mutex);
    if (m_desk->calls != nullptr && m_holder.is_held(holder_now())) return ask_locked();
    if (m_holder.end()) ask_locked();
    m_over.set();
    return false;
}

COVEY_INLINE task<void> lease_claim::keep(std::shared_ptr<lease_claim> self) {
    try {
        do {
            co_await wait_at_most(self->m_over, self->m_length / 3);
        } while (self->renew());
    } catch (const stopped&) {
        // The peer ends, and the lease runs out if nobody gives it back before.
    }
}

COVEY_INLINE bool lease_claim::end() {
    const std::lock_guard lock(m_desk->mutex);
    const bool is_told = m_holder.end() && ask_locked();
    m_over.set();
    return is_told;
}

COVEY_INLINE task<void> lease_claim::wait_lost(std::shared_ptr<lease_claim> self) {
    while (self != nullptr) {
        const duration left = self->left();
        if (left <= duration::zero()) break;
        co_await wait_at_most(self->m_over, left);
    }
}

COVEY_INLINE task<void> lease_claim::give_back(std::shared_ptr<lease_claim> self) {
    if (self == nullptr || !self->end()) co_return;
    co_await wait_at_most(self->m_decided, std::chrono::seconds(2));
}

COVEY_INLINE std::string lease_claim::hindrance() const {
    const std::lock_guard lock(m_desk->mutex);
    if (m_held_by) return concat({"peer ", to_string(m_held_by), " holds it"});
    const std::string needed =
        concat({"it needs the votes of ", m_voters.size() / 2 + 1, " of its ", m_voters.size(), " voters, and fewer have agreed"});
    return m_trouble.empty() ? needed : concat({needed, "; one voter reports: ", m_trouble});
}

COVEY_INLINE void check_lease(const std::string& name, std::vector<peer_id>& voters, const lease_options& options) {
    std::sort(voters.begin(), voters.end());
    const auto refuse = [&](const char* why) {
        throw error(errc::bad_argument, concat({"cannot acquire the lease \"", name, "\": ", why}));
    };
    if (name.empty() || name.size() > 255) refuse("the name must have 1 to 255 bytes");
    if (voters.size() % 2 == 0 || voters.size() > lease_holder::voters_max) refuse("name an odd number of voters, 1 to 15");
    if (!voters.front() || std::adjacent_find(voters.begin(), voters.end()) != voters.end()) refuse("voters must be distinct peers");
    if (options.length < std::chrono::milliseconds(100) || options.length > std::chrono::minutes(1))
        refuse("the length must be 100 ms to 1 minute");
}

COVEY_INLINE void lease_claim::check_hosts(call_service& calls) {
    const std::vector<located_peer> voters = locate_peers(*calls.members(), m_voters);
    std::size_t on_one_host = 0;
    for (const located_peer& each : voters)
        on_one_host = std::max(on_one_host, static_cast<std::size_t>(std::ranges::count(voters, each.host, &located_peer::host)));
    if (m_voters.size() == 1 || 2 * on_one_host < m_voters.size()) return;
    m_under_replicated.emplace(under_replicated("lease")).add(1);
    {
        const std::lock_guard lock(m_desk->mutex);
        if (std::exchange(m_desk->has_warned_of_hosts, true)) return;
    }
    calls.env().log(log_level::warning, concat({"the lease \"", m_name, "\" has ", on_one_host, " of its ", m_voters.size(),
                                                " voters on one host, and cannot be held without it; name voters on three or more hosts"}));
}

COVEY_INLINE task<lease> lease_claim::hold(std::string name, std::vector<peer_id> voters, lease_options options) {
    check_lease(name, voters, options);
    call_service& calls = calls_of(co_await get_context());
    lease_bid bid;
    bid.name = name;
    bid.bidder = calls.env().random() | 1;
    bid.by = calls.self();
    for (const peer_id each : voters) bid.among = hash_combine(bid.among, each.value);
    bid.length = options.length;
    const auto claim = std::make_shared<lease_claim>(lease_desk::of(calls), bid, std::move(voters));
    lease wanted(claim);  // gives back what it has got when this fails or is stopped
    if (options.deadline == duration::zero()) {
        co_await take(claim);
    } else if (!co_await ends_within(take(claim), options.deadline)) {
        throw error(errc::timed_out, concat({"cannot acquire the lease \"", name, "\" within the deadline: ", claim->hindrance()}),
                    claim->held_by());
    }
    wanted.m_token = claim->token();
    claim->check_hosts(calls);
    calls.services().spawn_control(keep(claim));
    co_return wanted;
}

}  // namespace covey::detail

namespace covey {

COVEY_INLINE lease::~lease() {
    if (m_claim == nullptr) return;
    try {
        m_claim->end();
    } catch (const std::bad_alloc&) {
        // It runs out by itself.
    }
}

COVEY_INLINE bool lease::is_held() const { return m_claim != nullptr && m_claim->is_held(); }
COVEY_INLINE task<void> lease::lost() const { return detail::lease_claim::wait_lost(m_claim); }
COVEY_INLINE task<void> lease::release() { return detail::lease_claim::give_back(m_claim); }

COVEY_INLINE task<lease> hold_lease(std::string name, std::span<const peer_id> voters, lease_options options) {
    // They may be gone when the task begins.
    return detail::lease_claim::hold(std::move(name), std::vector<peer_id>(voters.begin(), voters.end()), options);
}

}  // namespace covey
