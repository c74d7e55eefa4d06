// RDMA cards made of libfabric's TCP provider on loopback, with the documented restrictions of the real providers.
#pragma once

#include <array>
#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace fake_cards {

struct card {
    /// "efa" refuses wait objects, "opx" has no wait descriptor, and "cxi" rejects a second endpoint with the same service.
    /// "opx" also sets FI_REMOTE_CQ_DATA in a writer's own completions, as libfabric's prov/opx/src/fi_opx_rma.c does for writes with data.
    /// "cxi" binds regions to an endpoint, which does not close before them, as cxip_free_endpoint.
    std::string provider;
    std::string device;
    std::string fabric = "fabric";
    bool is_broken = false;
    /// 100 * major + minor. Before 205, "efa" grants every remote access, as efa_mr_reg_impl does.
    std::uint32_t libfabric_version = 205;
    std::size_t bits_per_second = 0;
};

/// Installs cards for its lifetime, which must include that of all ports. libfabric then lists no other provider.
struct host {
    explicit host(std::vector<card> installed);
    host(const host&) = delete;
    host& operator=(const host&) = delete;
    ~host();

    /// Every read from an endpoint that is open now fails, as on a failed connection of libfabric 1.17's verbs.
    void break_connections() { ++generation; }
    /// Returns the lost reads whose endpoint is open. A real card might still write to their destinations.
    std::size_t pending_writes() const;

    const std::vector<card> cards;
    std::atomic<std::size_t> queue_size{SIZE_MAX};  ///< reads in flight; more get FI_EAGAIN
    std::atomic<bool> is_stalled{false};            ///< no completion is reported
    std::atomic<std::size_t> max_registration{SIZE_MAX};
    std::atomic<const void*> read_only{nullptr};  ///< memory that cannot be pinned for writing
    std::atomic<std::size_t> in_flight{0}, last_read_bytes{0};
    std::atomic<bool> loses_reads{false};                    ///< reads are accepted and never complete
    std::atomic<bool> holds_reads{false};                    ///< reads take place, but do not complete yet
    std::atomic<std::chrono::milliseconds> read_interval{};  ///< between two completions of reads
    std::atomic<int> generation{0}, open_endpoints{0}, regions{0};
    std::atomic<int> silent_card{-1};                      ///< the index of one that loses reads
    std::atomic<int> failing_card{-1};                     ///< the index of one that rejects reads
    std::array<std::atomic<std::size_t>, 4> read_bytes{};  ///< that each card has accepted
    /// Reads are lost, and cause an event. Without a queue for it they count as an abort, as in efa_base_ep_write_eq_error.
    std::atomic<bool> fails_handshakes{false};
    std::atomic<int> unread_events{0}, aborts{0};
    std::atomic<int> removed_addresses{0};
    std::atomic<bool> refuses_to_close{false};  ///< endpoints give FI_EBUSY
    int named_services = 0;
    bool has_efa_driver = false, has_hfi1_driver = false;
    std::uint32_t newest_api = 18, asked_api = 0;  ///< minor versions of libfabric 1
};

}  // namespace fake_cards
