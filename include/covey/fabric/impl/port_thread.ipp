// The thread of a port: it gives transfers to libfabric and hears how they ended.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/core/error.hpp>
#include <covey/fabric/detail/libfabric.hpp>
#include <covey/fabric/impl/port_state.hpp>

#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <mutex>
#include <utility>

namespace covey::fabric {

/// TCP reports a reset connection as any of these, depending on which system call finds it.
inline bool is_disconnection(ssize_t code) noexcept {
    return code == FI_ENOTCONN || code == FI_ECONNRESET || code == FI_ECONNABORTED || code == EPIPE;
}

COVEY_INLINE void port::state::run() noexcept {
    std::vector<std::shared_ptr<transfer>> ended;
    while (work(ended)) ended.clear();  // with their regions, whose end takes a turn of its own
    {
        const std::lock_guard mine(progress);
        if (!close_all()) {
            for (const std::shared_ptr<transfer>& t : running) abandon(t);
        }
        const std::lock_guard lock(mutex);
        is_closed = true;
        ended.insert(ended.end(), fresh.begin(), fresh.end());
        ended.insert(ended.end(), running.begin(), running.end());
        fresh.clear();
        running.clear();
    }
    for (const std::shared_ptr<transfer>& t : ended) fail(*t, errc::shut_down, "this port was closed");
}

/// Does what there is to do, or sleeps until there is something. False: it is closing.
COVEY_INLINE bool port::state::work(std::vector<std::shared_ptr<transfer>>& ended) {
    long sleep_us = 0;  // 0: until woken
    std::array<pollfd, 1 + max_endpoints> wakes{{{bell.get(), POLLIN, 0}}};
    std::size_t wake_count = 1;
    {
        const std::lock_guard mine(progress);
        if (!look_at_orders()) return false;
        const bool has_closed = close_retired();  // before a new endpoint needs their locked memory
        has_backlog = false;
        bool needs_ticks = false;
        std::list<std::shared_ptr<transfer>> served;
        for (auto next = running.begin(); next != running.end();) {
            const auto at = next++;
            transfer& t = **at;
            const std::size_t before = t.under_way;
            has_backlog |= push(t, !served.empty());
            needs_ticks |= t.limits.stall_timeout != duration::zero();
            if (t.under_way > before) {
                served.splice(served.end(), running, at);
            } else if (t.under_way == 0 && !t.is_awaited()) {
                ended.push_back(std::move(*at));
                running.erase(at);
            }
        }
        running.splice(running.end(), served);
        bool has_found = false;
        for (const std::unique_ptr<port_endpoint>& each : endpoints) has_found |= drain(*each);
        if (needs_ticks) watch_stalls();
        if (has_found || has_closed || !ended.empty()) return true;
        if (listener->completions_fd < 0) {
            // Remote access to a region may need this side to make progress, and produces no completion.
            sleep_us = !running.empty() ? 20 : exposed_regions != 0 ? 200 : 100'000;
        } else {
            for (const std::unique_ptr<port_endpoint>& each : endpoints) {
                fid* queue = &each->completions->fid;
                if (fi_trywait(fabric.get(), &queue, 1) != FI_SUCCESS) return true;
                wakes[wake_count++] = {each->completions_fd, POLLIN, 0};
                needs_ticks |= each.get() != listener && each.get() != sender;  // to close it
            }
            // A completion that another thread's call produces may not wake the descriptor. Source: fi_cxi(7), "Wait Objects".
            needs_ticks |= !provider_name.ends_with(";ofi_rxm");
            sleep_us = has_backlog ? 1000 : needs_ticks ? tick_period / std::chrono::microseconds(1) : 0;
        }
    }
    const timespec limit{0, sleep_us * 1000};
    ::ppoll(wakes.data(), wake_count, sleep_us != 0 ? &limit : nullptr, nullptr);
    eventfd_t n = 0;
    if (wakes[0].revents != 0) ::eventfd_read(bell.get(), &n);
    return true;
}

/// False: it is closing.
COVEY_INLINE bool port::state::look_at_orders() {
    std::vector<std::shared_ptr<transfer>> begins;
    std::vector<std::vector<std::byte>> ends;
    bool closes = false;
    {
        const std::lock_guard lock(mutex);
        begins.swap(fresh);
        ends.swap(gone);
        closes = is_closing;
    }
    for (std::shared_ptr<transfer>& t : begins) {
        begin(*t);
        running.push_back(std::move(t));
    }
    for (const std::vector<std::byte>& address : ends) give_up(address);
    return !closes;
}

COVEY_INLINE void port::state::begin(transfer& t) {
    if (t.remote.address.size() != own_address.size()) return fail(t, errc::bad_argument, "invalid fabric address");
    if (given_up.contains(t.remote.address)) return fail(t, errc::peer_lost, "the other process was given up");
    if (t.limits.connect_timeout == duration::zero()) t.limits.connect_timeout = std::chrono::seconds(is_verbs() ? 8 : 3);
    t.since = transfer::clock::now();
    for (transfer::piece& p : t.pieces) {
        p.of = &t;
        t.idle.push_back(&p);
    }
}

/// FI_EAGAIN means a full queue or no connection, and a process that is gone causes it forever. Fails the transfer after its
/// `connect_timeout` of refusals that a full queue cannot explain.
COVEY_INLINE void port::state::refused(transfer& t, const route& via, transfer::clock::time_point now, bool is_behind_others) {
    constexpr transfer::clock::duration max_step = std::chrono::milliseconds(100);
    const std::size_t in_flight = via.from->in_flight;
    const bool may_be_full = is_behind_others || via.in_flight != 0 || (in_flight != 0 && in_flight >= info->tx_attr->size);
    // A long step means that this thread did not run.
    t.refused_for = may_be_full ? transfer::clock::duration{} : t.refused_for + std::min(now - t.since, max_step);
    t.since = now;
    if (t.refused_for <= t.limits.connect_timeout) return;
    const char* const causes = is_verbs() ? ", which has ended, is unreachable or is short of locked memory" : "";
    fail(t, errc::link_lost, detail::concat({"no connection to the other process", causes, locked_memory_hint()}));
    // Not once for each of many waiting transfers, or no other connection would get the time to form.
    if (now - via.created > t.limits.connect_timeout / 2) retire(via.from);
}

/// Gives libfabric as many pieces as it takes. True: there are more, which it does not take now.
COVEY_INLINE bool port::state::push(transfer& t, bool is_behind_others) {
    if (!t.is_awaited()) return false;
    while (!t.idle.empty() && (t.begun < t.bytes || (t.bytes == 0 && t.begun == 0 && t.under_way == 0 && t.waiting.empty()))) {
        transfer::piece& p = *t.idle.back();
        t.idle.pop_back();
        p.first = t.begun;
        p.bytes = std::min(transfer::piece_bytes, t.bytes - t.begun);
        p.failures = 0;
        t.begun += p.bytes;
        t.waiting.push_back(&p);
    }
    if (t.waiting.empty()) return false;
    const transfer::clock::time_point now = transfer::clock::now();
    if (t.again > now) return true;
    route* const via = route_for(t);
    while (via != nullptr && !t.waiting.empty()) {
        transfer::piece& p = *t.waiting.front();
        // A retry goes alone, so that the piece that reset the connection does not take the others along again.
        if (p.failures != 0) via->is_exclusive = true;
        if (via->is_exclusive && via->in_flight != 0) {
            t.refused_for = {};
            break;
        }
        const ssize_t outcome = give(t, p, *via);
        if (outcome == 0) {
            p.take_off(*via);
            t.refused_for = {};
            t.since = now;
            t.waiting.erase(t.waiting.begin());
        } else if (outcome == -FI_EAGAIN || is_disconnection(-outcome)) {
            refused(t, *via, now, is_behind_others);
            break;
        } else {
            fail(t, errc::link_lost, fi_strerror(static_cast<int>(-outcome)) + locked_memory_hint());
            break;
        }
    }
    return !t.waiting.empty() && !t.done.is_set();
}

COVEY_INLINE ssize_t port::state::give(transfer& t, transfer::piece& p, const route& via) {
    fid_ep* const ep = via.from->ep.get();
    std::byte* const at = t.local->bytes().data() + t.at + p.first;
    void* known_as = t.local->m_registered->descriptor();
    const std::uint64_t there = t.remote.first + p.first;
    if (t.what == transfer::kind::read) return fi_read(ep, at, p.bytes, known_as, via.to, there, t.remote.key, &p.context);
    // FI_DELIVERY_COMPLETE asks for a completion once the bytes are in the other memory. verbs ignores it, and completes when the other
    // card has them. Sources: fi_verbs(7), "Operation flags", and vrb_msg_ep_rma_writemsg in libfabric's prov/verbs/src/verbs_rma.c.
    iovec mine{at, p.bytes};
    fi_rma_iov theirs{there, p.bytes, t.remote.key};
    fi_msg_rma message{};
    message.msg_iov = &mine;
    message.desc = &known_as;
    message.iov_count = 1;
    message.addr = via.to;
    message.rma_iov = &theirs;
    message.rma_iov_count = 1;
    message.context = &p.context;
    message.data = t.immediate;
    const bool has_number = t.what == transfer::kind::write_with_immediate;
    return fi_writemsg(ep, &message, FI_COMPLETION | FI_DELIVERY_COMPLETE | (has_number ? FI_REMOTE_CQ_DATA : 0));
}

COVEY_INLINE bool port::state::drain(const port_endpoint& from) {
    from.discard_events();
    bool has_found = false;
    for (;;) {
        std::array<fi_cq_data_entry, 64> some{};
        const ssize_t n = fi_cq_read(from.completions.get(), some.data(), some.size());
        if (n == -FI_EAVAIL) {
            fi_cq_err_entry why{};
            if (fi_cq_readerr(from.completions.get(), &why, 0) == 1 && why.op_context != nullptr)
                failed(*static_cast<transfer::piece*>(why.op_context), why);
            has_found = true;
            continue;
        }
        if (n <= 0) return has_found;
        has_found = true;
        for (ssize_t i = 0; i < n; ++i) {
            const fi_cq_data_entry& each = some[static_cast<std::size_t>(i)];
            // opx also sets FI_REMOTE_CQ_DATA in the writer's own completion. Source: libfabric's prov/opx/src/fi_opx_rma.c.
            const bool is_own_write = (each.flags & (FI_WRITE | FI_REMOTE_WRITE)) == FI_WRITE;
            if ((each.flags & FI_REMOTE_CQ_DATA) != 0 && !is_own_write) {
                immediates.try_send(static_cast<std::uint32_t>(each.data));
            } else if (each.op_context != nullptr) {
                succeeded(*static_cast<transfer::piece*>(each.op_context));
            }
        }
    }
}

COVEY_INLINE void port::state::succeeded(transfer::piece& p) {
    transfer& t = *p.of;
    p.land().progress_tick = tick;
    t.since = transfer::clock::now();
    t.idle.push_back(&p);
    if (t.begun == t.bytes && t.waiting.empty() && t.under_way == 0) t.done.set();
}

COVEY_INLINE void port::state::failed(transfer::piece& p, const fi_cq_err_entry& why) {
    constexpr int failures_max = 2;
    constexpr int verbs_access_error = 10, verbs_no_answer = 12;  // IBV_WC_REM_ACCESS_ERR and IBV_WC_RETRY_EXC_ERR
    transfer& t = *p.of;
    retire(p.land().from);
    t.since = transfer::clock::now();
    const int verbs_status = is_verbs() && why.err == FI_EIO ? why.prov_errno : 0;
    const bool is_cut_off = why.err == FI_ECANCELED || is_disconnection(why.err);
    const bool may_repeat =
        t.what == transfer::kind::read ? is_cut_off || verbs_status == verbs_no_answer : is_cut_off && t.what == transfer::kind::write;
    if (may_repeat && ++p.failures <= failures_max) {
        // The connection was reset, perhaps for what somebody else asked for.
        t.again = t.since + std::chrono::milliseconds(50);
        t.waiting.insert(t.waiting.begin(), &p);
        return;
    }
    const char* cause = is_cut_off ? "the other process is gone, or refuses" : fi_strerror(why.err);
    if (verbs_status == verbs_access_error)
        cause = "the other card refused the access: wrong key or range, no permission, or a closed region";
    if (verbs_status == verbs_no_answer) cause = "the other card does not answer: its process has ended, or the network is down";
    fail(t, errc::link_lost, cause);
}

COVEY_INLINE void port::state::fail(transfer& t, errc code, std::string_view why) {
    if (t.done.is_set()) return;
    t.failure = code;
    t.why = detail::concat({description, ": ", why});
    t.done.set();
}

}  // namespace covey::fabric
