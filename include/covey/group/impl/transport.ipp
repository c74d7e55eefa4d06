#pragma once

#include <covey/call/detail/channel.hpp>
#include <covey/call/detail/incoming_parts.hpp>
#include <covey/call/detail/outgoing.hpp>
#include <covey/call/detail/served.hpp>
#include <covey/call/remote.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/hash.hpp>
#include <covey/core/simulated_system.hpp>
#include <covey/group/detail/collectives.hpp>
#include <covey/group/detail/group_state.hpp>
#include <covey/group/detail/outbox.hpp>
#include <covey/group/detail/transport.hpp>
#include <covey/mesh/view.hpp>
#include <covey/net/detail/path.hpp>
#include <covey/object/carrier.hpp>
#include <covey/object/detail/budget.hpp>
#include <covey/object/detail/rdma_service.hpp>
#include <covey/task/frame_pool.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/backoff.hpp>

#include <unistd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cstring>
#include <system_error>
#include <typeinfo>
#include <utility>

namespace covey::detail::group_ops {

// ---- what ranks call

/// The payload of a large parcel, which the link fills.
class incoming_payload final : public incoming_parts {
public:
    using value_type = std::byte;

    incoming_payload(buffer_pool& pool, std::size_t bytes) : incoming_parts(bytes), payload(pool.take(bytes)) {
        input().want(*this, bytes);
    }

    // The container that wire::apart_input expects; it has its full size from the start.
    void clear() noexcept {}
    void reserve(std::size_t) noexcept {}
    void resize(std::size_t) noexcept {}
    std::byte* data() const noexcept { return payload.data(); }

    buffer_pool::buffer payload;
};

/// Serves a call whose arguments are the group's token, a parcel_header and the payload. Unlike an exposed function it runs on the
/// thread that reads the link, and it answers without waiting for the operation. So a small parcel costs no task switch, and its answer
/// waits for the next frame to that rank instead of waking it.
// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the call awaits this
inline task<void> serve_parcel(served_call& call) {
    byte_reader in(call.arguments());
    const auto token = in.number<std::uint64_t>();
    parcel p;
    std::memcpy(&p.header, in.raw(sizeof p.header).data(), sizeof p.header);
    const std::shared_ptr<group_state> group = find_group(calls_of(call.task()), token);
    const bool is_grant = p.header.is == operation_key::role::sender;
    if (group == nullptr && (is_grant || p.header.kind == parcel_kind::doorbell)) co_return call.reply(nullptr);
    if (group == nullptr) throw error(errc::group_broken, "the receiver has left the group");
    p.from = group->rank_of(call.context().caller());
    if (p.from == group->ranks()) throw error(errc::bad_message, "the sender is not a rank of this group");
    if (p.header.kind > parcel_kind::doorbell || (call.bytes_apart() != 0 && call.bytes_apart() != p.header.bytes))
        throw error(errc::bad_message, "a malformed parcel of a group");
    transport& links = group->links();
    const bool is_lent = call.bytes_apart() != 0;
    if (!is_lent) {
        p.payload = links.buffers().copy(in.raw(p.header.bytes));
    } else {
        const auto parts = std::make_shared<incoming_payload>(links.buffers(), p.header.bytes);
        call.take_parts(parts);
        co_await parts->wait();
        parts->check();
        p.payload = std::move(parts->payload);
    }
    const bool is_doorbell = p.header.kind == parcel_kind::doorbell;
    if (is_doorbell) {
        links.on_doorbell();
    } else {
        links.deliver(std::move(p));
    }
    if (is_lent || is_doorbell || is_grant) co_return call.reply(nullptr);
    call.reply_lazily();
}

/// The function table's entry for serve_parcel. The schema is the version of the parcel format and of the algorithms.
struct deliver_parcel {
    static const char* type_name() noexcept { return typeid(deliver_parcel).name(); }

