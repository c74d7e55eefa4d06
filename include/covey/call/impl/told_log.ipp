#pragma once

#include <covey/call/detail/told_log.hpp>
#include <covey/core/detail/concat.hpp>

#include <exception>
#include <utility>

namespace covey::detail {

COVEY_INLINE void told_log::add(environment& env, std::string_view teller, std::string_view function, std::string_view type,
                                std::string_view text) noexcept {
    try {
        add_line(env, concat({teller, " made a one-way call to ", function, ", which failed: ", type, (type.empty() ? "" : ": "),
                              text.substr(0, text_max)}));
    } catch (const std::exception&) {
        add_line(env, "a one-way call failed on this peer");
    }
}

COVEY_INLINE void told_log::add_line(environment& env, std::string_view line) noexcept {
    std::uint64_t left_out = 0;
    {
        const std::lock_guard lock(m_mutex);
        const time_point now = env.now();
        if (now < m_next) {
            ++m_left_out;
            return;
        }
        m_next = after(now, pause);
        left_out = std::exchange(m_left_out, 0);
    }
    try {
        if (left_out == 0) return env.log(log_level::warning, line);
        env.log(log_level::warning, concat({line, " (and ", left_out, " more since the last such line)"}));
    } catch (const std::exception&) {
        env.log(log_level::warning, line);
    }
}

}  // namespace covey::detail
