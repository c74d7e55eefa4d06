// RDMA cards made of libfabric's TCP provider on loopback, with the documented restrictions of the real providers.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace fake_cards {

struct card {
    /// "efa" refuses wait objects, "opx" has no wait descriptor, and "cxi" rejects a second endpoint with the same service.
    std::string provider;
    std::string device;
    std::string fabric = "fabric";
    bool is_broken = false;
};

/// Installs cards for its lifetime, which must include that of all ports. libfabric then lists no other provider.
struct host {
    explicit host(std::vector<card> installed);
    host(const host&) = delete;
    host& operator=(const host&) = delete;
    ~host();

    const std::vector<card> cards;
    std::atomic<std::size_t> queue_size{SIZE_MAX};  ///< reads in flight; more get FI_EAGAIN
    std::atomic<bool> is_stalled{false};            ///< no completion is reported
    std::atomic<std::size_t> max_registration{SIZE_MAX};
    std::atomic<const void*> read_only{nullptr};  ///< memory that cannot be pinned for writing
    std::atomic<std::size_t> in_flight{0}, last_read_bytes{0};
    int named_services = 0;
};

}  // namespace fake_cards