    static inline const function_entry entry{type_name(), 4, 0, true, nullptr, &serve_parcel};
    static inline const function_registration registration{entry};
    static inline const bool is_control = (function_table::instance().add_control(entry), true);

    static const function_entry& get() noexcept {
        static_cast<void>(&registration);
        static_cast<void>(&is_control);
        return entry;
    }
};

inline task<bool> knows_group(std::uint64_t token) { return await_group(token); }

inline task<void> wake_group(std::uint64_t token) {
    if (const auto group = find_group(calls_of(co_await get_context()), token)) group->links().on_doorbell();
}

inline std::shared_ptr<carrier> rdma_transport_of(call_service& calls) {
    const std::shared_ptr<carrier> chosen = carrier::of_process();
    return chosen != nullptr ? chosen : rdma_service::of(calls).setup.transport;
}

inline task<bool> is_running(std::uint64_t token, operation_key key) {
    const std::shared_ptr<group_state> group = find_group(calls_of(co_await get_context()), token);
    if (group == nullptr) co_return false;
    // A send ends early only by breaking its group.
    co_return key.is == operation_key::role::sender ? !group->broken() : group->links().box().is_running(key);
}

using header_bytes = std::array<std::byte, sizeof(parcel_header)>;

/// Reads a fragment from the caller's memory. Returns false if the caller must send it over the link.
// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its call
inline task<bool> read_parcel(context& about, std::uint64_t token, header_bytes header, std::vector<std::byte> where, operation_key owner) {
    call_service& calls = calls_of(co_await get_context());
    const std::shared_ptr<group_state> group = find_group(calls, token);
    const std::shared_ptr<carrier> by = rdma_transport_of(calls);
    if (group == nullptr || by == nullptr) co_return false;
    parcel p{std::bit_cast<parcel_header>(header), group->rank_of(about.caller())};
    if (p.from == group->ranks() || p.header.kind != parcel_kind::data) throw error(errc::bad_message, "a malformed parcel of a group");
    // The card may write after a cancelled read has ended, so the target is never the user's memory.
    const auto target = std::make_shared<buffer_pool::buffer>(group->links().buffers().take(p.header.bytes));
    try {
        co_await by->read(std::move(where), std::span(target->data(), p.header.bytes), target);
    } catch (const error& e) {
        rdma_service::of(calls).count_fallback("read_failed", e.what());
        co_return false;
    }
    // If the sender's operation has failed meanwhile, its memory may have held anything.
    if (!co_await remote(on(about.caller(), {.idempotent = true}), control_fn<is_running>(), token, owner)) co_return false;
    rdma_service::of(calls).count_read(p.header.bytes);
    p.payload = std::move(*target);
    group->links().deliver(std::move(p));
    co_return true;
}

// ---- calls that no operation awaits

inline void report_fragment(group_state& group, std::uint32_t to, parcel_header header, const operation_key& owner, parcel_kind outcome) {
    header.address(owner);
    header.kind = outcome;
    group.links().box().deliver({header, to});
}

inline task<void> request_read(std::shared_ptr<group_state> group, std::uint32_t to, parcel_header header, std::vector<std::byte> where,
                               operation_key owner) {
    call_service& calls = calls_of(co_await get_context());
    const peer_id there = group->who().members[to];
    const auto raw = std::bit_cast<header_bytes>(header);
    try {
        const bool was_read = co_await remote(on(there), control_fn<read_parcel>(), group->who().token, raw, where, owner);
        if (!was_read) group->links().pause_rdma(to);
        if (owner.is == operation_key::role::sender) co_return group->links().outgoing().on_offer_end(to, header, was_read);
        report_fragment(*group, to, header, owner, was_read ? parcel_kind::arrived : parcel_kind::declined);
    } catch (const std::exception& e) {
        group->break_up(calls, e.what(), there);
    }
}

/// The doorbell where there is no link, or the link failed. A rank that has finished may be gone already, which is no failure.
inline task<void> ring_until_heard(std::shared_ptr<group_state> group, std::uint32_t to) {
    constexpr util::backoff pauses{std::chrono::milliseconds(10), std::chrono::seconds(1)};
    constexpr std::uint64_t max_attempts = 20;
    call_service& calls = calls_of(co_await get_context());
    const peer_id there = group->who().members[to];
    for (std::uint64_t attempt = 1; !group->has_left(to) && !group->broken() && !calls.has_gone(there); ++attempt) {
        try {
            co_await remote(on(there), control_fn<wake_group>(), group->who().token);
            co_return;
        } catch (const error& e) {
            if (attempt == max_attempts) group->break_up(calls, e.what(), there);
        }
        co_await schedule_after(pauses.at(attempt));
    }
}

/// Resumes work inside `post`. Only for flights, whose completion is a few instructions and needs no timer.
class immediate_scheduler final : public scheduler {
public:
    void post(std::coroutine_handle<> work) noexcept override { work.resume(); }
    time_point now() const noexcept override { return {}; }
    void arm(timer&, time_point) override { throw error(errc::bad_argument, "a parcel has no deadline"); }
    bool cancel(timer&) noexcept override { return false; }
    std::uint64_t random() noexcept override { return 0; }
    unsigned concurrency() const noexcept override { return 1; }
};

/// A call of serve_parcel. It owns itself from `launch` until its answer or failure.
class flight final : public outgoing_call, public recycled_frame, work_item {
public:
    flight(group_state& group, call_service& calls, std::uint32_t to, const parcel_header& header)
        : outgoing_call(deliver_parcel::get(), {}),
          work_item(&flight::on_end),
          m_group(group.shared_from_this()),
          m_calls(calls),
          m_to(to),
          m_header(header),
          m_task(calls.services().control_context()) {
        m_task.scheduler = &m_immediate;
        m_task.stop = {};
    }
    flight(const flight&) = delete;
    flight& operator=(const flight&) = delete;
    ~flight() = default;

