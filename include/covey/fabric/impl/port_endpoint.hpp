// One libfabric endpoint of a port, with its address table and completion queue.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>
#include <covey/fabric/detail/libfabric.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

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

struct port_endpoint;

/// The way from an endpoint to one other port.
struct route {
    port_endpoint* from = nullptr;
    fi_addr_t to = FI_ADDR_UNSPEC;
    std::chrono::steady_clock::time_point created{};
    std::size_t in_flight = 0;        ///< pieces
    std::uint64_t progress_tick = 0;  ///< the port's tick when a piece last succeeded; 0: none has
    bool is_exclusive = false;        ///< a retried piece is in flight, or waits for the others to finish
};

struct port_endpoint {
    fid_handle<fid_av> addresses;
    fid_handle<fid_eq> events;  ///< null except on efa
    fid_handle<fid_cq> completions;
    fid_handle<fid_ep> ep;
    int completions_fd = -1;  ///< -1: the provider has none, and the thread polls
    std::map<std::vector<std::byte>, route> routes;
    std::size_t in_flight = 0;  ///< pieces
    std::optional<std::chrono::steady_clock::time_point> unawaited_since;

    /// Throws errc::unreachable with `what` in the message.
    port_endpoint(fid_fabric* fabric, fid_domain* domain, const fi_info* info, std::string_view what) {
        fi_av_attr table{};
        table.type = FI_AV_TABLE;
        fid_av* a = nullptr;
        check_fabric(fi_av_open(domain, &table, &a, nullptr), what);
        addresses.reset(a);

        fi_cq_attr queue{};
        queue.format = FI_CQ_FORMAT_DATA;
        queue.wait_obj = FI_WAIT_FD;
        fid_cq* c = nullptr;
        const bool can_wait = fi_cq_open(domain, &queue, &c, nullptr) == 0;  // efa refuses one while it uses shared memory
        queue.wait_obj = FI_WAIT_NONE;
        if (!can_wait) check_fabric(fi_cq_open(domain, &queue, &c, nullptr), what);
        completions.reset(c);

        fid_ep* e = nullptr;
        check_fabric(fi_endpoint(domain, const_cast<fi_info*>(info), &e, nullptr), what);
        ep.reset(e);
        check_fabric(fi_ep_bind(e, &a->fid, 0), what);
        check_fabric(fi_ep_bind(e, &c->fid, FI_TRANSMIT | FI_RECV), what);
        // efa reports a failed handshake as an event, and aborts without a queue. Source: efa_base_ep_write_eq_error in libfabric.
        if (std::string_view(info->fabric_attr->prov_name) == "efa") {
            fi_eq_attr attributes{};
            fid_eq* opened = nullptr;
            check_fabric(fi_eq_open(fabric, &attributes, &opened, nullptr), what);
            events.reset(opened);
            check_fabric(fi_ep_bind(e, &opened->fid, 0), what);
        }
        check_fabric(fi_enable(e), what);
        if (!can_wait || fi_control(&c->fid, FI_GETWAIT, &completions_fd) != 0) completions_fd = -1;  // opx accepts FI_WAIT_FD but has none
    }

    /// Events name no operation, so the transfers that they concern end by their timeouts or by `forget`.
    void discard_events() const noexcept {
        if (events == nullptr) return;
        std::uint32_t kind = 0;
        fi_eq_entry entry{};
        while (fi_eq_read(events.get(), &kind, &entry, sizeof entry, 0) == -FI_EAVAIL) {
            fi_eq_err_entry failure{};
            if (fi_eq_readerr(events.get(), &failure, 0) <= 0) return;
        }
    }

    /// Returns null if libfabric rejects the address.
    route* route_to(const std::vector<std::byte>& address) {
        if (const auto known = routes.find(address); known != routes.end()) return &known->second;
        fi_addr_t to = FI_ADDR_UNSPEC;
        if (fi_av_insert(addresses.get(), address.data(), 1, &to, 0, nullptr) != 1) return nullptr;
        route& added = routes[address];
        added.from = this;
        added.to = to;
        added.created = std::chrono::steady_clock::now();
        return &added;
    }
};

}  // namespace covey::fabric
