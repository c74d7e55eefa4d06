// The log's lines about told functions that failed.
#pragma once

#include <covey/core/environment.hpp>

#include <cstddef>
#include <cstdint>
#include <mutex>
#include <string_view>

namespace covey::detail {

/// Nobody waits for what was told, so the log has it when it fails. Of one peer; thread-safe.
class told_log {
public:
    /// Between two lines; what fails meanwhile is only counted, in the next line.
    static constexpr duration pause = std::chrono::milliseconds(100);

    /// Of a text that is not ours.
    static constexpr std::size_t text_max = 1024;

    /// `teller` told this peer to run `function`, which failed. `type`: of the exception; empty: it was none of the function's.
    void add(environment& env, std::string_view teller, std::string_view function, std::string_view type, std::string_view text) noexcept;
    /// Logs another warning under the same limit.
    void add_line(environment& env, std::string_view line) noexcept;

private:
    std::mutex m_mutex;
    time_point m_next{};
    std::uint64_t m_left_out = 0;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/told_log.ipp>
#endif
