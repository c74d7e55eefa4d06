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
#include <chrono>
#include <mutex>
#include <utility>

namespace covey::fabric {

COVEY_INLINE void port::state::run() noexcept {
    std::vector<std::shared_ptr<transfer>> ended;
    while (work(ended)) ended.clear();  // with their regions, whose end takes a turn of its own
    {
        const std::lock_guard mine(progress);
        ep.reset();  // nothing reads or writes the memory any more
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
    {
        const std::lock_guard mine(progress);
        if (!look_at_orders()) return false;
        has_backlog = false;
        std::list<std::shared_ptr<transfer>> served;
        for (auto next = running.begin(); next != running.end();) {
            const auto at = next++;
            transfer& t = **at;
            const std::size_t before = t.under_way;
            has_backlog |= push(t, !served.empty());
            if (t.under_way > before) {
                served.splice(served.end(), running, at);
            } else if (t.under_way == 0 && (t.done.is_set() || !t.is_wanted.load(std::memory_order_relaxed))) {
                ended.push_back(std::move(*at));
                running.erase(at);
            }
        }
        running.splice(running.end(), served);
        if (drain() || !ended.empty()) return true;
        if (completions_fd < 0) {
            // Remote access to a region may need this side to make progress, and produces no completion.
            sleep_us = !running.empty() ? 20 : exposed_regions != 0 ? 200 : 100'000;
        } else {
            fid* const all[] = {&completions->fid};
            if (fi_trywait(fabric.get(), const_cast<fid**>(all), 1) != FI_SUCCESS) return true;
            if (has_backlog) sleep_us = 1000;
        }
    }
    pollfd wakes[] = {{bell.get(), POLLIN, 0}, {completions_fd, POLLIN, 0}};
    const timespec limit{0, sleep_us * 1000};
    ::ppoll(wakes, 2, sleep_us != 0 ? &limit : nullptr, nullptr);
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
    for (const std::vector<std::byte>& address : ends) {
        const auto [at, is_new] = known.emplace(address, FI_ADDR_UNSPEC);
        if (!is_new && at->second == FI_ADDR_UNSPEC) continue;
        given_up.push_back(address);
        if (given_up.size() > given_up_max) {
            known.erase(given_up.front());
            given_up.pop_front();
        }
        if (is_new) continue;
        for (const std::shared_ptr<transfer>& t : running) {
            if (t->to != at->second) continue;
            fail(*t, errc::peer_lost, "the other process is gone");
            t->to = FI_ADDR_UNSPEC;  // the number will be reused
        }
        in_flight_to.erase(at->second);
        fi_av_remove(addresses.get(), &at->second, 1, 0);
        at->second = FI_ADDR_UNSPEC;
    }
    return !closes;
}

COVEY_INLINE void port::state::begin(transfer& t) {
    auto at = known.find(t.remote.address);
    if (at == known.end()) {
        fi_addr_t to = FI_ADDR_UNSPEC;
        if (t.remote.address.size() != own_address.size() ||
            fi_av_insert(addresses.get(), t.remote.address.data(), 1, &to, 0, nullptr) != 1)
            return fail(t, errc::bad_argument, "invalid fabric address");
        at = known.emplace(t.remote.address, to).first;
    }
    // libfabric 1.17 ends the program when an address is used again while what was under way to it comes back.
    if (at->second == FI_ADDR_UNSPEC) return fail(t, errc::peer_lost, "the other process was given up");
    t.to = at->second;
    t.since = transfer::clock::now();
    for (transfer::piece& p : t.pieces) {
        p.of = &t;
        t.idle.push_back(&p);
    }
}

/// FI_EAGAIN means a full queue or no connection, and a process that is gone causes it forever. Fails the transfer after 3 s of refusals
/// that a full queue cannot explain.
COVEY_INLINE void port::state::refused(transfer& t, transfer::clock::time_point now, bool is_behind_others) {
    constexpr transfer::clock::duration limit = std::chrono::seconds(3), max_step = std::chrono::milliseconds(100);
    const bool may_be_full = is_behind_others || in_flight_to[t.to] != 0 || (in_flight != 0 && in_flight >= info->tx_attr->size);
    // A long step means that this thread did not run.
    t.refused_for = may_be_full ? transfer::clock::duration{} : t.refused_for + std::min(now - t.since, max_step);
    t.since = now;
    if (t.refused_for > limit) fail(t, errc::link_lost, "no connection to the other process");
}

/// Gives libfabric as many pieces as it takes. True: there are more, which it does not take now.
COVEY_INLINE bool port::state::push(transfer& t, bool is_behind_others) {
    if (t.done.is_set() || !t.is_wanted.load(std::memory_order_relaxed)) return false;
    while (!t.idle.empty() && (t.begun < t.bytes || (t.bytes == 0 && t.begun == 0 && t.under_way == 0 && t.waiting.empty()))) {
        transfer::piece& p = *t.idle.back();
        t.idle.pop_back();
        p.first = t.begun;
        p.bytes = std::min(transfer::piece_bytes, t.bytes - t.begun);
        p.failures = 0;
        p.again = {};
        t.begun += p.bytes;
        t.waiting.push_back(&p);
    }
    const transfer::clock::time_point now = transfer::clock::now();
    for (auto at = t.waiting.begin(); at != t.waiting.end();) {
        if ((*at)->again > now) {
            ++at;
            continue;
        }
        const ssize_t outcome = give(t, **at);
        if (outcome == 0) {
            ++t.under_way;
            ++in_flight;
            ++in_flight_to[t.to];
            t.refused_for = {};
            t.since = now;
            at = t.waiting.erase(at);
        } else if (outcome == -FI_EAGAIN || outcome == -FI_ENOTCONN) {
            refused(t, now, is_behind_others);
            break;
        } else {
            fail(t, errc::link_lost, fi_strerror(static_cast<int>(-outcome)));
            break;
        }
    }
    return !t.waiting.empty() && !t.done.is_set();
}

COVEY_INLINE ssize_t port::state::give(transfer& t, transfer::piece& p) {
    std::byte* const at = t.local->bytes().data() + t.at + p.first;
    void* known_as = t.local->m_registered->descriptor();
    const std::uint64_t there = t.remote.first + p.first;
    if (t.what == transfer::kind::read) return fi_read(ep.get(), at, p.bytes, known_as, t.to, there, t.remote.key, &p.context);
    // When it is done the bytes are there, not only on their way.
    iovec mine{at, p.bytes};
    fi_rma_iov theirs{there, p.bytes, t.remote.key};
    fi_msg_rma message{};
    message.msg_iov = &mine;
    message.desc = &known_as;
    message.iov_count = 1;
    message.addr = t.to;
    message.rma_iov = &theirs;
    message.rma_iov_count = 1;
    message.context = &p.context;
    message.data = t.immediate;
    const bool has_number = t.what == transfer::kind::write_with_immediate;
    return fi_writemsg(ep.get(), &message, FI_COMPLETION | FI_DELIVERY_COMPLETE | (has_number ? FI_REMOTE_CQ_DATA : 0));
}

COVEY_INLINE bool port::state::drain() {
    bool has_found = false;
    for (;;) {
        std::array<fi_cq_data_entry, 64> some{};
        const ssize_t n = fi_cq_read(completions.get(), some.data(), some.size());
        if (n == -FI_EAVAIL) {
            fi_cq_err_entry why{};
            if (fi_cq_readerr(completions.get(), &why, 0) == 1 && why.op_context != nullptr)
                ended(*static_cast<transfer::piece*>(why.op_context), why.err);
            has_found = true;
            continue;
        }
        if (n <= 0) return has_found;
        has_found = true;
        for (ssize_t i = 0; i < n; ++i) {
            const fi_cq_data_entry& each = some[static_cast<std::size_t>(i)];
            if ((each.flags & FI_REMOTE_CQ_DATA) != 0) {
                immediates.try_send(static_cast<std::uint32_t>(each.data));
            } else if (each.op_context != nullptr) {
                ended(*static_cast<transfer::piece*>(each.op_context), 0);
            }
        }
    }
}

COVEY_INLINE void port::state::ended(transfer::piece& p, int why) {
    constexpr int failures_max = 2;
    transfer& t = *p.of;
    --t.under_way;
    --in_flight;
    if (t.to != FI_ADDR_UNSPEC) --in_flight_to[t.to];
    t.since = transfer::clock::now();
    const bool is_cut_off = why == FI_ECANCELED || why == FI_ENOTCONN;
    if (is_cut_off && ++p.failures <= failures_max && t.what != transfer::kind::write_with_immediate) {
        // The connection was reset, perhaps for what somebody else asked for; it is there again after some 40 ms.
        p.again = t.since + std::chrono::milliseconds(50);
        t.waiting.push_back(&p);
        return;
    }
    if (why != 0) return fail(t, errc::link_lost, is_cut_off ? "the other process is gone, or refuses" : fi_strerror(why));
    t.idle.push_back(&p);
    if (t.begun == t.bytes && t.waiting.empty() && t.under_way == 0) t.done.set();
}

COVEY_INLINE void port::state::fail(transfer& t, errc code, std::string_view why) {
    if (t.done.is_set()) return;
    t.failure = code;
    t.why = detail::concat({description, ": ", why});
    t.done.set();
}

}  // namespace covey::fabric
