#include <peerd/storage/mounted_volume.hpp>

#include <peerd/common/observer.hpp>

#include <covey/durable/error.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/backoff.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

mounted_volume::mounted_volume(volume_mount how, volumes::volume_store store, logger log)
    : m_how(std::move(how)),
      m_log(std::move(log)),
      m_store(std::move(store)),
      m_fetching([this](const std::string& text) { m_log("fetching the volume " + m_how.name + ": " + text); }),
      m_copying([this](const std::string& text) { m_log("copying the volume " + m_how.name + ": " + text); }),
      m_storing([this](const std::string& text) { m_log("committing the volume " + m_how.name + ": " + text); }) {}

covey::task<void> mounted_volume::fetch(tree_cache* cache, std::string owner, bool fences) {
    constexpr int max_attempts = 10;
    const volumes::file_changes none;
    co_await m_store.refresh();
    if ((fences && !m_how.is_read_only) || m_store.version() == 0) co_await m_store.commit(&none, true);
    const std::string prefix = m_how.path.starts_with('/') || m_how.is_read_only ? "" : m_how.path;
    for (int attempt = 1;; ++attempt) {
        volumes::file_set files = co_await m_store.files_at(m_how.version.value_or(m_store.version()));
        if (m_how.version) m_store.latest().add_own_writes(files, owner, m_how.own_writes_since);
        if (files.empty()) co_return;
        std::exception_ptr failure;
        try {
            covey::task<std::shared_ptr<const cached_tree>> getting =
                cache->get(&m_store, m_how.name, std::move(files), prefix, &m_fetching);
            m_tree = co_await std::move(getting);
            co_return;
        } catch (const covey::storage::storage_error&) {
            failure = std::current_exception();
        }
        // A prune may have removed the version that was the latest.
        const std::uint64_t epoch = m_store.latest().epoch;
        co_await m_store.refresh();
        if (m_store.latest().epoch == epoch || attempt == max_attempts) std::rethrow_exception(failure);
    }
}

covey::task<void> mounted_volume::copy_to(std::string folder) {
    volumes::file_set files = m_tree->files;
    for (auto& each : files) each.second.mode &= m_how.is_read_only && each.second.kind != volumes::entry_kind::link ? ~0222U : ~0U;
    const volumes::local_copy nearby{m_tree->folder, &m_tree->files, volumes::local_copy::use::copy};
    const volumes::download_options options{&nearby, true};
    const covey::util::descriptor target = volumes::open_folder(folder);
    co_await volumes::download_files(&m_store, &files, target.get(), options, &m_copying);
    if (m_how.is_read_only) chmod(folder.c_str(), 0500);
}

const volumes::file_entry* mounted_volume::base_of(const std::string& path) const {
    if (const auto own = m_committed.find(path); own != m_committed.end()) return own->second ? &*own->second : nullptr;
    return m_tree ? volumes::find_file(m_tree->files, path) : nullptr;
}

void mounted_volume::track(folder_tracker::place where, std::string temporary_path) {
    m_temporary_path = std::move(temporary_path);
    if (m_tree && !where.upper.empty()) m_layer = &m_tree->files;
    m_tracker.emplace(std::move(where), [this](const std::string& path) { return base_of(path); });
    if (m_tree && m_layer == nullptr) m_tracker->begin_with_copy();
}

covey::task<std::string> mounted_volume::commit(const std::string* scratch, steps which) {
    constexpr covey::util::backoff pauses{std::chrono::milliseconds(250), std::chrono::seconds(8)};
    // The last commit waits about a minute for a daemon, which may be restarting. S3 has retries of its own.
    constexpr unsigned max_retries_for_daemon = 12, max_retries_for_storage = 2;
    if (!m_tracker) co_return std::string();
    for (unsigned retry = 0;; ++retry) {
        try {
            if (which != steps::publish) co_await stage(scratch);
            if (which != steps::stage) co_await publish();
            co_return std::string();
        } catch (const std::exception& e) {
            const unsigned max_retries = dynamic_cast<const covey::error*>(&e) != nullptr                    ? max_retries_for_daemon
                                         : dynamic_cast<const covey::storage::storage_error*>(&e) != nullptr ? max_retries_for_storage
                                                                                                             : 0;
            if (scratch != nullptr || retry >= max_retries) co_return "cannot commit the volume " + m_how.name + ": " + words_of(e);
        }
        co_await covey::schedule_after(pauses.at(retry));
    }
}

