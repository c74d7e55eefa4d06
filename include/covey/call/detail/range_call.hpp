// A range: the first attempts of many calls of one function, which a group of peers makes on behalf of a map.
#pragma once

#include <covey/call/captured_error.hpp>
#include <covey/call/detail/map_source.hpp>
#include <covey/call/detail/range_plan.hpp>
#include <covey/call/detail/typed_call.hpp>
#include <covey/core/detail/owning_ptr.hpp>
#include <covey/task/stream.hpp>

namespace covey::detail {

struct range_order {
    std::uint64_t table = 0;  ///< the digest of the function table
    std::uint32_t function = 0;
    std::uint64_t decoder = 0;
    priority rank = priority::normal;
    std::vector<range_peer> peers{};   ///< the first one receives the order
    std::uint32_t first = 0;           ///< the position of the first call in the map's range
    std::vector<std::string> calls{};  ///< closure and argument of each
    attempt_id first_attempt{};        ///< of the call at position 0, if they are guarded; the others follow it
};

struct range_outcome {
    std::uint32_t position = 0;
    std::string value{};
    std::optional<captured_error> failure{};
};

/// Sends the order and yields exactly one outcome for each call. Calls that are lost with the receiver fail as if it had run them.
/// Throws only `stopped` and std::bad_alloc.
stream<std::vector<range_outcome>> send_range(range_order order);

/// A call whose argument and result are bytes. The constructor's arguments must outlive it.
class encoded_call final : public typed_call {
public:
    encoded_call(const function_entry& entry, const call_decoder& decoder, std::string_view call) noexcept
        : typed_call(true, true, false), m_entry(entry), m_decoder(decoder), m_call(as_bytes_view(call)) {}

    locality near() const override { return {}; }
    owning_ptr<function_run> here(bool) override { return m_decoder.decode(m_entry, m_call); }
    void encode(byte_buffer& out, const function_entry&, wire::apart_output*) const override { out.append(m_call); }
    std::uint8_t unused_optionals() const noexcept override { return 0; }
    void deliver(bytes_view body) override { m_result = as_text(body); }
    outgoing_call::parts_maker makes_parts() const noexcept override { return nullptr; }
    void deliver_parts(incoming_parts&) override {}

    /// Once, when it has ended.
    std::string take_result() {
        if (ran == nullptr) return std::move(m_result);
        byte_buffer out;
        ran->write(out, nullptr);
        return std::string(as_text(out.view()));
    }

private:
    const function_entry& m_entry;
    const call_decoder& m_decoder;
    const bytes_view m_call;
    std::string m_result;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/range_call.ipp>
#endif
