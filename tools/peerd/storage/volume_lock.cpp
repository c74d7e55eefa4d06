#include <peerd/storage/volume_lock.hpp>

#include <peerd/records/record_store.hpp>

#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>

namespace peerd {

namespace {

constexpr std::chrono::milliseconds lock_renewal_period = std::chrono::seconds(5), lock_lease = std::chrono::seconds(30);

covey::task<void> until_unwanted(covey::event& is_unwanted) { co_await is_unwanted.wait(); }

}  // namespace

covey::task<void> await_volume_lock(covey::storage::store volume, const holder_notice* tell, std::string own_holder) {
    using std::chrono::milliseconds;
    constexpr std::size_t max_holder_bytes = 300;
    const milliseconds began = steady_ms();
    milliseconds changed_at = began;
    std::string last, told;
    for (;;) {
        const std::optional<covey::storage::bytes> stored = co_await volume.get(volume_lock_key);
        if (!stored) co_return;
        const std::string value(covey::as_text(*stored)), holder = value.substr(0, std::min(value.find('\n'), max_holder_bytes));
        if (std::exchange(last, value) != value) changed_at = steady_ms();
        if ((!own_holder.empty() && holder == own_holder) || steady_ms() - changed_at >= lock_lease) break;
        if (std::exchange(told, holder) != holder) (*tell)(holder);
        co_await covey::schedule_after(std::clamp((steady_ms() - began) / 10, milliseconds(50), milliseconds(1000)));
    }
    co_await volume.remove(volume_lock_key);
}

volume_lock::volume_lock(covey::storage::store volume, std::string holder)
    : m_volume(std::move(volume)), m_holder(std::move(holder)), m_head(m_holder + "\n" + std::to_string(random_id()) + "\n") {}

covey::storage::bytes volume_lock::next_value() {
    const std::string text = m_head + std::to_string(m_renewals++) + "\n";
    const covey::bytes_view view = covey::as_bytes_view(text);
    return {view.begin(), view.end()};
}

covey::task<bool> volume_lock::try_take() {
    const auto alone = co_await m_writing.lock();
    const covey::storage::bytes value = next_value();
    co_return co_await m_volume.create(volume_lock_key, covey::bytes_view(value));
}

covey::task<void> volume_lock::take(const holder_notice* tell) {
    for (;;) {
        const bool is_taken = co_await try_take();
        if (is_taken) co_return;
        co_await await_volume_lock(m_volume, tell, m_holder);
    }
}

covey::task<bool> volume_lock::is_held() {
    const std::optional<covey::storage::bytes> stored = co_await m_volume.get(volume_lock_key);
    co_return stored.has_value() && covey::as_text(*stored).starts_with(m_head);
}

covey::task<void> volume_lock::renew() {
    const auto alone = co_await m_writing.lock();
    if (m_is_released) co_return;
    const covey::storage::bytes value = next_value();
    const bool is_own = co_await is_held();
    if (is_own) {
        co_await m_volume.put(volume_lock_key, covey::bytes_view(value));
    } else {
        co_await m_volume.create(volume_lock_key, covey::bytes_view(value));
    }
}

covey::task<void> volume_lock::keep(std::shared_ptr<volume_lock> self) {
    for (;;) {
        try {
            co_await covey::timeout(until_unwanted(self->m_is_unwanted), lock_renewal_period);
            break;
        } catch (const covey::error& e) {
            if (e.code() != covey::errc::timed_out) break;
        }
        try {
            co_await self->renew();
        } catch (const std::exception&) {
            // The next renewal may still be in time.
        }
    }
    co_await self->release();
}

covey::task<void> volume_lock::release() {
    abandon();
    try {
        const auto alone = co_await m_writing.lock();
        if (std::exchange(m_is_released, true)) co_return;
        const bool is_own = co_await is_held();
        if (is_own) co_await m_volume.remove(volume_lock_key);
    } catch (const std::exception&) {
        // It expires.
    }
}

}  // namespace peerd
