// A link: one connection to one other peer, from the first byte to the goodbye.
#pragma once

#include <covey/core/detail/long_step.hpp>
#include <covey/core/environment.hpp>
#include <covey/net/hello.hpp>
#include <covey/net/lent_parts.hpp>
#include <covey/net/link_config.hpp>
#include <covey/net/tls.hpp>
#include <covey/task/work.hpp>
#include <covey/wire/frame.hpp>

#include <atomic>
#include <concepts>
#include <condition_variable>
#include <coroutine>
#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

namespace covey::net {

class link;

/// Where the bytes of a part of a large value go.
struct part_room {
    std::span<std::byte> bytes;   ///< as many as the part has; none: they are not wanted any more
    std::shared_ptr<void> owner;  ///< keeps the memory until the link is done with it
};

/// A dial that has had no answer for a while, or has failed; see link_table::report_unanswered_dials.
struct unanswered_dial {
    endpoint to;              ///< what is dialled
    unsigned round = 1;       ///< counts the reports of this dial, whose intervals double
    bool has_failed = false;  ///< this is the last report
    bool is_awaited = false;  ///< a caller of `connect` waits for it
};

/// What happens to links. Calls for one link come one at a time, in the order up, frames, down, and without any lock of the
/// link held, so that all of its members may be called from inside. Calls for different links may be concurrent.
class link_events {
public:
    virtual ~link_events() = default;
    /// Both sides have introduced themselves: `remote()` is known and `send` works.
    virtual void on_link_up(const std::shared_ptr<link>& l) = 0;
    /// A frame of the kinds mesh, call, reply, failure, cancel, item or credit. `body` is valid during the call only. An exception closes
    /// the link, with the exception's text as the goodbye.
    virtual void on_frame(link& l, const wire::frame_header& h, bytes_view body) = 0;
    /// A part of a large value begins; `h.size` is at least 1. An exception closes the link as above.
    virtual part_room on_part(link&, const wire::frame_header&) { return {}; }
    /// All its bytes are there. Not called for what was not wanted.
    virtual void on_part_end(link&, const wire::frame_header&) {}
    /// Exactly once for every link that was up. `why` is a covey::errc.
    virtual void on_link_down(const std::shared_ptr<link>& l, std::error_code why, const std::string& text) = 0;
    /// Exactly once for every link that was started and never came up.
    virtual void on_link_failed(const std::shared_ptr<link>&, std::error_code, const std::string&) {}
    /// Returns true if a link to that peer may come up another way. The callers of a dial that failed at once then wait a moment.
    virtual bool on_dial_unanswered(const unanswered_dial&) { return false; }
};

/// What whoever takes a link's events keeps for it: found without a look-up, destroyed with the link.
class link_attachment {
public:
    virtual ~link_attachment() = default;
};

/// How a link begins.
struct link_setup {
    link_config config;                      ///< limits and times of this side
    hello self;                              ///< what this side says about itself
    peer_id expected{};                      ///< whom the dialling side wants; none: anybody
    std::shared_ptr<const tls_context> tls;  ///< none: not encrypted
    bool initiated_by_us = false;            ///< this side has dialled
    bool is_relayed = false;                 ///< its bytes go through a third peer
};

/// States: handshaking, up, closing (our goodbye is on its way), down. All members are thread-safe. The environment keeps a
/// started link alive until it is down; it must outlive the link.
class link final : public stream_handler, public std::enable_shared_from_this<link> {
public:
    /// How far a link is.
    enum class state { handshaking, up, closing, down };

    /// `events` is let go when the link is down.
    link(environment& env, link_setup setup, std::unique_ptr<stream_socket> socket, std::shared_ptr<link_events> events);
    link(const link&) = delete;
    link& operator=(const link&) = delete;
    ~link() override;

    /// Begins. Call once, on a link that a shared_ptr owns.
    void start();

