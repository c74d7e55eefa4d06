#include <covey/durable/detail/folder.hpp>
#include <covey/durable/detail/location.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_store.hpp>
#include <covey/durable/volume.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/async_mutex.hpp>

#include <optional>
#include <set>

namespace covey::durable {
namespace detail {

class mount_state {
public:
    mount_state(storage::store store, std::string job, std::uint64_t token, std::string_view scratch)
        : m_scratch(scratch), m_store(std::move(store), std::move(job), token) {}

    task<void> open() {
        co_await m_store.register_user();
        const auto create = [this] { m_folder.emplace(m_scratch); };
        co_await blocking(create);
    }
    const std::string& path() const noexcept { return m_folder->path(); }

    static task<std::uint64_t> commit(std::shared_ptr<mount_state> self) {
        const async_mutex::guard turn = co_await self->m_busy.lock();
        file_set local = co_await self->scan(true);
        co_await self->upload(&local);
        co_await self->m_store.commit(&self->m_base, &local);
        self->m_base = std::move(local);
        co_return self->m_store.version();
    }

    static task<std::uint64_t> reload(std::shared_ptr<mount_state> self) {
        const async_mutex::guard turn = co_await self->m_busy.lock();
        co_await self->m_store.refresh();
        const std::vector<std::string> incoming = changed_paths(self->m_base, self->m_store.files());
        if (incoming.empty()) co_return self->m_store.version();
        const file_set local = co_await self->scan(false);
        const std::vector<std::string> edited = changed_paths(self->m_base, local);
        const std::set<std::string> kept(edited.begin(), edited.end());
        for (const std::string& path : incoming) {
            if (!kept.contains(path)) co_await self->update(path);
        }
        co_return self->m_store.version();
    }

private:
    task<file_set> scan(bool is_strict) {
        const auto hash = [&] { return m_folder->scan(is_strict); };
        co_return co_await blocking(hash);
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
                co_await m_store.write_chunk(hash, bytes_view(data));
            }
        }
    }

    task<void> update(std::string path) {
        const file_entry* const entry = find_file(m_store.files(), path);
        if (entry == nullptr) {
            const auto remove = [&] { m_folder->remove(path); };
            co_await blocking(remove);
            m_base.erase(path);
            co_return;
        }
        const auto begin = [&] { return m_folder->begin_download(entry->is_executable); };
        const open_file download = co_await blocking(begin);
        for (const std::string& hash : entry->chunks) {
            const storage::bytes data = co_await m_store.read_chunk(hash, path);
            const auto append = [&] { m_folder->append(download, data); };
            co_await blocking(append);
        }
        const auto finish = [&] { m_folder->finish_download(path); };
        co_await blocking(finish);
        m_base.insert_or_assign(path, *entry);
    }

    const std::string m_scratch;

    async_mutex m_busy;  // guards the members below
    std::optional<folder> m_folder;
    file_set m_base;  // each file as it was last downloaded or committed
    volume_store m_store;
};

}  // namespace detail

task<volume> volume::mount(std::string_view name, const volume_options& options) {
    const detail::job_identity job =
        options.location.empty() ? detail::current_job() : detail::job_identity{storage::store::open(options.location), {}, 0, 0, {}};
    return load(std::make_shared<detail::mount_state>(job.cluster.sub(detail::folder_of("volumes", name)), job.unique_name, job.token,
                                                      options.scratch));
}

task<volume> volume::load(std::shared_ptr<detail::mount_state> state) {
    co_await state->open();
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
