#include <covey/durable/detail/location.hpp>
#include <covey/durable/detail/shared_storage.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_rules.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/durable/error.hpp>
#include <covey/durable/volume.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/util/text.hpp>

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <optional>

namespace covey::durable {
namespace detail {

class mount_state {
public:
    mount_state(job_identity job, std::string_view name, const volume_options& options)
        : m_job(std::move(job)), m_name(name), m_options(options), m_store(store_of(name)) {}
    mount_state(const mount_state&) = delete;
    mount_state& operator=(const mount_state&) = delete;
    ~mount_state() {
        if (!m_outer.empty()) remove_all(m_outer);
    }

    task<void> open() {
        const std::optional<versioned_name> versioned = split_version(m_name);
        co_await m_store.refresh();
        std::optional<file_set> earlier;
        if (versioned && m_store.version() == 0) {
            volume_store other = store_of(versioned->name);
            co_await other.refresh();
            if (other.version() != 0) earlier = co_await other.files_at(versioned->version);
            if (earlier) m_store = std::move(other);
        }
        // Only for a new volume, because the check writes, and an existing one may be in a read-only directory.
        if (m_store.version() == 0 && !m_options.allow_unshared) co_await require_shared(std::string(m_options.location));
        co_await m_store.require_finished();
        co_await m_store.register_user();
        co_await blocking([this] { create_folder(); });
        co_await update(earlier ? &*earlier : nullptr);
    }
    const std::string& path() const noexcept { return m_path; }

    static task<std::uint64_t> commit(std::shared_ptr<mount_state> self) {
        const async_mutex::guard turn = co_await self->m_busy.lock();
        folder_listing listed;
        local_changes changes;
        co_await blocking([&] {
            listed = list_folder(self->m_folder.get());
            changes = find_changes(listed, self->m_stamps, self->m_path);
        });
        if (!listed.left_out.empty())
            throw error(errc::bad_argument, "cannot commit " + listed.left_out.begin()->first + ": " + listed.left_out.begin()->second);
        const base_finder base_of = [&self](const std::string& path) { return find_file(self->m_base, path); };
        volume_upload upload(self->m_store, std::move(changes), base_of, self->m_progress);
        co_await upload.stage();
        const std::function<void()> inspect = [&] {
            const std::string failure = "cannot commit to the volume " + self->m_name + ": ";
            if (self->m_store.latest().restored_at > self->m_seen_version)
                throw fenced(failure + "another version has been restored; reload it first");
            const std::vector<std::string> conflicts = find_conflicts(self->m_store.files(), upload.staged(), base_of);
            if (!conflicts.empty())
                throw fenced(failure + "another writer has changed " + util::printable(conflicts[0]) +
                             " meanwhile; mount the volume again and repeat the change, or give each writer its own files");
        };
        co_await upload.publish(&inspect);
        for (const auto& [path, entry] : upload.staged()) apply_change(self->m_base, path, entry);
        accept_listing(listed, self->m_stamps);
        co_return self->m_store.version();
    }

    static task<std::uint64_t> reload(std::shared_ptr<mount_state> self) {
        const async_mutex::guard turn = co_await self->m_busy.lock();
        co_await self->m_store.refresh();
        co_await self->update(nullptr);
        co_return self->m_store.version();
    }

private:
    struct update_plan {
        local_changes edited;
        file_set written;  ///< with the folders around them
        std::vector<std::string> removed;
    };

    volume_store store_of(std::string_view name) const {
        return volume_store(m_job.cluster.sub(folder_of("volumes", name)), {m_job.unique_name, m_job.token, m_job.id});
    }

    static void remove_all(const std::filesystem::path& path) noexcept {
        namespace fs = std::filesystem;
        std::error_code ignored;
        if (fs::is_directory(fs::symlink_status(path, ignored))) {
            fs::permissions(path, fs::perms::owner_all, ignored);
            for (fs::directory_iterator each(path, ignored); each != fs::directory_iterator(); each.increment(ignored))
                remove_all(each->path());
        }
        fs::remove(path, ignored);
    }

    void create_folder() try {
        const std::string_view scratch = m_options.scratch;
        const std::filesystem::path base = scratch.empty() ? std::filesystem::temp_directory_path() : std::filesystem::path(scratch);
        std::filesystem::create_directories(base);
        std::string outer = std::filesystem::canonical(base) / "covey-volume-XXXXXX";
        if (::mkdtemp(outer.data()) == nullptr) throw_file_error("create", outer);
        m_outer = outer;
        std::filesystem::create_directory(m_path = m_outer + "/files");
        m_folder = open_folder(m_path);
    } catch (const std::filesystem::filesystem_error& e) {
        throw storage::storage_error(std::string("cannot create the folder of a volume: ") + e.what());
    }