    void copy(std::span<const std::byte> payload) {
        m_copy = m_group->links().buffers().copy(payload);
        m_payload = {m_copy.data(), payload.size()};
    }
    void borrow(std::span<const std::byte> payload, const operation_key& owner, std::shared_ptr<loans> of) noexcept {
        m_payload = payload;
        m_owner = owner;
        m_loans = std::move(of);
        m_task.stop = m_loans->stop.get_token();
    }

    static void launch(std::unique_ptr<flight> owned, std::shared_ptr<call_channel> channel) noexcept {
        flight* const self = owned.release();
        if (self->m_loans != nullptr) ++self->m_loans->count;
        self->m_group->begin_flight();
        ++self->m_group->links().unanswered(self->m_to);
        self->use(std::move(channel));
        if (!self->start(self->handle(), self->m_task)) on_end(self);
    }

private:
    net::lent_parts* lent() noexcept override { return m_loans != nullptr ? &m_lent : nullptr; }
    void encode(byte_buffer& out) const override {
        byte_writer(out).number(m_group->who().token);
        out.append(&m_header, sizeof m_header);
        if (m_loans != nullptr) {
            m_lent.values.add(m_payload.data(), m_payload.size());
        } else {
            out.append(m_payload);
        }
    }
    std::uint8_t unused_optionals() const noexcept override { return 0; }
    void deliver(bytes_view) override {}

    static void on_end(work_item* item) noexcept {
        const std::unique_ptr<flight> self(static_cast<flight*>(item));
        const std::exception_ptr failure = self->take_outcome();
        if (self->m_loans != nullptr) --self->m_loans->count;
        try {
            self->report(failure);
        } catch (const std::bad_alloc&) {
            self->m_group->fail("out of memory", self->m_calls.self());
        }
        --self->m_group->links().unanswered(self->m_to);
        self->m_group->end_flight();
    }