    /// Sends one frame: `encode(byte_buffer&)` appends the body to the outgoing buffer, and only that; it may run under the
    /// link's mutex, so it must not call the link. `h.size` is filled in. The calling thread writes to the socket unless
    /// another one is doing so. Throws, with nothing sent: what `encode` throws; errc::message_too_large when the body is over
    /// the other side's limit; errc::overloaded when the frame is a call or of the mesh and `send_max` bytes are waiting; what
    /// closed the link, or errc::link_lost, when it is not up. All other kinds are never refused for what is waiting:
    /// there can be no more of them than the credit for calls allows, and items and their credit wait while the link is congested.
    /// `parts`: `encode` names large values there, which follow the frame; they are lent only if it does and nothing is thrown.
    /// A small frame with the flag `wire::urgent` goes before those without that wait to be sent. @{
    template <class Encode>
        requires std::invocable<Encode&, byte_buffer&>
    void send(wire::frame_header h, Encode&& encode, lent_parts* parts = nullptr) {
        frame_builder frame(*this, h);
        try {
            encode(frame.bytes);
            if (parts != nullptr && parts->values.bytes() != 0) byte_writer(frame.bytes).number(parts->values.bytes());
        } catch (...) {
            frame.abandon();
            throw;
        }
        frame.send(parts);
    }
    void send(wire::frame_header h, bytes_view body) {
        send(h, [body](byte_buffer& out) { out.append(body); });
    }
    /// @}
    /// Sends a frame without a body that nobody is waiting for. It leaves with the next other frame, or after 4 ms. Throws as `send`.
    void send_lazily(wire::frame_header h);

    /// False: all of these large values has been sent, or the link is down. True: `waiter` will be posted once when that is so;
    /// perhaps before this call returns.
    bool wait_sent(lent_parts& parts, std::coroutine_handle<> waiter) { return wait_sent(parts, waiter, m_env); }
    /// The same, but resumes the waiter on the given scheduler.
    bool wait_sent(lent_parts& parts, std::coroutine_handle<> waiter, scheduler& on);
    /// Sends no more of them, and touches them no more. Waits at most for one system call that is writing a part.
    void take_back(lent_parts& parts) noexcept;

    /// More than `send_high` bytes wait to be sent, and the link is up: otherwise there is nothing to wait for.
    bool congested() const noexcept { return m_waiting.load(std::memory_order_relaxed) > m_setup.config.send_high && is_up(); }
    /// Returns true if more than `send_max` bytes wait to be sent. Huge frames do not count, because one alone may be larger.
    bool overloaded() const;
    /// False: the link is not congested, go on. True: `waiter` will be posted once, when `send_low` is reached or the link
    /// goes down; that may be before this call returns.
    bool wait_writable(std::coroutine_handle<> waiter) { return wait_writable(waiter, m_env); }
    /// The same, but resumes the waiter on the given scheduler.
    bool wait_writable(std::coroutine_handle<> waiter, scheduler& on);
    /// Returns the control scheduler of the link's environment.
    scheduler& control() const noexcept { return m_workers.control(); }

    /// Sends what is waiting, then a goodbye with this text. The link is down when the other side has read all that and closed; at the
    /// latest after `goodbye_timeout`. The other side reports `why` and the text. Nothing is received any more. The first reason given
    /// stays.
    void close(errc why, const std::string& text);
    /// The same without waiting: the other side gets what it can read at once.
    void abort(errc why, const std::string& text);

    /// Call with true when the other side announces that it will be suspended. Silence then does not close the link. Rare pings
    /// continue, so the kernel still reports a lost host.
    void expect_silence(bool expected);

    bool is_up() const noexcept { return m_state.load(std::memory_order_acquire) == state::up; }
    /// Its state at this moment.
    state status() const noexcept { return m_state.load(std::memory_order_acquire); }

