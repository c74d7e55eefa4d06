#include <covey/durable/detail/folder.hpp>
#include <covey/durable/detail/location.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/error.hpp>
#include <covey/durable/volume.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <optional>
#include <set>

namespace covey::durable {
namespace detail {
namespace {

constexpr std::string_view version_prefix = "versions/";
constexpr unsigned commit_attempts = 100;

std::string chunk_key(const std::string& hash) { return "chunks/" + util::to_hex(hash); }

/// A delta counts as at least 1 KiB, which bounds the requests that read a version.
std::uint64_t cost_of_delta(bytes_view delta) { return std::max<std::uint64_t>(delta.size(), 1024); }

}  // namespace

/// Versions are numbered from 1 without gaps, and never removed. Creating the next one is the commit. A version is a delta until the
/// deltas since the last whole manifest would cost more than a new one, so all versions together grow with what the commits change.
class mount_state {
public:
    mount_state(storage::store store, std::string job, std::uint64_t token, std::string_view scratch)
        : m_store(std::move(store)), m_job(std::move(job)), m_token(token), m_scratch(scratch) {}

    task<void> create_folder() {
        const auto create = [this] { m_folder.emplace(m_scratch); };
        co_await blocking(create);
    }
    const std::string& path() const noexcept { return m_folder->path(); }

    static task<std::uint64_t> commit(std::shared_ptr<mount_state> self) {
        const async_mutex::guard turn = co_await self->m_busy.lock();
        file_set local = co_await self->scan(true);
        co_await self->upload(&local);
        for (unsigned attempt = 1; attempt <= commit_attempts; ++attempt) {
            const bool is_published = co_await self->publish(&local);
            if (is_published) {
                self->m_base = std::move(local);
                co_return self->m_version;
            }
            co_await schedule_after(std::chrono::microseconds(sortable_at(random_bytes(8)) % (std::uint64_t{5000} * attempt)));
        }
        throw storage::storage_error("cannot commit to " + self->m_store.location() + ": too many others commit at the same time");
    }

    static task<std::uint64_t> reload(std::shared_ptr<mount_state> self) {
        const async_mutex::guard turn = co_await self->m_busy.lock();
        co_await self->refresh();
        const std::vector<std::string> incoming = changed_paths(self->m_base, self->m_latest.files);
        if (incoming.empty()) co_return self->m_version;
        const file_set local = co_await self->scan(false);
        const std::vector<std::string> edited = changed_paths(self->m_base, local);
        const std::set<std::string> kept(edited.begin(), edited.end());
        for (const std::string& path : incoming) {
            if (!kept.contains(path)) co_await self->update(path);
        }
        co_return self->m_version;
    }

private:
    task<file_set> scan(bool is_strict) {
        const auto hash = [&] { return m_folder->scan(is_strict); };
        co_return co_await blocking(hash);
    }

    /// Finds the latest version with a number of requests that is logarithmic in the number of new ones.
    task<void> refresh() {
        std::uint64_t present = m_version;
        for (std::uint64_t stride = 1; stride != 0;) {
            const bool exists = co_await m_store.exists(numbered_key(version_prefix, present + stride));
            if (exists) present += stride;
            stride = exists ? 2 * stride : stride / 2;
        }
        if (present == m_version) co_return;
        co_await advance_to(present);
    }

    std::string name_of(std::uint64_t version) const { return m_store.location() + "/" + numbered_key(version_prefix, version); }

    /// Reads back to a whole manifest or the known version, and applies the deltas from there.
    task<void> advance_to(std::uint64_t version) {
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

    task<void> upload(const file_set* local) {
        std::set<std::string> stored;
        for (const auto& [path, entry] : m_base) stored.insert(entry.chunks.begin(), entry.chunks.end());
        for (const auto& file : *local) {
            for (std::size_t index = 0; index < file.second.chunks.size(); ++index) {
                const std::string& hash = file.second.chunks[index];
                if (!stored.insert(hash).second) continue;
                const auto read = [&] {
                    storage::bytes data = m_folder->read_chunk(file.first, index);
                    if (sha256(data) != hash) throw storage::storage_error("cannot commit " + file.first + ": it is being written");
                    return data;
                };
                const storage::bytes data = co_await blocking(read);
                co_await m_store.create(chunk_key(hash), bytes_view(data));
            }
        }
    }

    /// Returns false if another commit took the version.
    task<bool> publish(const file_set* local) {
        co_await refresh();
        manifest next = m_latest;
        if (!next.admit(m_job, m_token))
            throw fenced("cannot commit to " + m_store.location() + ": a later start of this job has committed");
        if (m_base == *local) co_return true;
        next.merge(m_base, *local);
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

    task<void> update(std::string path) {
        const file_entry* const entry = find_file(m_latest.files, path);
        if (entry == nullptr) {
            const auto remove = [&] { m_folder->remove(path); };
            co_await blocking(remove);
            m_base.erase(path);
            co_return;
        }
        const auto begin = [&] { return m_folder->begin_download(entry->is_executable); };
        const open_file download = co_await blocking(begin);
        for (const std::string& hash : entry->chunks) {
            const std::optional<storage::bytes> data = co_await m_store.get(chunk_key(hash));
            const auto append = [&] {
                if (!data || sha256(*data) != hash) {
                    throw storage::corrupt(m_store.location() + "/" + chunk_key(hash) + ", a part of " + path + ", is missing or altered");
                }
                m_folder->append(download, *data);
            };
            co_await blocking(append);
        }
        const auto finish = [&] { m_folder->finish_download(path); };
        co_await blocking(finish);
        m_base.insert_or_assign(path, *entry);
    }

    const storage::store m_store;
    const std::string m_job;
    const std::uint64_t m_token;
    const std::string m_scratch;

    async_mutex m_busy;  // guards the members below
    std::optional<folder> m_folder;
    file_set m_base;  // each file as it was last downloaded or committed
    manifest m_latest;
    std::uint64_t m_version = 0;
    std::uint64_t m_delta_cost = 0;  // since the last whole manifest
};

}  // namespace detail

task<volume> volume::mount(std::string_view name, const volume_options& options) {
    const detail::job_identity job =
        options.location.empty() ? detail::current_job() : detail::job_identity{storage::store::open(options.location), {}, 0, 0, {}};
    return load(std::make_shared<detail::mount_state>(job.cluster.sub(detail::folder_of("volumes", name)), job.unique_name, job.token,
                                                      options.scratch));
}

task<volume> volume::load(std::shared_ptr<detail::mount_state> state) {
    co_await state->create_folder();
    co_await detail::mount_state::reload(state);
    co_return volume(state);
}

const std::string& volume::path() const noexcept { return m_state->path(); }

std::string volume::path(std::string_view relative) const {
    if (!detail::is_contained(relative)) {
        throw error(errc::bad_argument, "invalid path in a volume: it must be relative, without empty, \".\" or \"..\" components");
    }
    return path() + "/" + std::string(relative);
}

task<std::uint64_t> volume::commit() const { return detail::mount_state::commit(m_state); }
task<std::uint64_t> volume::reload() const { return detail::mount_state::reload(m_state); }

}  // namespace covey::durable