void mounted_volume::look(staged_changes& next, const std::string* scratch) {
    if (m_layer != nullptr) m_tracker->begin_with_layer(*std::exchange(m_layer, nullptr));
    next.found = scratch != nullptr ? m_tracker->snapshot(next.copies.emplace(*scratch).path()) : m_tracker->final_changes();
    for (auto& [path, change] : next.found.local) {
        if (!change.entry || m_temporary_path.empty() || !(change.entry->target + "/").starts_with(m_temporary_path + "/")) continue;
        const std::filesystem::path folder = std::filesystem::path(m_temporary_path + "/" + path).parent_path();
        change.entry->target = std::filesystem::path(change.entry->target).lexically_relative(folder);
    }
    for (const auto& [path, change] : next.found.local) {
        if (change.entry && !m_temporary_path.empty() && ("/" + path).ends_with("/pyvenv.cfg") && m_how.path != ".")
            note(path, "belongs to a virtual environment, which works only at one path; give the volume an absolute one");
    }
    for (const auto& [path, why] : next.found.notes) note(path, why);
}

void mounted_volume::note(const std::string& path, const std::string& what) {
    constexpr std::size_t max_notes = 20;
    if (m_noted.size() > max_notes || !m_noted.insert(path).second) return;
    const std::string name = (std::filesystem::path(m_how.path) / (path == "." ? "" : path)).lexically_normal();
    m_log("warning: " + (m_noted.size() <= max_notes ? name + " " + what : "further files of the volume " + m_how.name + " are not named"));
}

void mounted_volume::note_conflicts(const volumes::file_changes& staged) {
    const auto have_same_contents = [](const volumes::file_entry* a, const volumes::file_entry* b) {
        return a != nullptr && std::ranges::equal(a->pieces, b->pieces, {}, &volumes::file_piece::contents, &volumes::file_piece::contents);
    };
    for (const auto& [path, entry] : staged) {
        const volumes::file_entry* const other = volumes::find_file(m_store.files(), path);
        if (other == nullptr || other->kind != volumes::entry_kind::file) continue;
        if (have_same_contents(base_of(path), other) || have_same_contents(entry ? &*entry : nullptr, other)) continue;
        m_has_replaced_files = true;
        if (m_how.path == ".") continue;
        note(path,
             "replaces what another has committed meanwhile, which remains in " + m_how.name + "@" + std::to_string(m_store.version()));
    }
}

covey::task<void> mounted_volume::stage(const std::string* scratch) {
    std::unique_ptr<staged_changes> next;
    const std::function<void()> prepare = [&] {
        m_staged.reset();
        look(*(next = std::make_unique<staged_changes>()), scratch);
        volumes::local_changes changes;
        for (const auto& [path, change] : next->found.local)
            changes.emplace_hint(changes.end(), m_folder.empty() ? path : m_folder + "/" + path, change);
        next->upload.emplace(m_store, std::move(changes), [this](const std::string& path) { return base_of(path); }, m_storing);
    };
    co_await covey::blocking(prepare);
    co_await next->upload->stage();
    m_staged = std::move(next);
}

covey::task<void> mounted_volume::publish() {
    std::unique_ptr<staged_changes> next = std::move(m_staged);
    if (!next) co_return;
    const std::function<void()> compare = [&] { note_conflicts(next->upload->staged()); };
    co_await covey::blocking(compare);
    if (!next->upload->staged().empty()) co_await next->upload->publish();
    const std::function<void()> accept = [&] {
        for (const auto& [path, entry] : next->upload->staged()) m_committed.insert_or_assign(path, entry);
        m_tracker->accept(next->found);
        next.reset();
    };
    co_await covey::blocking(accept);
}

}  // namespace peerd
