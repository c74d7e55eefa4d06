// A TCP connection that has buffers only while they hold bytes.
#pragma once

#include <peerd/relay/reactor.hpp>
#include <peerd/relay/replica_facts.hpp>

#include <covey/core/bytes.hpp>

#include <string_view>

namespace peerd::relaying {

/// Never blocks, and wakes its owner when `transfer` may make progress.
class channel {
public:
    /// Reading pauses while this many bytes are unconsumed.
    static constexpr std::size_t window = std::size_t{64} << 10;

    /// Why a replica has certainly not run the request of a channel that has failed.
    enum class refusal : std::uint8_t {
        none,
        unprocessed,     ///< it has said so
        other_protocol,  ///< it has answered, but not with HTTP/2
        silence,         ///< it has closed the connection without answering
    };

    /// Without a socket, it has failed.
    channel(activity& owner, descriptor socket) : channel(owner) { set_socket(std::move(socket)); }
    virtual ~channel() = default;

    activity& owner() const noexcept { return m_socket.owner(); }
    void set_owner(activity& owner) noexcept { m_socket.set_owner(owner); }
    /// Writes the backlog and reads once. Returns true if anything has changed.
    virtual bool transfer();

    /// Returns true once a dialled connection has reached the replica.
    virtual bool is_established();
    /// Returns true if the replica at the other end wants no further request.
    virtual bool is_withdrawn() const noexcept { return false; }

    /// Returns null unless it is established.
    virtual const replica_facts* facts() const noexcept { return nullptr; }
    virtual refusal why_refused() const noexcept { return refusal::none; }

    /// Lets so many bytes arrive instead of `window`.
    void set_window(std::size_t bytes) noexcept { m_window = bytes; }
    std::string_view input() const noexcept { return covey::as_text(m_input.view()); }
    void consume(std::size_t count) noexcept;
    /// Acknowledges the input now. A program without TCP_NODELAY would otherwise wait 40 ms between the parts of a response.
    virtual void acknowledge() noexcept;
    /// Returns true if nothing will be added to `input`.
    bool has_ended() const noexcept { return m_has_ended; }
    /// Returns true if nothing more can be sent. There may still be input.
    bool has_failed() const noexcept { return m_has_failed; }
    /// Returns true if it failed before the other side had ended its output.
    bool is_cut() const noexcept { return m_is_cut; }

    /// Keeps what the socket does not take as the backlog. Callers bound that by waiting until it is gone.
    virtual void send(std::string_view bytes);
    virtual std::size_t backlog() const noexcept { return m_backlog.size(); }
    /// Half-closes after the backlog. It may be repeated.
    virtual void end_output();
    /// Makes the destructor reset the connection. An orderly close would look as if this side had only finished sending.
    void abort() noexcept;

protected:
    /// Does nothing until it has a socket.
    explicit channel(activity& owner) : m_socket(owner, descriptor()) {}
    /// Call it only before the channel is established.
    void set_socket(descriptor socket);
    /// Takes what the socket has delivered, which is empty at its end.
    virtual void on_received(std::string_view bytes);
    void add_input(std::string_view bytes) { m_input.append(bytes.data(), bytes.size()); }
    bool takes_input() const noexcept { return m_input.size() < m_window; }
    /// Records an orderly end, even if a reset has overtaken it.
    void end_input() noexcept {
        m_has_ended = true;
        m_is_cut = false;
    }
    /// Ends both directions.
    void fail() noexcept;
    /// Returns true if the other side's kernel has not confirmed some bytes that were sent.
    bool has_unacknowledged_bytes() const noexcept;
    bool is_aborted() const noexcept { return m_is_aborted; }
    std::span<char> scratch() const noexcept { return m_socket.loop().scratch(); }

private:
    bool flush();
    bool receive();
    std::size_t write_some(std::string_view bytes) noexcept;
    void note_error(int number) noexcept;

    watched_socket m_socket;
    covey::byte_buffer m_input;
    covey::byte_buffer m_backlog;
    std::size_t m_window = window;
    bool m_is_established = false;
    bool m_is_reading = true;
    bool m_is_ending_output = false;
    bool m_has_ended = false;
    bool m_has_failed = false;
    bool m_is_cut = false;
    bool m_is_aborted = false;
};

}  // namespace peerd::relaying
