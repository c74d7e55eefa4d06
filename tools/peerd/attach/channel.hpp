// A channel joins something at a client, such as a terminal or a socket, with something of a job. It runs over the client's link to the
// daemon, so the client needs no other port, and accepts no connection.
#pragma once

#include <peerd/attach/async_io.hpp>

#include <covey/call/context.hpp>
#include <covey/task/stream.hpp>

namespace peerd {

/// Sent in calls. Never renumber the kinds.
struct channel_item {
    enum class type : std::uint8_t {
        opened,     ///< the first: `number` names the channel; `text` is a note for the user, or a tunnel's settings
        absent,     ///< in place of that: it is not on this daemon
        data,       ///< in `text`, as are the next
        errors,     ///< the error output of a command
        end,        ///< no more data follows in this direction
        resize,     ///< `number` is 65536 times the rows, plus the columns
        exited,     ///< `number` is a wait status, and `text` may say more
        datagram,   ///< `text` is a proxy_message
        incoming,   ///< a connection with this `number` waits at a tunnel
        listening,  ///< an attached main process has its peer

        // Only on the connections of a lasting channel.
        position,      ///< the next of the items above has this `number`, counted from 0
        acknowledged,  ///< so many have been passed on. It is also the sign of life
        closed,        ///< the daemon's last; `text` says why, after a failure
    };
    type kind = type::data;
    std::uint64_t number = 0;
    std::string text{};
};

/// Sent in calls. Never renumber the kinds.
struct channel_request {
    enum class type : std::uint8_t {
        probe,    ///< it only finds out whether the process is there
        command,  ///< runs `words` beside the process, or a shell
        port,     ///< connects to the port `number` on the process's host
        app,      ///< connects to the gateway of the app `job`
        input,    ///< takes the input or terminal of the main process; `tunnel` may be the number of a log_hold, which lasts as the channel
        tunnel,   ///< stands for the attached main process on the daemon's network
        dial,     ///< connects from `tunnel` to the address `words[0]`
        accept,   ///< takes the connection `number` at `tunnel`
        hold,     ///< its end stops the job of the submission `number`, or only while queued if that reads input; it is lasting
    };
    static constexpr std::uint32_t any_process = UINT32_MAX;

    type kind = type::probe;
    std::string job{};
    std::uint32_t process = 0;
    std::uint64_t number = 0;
    std::uint64_t tunnel = 0;
    std::vector<std::string> words{};
    std::string terminal{};  ///< a command's TERM; then `number` is its size, as in `resize`. Empty: it gets pipes
};

/// One task at a time reads, and one writes, possibly on another thread.
class channel_end {
public:
    virtual ~channel_end() = default;
    /// Returns nothing when nothing more will come. At the daemon, that closes the channel.
    virtual covey::task<std::optional<channel_item>> read() = 0;
    virtual covey::task<void> write(channel_item item) = 0;
    /// A lasting channel calls it several times a second, with whether the other side has stopped answering.
    virtual void note_silence(bool /*is_silent*/) {}
};

/// Returns an end for a connected, non-blocking socket.
std::shared_ptr<channel_end> make_socket_end(descriptor socket);

// ---- Remote functions, for a job's owner and administrators. They throw std::runtime_error.

/// The channel lasts as long as the stream.
covey::stream<channel_item> open_channel(covey::context& ctx, channel_request request);
/// The stream is one connection of the lasting channel that the caller has named `key`. If the caller falls silent, the channel waits
/// `timeout_s` for another. With 0, it only connects to a channel that exists.
covey::stream<channel_item> open_lasting_channel(covey::context& ctx, channel_request request, std::uint64_t key, std::uint32_t timeout_s);
covey::task<void> write_channel(covey::context& ctx, std::uint64_t channel, covey::stream<channel_item> items);

// ---- At the client

struct remote_channel {
    covey::peer_id daemon;
    channel_item opened;
    covey::stream<channel_item> items;
    std::uint64_t key = 0;  ///< of a lasting channel

    /// Returns what names it as channel_request::tunnel.
    std::uint64_t name() const noexcept { return key != 0 ? key : opened.number; }
};
/// Returns null if it is absent there. Destroy it before the peer. All but probes and ports are lasting.
covey::task<std::unique_ptr<remote_channel>> open_channel_at(covey::peer_id daemon, channel_request request);
/// Passes items on in both directions, until the daemon closes the channel. Throws what ends it otherwise.
covey::task<void> join_channel(std::unique_ptr<remote_channel> far, std::shared_ptr<channel_end> near);

}  // namespace peerd