    /// What the other side said about itself. Empty until the link is up, constant from then on.
    const hello& remote() const noexcept;
    peer_id peer() const noexcept { return remote().id; }
    /// Where the other peer listens; until the link is up, where the connection goes to or comes from.
    endpoint address() const noexcept { return remote().id ? remote().address : m_socket_remote; }
    /// Whether this side has dialled.
    bool initiated_by_us() const noexcept { return m_setup.initiated_by_us; }
    /// Returns true if its bytes go through a third peer.
    bool is_relayed() const noexcept { return m_setup.is_relayed; }
    /// Returns true if the connection is between two hosts, going by the addresses of its ends.
    bool crosses_hosts() const { return !m_socket_remote.is_loopback() && m_socket_remote.address != m_socket->local().address; }
    /// By its certificate; without certificates everybody may do all. Constant from on_link_up on.
    link_role remote_role() const noexcept { return m_remote_role; }
    /// Returns whom the other side's certificate names, and its SHA-256. Both are empty without one, and constant from on_link_up on. @{
    std::optional<certified_name> remote_name() const { return m_tls ? m_tls->other() : std::nullopt; }
    std::string remote_fingerprint() const { return m_tls ? m_tls->other_fingerprint() : std::string(); }
    /// @}
    /// What both proved it by; constant from on_link_up on. The certificate is this side's. Both empty: it is not encrypted. @{
    std::optional<key_fingerprint> key() const noexcept { return m_tls ? m_tls->key() : std::nullopt; }
    std::shared_ptr<const certificate> own_certificate() const noexcept { return m_setup.tls ? m_setup.tls->own_certificate() : nullptr; }
    /// @}
    /// Limits and times of this side.
    const link_config& config() const noexcept { return m_setup.config; }
    /// What its bytes go through.
    stream_way way() const noexcept { return m_socket->way(); }
    /// Returns the round trip of its path during the handshake, up to 200 ms; zero below 0.25 ms. Constant from on_link_up on.
    duration round_trip() const noexcept { return m_round_trip; }
    /// See stream_socket::process.
    std::int32_t process() const noexcept { return m_socket->process(); }
    /// The side that dialled wants no calls on it. Constant from on_link_up on.
    bool is_for_membership() const noexcept { return initiated_by_us() ? m_setup.self.for_membership : remote().for_membership; }
    /// What has gone over it so far.
    link_statistics statistics() const;
    /// When the last bytes were read, on the environment's clock.
    time_point last_heard() const noexcept { return time_point(duration(m_last_heard.load(std::memory_order_relaxed))); }
    /// This side closed it, for what the other side did. Constant from on_link_down on.
    bool was_refused() const noexcept { return m_was_refused; }
    /// "peer 0123456789abcdef (name) at 127.0.0.1:7400", for messages.
    std::string description() const;

    /// Inside on_frame: `work` is resumed there once all frames that came with this one have been handled. One at a time.
    void after_read(std::coroutine_handle<> work) noexcept { m_after_read = work; }

    /// Inside on_link_up, once; from then on the attachment stays the same.
    void attach(std::unique_ptr<link_attachment> a) noexcept { m_attachment = std::move(a); }
    /// Null: nothing is attached. For frames of this link, and for whoever found it in a table after it came up.
    link_attachment* attachment() const noexcept { return m_attachment.get(); }

    // For the socket.
    std::span<std::byte> read_buffer() override;
    void on_read(std::size_t n) override;
    void on_writable() override;
    void on_closed(std::error_code why) override;

private:
    using lock_type = std::unique_lock<std::mutex>;

    struct watch : timer {
        explicit watch(link& l) noexcept : timer(&watch::fired), owner(&l) {}
        static void fired(timer& t) noexcept { static_cast<watch&>(t).owner->on_timer(); }
        link* owner;
    };

    struct put_off : work_item {
        explicit put_off(link& l) noexcept : work_item(&put_off::run), owner(&l) {}
        static void run(work_item* self) { static_cast<put_off*>(self)->owner->flush_now(); }
        link* owner;
    };

    /// A frame that is being encoded. It borrows an outgoing buffer under the link's mutex. If the frame becomes huge, it keeps the
    /// memory for itself and releases the mutex. Ends with either `send` or `abandon`.
    class frame_builder final : public covey::detail::growth_observer {
    public:
        frame_builder(link& owner, const wire::frame_header& h)
            : bytes(*this),
              m_link(owner),
              m_lock(owner.m_mutex),
              m_header(h),
              m_borrowed((h.flags & wire::urgent) == 0 ? owner.m_out : owner.m_urgent),
              m_start(owner.begin_frame(h, m_borrowed)) {
            bytes.swap(m_borrowed);
        }
        void send(lent_parts* parts) {
            if (m_long_step) [[unlikely]]
                return send_huge(parts);
            bytes.swap(m_borrowed);
            m_link.end_frame(std::move(m_lock), m_header, m_borrowed, m_start, parts);
        }
        /// Throws errc::message_too_large if that is what interrupted the encoder.
        void abandon();

        byte_buffer bytes;

    private:
        void on_growth(std::size_t size) override;
        void send_huge(lent_parts* parts);
        void relock();

