// What a port is made of.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/descriptor.hpp>
#include <covey/core/error.hpp>
#include <covey/fabric/detail/card_choice.hpp>
#include <covey/fabric/detail/libfabric.hpp>
#include <covey/fabric/impl/port_endpoint.hpp>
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
#include <mutex>
#include <set>
#include <thread>
#include <utility>

namespace covey::fabric {

// ---- what is under way

struct region::registration {
    std::shared_ptr<port::state> of;
    std::shared_ptr<const void> keeper;
    fid_handle<fid_mr> memory;
    std::uint64_t key = 0;
    bool is_writable = true;
    bool is_exposed = false;  // counted in `exposed_regions`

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
        route* via = nullptr;  // while it is in flight

        /// Records that libfabric has accepted it.
        void take_off(route& on) noexcept {
            via = &on;
            ++of->under_way;
            ++on.in_flight;
            ++on.from->in_flight;
        }
        /// Records that libfabric is done with it, and returns the route that it took.
        route& land() noexcept {
            route& on = *std::exchange(via, nullptr);
            --of->under_way;
            --on.from->in_flight;
            if (--on.in_flight == 0) on.is_exclusive = false;
            return on;
        }
    };

    kind what = kind::read;
    remote_memory remote;
    std::shared_ptr<const region> local;
    std::size_t at = 0;  // in `local`
    std::size_t bytes = 0;
    std::uint32_t immediate = 0;
    read_limits limits;

    std::atomic<bool> is_wanted{true};
    event done;
    errc failure{};  // before `done`; zero: none
    std::string why;

    // For the thread of the port.
    std::array<piece, pieces_at_once> pieces;
    std::vector<piece*> idle, waiting;  // those of `waiting` are to be given to libfabric
    std::size_t begun = 0;
    std::size_t under_way = 0;
    clock::time_point since{};      // when libfabric last accepted, refused or completed a piece
    clock::duration refused_for{};  // time of refusals that a full queue does not explain
    clock::time_point again{};      // no piece is posted before
    duration stalled_for{};

    bool is_awaited() const noexcept { return !done.is_set() && is_wanted.load(std::memory_order_relaxed); }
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

/// Keeps what cannot be closed or released until the process ends. A tcp endpoint does nothing without progress calls.
inline void abandon(std::shared_ptr<const void> resource) {
    static std::mutex mutex;
    static auto& all = *new std::vector<std::shared_ptr<const void>>;
    const std::lock_guard lock(mutex);
    all.push_back(std::move(resource));
}

// ---- the port

struct port::state {
    info_list infos;
    const fi_info* info = nullptr;
    std::string provider_name, description, open_errors;
    std::string why_no_gpus;
    covey::fabric::provider card;
    fid_handle<fid_fabric> fabric;
    fid_handle<fid_domain> domain;
    std::vector<std::unique_ptr<port_endpoint>> endpoints;  // needs `progress`; the listener is first
    port_endpoint* listener = nullptr;                      // other ports connect to it
    std::vector<std::byte> own_address;
    bool has_senders = false;               // transfers leave from replaceable endpoints
    std::set<region::registration*> bound;  // to the listener, with FI_MR_ENDPOINT; needs `progress`
    std::atomic<std::size_t> exposed_regions{0};
    detail::descriptor bell{::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};

    std::mutex mutex;
    std::vector<std::shared_ptr<transfer>> fresh;
    std::vector<std::vector<std::byte>> gone;
    bool is_closing = false;
    channel<std::uint32_t> immediates{4096};

    // For who has `progress`: the thread, but for moments in which others begin something or take memory back.
    turn_mutex progress;
    bool is_closed = false;                        // needs `mutex` as well to be changed
    std::list<std::shared_ptr<transfer>> running;  // the one that posted last is at the back
    static constexpr std::size_t max_endpoints = 4;
    port_endpoint* sender = nullptr;  // of new pieces; null: none is open yet, or it has been retired
    static constexpr duration tick_period = std::chrono::milliseconds(100);
    std::uint64_t tick = 1;
    transfer::clock::time_point next_tick{};
    bool has_backlog = false;     // some transfer has pieces to post
    std::uint64_t max_peers = 0;  // more routes cause a warning; 0: no limit, or the warning has been given
    static constexpr std::size_t given_up_max = 4096;
    std::set<std::vector<std::byte>> given_up;
    std::deque<std::vector<std::byte>> given_up_order;
    detail::card_ticket ticket;
    std::thread thread;

    explicit state(const port_options& options) { open(options); }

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
    void close_endpoint() noexcept;
    void ring() const noexcept { ::eventfd_write(bell.get(), 1); }
    void start(const std::shared_ptr<transfer>& t);
    void run() noexcept;
    bool work(std::vector<std::shared_ptr<transfer>>& ended);
    bool look_at_orders();
    void begin(transfer& t);
    bool push(transfer& t, bool is_behind_others = false);
    void refused(transfer& t, const route& via, transfer::clock::time_point now, bool is_behind_others);
    ssize_t give(transfer& t, transfer::piece& p, const route& via);
    bool drain(const port_endpoint& from);
    void succeeded(transfer::piece& p);
    void failed(transfer::piece& p, const fi_cq_err_entry& why);
    route* route_for(transfer& t);
    bool is_connected(const std::vector<std::byte>& address) const;
    void retire(const port_endpoint* failed) noexcept;
    bool may_close(const port_endpoint& which) const noexcept;
    bool close_all();
    bool close_retired();
    void give_up(const std::vector<std::byte>& address);
    void watch_stalls();
    bool is_verbs() const noexcept { return provider_name == "verbs;ofi_rxm"; }
    /// A card that cannot pin libfabric's own buffers reports that as any of several errors, or not at all.
    std::string locked_memory_hint() const {
        if (provider_name == "tcp;ofi_rxm" || !detail::locked_memory_limit()) return {};
        return detail::concat({" (locked memory: ", detail::describe_locked_memory(), ")"});
    }
    void fail(transfer& t, errc code, std::string_view why);
};

}  // namespace covey::fabric
