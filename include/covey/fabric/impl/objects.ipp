#pragma once

#include <covey/fabric/detail/host.hpp>
#include <covey/fabric/impl/provider.ipp>
#include <covey/fabric/objects.hpp>
#include <covey/object/carrier.hpp>
#include <covey/object/detail/rdma_service.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/backoff.hpp>
#include <covey/wire/codec.hpp>

#include <chrono>
#include <map>
#include <mutex>
#include <utility>

namespace covey::fabric {

class object_carrier final : public carrier {
public:
    explicit object_carrier(std::shared_ptr<const port> over) : m_over(std::move(over)), m_name(m_over->provider()) {
        // Ports with different buffers reject each other's connections, which would look like an outage.
        if (m_name.ends_with(";ofi_rxm") && has_small_buffers()) m_name += " with small buffers";
    }

    std::string name() const override { return m_name; }
    std::size_t least_bytes() const override { return (m_over->is_hardware() ? 1 : 8) * detail::rdma_min_bytes; }
    shared share(std::span<std::byte> memory) override { return tell(m_over->share_read_only(memory)); }
    shared share_device(const device_memory& memory) override { return tell(m_over->share_device_read_only(memory)); }
    task<void> read(std::vector<std::byte> where, std::span<std::byte> to, std::shared_ptr<const void> keeper) override {
        remote_memory from;
        wire::decode_into(where, from);
        if (from.bytes != to.size()) throw error(errc::bad_message, "the remote memory size differs from the object's");
        check_reachable(from.address);
        auto pin = [&] { return m_over->share(to, access::none, std::move(keeper)); };
        std::shared_ptr<const region> local;
        if (to.size() < detail::rdma_slow_registration_bytes) {
            local = pin();
        } else {
            local = co_await blocking(pin);
        }
        // The link is the better way to a holder that is slow to connect, and a card that gets no answer may never report it.
        constexpr read_limits limits{.connect_timeout = std::chrono::seconds(3), .stall_timeout = std::chrono::seconds(10)};
        const clock::time_point begun = clock::now();
        task<void> reading = m_over->read(from, std::move(local), 0, limits);
        try {
            co_await std::move(reading);
        } catch (const error&) {
            if (clock::now() - begun > std::chrono::seconds(1)) avoid(from.address);
            throw;
        }
        const std::lock_guard lock(m_mutex);
        m_avoided.erase(from.address);
    }

private:
    using clock = std::chrono::steady_clock;

    struct avoidance {
        clock::time_point until{};
        duration pause{};
    };
    /// The longest pause and a failing read together take less than a minute.
    static constexpr util::backoff pauses{.min = std::chrono::seconds(5), .max = std::chrono::seconds(40)};

    /// Two hosts may have cards on different networks. Not every object should wait for that failure.
    void avoid(const std::vector<std::byte>& address) {
        const clock::time_point now = clock::now();
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_avoided, [now](const auto& each) { return each.second.until + std::chrono::minutes(10) < now; });
        avoidance& holder = m_avoided[address];
        if (now < holder.until) return;  // several reads failed together
        holder.pause = pauses.after(holder.pause);
        holder.until = now + holder.pause;
    }
    void check_reachable(const std::vector<std::byte>& address) {
        const std::lock_guard lock(m_mutex);
        const auto found = m_avoided.find(address);
        if (found != m_avoided.end() && clock::now() < found->second.until)
            throw error(errc::unreachable, "a read from this holder failed less than a minute ago");
    }

    static shared tell(std::shared_ptr<const region> all) {
        byte_buffer where;
        wire::encode(where, all->where());
        const bytes_view view = where.view();
        return {{view.begin(), view.end()}, std::move(all)};
    }

    const std::shared_ptr<const port> m_over;
    std::string m_name;
    std::mutex m_mutex;
    std::map<std::vector<std::byte>, avoidance> m_avoided;
};

COVEY_INLINE void carry_objects(std::shared_ptr<const port> over) {
    carrier::set(over != nullptr ? std::make_shared<object_carrier>(std::move(over)) : nullptr);
}

inline detail::rdma_setup open_default_transport(environment& env, const std::string& device, bool is_allowed) {
    // Starting libfabric takes a quarter of a second, which hosts without a card are spared.
    if (device.empty() && !detail::has_rdma_card())
        return {.reason = "no_hardware", .message = "this host has no RDMA card; COVEY_RDMA_DEVICE=none turns this message off"};
    if (!is_allowed)
        return {.reason = "not_allowed",
                .message = "the cluster has a key, and RDMA is not encrypted; pass --covey-allow-unencrypted-rdma"};
    try {
        auto opened = std::make_shared<const port>(port_options{.provider = {}, .address = {}, .device = device, .hardware_only = true});
        const std::string& errors = opened->open_errors();
        env.log(errors.empty() ? log_level::info : log_level::warning,
                detail::concat({"RDMA uses ", opened->description(), errors.empty() ? "" : ", because others did not open: ", errors}));
        return {.transport = std::make_shared<object_carrier>(std::move(opened))};
    } catch (const error& e) {
        return {.reason = "open_failed", .message = e.what()};
    }
}

}  // namespace covey::fabric

// cmake/fabric.cmake names this symbol to the linker, which would otherwise drop a static library that the program never calls.
extern "C" {
COVEY_INLINE bool covey_fabric_linked = (covey::detail::rdma_opener.store(&covey::fabric::open_default_transport), true);
}