        link& m_link;
        lock_type m_lock;
        wire::frame_header m_header;
        byte_buffer& m_borrowed;
        const std::size_t m_start;
        std::size_t m_needed = 0;                             // bytes of the body, at least
        std::optional<covey::detail::long_step> m_long_step;  // set once the frame is huge
    };

    // Sending (impl/link_send.ipp). Members that take a lock by value give it up.
    std::size_t begin_frame(const wire::frame_header& h, byte_buffer& out);
    void end_frame(lock_type lock, wire::frame_header h, byte_buffer& out, std::size_t start, lent_parts* parts);
    void append_frame(wire::frame_kind kind, bytes_view body, byte_buffer& out);
    void append_frame(wire::frame_kind kind, bytes_view body) { append_frame(kind, body, m_out); }
    void append_hello();
    void check_size(wire::frame_kind kind, std::uint64_t bytes) const;
    void set_size(wire::frame_header& h, std::size_t size, const lent_parts* parts) const;
    void count_queued(const wire::frame_header& h) noexcept;
    void queued(lock_type lock, const wire::frame_header& h, lent_parts* parts);
    std::size_t buffered_bytes() const noexcept { return m_out.size() + m_urgent.size() + m_writing.size(); }
    std::size_t waiting_bytes() const noexcept { return buffered_bytes() + m_huge_bytes; }
    bool fill_writing();
    void encrypt_frames();
    bool drained() const noexcept;
    void flush(lock_type lock);
    void flush_after_others(lock_type lock);
    void flush_now();
    void write_out(lock_type& lock);
    void release_waiters() noexcept;

    // Large values, both ways (impl/link_parts.ipp).
    void lend(lent_parts& parts, const wire::frame_header& h);
    bool next_part();
    void part_written();
    void give_back(lent_parts& parts) noexcept;
    void drop_output() noexcept;
    bool takes_part() const noexcept { return m_part_in.left != 0; }
    bool reads_in_place() const noexcept { return takes_part() && m_part_in.is_wanted && !m_tls; }
    void begin_part(const wire::frame_header& h);
    void read_part(std::size_t n);
    void copy_part();

    // Frames that take long to encode, transmit and decode (impl/link_huge.ipp).
    static constexpr std::size_t huge_frame_min = std::size_t{16} << 20;
    enum class huge_input : unsigned char { none, arriving, decoding };
    void queue_huge(byte_buffer frame);
    bool next_huge_chunk();
    void expect_huge();
    void handle_huge(const wire::frame_header& h);
    void keep_alive_during_huge_input();

    // Receiving (impl/link.ipp).
    void receive(std::size_t n);
    bool decrypt(std::size_t n);
    void parse();
    void handle(const wire::frame_header& h, bytes_view body);
    void handle_hello(bytes_view body);
    std::optional<refusal> check_certificate(peer_id theirs);
    std::size_t handshake_bytes_max() const noexcept;
    bool talks_too_much() noexcept;
    void handle_goodbye(bytes_view body);

    // Ending and time (impl/link.ipp).
    bool begin_closing(errc why, std::string text);
    void say_goodbye(errc why, const std::string& text, bool waits_for_end);
    void refuse(errc why, const std::string& text);
    void on_timer() noexcept;
    int patience() const noexcept { return is_for_membership() ? static_cast<int>(m_setup.config.membership_patience) : 1; }
    time_point next_deadline() const noexcept;
    void arm_timer();

    environment& m_env;
    scheduler& m_workers;
    const link_setup m_setup;
    const std::unique_ptr<stream_socket> m_socket;
    const endpoint m_socket_remote;
    const std::size_t m_gather;  // bytes: so many are not held back for more to come

    // Touched only by the socket's serialised callbacks.
    std::shared_ptr<link_events> m_events;
    byte_buffer m_in;                 // frames in plain form
    std::vector<std::byte> m_cipher;  // with a key: what the socket reads into
    std::size_t m_handshake_in = 0;   // bytes
    std::size_t m_missing = 0;        // bytes of the frame that has begun to arrive
    unsigned m_small_reads = 0;       // reads since a frame larger than the buffer
    bool m_announced = false;         // on_link_up was called
    bool m_was_refused = false;
    std::uint32_t m_talk = 0;  // pings and messages of the membership in the second that began then
    time_point m_talk_since{};
    std::coroutine_handle<> m_after_read;
    struct {
        std::uint32_t left = 0;  // bytes; 0: none is being read
        bool is_wanted = false;  // otherwise they are dropped
        part_room room;          // for these
        wire::frame_header header;
    } m_part_in;

