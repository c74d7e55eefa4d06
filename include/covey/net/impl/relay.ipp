#pragma once

#include <covey/net/detail/relay.hpp>

#include <algorithm>
#include <utility>
#include <vector>

namespace covey::net::detail {

COVEY_INLINE void relay::connect(peer_id member, unique_function<void(relay&, const std::shared_ptr<link>&)> done) {
    const std::optional<endpoint> address = m_address_of(member);
    if (!address || member == m_self) return done(*this, nullptr);
    auto connected = [weak = weak_from_this(), then = std::move(done)](const std::shared_ptr<link>& made, std::error_code,
                                                                       const std::string&) mutable {
        if (const std::shared_ptr<relay> self = weak.lock()) then(*self, made != nullptr && !made->is_relayed() ? made : nullptr);
    };
    m_links.connect(*address, member, std::chrono::seconds(3), std::move(connected));
}

// ---- at the two ends

COVEY_INLINE void relay::open(std::vector<peer_id> relays, peer_id target) {
    if (relays.empty() || m_links.find(target) != nullptr) return;
    const peer_id via = relays.front();
    relays.erase(relays.begin());
    connect(via, [target, others = std::move(relays)](relay& self, const std::shared_ptr<link>& carrier) {
        if (carrier == nullptr) return self.open(others, target);
        const std::uint64_t number = self.m_env.random();
        {
            const std::lock_guard lock(self.m_mutex);
            if (self.m_attempts.size() >= tunnels_max) self.m_attempts.clear();
            self.m_attempts[number] = {carrier, target, others};
        }
        send_tunnel_message(*carrier, {tunnel_message::step::open, number, target.value});
    });
}

COVEY_INLINE void relay::add_tunnel(link& carrier, std::uint64_t number, peer_id other, bool is_origin) {
    const std::optional<endpoint> here = m_address_of(m_self), there = m_address_of(other);
    const auto made = std::make_shared<tunnel>(m_env, carrier.shared_from_this(), number);
    // Destroying the socket refuses the tunnel.
    std::unique_ptr<stream_socket> socket = made->make_socket(here.value_or(endpoint{}), there.value_or(endpoint{}));
    if (!there) return;
    {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_tunnels, [](const auto& each) { return each.second->has_ended(); });
        if (m_tunnels.size() >= tunnels_max || !m_tunnels.emplace(number, made).second) return;
    }
    if (!is_origin) send_tunnel_message(carrier, {tunnel_message::step::accept, number});
    m_links.add_relayed(std::move(socket), is_origin);
}

COVEY_INLINE void relay::on_answer(link& from, const tunnel_message& message) {
    const bool is_accepted = message.what == tunnel_message::step::accept;
    attempt answered;
    {
        const std::lock_guard lock(m_mutex);
        if (const auto at = m_attempts.find(message.tunnel); at != m_attempts.end() && at->second.carrier.get() == &from) {
            answered = std::move(m_attempts.extract(at).mapped());
            if (is_accepted) std::erase_if(m_attempts, [&answered](const auto& each) { return each.second.target == answered.target; });
        }
    }
    if (!is_accepted) return open(std::move(answered.other_relays), answered.target);
    add_tunnel(from, message.tunnel, m_links.find(answered.target) == nullptr ? answered.target : peer_id{}, true);
}

// ---- in the middle

COVEY_INLINE void relay::add_route(link& origin, const tunnel_message& request) {
    bool is_added = false;
    {
        const std::lock_guard lock(m_mutex);
        is_added = m_routes.size() < tunnels_max && m_routes.emplace(request.tunnel, route{origin.shared_from_this(), nullptr}).second;
    }
    if (!is_added) return static_cast<void>(send_tunnel_message(origin, {tunnel_message::step::close, request.tunnel}));
    connect(peer_id{request.value}, [number = request.tunnel, from = origin.peer()](relay& self, const std::shared_ptr<link>& target) {
        {
            const std::lock_guard lock(self.m_mutex);
            const auto at = self.m_routes.find(number);
            if (at == self.m_routes.end()) return;
            at->second.target = target;
        }
        if (target == nullptr || !send_tunnel_message(*target, {tunnel_message::step::incoming, number, from.value}))
            self.end_route(number);
    });
}

COVEY_INLINE bool relay::forward(const link& from, const tunnel_message& message) {
    std::shared_ptr<link> next;
    {
        const std::lock_guard lock(m_mutex);
        const auto at = m_routes.find(message.tunnel);
        if (at == m_routes.end() || (at->second.origin.get() != &from && at->second.target.get() != &from)) return false;
        next = at->second.origin.get() == &from ? at->second.target : at->second.origin;
    }
    bool goes_on = next != nullptr && message.what != tunnel_message::step::close;
    // The next peer may take smaller frames than this one.
    tunnel_message piece = message;
    for (bytes_view rest = message.bytes; goes_on;) {
        piece.bytes = rest.first(std::min(rest.size(), tunnel_chunk_bytes(*next)));
        rest = rest.subspan(piece.bytes.size());
        goes_on = send_tunnel_message(*next, piece);
        if (rest.empty()) break;
    }
    if (!goes_on) end_route(message.tunnel);
    return true;
}

COVEY_INLINE void relay::end_route(std::uint64_t number) {
    route ended;
    {
        const std::lock_guard lock(m_mutex);
        if (auto node = m_routes.extract(number)) ended = std::move(node.mapped());
    }
    for (link* const side : {ended.origin.get(), ended.target.get()}) {
        if (side != nullptr) send_tunnel_message(*side, {tunnel_message::step::close, number});
    }
}

// ---- events

COVEY_INLINE void relay::on_message(link& from, bytes_view bytes) {
    using step = tunnel_message::step;
    const tunnel_message message = tunnel_message::read(bytes);
    if (from.is_relayed()) return;
    if (message.what == step::open) return add_route(from, message);
    if (message.what == step::incoming) return add_tunnel(from, message.tunnel, peer_id{message.value}, false);
    if (forward(from, message)) return;
    std::shared_ptr<tunnel> end;
    {
        const std::lock_guard lock(m_mutex);
        if (const auto at = m_tunnels.find(message.tunnel); at != m_tunnels.end()) end = at->second;
    }
    if (end == nullptr) return on_answer(from, message);
    if (&end->carrier() == &from) end->on_message(message);
}

COVEY_INLINE void relay::on_link_down(const link& lost) {
    std::vector<std::shared_ptr<tunnel>> tunnels;
    std::vector<std::uint64_t> routes;
    {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_attempts, [&lost](const auto& each) { return each.second.carrier.get() == &lost; });
        for (const auto& [number, each] : m_tunnels) {
            if (&each->carrier() == &lost) tunnels.push_back(each);
        }
        std::erase_if(m_tunnels, [&lost](const auto& each) { return &each.second->carrier() == &lost; });
        for (const auto& [number, each] : m_routes) {
            if (each.origin.get() == &lost || each.target.get() == &lost) routes.push_back(number);
        }
    }
    for (const std::shared_ptr<tunnel>& each : tunnels) each->abort();
    for (const std::uint64_t each : routes) end_route(each);
}

COVEY_INLINE void relay::close() {
    std::map<std::uint64_t, attempt> attempts;
    std::map<std::uint64_t, std::shared_ptr<tunnel>> tunnels;
    std::map<std::uint64_t, route> routes;
    {
        const std::lock_guard lock(m_mutex);
        attempts.swap(m_attempts);
        tunnels.swap(m_tunnels);
        routes.swap(m_routes);
    }
    for (const auto& [number, each] : tunnels) each->abort();
}

}  // namespace covey::net::detail
