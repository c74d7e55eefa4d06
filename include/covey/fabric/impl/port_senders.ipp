// The endpoints that a port's transfers leave from, and their replacement after a failure. The module's README has the reasons.
#pragma once

#include <covey/fabric/impl/port_state.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <cstdio>
#include <memory>
#include <vector>

namespace covey::fabric {

/// Returns the route for the next pieces of a transfer, or fails the transfer and returns null.
COVEY_INLINE route* port::state::route_for(transfer& t) {
    if (sender == nullptr && endpoints.size() >= max_endpoints) sender = endpoints.back().get();  // all still wait for silent processes
    if (sender == nullptr) {
        try {
            sender = endpoints.emplace_back(std::make_unique<port_endpoint>(fabric.get(), domain.get(), info, description)).get();
        } catch (const error& e) {
            fail(t, errc::link_lost, e.what() + locked_memory_hint());
            return nullptr;
        }
    }
    route* const found = sender->route_to(t.remote.address);
    if (found == nullptr) fail(t, errc::bad_argument, "invalid fabric address");
    if (max_peers != 0 && sender->routes.size() > max_peers) {
        const std::string text =
            detail::concat({"covey: warning: ", description, " has more than ", max_peers,
                            " peers, which can overrun its completion queue and break connections; raise FI_UNIVERSE_SIZE on all hosts\n"});
        static_cast<void>(std::fputs(text.c_str(), stderr));
        max_peers = 0;
    }
    return found;
}

/// Connecting can block for seconds, so only the port's thread does it.
COVEY_INLINE bool port::state::is_connected(const std::vector<std::byte>& address) const {
    if (sender == nullptr) return false;
    const auto found = sender->routes.find(address);
    return found != sender->routes.end() && found->second.progress_tick != 0;
}

/// Later pieces leave from a new endpoint. Those in flight may finish.
COVEY_INLINE void port::state::retire(const port_endpoint* failed) noexcept {
    if (has_senders && sender == failed) sender = nullptr;
}

/// The tcp provider of libfabric 1.17 crashes if a connection is closed in the middle of a read.
COVEY_INLINE bool port::state::may_close(const port_endpoint& which) const noexcept {
    return which.in_flight == 0 || provider_name != "tcp;ofi_rxm" || FI_MAJOR(info->fabric_attr->prov_version) >= 118;
}

/// Ends all access to local memory. Returns false if the provider refuses, so that transfers may still be running.
COVEY_INLINE bool port::state::close_all() {
    sender = nullptr;
    for (; endpoints.size() > 1; endpoints.pop_back()) {
        if (!may_close(*endpoints.back())) abandon(std::move(endpoints.back()));
    }
    for (region::registration* each : bound) each->memory.reset();  // fi_mr(3) requires them to be closed first
    if (fi_close(&listener->ep.release()->fid) == 0) return true;
    abandon(std::move(endpoints.front()));
    return false;
}

/// Closes the retired endpoints whose pieces nobody awaits. Returns true if it closed any.
COVEY_INLINE bool port::state::close_retired() {
    constexpr std::chrono::seconds grace(1);  // for the pieces of an endpoint that cannot be closed yet
    const std::size_t before = endpoints.size();
    for (auto at = endpoints.begin() + 1; at != endpoints.end();) {
        port_endpoint* const retired = at->get();
        const auto is_there = [retired](const transfer::piece& p) { return p.via != nullptr && p.via->from == retired; };
        const auto awaits = [&](const std::shared_ptr<transfer>& t) {
            return t->is_awaited() && std::any_of(t->pieces.begin(), t->pieces.end(), is_there);
        };
        if (retired == sender || std::any_of(running.begin(), running.end(), awaits)) {
            retired->unawaited_since.reset();
        } else if (!retired->unawaited_since) {
            retired->unawaited_since = transfer::clock::now();
        }
        const bool can_close = may_close(*retired);
        if (!retired->unawaited_since || (!can_close && transfer::clock::now() < *retired->unawaited_since + grace)) {
            ++at;
            continue;
        }
        for (const std::shared_ptr<transfer>& t : running) {
            for (transfer::piece& p : t->pieces) {
                if (is_there(p)) p.land();
            }
        }
        COVEY_ASSERT(retired->in_flight == 0);
        if (!can_close) abandon(std::move(*at));
        at = endpoints.erase(at);  // stops all access to their regions, which the caller releases later
    }
    return endpoints.size() != before;
}

COVEY_INLINE void port::state::give_up(const std::vector<std::byte>& address) {
    if (!given_up.insert(address).second) return;
    given_up_order.push_back(address);
    if (given_up_order.size() > given_up_max) {
        given_up.erase(given_up_order.front());
        given_up_order.pop_front();
    }
    for (const std::shared_ptr<transfer>& t : running) {
        if (t->remote.address == address) fail(*t, errc::peer_lost, "the other process is gone");
    }
    if (sender == nullptr) return;
    const auto found = sender->routes.find(address);
    if (found == sender->routes.end()) return;
    if (has_senders) return retire(sender);
    if (found->second.in_flight != 0) return;  // fi_av(3) leaves their outcome undefined
    fi_av_remove(sender->addresses.get(), &found->second.to, 1, 0);
    sender->routes.erase(found);
}

/// Fails the transfers whose destination has completed nothing for their `stall_timeout`. Counts ticks instead of time, so that a pause of
/// this process is not a stall.
COVEY_INLINE void port::state::watch_stalls() {
    const transfer::clock::time_point now = transfer::clock::now();
    if (now < next_tick) return;
    next_tick = now + tick_period;
    for (const std::shared_ptr<transfer>& t : running) {
        if (t->limits.stall_timeout == duration::zero()) continue;
        const bool has_progressed = std::any_of(endpoints.begin(), endpoints.end(), [&](const std::unique_ptr<port_endpoint>& each) {
            const auto found = each->routes.find(t->remote.address);
            return found != each->routes.end() && found->second.progress_tick == tick;
        });
        t->stalled_for = has_progressed ? duration::zero() : t->stalled_for + tick_period;
        if (t->stalled_for <= t->limits.stall_timeout) continue;
        const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(t->limits.stall_timeout).count();
        fail(*t, errc::timed_out, detail::concat({"nothing arrived for ", ms, " ms; check the network between the cards"}));
        for (const transfer::piece& p : t->pieces) {
            if (p.via != nullptr) retire(p.via->from);
        }
    }
    ++tick;
}

}  // namespace covey::fabric
