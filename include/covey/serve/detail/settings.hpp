// A deployment's options, validated and serializable.
#pragma once

#include <covey/actor/pool_options.hpp>
#include <covey/core/config.hpp>
#include <covey/serve/options.hpp>

#include <cstdint>
#include <string>

namespace covey::serve::detail {

class settings {
public:
    settings() = default;
    /// Fills in the defaults. Throws errc::bad_argument.
    settings(const options& given, bool is_batched);

    /// The strings in the result are empty.
    const options* operator->() const noexcept { return &m_options; }
    /// The result refers to this object's strings.
    actor_pool_options for_pool() const noexcept;
    bool needs_resources() const noexcept;
    std::uint64_t max_requests() const noexcept;
    /// Throws errc::bad_argument.
    void resize(std::uint32_t min_instances, std::uint32_t max_instances);

    template <class Archive>
    void serialize(Archive& archive) {
        options& o = m_options;
        archive(name, m_resources, m_where, o.min_instances, o.max_instances, o.max_concurrency, o.target_concurrency, o.max_queued,
                o.idle_timeout, o.gpus, o.cores, o.memory_mib, o.max_batch_size, o.max_batch_wait, o.idempotent, o.health_period,
                o.health_timeout, o.start_timeout, o.drain_timeout, o.rollback_window);
    }

    std::string name;

private:
    std::string m_resources;
    std::string m_where;
    options m_options;
};

}  // namespace covey::serve::detail

#ifndef COVEY_COMPILED
#include <covey/serve/impl/settings.ipp>
#endif
