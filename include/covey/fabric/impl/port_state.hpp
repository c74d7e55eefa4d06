// What a port is made of.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/core/error.hpp>
#include <covey/fabric/detail/libfabric.hpp>
#include <covey/fabric/impl/provider.ipp>
#include <covey/fabric/port.hpp>
#include <covey/task/channel.hpp>
#include <covey/task/event.hpp>

#include <sys/eventfd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <deque>
#include <list>
#include <map>
#include <mutex>
#include <thread>

namespace covey::fabric {

struct fid_closer {
    template <class Fid>
    void operator()(Fid* f) const noexcept {
        fi_close(&f->fid);
    }
};
template <class Fid>
using fid_handle = std::unique_ptr<Fid, fid_closer>;

inline void check_fabric(ssize_t outcome, std::string_view what, errc code = errc::unreachable) {
    if (outcome < 0) throw error(code, detail::concat({what, ": ", fi_strerror(static_cast<int>(-outcome))}));
}

// ---- what is under way

struct region::registration {
    std::shared_ptr<port::state> of;
    std::shared_ptr<const void> keeper;
    fid_handle<fid_mr> memory;
    bool is_writable = true;
    bool is_exposed = false;  // counted in `exposed_regions`

    registration() = default;
    registration(const registration&) = delete;
    registration& operator=(const registration&) = delete;
    ~registration();
    void* descriptor() const noexcept { return fi_mr_desc(memory.get()); }
};

/// One await. It goes in pieces, several at a time, each of which libfabric knows by its context.
class transfer {
public:
    static constexpr std::size_t piece_bytes = std::size_t{1} << 20, pieces_at_once = 16;
    using clock = std::chrono::steady_clock;

    enum class kind : std::uint8_t { read, write, write_with_immediate };
    struct piece {
        fi_context2 context{};  // libfabric writes there, and gives its address back
        transfer* of = nullptr;
        std::size_t first = 0, bytes = 0;
        int failures = 0;
        clock::time_point again{};  // not before
    };

    kind what = kind::read;
    remote_memory remote;
    std::shared_ptr<const region> local;
    std::size_t at = 0;  // in `local`
    std::size_t bytes = 0;
    std::uint32_t immediate = 0;

    std::atomic<bool> is_wanted{true};
    event done;
    errc failure{};  // before `done`; zero: none
    std::string why;

    // For the thread of the port.
    fi_addr_t to = FI_ADDR_UNSPEC;
    std::array<piece, pieces_at_once> pieces;
    std::vector<piece*> idle, waiting;  // those of `waiting` are to be given to libfabric
    std::size_t begun = 0;
    std::size_t under_way = 0;
    clock::time_point since{};      // when libfabric last accepted, refused or completed a piece
    clock::duration refused_for{};  // time of refusals that a full queue does not explain
};

/// A mutex that whoever asks gets next, though its holder takes it again at once.
class turn_mutex {
public:
    void lock() {
        const std::lock_guard next(m_next);
        m_now.lock();
    }
    bool try_lock() { return m_now.try_lock(); }
    void unlock() { m_now.unlock(); }

private:
    std::mutex m_next, m_now;
};

// ---- the port

struct port::state {
    info_list infos;
    const fi_info* info = nullptr;
    std::string provider_name, description, open_errors;
    std::string why_no_gpus;
    fid_handle<fid_fabric> fabric;
    fid_handle<fid_domain> domain;
    fid_handle<fid_av> addresses;
    fid_handle<fid_cq> completions;
    fid_handle<fid_ep> ep;
    std::vector<std::byte> own_address;
    int completions_fd = -1;  // -1: the provider has none, and the thread polls
    std::atomic<std::size_t> exposed_regions{0};
    detail::descriptor bell{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};

    std::mutex mutex;
    std::vector<std::shared_ptr<transfer>> fresh;
    std::vector<std::vector<std::byte>> gone;
    bool is_closing = false;
    channel<std::uint32_t> immediates{4096};

    // For who has `progress`: the thread, but for moments in which others begin something or take memory back.
    turn_mutex progress;
    bool is_closed = false;                         // needs `mutex` as well to be changed
    std::list<std::shared_ptr<transfer>> running;   // the one that posted last is at the back
    std::map<fi_addr_t, std::size_t> in_flight_to;  // pieces, by destination
    std::size_t in_flight = 0;
    bool has_backlog = false;  // some transfer has pieces to post
    static constexpr std::size_t given_up_max = 4096;
    std::map<std::vector<std::byte>, fi_addr_t> known;  // FI_ADDR_UNSPEC: given up
    std::deque<std::vector<std::byte>> given_up;
    std::thread thread;

    explicit state(const port_options& options) { open(options); }
    state(const state&) = delete;
    state& operator=(const state&) = delete;
    ~state() = default;

    /// Regions may still be there after it.
    void close() {
        {
            const std::lock_guard lock(mutex);
            is_closing = true;
        }
        ring();
        thread.join();
        immediates.close();
    }

    void open(const port_options& options);
    bool open_for_gpus(const port_options& options);
    void open_endpoint();
    bool open_completions();
    void close_endpoint() noexcept;
    void ring() const noexcept { ::eventfd_write(bell.get(), 1); }
    void start(const std::shared_ptr<transfer>& t);
    void run() noexcept;
    bool work(std::vector<std::shared_ptr<transfer>>& ended);
    bool look_at_orders();
    void begin(transfer& t);
    bool push(transfer& t, bool is_behind_others = false);
    void refused(transfer& t, transfer::clock::time_point now, bool is_behind_others);
    ssize_t give(transfer& t, transfer::piece& p);
    bool drain();
    void ended(transfer::piece& p, int why);
    void fail(transfer& t, errc code, std::string_view why);
};

}  // namespace covey::fabric