    void report(const std::exception_ptr& failure) {
        if (failure == nullptr) {
            if (m_loans != nullptr) report_fragment(*m_group, m_to, m_header, m_owner, parcel_kind::arrived);
            return;
        }
        if (m_header.kind == parcel_kind::doorbell) {
            if (!m_calls.is_closed()) m_calls.services().spawn_control(ring_until_heard(m_group, m_to));
            return;
        }
        // A rank that has left needs no grant, and may be gone.
        if (m_header.is == operation_key::role::sender && (m_group->has_left(m_to) || m_calls.has_gone(m_group->who().members[m_to])))
            return;
        const peer_id there = m_group->who().members[m_to];
        try {
            std::rethrow_exception(failure);
        } catch (const stopped&) {
            // The operation has recalled it, and reports its own failure.
        } catch (const error& e) {
            if (e.code() == errc::group_broken) return m_group->break_up_for_absent(m_calls, m_to);
            m_group->break_up(m_calls, e.what(), there);
        } catch (const std::exception& e) {
            m_group->break_up(m_calls, e.what(), there);
        }
    }

    const std::shared_ptr<group_state> m_group;
    call_service& m_calls;
    const std::uint32_t m_to;
    const parcel_header m_header;
    immediate_scheduler m_immediate;
    task_context m_task;
    std::span<const std::byte> m_payload;
    buffer_pool::buffer m_copy;
    operation_key m_owner;
    std::shared_ptr<loans> m_loans;  // null: the payload is a copy
    mutable net::lent_parts m_lent;
};

// ---- setting up

COVEY_INLINE transport::transport(group_state& group, call_service& calls)
    : m_group(group),
      m_calls(calls),
      m_hosts(group.ranks()),
      m_inbox(m_box, *m_buffers, object_budget::memory_max()),
      m_outbox(std::make_unique<outbox>(group, *this)),
      m_routes(group.ranks()) {}

COVEY_INLINE transport::~transport() = default;

template <class T>
task<void> transport::share_with_all(std::vector<T>& by_rank) {
    group_request request{.of = operation_on<T>(collective::all_gather, by_rank.size()),
                          .data = std::as_writable_bytes(std::span(by_rank))};
    return perform(m_group, m_group.next_collective(), std::move(request));
}

COVEY_INLINE task<void> transport::connect() {
    struct description {
        std::uint64_t host = 0;
        std::uint64_t rdma = 0;  // the hash of the transport's name; 0: none
        duration round_trip{};   // to the next rank
    };
    std::vector<description> all(m_group.ranks());
    description& mine = all[m_group.rank()];
    m_carrier = rdma_transport_of(m_calls);
    if (m_carrier != nullptr) mine.rdma = fnv1a(m_carrier->name()) | 1U;
    const std::shared_ptr<const mesh::view> members = m_calls.members();
    if (const member* const self = members->find(m_calls.self())) {
        for (const std::uint8_t each : self->address().address) mine.host = hash_combine(mine.host, each);
    } else {
        mine.host = m_calls.self().value;
    }
    if (const std::uint32_t next = (m_group.rank() + 1) % m_group.ranks(); next != m_group.rank()) {
        co_await reach(next);
        mine.round_trip = m_calls.round_trip_to(m_group.who().members[next]);
    }
    co_await share_with_all(all);

    std::vector<std::uint64_t> host_by_rank(all.size());
    for (std::uint32_t rank = 0; rank < all.size(); ++rank) {
        host_by_rank[rank] = all[rank].host;
        m_routes[rank].knows_group = true;
    }
    m_hosts = topology(host_by_rank);
    for (const description& each : all) m_hosts.round_trip = std::max(m_hosts.round_trip, significant_round_trip(each.round_trip));
    if (m_hosts.hosts() < all.size()) co_await map_segment();
    for (std::uint32_t rank = 0; rank < all.size(); ++rank)
        m_routes[rank].has_rdma = mine.rdma != 0 && all[rank].rdma == mine.rdma && rank != m_group.rank() && member_of(rank) == no_member;
    m_is_connected = true;
    on_doorbell();
}

COVEY_INLINE task<std::int32_t> transport::process_of(std::uint32_t rank) {
    co_await reach(rank);
    const std::shared_ptr<call_channel> channel = channel_to(rank);
    co_return channel != nullptr && channel->link().way() == stream_way::memory ? channel->link().process() : 0;
}

/// The first rank of each host makes the segment. It is used only if all ranks of the host can map it.
COVEY_INLINE task<void> transport::map_segment() {
    const std::uint32_t rank = m_group.rank();
    const std::span<const std::uint32_t> neighbours = m_hosts.neighbours(rank);
    const auto self = static_cast<std::size_t>(std::find(neighbours.begin(), neighbours.end(), rank) - neighbours.begin());
    // On a crowded host a rank checks only the one before it. If all of them see that one's process under the number that it has for
    // itself, they all see the first one's.
    const bool is_chained = neighbours.size() > topology::max_direct_ranks;
    const std::uint32_t checked = neighbours[self == 0 ? 1 % neighbours.size() : is_chained ? self - 1 : 0];
    std::int32_t process = 0;
    if (neighbours.size() > 1) process = co_await process_of(checked);
    std::unique_ptr<shared_rings> rings;
    const auto attempt = [&](const auto& make) {
        try {
            rings = make();
        } catch (const std::system_error& e) {
            m_calls.env().log(log_level::warning,
                              concat({"group \"", m_group.name(), "\" uses links instead of shared memory: ", e.what()}));
        }
    };

    std::vector<segment_address> addresses(m_group.ranks());
    if (self == 0 && process != 0) attempt([&] { return shared_rings::create(neighbours.size()); });
    if (rings != nullptr) addresses[rank] = rings->address();
    addresses[rank].process = simulated_system::current() != nullptr ? 0 : ::getpid();
    co_await share_with_all(addresses);
    if (std::all_of(addresses.begin(), addresses.end(), [](const segment_address& each) { return each.descriptor < 0; })) co_return;

    const segment_address address = addresses[neighbours[0]];
    if (is_chained) process = process == addresses[checked].process ? static_cast<std::int32_t>(address.process) : 0;
    if (self != 0 && process != 0 && address.descriptor >= 0)
        attempt([&] { return shared_rings::open(process, address, neighbours.size(), self); });
    std::vector<std::uint8_t> has_mapped(m_group.ranks(), rings != nullptr ? 1 : 0);
    co_await share_with_all(has_mapped);
    if (std::any_of(neighbours.begin(), neighbours.end(), [&](std::uint32_t each) { return has_mapped[each] == 0; })) co_return;

    rings->close_file();
    m_rings = std::move(rings);
    m_hosts.is_one_segment = m_hosts.hosts() == 1;
    for (std::size_t i = 0; i < neighbours.size(); ++i) {
        if (i != self) m_routes[neighbours[i]].member = static_cast<std::uint8_t>(i);
    }
}

COVEY_INLINE std::size_t transport::window_to(std::uint32_t rank, std::size_t element_bytes) const noexcept {
    constexpr std::size_t max_path_window = 16 << 20;
    const std::size_t fragment = std::max(has_rdma_to(rank) ? rdma_fragment : link_fragment, element_bytes);
    return path_window(member_of(rank) != no_member ? duration::zero() : m_hosts.round_trip, 4 * fragment, max_path_window);
}

COVEY_INLINE void transport::deliver(parcel p) {
    if (p.header.is == operation_key::role::collective) return m_box.deliver(std::move(p));
    if (p.header.is == operation_key::role::sender) return m_outbox->resume(p.from, p.header.offset);
    const std::span<const std::byte> payload(p.payload.data(), p.header.bytes);
    m_inbox.add(p.from, p.header, payload, std::move(p.payload));
    announce_grants();
}

// ---- messages

COVEY_INLINE void transport::send_grants() {
    for (const inbox::grant& each : m_inbox.take_grants()) send_grant(each);
}

COVEY_INLINE void transport::send_grant(inbox::grant what) {
    if (what.to == m_group.rank()) {
        m_outbox->resume(what.to);
    } else if (member_of(what.to) != no_member) {
        if (m_rings->grant(member_of(what.to), what.total)) ring_doorbell(what.to);
    } else if (m_group.has_left(what.to)) {
        return;
    } else if (const std::shared_ptr<call_channel> channel = channel_to(what.to)) {
        send(channel, what.to, {.is = operation_key::role::sender, .kind = parcel_kind::credit, .offset = what.total}, {});
    } else {
        when_reached(what.to, [this, what] { send_grant(what); });
    }
}

// ---- shared memory

COVEY_INLINE bool transport::write(std::uint32_t to, const parcel_header& header, std::span<const std::byte> payload, bool asks_for_room) {
    const shared_rings::write_result result = m_rings->write(member_of(to), header, payload, asks_for_room);
    if (result == shared_rings::write_result::must_wake) ring_doorbell(to);
    return result != shared_rings::write_result::full;
}

COVEY_INLINE void transport::pop(shared_rings::oldest& head, std::uint32_t from) {
    if (head.pop()) ring_doorbell(from);
}

COVEY_INLINE void transport::set_aside(shared_rings::oldest& head, std::uint32_t from) {
    if (head.header().is == operation_key::role::receiver) {
        m_inbox.add(from, head.header(), head.payload());
    } else {
        m_box.deliver({head.header(), from, m_buffers->copy(head.payload())});
    }
    pop(head, from);
}

COVEY_INLINE bool transport::read_oldest(std::uint32_t from) {
    {
        shared_rings::oldest head(*m_rings, member_of(from));
        if (!head) return false;
        set_aside(head, from);
    }
    announce_grants();
    return true;
}

/// It stops after what the ring can hold, however fast the writer is.
COVEY_INLINE void transport::drain(std::uint32_t from) {
    if (member_of(from) == no_member) return;
    const std::uint64_t end = m_rings->read_from(member_of(from)) + m_rings->capacity();
    while (m_rings->read_from(member_of(from)) < end && read_ring(from)) {}
}

COVEY_INLINE void transport::read_rings() {
    if (m_rings == nullptr) return;
    for (const std::uint32_t rank : m_hosts.neighbours(m_group.rank())) drain(rank);
}

COVEY_INLINE void transport::prepare_sleep() {
    if (m_rings != nullptr) m_rings->announce_sleep();
    read_rings();
}

COVEY_INLINE void transport::ask_to_drain(std::uint32_t rank) {
    if (m_rings->ask_to_drain(member_of(rank))) ring_doorbell(rank);
}

COVEY_INLINE void transport::on_doorbell() {
    m_box.ring_doorbell();
    if (!m_is_connected || m_rings == nullptr) return;
    for (const std::uint32_t rank : m_hosts.neighbours(m_group.rank())) {
        if (rank != m_group.rank() && m_rings->take_drain_request(member_of(rank))) drain(rank);
    }
    m_outbox->on_doorbell();
}

COVEY_INLINE void transport::ring_doorbell(std::uint32_t rank) {
    if (const std::shared_ptr<call_channel> channel = channel_to(rank)) {
        send(channel, rank, {.kind = parcel_kind::doorbell}, {});
    } else if (!m_calls.is_closed()) {
        m_calls.services().spawn_control(ring_until_heard(m_group.shared_from_this(), rank));
    }
}

// ---- links

COVEY_INLINE std::shared_ptr<call_channel> transport::channel_to(std::uint32_t rank) const {
    if (!m_routes[rank].knows_group.load(std::memory_order_relaxed)) return nullptr;
    return m_calls.find(m_group.who().members[rank], deliver_parcel::get());
}

COVEY_INLINE task<void> transport::reach(std::uint32_t rank) {
    const peer_id there = m_group.who().members[rank];
    // While the group forms, whose time is limited, a rank may not have heard of another one or of the group.
    while (!m_routes[rank].knows_group) {
        call_options options = on(there);
        options.retry_on = {errc::unknown_peer};
        options.retries = 7;
        const bool is_known = co_await remote(options, control_fn<knows_group>(), m_group.who().token);
        m_group.check_intact();
        m_routes[rank].knows_group = is_known;
    }
    co_await m_calls.connect(there, never, deliver_parcel::get());
}

inline task<void> run_when_reached(std::shared_ptr<group_state> group, std::uint32_t rank, unique_function<void()> then) {
    call_service& calls = calls_of(co_await get_context());
    try {
        if (rank != group->rank() && group->links().member_of(rank) == transport::no_member) co_await group->links().reach(rank);
        then();
    } catch (const std::exception& e) {
        if (!group->has_left(rank)) group->break_up(calls, e.what(), group->who().members[rank]);
    }
}

COVEY_INLINE void transport::when_reached(std::uint32_t rank, unique_function<void()> then) {
    if (m_calls.is_closed()) return void(m_group.fail("this peer has left the mesh", m_calls.self()));
    m_calls.services().spawn_control(run_when_reached(m_group.shared_from_this(), rank, std::move(then)));
}

COVEY_INLINE void transport::send(const std::shared_ptr<call_channel>& channel, std::uint32_t to, const parcel_header& header,
                                  std::span<const std::byte> payload) {
    auto call = std::make_unique<flight>(m_group, m_calls, to, header);
    call->copy(payload);
    flight::launch(std::move(call), channel);
    // The link may have deferred the write, but the operation can end without suspending, and user code would run first.
    channel->link().on_writable();
}

COVEY_INLINE void transport::lend(std::shared_ptr<call_channel> channel, std::uint32_t to, const parcel_header& header,
                                  std::span<const std::byte> payload, const operation_key& owner, std::shared_ptr<loans> of) {
    auto call = std::make_unique<flight>(m_group, m_calls, to, header);
    call->borrow(payload, owner, std::move(of));
    flight::launch(std::move(call), std::move(channel));
}

/// A doorbell is answered at once, and the earlier answers go with that one.
COVEY_INLINE void transport::settle_answers() {
    for (std::uint32_t rank = 0; rank < m_group.ranks() && !m_calls.is_closed(); ++rank) {
        const std::shared_ptr<call_channel> channel = rank != m_group.rank() ? channel_to(rank) : nullptr;
        if (channel == nullptr) continue;
        if (unanswered(rank) != 0) send(channel, rank, {.kind = parcel_kind::doorbell}, {});
        channel->link().on_writable();
    }
}

// ---- RDMA

COVEY_INLINE bool transport::prefers_rdma(std::uint32_t to, std::size_t bytes) const noexcept {
    return has_rdma_to(to) && bytes >= std::max(m_carrier->least_bytes(), min_lent_bytes) &&
           m_calls.env().now() >= m_routes[to].rdma_paused_until.load();
}

COVEY_INLINE void transport::pause_rdma(std::uint32_t rank) noexcept {
    m_routes[rank].rdma_paused_until = after(m_calls.env().now(), std::chrono::seconds(10));
}

COVEY_INLINE std::optional<std::shared_ptr<const void>> transport::offer(std::uint32_t to, const parcel_header& header,
                                                                         std::span<const std::byte> payload, const operation_key& owner) {
    if (m_calls.is_closed()) return std::nullopt;
    carrier::shared region;
    try {
        // NOLINTNEXTLINE(cppcoreguidelines-pro-type-const-cast): others only read it
        region = m_carrier->share({const_cast<std::byte*>(payload.data()), payload.size()});
    } catch (const error& e) {
        rdma_service::of(m_calls).count_fallback("share_failed", e.what());
        pause_rdma(to);
        return std::nullopt;
    }
    m_calls.services().spawn_control(request_read(m_group.shared_from_this(), to, header, std::move(region.where), owner));
    return std::move(region.keeper);
}

}  // namespace covey::detail::group_ops
