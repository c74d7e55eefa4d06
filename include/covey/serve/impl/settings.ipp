#pragma once

#include <covey/core/error.hpp>
#include <covey/serve/detail/settings.hpp>

#include <algorithm>

namespace covey::serve::detail {

inline void require_option(bool holds, const char* rule) {
    if (!holds) throw error(errc::bad_argument, std::string("deployment options: ") + rule);
}

COVEY_INLINE settings::settings(const options& given, bool is_batched)
    : name(given.name), m_resources(given.resources), m_where(given.where), m_options(given) {
    constexpr const char* name_characters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    options& o = m_options;
    o.name = o.resources = o.where = {};
    require_option(name.size() <= 128 && name.find_first_not_of(name_characters) == std::string::npos,
                   "name must have at most 128 letters, digits, dots, underscores and hyphens");
    require_option(o.max_batch_size >= 1 && o.max_batch_size <= 65'536, "max_batch_size must be from 1 to 65536");
    if (o.max_concurrency == 0) o.max_concurrency = std::max(is_batched ? 2 * o.max_batch_size : 8, o.target_concurrency);
    if (o.target_concurrency == 0) o.target_concurrency = o.max_concurrency;
    o.max_batch_size = std::min(o.max_batch_size, o.max_concurrency);
    require_option(o.target_concurrency <= o.max_concurrency, "target_concurrency must not exceed max_concurrency");
    require_option(std::min({o.idle_timeout, o.max_batch_wait, o.rollback_window}) >= duration::zero(),
                   "idle_timeout, max_batch_wait and rollback_window must not be negative");
    require_option(std::min({o.health_period, o.health_timeout, o.start_timeout, o.drain_timeout}) > duration::zero(),
                   "health_period, health_timeout, start_timeout and drain_timeout must be positive");
    resize(o.min_instances, o.max_instances);
}

COVEY_INLINE void settings::resize(std::uint32_t min_instances, std::uint32_t max_instances) {
    if (max_instances == 0) max_instances = std::max(min_instances, 1U);
    require_option(min_instances <= max_instances && max_instances <= 4096, "choose min_instances <= max_instances <= 4096");
    m_options.min_instances = min_instances;
    m_options.max_instances = max_instances;
}

COVEY_INLINE actor_pool_options settings::for_pool() const noexcept {
    return {.min_instances = m_options.min_instances,
            .max_instances = m_options.max_instances,
            .max_concurrency = m_options.target_concurrency,
            .idle_timeout = m_options.idle_timeout,
            .gpus = m_options.gpus,
            .cores = m_options.cores,
            .memory_mib = m_options.memory_mib,
            .resources = m_resources,
            .where = m_where};
}

COVEY_INLINE bool settings::needs_resources() const noexcept {
    return m_options.gpus != 0 || m_options.cores != 0 || m_options.memory_mib != 0 || !m_resources.empty();
}

COVEY_INLINE std::uint64_t settings::max_requests() const noexcept {
    return std::uint64_t{m_options.max_instances} * m_options.max_concurrency + m_options.max_queued;
}

}  // namespace covey::serve::detail
