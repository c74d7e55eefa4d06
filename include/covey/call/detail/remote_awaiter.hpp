// A call over a channel.
#pragma once

#include <covey/call/detail/outgoing.hpp>
#include <covey/call/detail/typed_call.hpp>
#include <covey/net/lent_parts.hpp>
#include <covey/task/detail/race.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

namespace covey::detail {

/// `co_await remote_awaiter(channel, entry, call, terms)`: then `call` has its result, or it throws what went wrong. One that nobody awaits
/// is complete when it is sent.
class remote_awaiter final : public outgoing_call {
public:
    remote_awaiter(std::shared_ptr<call_channel> channel, const function_entry& entry, typed_call& call, const call_terms& terms,
                   argument_gate* gate = nullptr)
        : outgoing_call(entry, terms, call.is_awaited ? ends::when_answered : ends::when_sent), m_call(call), m_gate(gate) {
        // One that must not run twice is sent again, from wherever its arguments are by then.
        if (call.has_large_arguments && call.is_awaited && !terms.once) m_lent.emplace();
        if (call.gate != nullptr && (call.gate->outlives_link || !call.is_awaited)) outlive_link();
        use(std::move(channel));
    }

private:
    argument_gate* argument() noexcept override { return m_gate; }
    net::lent_parts* lent() noexcept override { return m_lent ? &*m_lent : nullptr; }
    void encode(byte_buffer& out) const override { m_call.encode(out, function(), m_lent ? &m_lent->values : nullptr); }
    std::uint8_t unused_optionals() const noexcept override { return m_call.unused_optionals(); }
    void deliver(bytes_view body) override {
        if (m_call.is_awaited) m_call.deliver(body);
    }
    parts_maker makes_parts() const noexcept override { return m_call.is_awaited ? m_call.makes_parts() : nullptr; }
    abandoned_call remains() const noexcept override { return {m_call.is_awaited ? m_call.discards() : nullptr, keeper_of(caller().stop)}; }
    void deliver_parts(incoming_parts& parts) override { m_call.deliver_parts(parts); }
    void on_sent() noexcept override {
        if (m_call.gate != nullptr) m_call.gate->on_sent();
    }

    typed_call& m_call;
    argument_gate* const m_gate;  // null: no argument is a stream
    mutable std::optional<net::lent_parts> m_lent;
};

}  // namespace covey::detail
