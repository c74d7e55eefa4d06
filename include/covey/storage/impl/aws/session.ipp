#include <covey/storage/detail/renewal.hpp>

#include <unistd.h>

#include <condition_variable>
#include <mutex>

namespace covey::storage::detail::aws {
namespace {

/// An empty variable counts as unset.
properties capture_variables() {
    properties variables;
    for (char** each = environ; each != nullptr && *each != nullptr; ++each) {
        const std::string_view entry = *each, name = entry.substr(0, entry.find('='));
        const bool is_used = name.starts_with("AWS_") || name.starts_with("COVEY_S3_") || name == "COVEY_AWS_CLI" || name == "HOME" ||
                             name.ends_with("_proxy") || name.ends_with("_PROXY");
        if (is_used && entry.size() > name.size() + 1) variables.emplace(name, entry.substr(name.size() + 1));
    }
    return variables;
}

}  // namespace
}  // namespace covey::storage::detail::aws

namespace covey::storage {

struct s3_session::state {
    using clock = detail::aws::wall_clock;

    /// Reads the credentials without the lock, so that other threads go on with the old ones.
    void renew(std::unique_lock<std::mutex>& lock, s3_credential_source source) noexcept {
        is_renewing = true;
        lock.unlock();
        const bool has_keys = source == s3_credential_source::keys;
        detail::aws::expiring_credentials fresh;
        try {
            if (has_keys) {
                fresh.keys = detail::aws::read_keys(variables);
            } else {
                fresh = detail::aws::export_credentials(variables, source);
            }
            lock.lock();
            renewal.on_read(std::move(fresh), clock::now(), std::chrono::minutes(has_keys ? 1 : 60));
            failure.clear();
        } catch (const std::exception& cause) {
            lock.lock();
            renewal.on_failure(clock::now());
            failure = cause.what();
        }
        is_renewing = false;
        renewed.notify_all();
    }

    detail::aws::properties variables;
    std::mutex mutex;
    std::condition_variable renewed;
    std::optional<s3_settings> settings;
    std::optional<s3_credentials> fixed_keys;
    detail::aws::renewal renewal;
    std::string failure;
    bool is_renewing = false;
};

s3_session::s3_session() {
    struct latest_state {
        std::mutex mutex;
        std::shared_ptr<state> value;
    };
    static auto* const latest = new latest_state;  // blocking threads may outlive static objects
    detail::aws::properties variables = detail::aws::capture_variables();
    const std::lock_guard lock(latest->mutex);
    if (latest->value == nullptr || latest->value->variables != variables) {
        latest->value = std::make_shared<state>();
        latest->value->variables = std::move(variables);
    }
    m_state = latest->value;
}

s3_session::s3_session(s3_settings fixed, s3_credentials keys) : m_state(std::make_shared<state>()) {
    m_state->settings = std::move(fixed);
    m_state->fixed_keys = std::move(keys);
}

const s3_settings& s3_session::settings() const {
    const std::lock_guard lock(m_state->mutex);
    if (!m_state->settings) m_state->settings = detail::aws::settings_of(m_state->variables, detail::aws::read_profile(m_state->variables));
    return *m_state->settings;
}

s3_credentials s3_session::credentials() const {
    if (m_state->fixed_keys) return *m_state->fixed_keys;
    const s3_credential_source source = settings().source;
    state& shared = *m_state;
    std::unique_lock lock(shared.mutex);
    if (!shared.is_renewing && shared.renewal.is_due(state::clock::now())) shared.renew(lock, source);
    while (!shared.renewal.is_usable(state::clock::now())) {
        if (!shared.is_renewing)
            throw storage_error(shared.failure.empty() ? "the credentials have expired; check the clock" : shared.failure);
        shared.renewed.wait(lock);
    }
    return shared.renewal.keys();
}

void s3_session::report_refused(const s3_credentials& refused) const {
    std::unique_lock lock(m_state->mutex);
    m_state->renewed.wait(lock, [this] { return !m_state->is_renewing; });
    m_state->renewal.on_refusal(refused);
}

}  // namespace covey::storage
