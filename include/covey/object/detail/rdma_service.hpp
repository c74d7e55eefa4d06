// A peer's default RDMA transport and its statistics. All inline, so that a program without objects does not link their code.
#pragma once

#include <covey/call/service.hpp>
#include <covey/call/service_host.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/object/rdma_statistics.hpp>

#include <atomic>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

namespace covey {
class carrier;
}

namespace covey::detail {

/// Smaller objects arrive sooner in a reply.
inline constexpr std::size_t rdma_min_bytes = std::size_t{1} << 20;
/// Pinning this much memory takes milliseconds, so it runs on a side thread.
inline constexpr std::size_t rdma_slow_registration_bytes = std::size_t{16} << 20;

/// The result of looking for a card.
struct rdma_setup {
    std::shared_ptr<carrier> transport{};
    std::string_view reason{};  ///< why there is no transport; empty if none was wanted
    std::string message{};
};

/// Set before `main` in a program that links covey::fabric.
inline std::atomic<rdma_setup (*)(environment&, const std::string& device, bool is_flag_set, bool has_key)> rdma_opener{nullptr};

/// Blocks for about half a second on a host with a card. The flag is the one that allows unencrypted RDMA.
inline rdma_setup open_rdma(environment& env, const std::string& device, bool is_flag_set, bool has_key) {
    if (folded(device) == "none") return {};
    if (const auto open = rdma_opener.load()) return open(env, device, is_flag_set, has_key);
    if (device.empty()) return {};
    return {.reason = "not_linked", .message = "an RDMA device is configured, but this program does not link covey::fabric"};
}

/// Thread-safe, except that `setup` is assigned before the peer serves calls.
class rdma_service {
public:
    explicit rdma_service(call_service& calls) noexcept : m_env(&calls.env()) {}

    static rdma_service& of(call_service& calls) { return calls.part<rdma_service>(); }

    void count_read(std::uint64_t bytes) {
        const std::lock_guard lock(m_mutex);
        ++m_counts.reads;
        m_counts.bytes += bytes;
    }

    /// Counts a fallback, and logs the first one for each reason.
    void count_fallback(std::string_view reason, std::string_view message, log_level level = log_level::warning) {
        {
            const std::lock_guard lock(m_mutex);
            for (rdma_fallback& each : m_counts.fallbacks) {
                if (each.reason != reason) continue;
                ++each.count;
                return;
            }
            m_counts.fallbacks.push_back({std::string(reason), 1, std::string(message)});
        }
        m_env->log(level, concat({"an object transfer is not using RDMA (", reason, ", logged once): ", message}));
    }

    rdma_statistics statistics() const {
        const std::lock_guard lock(m_mutex);
        return m_counts;
    }

    rdma_setup setup;

private:
    environment* m_env;
    mutable std::mutex m_mutex;
    rdma_statistics m_counts;
};

inline task<rdma_statistics> tell_rdma_statistics() {
    const task_context& here = co_await get_context();
    co_return service_host::of(here).get<rdma_service>()->statistics();
}

}  // namespace covey::detail
