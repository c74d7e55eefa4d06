// The latest exception of each function that this process has served, for the dashboard.
#pragma once

#include <covey/call/function_table.hpp>

#include <chrono>
#include <cstdint>
#include <map>
#include <mutex>
#include <new>
#include <string>
#include <string_view>
#include <vector>

namespace covey {
class context;
}

namespace covey::detail {

/// Sent between different builds.
struct failed_call {
    std::string function;
    std::string message;
    std::int64_t at_ms = 0;  ///< since 1970
};

/// Thread-safe.
class failed_calls {
public:
    static constexpr std::size_t max_message_bytes = 1000;

    static void note(const function_entry& function, std::string_view message) noexcept try {
        failed_calls& log = of_process();
        const std::lock_guard lock(log.m_mutex);
        failed_call& latest = log.m_latest[&function];
        if (latest.function.empty()) latest.function = function.readable_name();
        latest.message = message.substr(0, max_message_bytes);
        latest.at_ms = std::chrono::system_clock::now().time_since_epoch() / std::chrono::milliseconds(1);
    } catch (const std::bad_alloc&) {
        // The call is still counted.
    }

    static std::vector<failed_call> read() {
        failed_calls& log = of_process();
        const std::lock_guard lock(log.m_mutex);
        std::vector<failed_call> all;
        all.reserve(log.m_latest.size());
        for (const auto& each : log.m_latest) all.push_back(each.second);
        return all;
    }

private:
    static failed_calls& of_process() {
        static auto* const log = new failed_calls;  // calls may still end while the process exits
        return *log;
    }

    std::mutex m_mutex;
    std::map<const function_entry*, failed_call> m_latest;
};

/// A remote function of every peer. Messages may quote data, so a caller with the role `call` gets none.
std::vector<failed_call> tell_failed_calls(context& ctx);

}  // namespace covey::detail