    hello m_remote;                                 // written once, just before the state turns up
    link_role m_remote_role = link_role::peer;      // the same
    duration m_round_trip{};                        // the same
    std::unique_ptr<link_attachment> m_attachment;  // written once, before on_link_up returns

    mutable std::mutex m_mutex;
    std::atomic<state> m_state{state::handshaking};  // written under the mutex
    errc m_why = errc::link_lost;
    std::string m_text;
    std::unique_ptr<tls_session> m_tls;
    bool m_hello_sent = false;
    byte_buffer m_out;                    // frames not yet given to the writer
    byte_buffer m_urgent;                 // small ones that go before those
    std::size_t m_begun = 0;              // with a key: bytes at the front of m_out that belong to a frame which has begun to go
    byte_buffer m_writing;                // what the writer is giving to the socket
    bytes_view m_part;                    // and behind that, where it lies: the rest of a part
    lent_parts* m_part_of = nullptr;      // whose it is; null: nobody's any more
    lent_parts* m_first_parts = nullptr;  // those lent, in the order of their turn
    lent_parts* m_last_parts = nullptr;
    std::list<byte_buffer> m_huge;      // huge frames, each behind the frames that preceded it; sent before m_urgent and m_out
    std::size_t m_huge_bytes = 0;       // their sum, plus huge_frame_min for each one that is being encoded
    std::size_t m_huge_offset = 0;      // bytes of the first buffer that the writer has been given
    bool m_flushing = false;            // a thread is the writer; it alone touches m_writing, m_part and the socket's write_some
    bool m_is_writing = false;          // and it is in that call
    std::condition_variable m_written;  // it has returned from it
    unsigned m_takers = 0;              // that wait for this
    bool m_blocked = false;             // the socket was full; on_writable will go on
    bool m_room_again = false;          // on_writable came while a thread was the writer
    bool m_started = false;             // until then the socket is neither written nor closed, as it could tell nobody
    bool m_waits_for_end = false;       // closed when the other side has closed; otherwise when all is written
    bool m_has_ended_writing = false;
    bool m_socket_closed = false;
    std::vector<std::pair<std::coroutine_handle<>, scheduler*>> m_waiters;  // at most one for each coroutine that sends
    put_off m_put_off{*this};                                               // sends what several coroutines of one thread have appended
    const void* m_put_off_by = nullptr;                                     // the thread that will run it; null: it is not queued
    std::shared_ptr<link> m_put_off_self;                                   // while it is queued

    watch m_timer{*this};
    std::shared_ptr<link> m_timer_self;  // keeps the timer where it is while it is armed
    time_point m_timer_when{};
    bool m_timer_armed = false;
    time_point m_handshake_deadline{};
    time_point m_goodbye_deadline{};
    time_point m_last_ping{};
    time_point m_flush_by = never;  // for send_lazily
    bool m_expects_silence = false;

    std::atomic<time_point::rep> m_last_heard{0};
    std::atomic<huge_input> m_huge_input{huge_input::none};
    std::atomic<std::size_t> m_waiting{0};  // waiting_bytes(), for those without the mutex

    /// Written by one thread at a time: no locked operation.
    struct count {
        std::atomic<std::uint64_t> n{0};
        void add(std::uint64_t more) noexcept { n.store(n.load(std::memory_order_relaxed) + more, std::memory_order_relaxed); }
        std::uint64_t get() const noexcept { return n.load(std::memory_order_relaxed); }
    };
    /// Of one direction: by the socket's serialised callbacks, or with the mutex held.
    struct traffic {
        count frames, bytes, work_frames, calls, answers;
    };
    traffic m_received;
    traffic m_sent;
};

}  // namespace covey::net

#ifndef COVEY_COMPILED
#include <covey/net/impl/link.ipp>
#include <covey/net/impl/link_huge.ipp>
#include <covey/net/impl/link_parts.ipp>
#include <covey/net/impl/link_send.ipp>
#endif