    /// A changed folder does not keep new files out.
    update_plan plan_update(const file_set& wanted) const {
        update_plan plan{find_changes(list_folder(m_folder.get()), m_stamps, m_path), {}, {}};
        for (auto each = m_base.rbegin(); each != m_base.rend(); ++each) {
            const file_entry* const next = find_file(wanted, each->first);
            const bool is_folder = each->second.kind == entry_kind::folder;
            const bool stays =
                next != nullptr ? (next->kind == entry_kind::folder) == is_folder : is_folder && has_files_below(wanted, each->first);
            if (!stays && !plan.edited.contains(each->first)) plan.removed.push_back(each->first);
        }
        for (const auto& [path, entry] : wanted) {
            const file_entry* const known = find_file(m_base, path);
            const bool is_known = known != nullptr && (entry.modified ? known->is_same_as(entry) : known->has_contents_of(&entry));
            if (!is_known && !plan.edited.contains(path)) plan.written.emplace(path, entry);
        }
        return plan;
    }

    /// Adds the folders around a path, whose times would change otherwise.
    void keep_folders_of(const std::string& path, const file_set& wanted, update_plan& plan) const {
        for (std::size_t end = path.find('/'); end != path.npos; end = path.find('/', end + 1)) {
            const std::string folder = path.substr(0, end);
            const auto edit = plan.edited.find(folder);
            const file_entry* const entry =
                edit != plan.edited.end() && edit->second.entry ? &*edit->second.entry : find_file(wanted, folder);
            if (entry != nullptr && entry->kind == entry_kind::folder) plan.written.emplace(folder, *entry);
        }
    }

    void remove_entry(const std::string& path) {
        const util::descriptor parent = open_parent(m_folder.get(), path);
        const int how = m_base.at(path).kind == entry_kind::folder ? AT_REMOVEDIR : 0;
        if ((!parent || ::unlinkat(parent.get(), name_in_parent(path), how) != 0) && errno != ENOENT && errno != ENOTEMPTY)
            throw_file_error("remove", path);
        m_base.erase(path);
        m_stamps.erase(path);
    }

    /// `version`: null for the latest.
    task<void> update(const file_set* version) {
        const file_set& wanted = version != nullptr ? *version : m_store.files();
        update_plan plan;
        co_await blocking([&] {
            plan = plan_update(wanted);
            std::vector<std::string> touched = plan.removed;
            for (const auto& each : plan.written) touched.push_back(each.first);
            for (const std::string& each : touched) keep_folders_of(each, wanted, plan);
            for (const std::string& each : plan.removed) remove_entry(each);
            complete_files(plan.written, std::time(nullptr) - 3);
        });
        std::exception_ptr failure;
        try {
            co_await download_files(&m_store, &plan.written, m_folder.get(), {}, &m_progress);
        } catch (const storage::storage_error&) {
            failure = std::current_exception();
        }
        if (!plan.written.empty()) co_await blocking([&] { note_written(plan, failure == nullptr); });
        if (failure) std::rethrow_exception(failure);
        m_seen_version = m_store.version();
    }

    /// What has arrived must not count as a change of this mount, even if the rest has not.
    void note_written(const update_plan& plan, bool is_complete) {
        for (const auto& [path, file] : list_folder(m_folder.get()).files) {
            const file_entry* const entry = find_file(plan.written, path);
            const auto before = m_stamps.find(path);
            if (entry == nullptr || plan.edited.contains(path) ||
                (!is_complete && before != m_stamps.end() && before->second == file.stamp))
                continue;
            m_base.insert_or_assign(path, *entry);
            m_stamps.insert_or_assign(path, file.stamp);
            wait_for_next_tick(file.stamp);
        }
    }

    const job_identity m_job;
    const std::string m_name;
    const volume_options m_options;
    std::string m_outer, m_path;
    util::descriptor m_folder;
    transfer_progress m_progress;

    async_mutex m_busy;                // guards the members below
    std::uint64_t m_seen_version = 0;  // the latest one at the last update
    file_set m_base;                   // each file as it was last downloaded or committed
    file_stamps m_stamps;
    volume_store m_store;
};

}  // namespace detail

task<volume> volume::mount(std::string_view name, const volume_options& options) {
    detail::job_identity job =
        options.location.empty() ? detail::current_job() : detail::job_identity{storage::store::open(options.location), {}, 0, 0, {}};
    return load(std::make_shared<detail::mount_state>(std::move(job), name, options));
}

task<volume> volume::load(std::shared_ptr<detail::mount_state> state) {
    co_await state->open();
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
