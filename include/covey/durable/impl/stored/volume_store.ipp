#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_store.hpp>
#include <covey/durable/error.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <optional>

namespace covey::durable::detail {
namespace {

constexpr unsigned commit_attempts = 100;

std::string chunk_key(const std::string& hash) { return std::string(chunk_prefix) + util::to_hex(hash); }

/// A delta counts as at least 1 KiB, which bounds the requests that read a version.
std::uint64_t cost_of_delta(bytes_view delta) { return std::max<std::uint64_t>(delta.size(), 1024); }

}  // namespace

task<void> volume_store::refresh() {
    const bool is_deleting = co_await m_store.exists(deleting_key);
    if (is_deleting)
        throw storage::storage_error(m_store.location() + " is being deleted; if that was interrupted, run `peerd volume remove` again");
    std::uint64_t present = m_version;
    for (std::uint64_t stride = 1; stride != 0;) {
        const bool exists = co_await m_store.exists(numbered_key(version_prefix, present + stride));
        if (exists) present += stride;
        stride = exists ? 2 * stride : stride / 2;
    }
    if (present == m_version) co_return;
    co_await advance_to(present);
}

std::string volume_store::name_of(std::uint64_t version) const { return m_store.location() + "/" + numbered_key(version_prefix, version); }

/// Reads back to a whole manifest or the known version, and applies the deltas from there.
task<void> volume_store::advance_to(std::uint64_t version) {
    manifest next = m_latest;
    std::uint64_t cost = m_delta_cost, at = version;
    std::vector<storage::bytes> deltas;
    for (; at > m_version; --at) {
        std::optional<storage::bytes> stored = co_await m_store.get(numbered_key(version_prefix, at));
        if (!stored) throw storage::corrupt(name_of(at) + " is missing");
        if (!manifest::is_delta(*stored)) {
            next = manifest::decode(*stored, name_of(at));
            cost = 0;
            break;
        }
        deltas.push_back(std::move(*stored));
    }
    for (auto delta = deltas.rbegin(); delta != deltas.rend(); ++delta) {
        next.apply_delta(*delta, name_of(++at));
        cost += cost_of_delta(*delta);
    }
    m_latest = std::move(next);
    m_delta_cost = cost;
    m_version = version;
}

/// Returns false if another commit took the version.
task<bool> volume_store::publish(const file_set* base, const file_set* local, bool always) {
    co_await refresh();
    manifest next = m_latest;
    if (!next.admit(m_job, m_token)) throw fenced("cannot commit to " + m_store.location() + ": a later start of this job has committed");
    if (*base == *local && !always) co_return true;
    if (m_version != 0) {
        const bool exists = co_await m_store.exists(numbered_key(version_prefix, m_version));
        if (!exists) throw storage::storage_error("cannot commit to " + m_store.location() + ": the volume has been deleted");
    }
    next.merge(*base, *local);
    const byte_buffer whole = next.encode(), delta = next.encode_delta(m_latest, m_job, m_token);
    const bool is_whole = m_delta_cost + cost_of_delta(delta) >= whole.size();
    const byte_buffer& encoded = is_whole ? whole : delta;
    const bool is_created = co_await m_store.create(numbered_key(version_prefix, m_version + 1), encoded.view());
    if (!is_created) co_return false;
    m_latest = std::move(next);
    m_delta_cost = is_whole ? 0 : m_delta_cost + cost_of_delta(delta);
    ++m_version;
    co_return true;
}

task<void> volume_store::commit(const file_set* base, const file_set* local, bool always) {
    for (unsigned attempt = 1; attempt <= commit_attempts; ++attempt) {
        const bool is_published = co_await publish(base, local, always);
        if (is_published) co_return;
        co_await schedule_after(std::chrono::microseconds(sortable_at(random_bytes(8)) % (std::uint64_t{5000} * attempt)));
    }
    throw storage::storage_error("cannot commit to " + m_store.location() + ": too many others commit at the same time");
}

task<void> volume_store::register_user() const {
    if (m_job.empty()) co_return;
    try {
        co_await m_store.put(std::string(user_prefix) + m_job, bytes_view());
    } catch (const storage::storage_error&) {
        // Storage that is full or read-only can still be mounted.
    }
}

task<storage::bytes> volume_store::read_chunk(std::string hash, std::string path) const {
    std::optional<storage::bytes> data = co_await m_store.get(chunk_key(hash));
    const auto verify = [&] { return data && sha256(*data) == hash; };
    const bool is_intact = co_await blocking(verify);
    if (!is_intact) throw storage::corrupt(m_store.location() + "/" + chunk_key(hash) + ", a part of " + path + ", is missing or altered");
    co_return std::move(*data);
}

task<bool> volume_store::write_chunk(const std::string& hash, bytes_view data) const { return m_store.create(chunk_key(hash), data); }

}  // namespace covey::durable::detail
