#include <peerd/volumes/mounted_volume.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/volumes/counted_storage.hpp>

#include <covey/durable/error.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>

#include <algorithm>
#include <filesystem>

#include <sys/stat.h>

namespace peerd {

void make_link_relative(volumes::file_entry& entry, const std::string& path, const std::vector<std::string>& temporary_paths) {
    for (const std::string& each : temporary_paths) {
        if (!(entry.target + "/").starts_with(each + "/")) continue;
        entry.target = std::filesystem::path(entry.target).lexically_relative((std::filesystem::path(each) / path).parent_path());
    }
}

mounted_volume::mounted_volume(volume_mount how, volumes::volume_store store, surroundings around)
    : m_how(std::move(how)),
      m_around(std::move(around)),
      m_store(std::move(store)),
      m_fetching([this](const std::string& text) { m_around.log("fetching the volume " + m_how.name + ": " + text); }),
      m_copying([this](const std::string& text) { m_around.log("copying the volume " + m_how.name + ": " + text); }),
      m_storing([this](const std::string& text) { m_around.log("committing the volume " + m_how.name + ": " + text); }) {}

// ---- Fetching

covey::task<void> mounted_volume::open(std::vector<volumes::volume_fence> fences, bool fences_job) {
    const volumes::file_changes none;
    co_await m_store.refresh();
    co_await m_store.require_finished();
    const bool is_new = m_store.version() == 0;
    if (is_new && m_how.is_read_only())
        throw_failure(failure_code::not_found, "there is no volume " + m_how.name, "`peerd volume list` lists them");
    if (fences_job || is_new) co_await m_store.commit(&none, true);
    if (is_new && m_store.version() == 1) m_around.log("created the volume " + m_how.name);
    if (!is_new) co_await m_store.add_fences(std::move(fences));
    m_opened_version = m_store.version();
}

covey::task<std::string> mounted_volume::describe_start() const {
    const auto history = co_await volumes::read_history(&m_store, m_store.version(), 16);
    const auto last = std::ranges::find_if(history, [](const auto& each) { return each.second.changes != 0; });
    const bool is_known = last != history.end();
    std::string line =
        "it starts from version " + std::to_string(is_known ? last->first : m_store.version()) + " of the volume " + m_how.name;
    if (!is_known) co_return line + (m_tree ? "" : ", which is empty");
    co_return line + ", which was committed " + std::to_string(std::max<std::int64_t>(wall_clock_ms() - last->second.time_ms, 0) / 1000) +
        " s ago";
}

covey::task<void> mounted_volume::fetch(tree_cache* cache) {
    constexpr int max_attempts = 10;
    for (int attempt = 1; m_fetched_version != m_store.version(); ++attempt) {
        std::exception_ptr failure;
        try {
            co_await fetch_version(cache);
            m_fetched_version = m_store.version();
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

covey::task<void> mounted_volume::fetch_version(tree_cache* cache) {
    volumes::file_set files = co_await m_store.files_at(m_how.version.value_or(m_store.version()));
    m_top_mode = m_store.latest().top_mode;
    if (!m_how.folder.empty()) files = select_folder(files);
    m_tree.reset();
    if (files.empty()) co_return;
    std::string prefix = m_how.path.starts_with('/') || m_how.is_read_only() ? "" : m_how.path;
    std::string name = m_folder.empty() ? m_how.name : m_how.name + "/" + m_folder;
    if (!m_around.guest.empty()) name += " for " + m_around.guest;
    m_tree = co_await cache->get(&m_store, std::move(name), std::move(files), std::move(prefix), &m_fetching);
}

volumes::file_set mounted_volume::select_folder(const volumes::file_set& files) {
    const std::string name = m_how.folder + " of the volume " + m_how.name;
    m_folder = volumes::resolve_links(files, m_how.folder).value_or("");
    bool is_folder = !m_folder.empty();
    for (std::size_t end = 0; is_folder && end != std::string::npos;) {
        end = m_folder.find('/', end + 1);
        const volumes::file_entry* const level = volumes::find_file(files, m_folder.substr(0, end));
        is_folder = level == nullptr || level->kind == volumes::entry_kind::folder;
    }
    if (!is_folder) throw_failure(failure_code::bad_argument, name + " is not a folder in it", "mount the folder around it");
    if (const std::string link = volumes::find_link_to_other_folder(files, m_folder); !link.empty() && !m_fetched_version)
        throw_failure(failure_code::bad_argument,
                      shown_path_of(stored_path_of(link)) + " is a link to a folder of the volume " + m_how.name + " that this mount lacks",
                      "mount the folder around both");
    const volumes::file_entry* const own = volumes::find_file(files, m_folder);
    m_top_mode = own != nullptr ? std::optional(own->mode) : std::nullopt;
    if (own != nullptr || volumes::has_files_below(files, m_folder)) return volumes::files_below(files, m_folder);
    if (m_how.is_read_only()) throw_failure(failure_code::not_found, "there is no folder " + name, "`peerd volume list` lists its files");
    if (!m_fetched_version) m_around.log("the folder " + name + " is new, and starts empty");
    return {};
}

covey::task<void> mounted_volume::copy_to(std::string folder, tree_cache* cache) {
    volumes::file_set files = m_tree->files;
    for (auto& each : files) each.second.mode &= m_how.is_read_only() && each.second.kind != volumes::entry_kind::link ? ~0222U : ~0U;
    std::unique_ptr<space_claim> claim;
    co_await covey::blocking([&] { claim = cache->claim("a copy of the volume " + m_how.name, folder, m_tree->bytes); });
    const volumes::local_copy nearby{m_tree->folder, &m_tree->files, volumes::local_copy::use::copy};
    const covey::util::descriptor target = volumes::open_folder(folder);
    co_await volumes::download_files(&m_store, &files, target.get(), {&nearby, true}, &m_copying);
    if (m_how.is_read_only()) chmod(folder.c_str(), 0500);
}

void mounted_volume::track(folder_tracker::place where, std::vector<std::string> temporary_paths) {
    m_temporary_paths = std::move(temporary_paths);
    if (m_top_mode && !m_how.is_read_only()) fchmodat(where.top, where.path.c_str(), *m_top_mode | S_IRWXU, 0);
    const bool is_overlay = !where.upper.empty();
    folder_tracker& made = m_tracker.emplace(std::move(where), [this](const std::string& path) {
        return m_doubted.contains(stored_path_of(path)) ? nullptr : base_of(stored_path_of(path));
    });
    if (m_tree) is_overlay ? made.begin_with_layer(m_tree->files) : made.begin_with_copy();
}

bool mounted_volume::add_temporary_path(const std::string& path) {
    const bool is_new = std::ranges::count(m_temporary_paths, path) == 0;
    if (is_new) m_temporary_paths.push_back(path);
    return is_new;
}

void mounted_volume::keep_record(const std::string& path, mount_facts facts) {
    facts.volume = m_how.name;
    facts.folder = m_folder;
    facts.path = m_tracker.value().where().path;
    if (m_tree) facts.layer = m_tree->layer;
    if (m_tree) facts.tree = m_tree->folder;
    facts.temporary_paths = m_temporary_paths;
    facts.writer = m_store.writer();
    facts.writer.token = m_around.token;
    facts.version = m_store.version();
    m_record.emplace(path, facts);
}

// ---- Paths

std::string mounted_volume::local_path_of(const std::string& path) const {
    return m_folder.empty() ? path : path.substr(std::min(path.size(), m_folder.size() + 1));
}

std::string mounted_volume::shown_path_of(const std::string& path) const {
    return (std::filesystem::path(m_how.path) / local_path_of(path)).lexically_normal();
}

std::string mounted_volume::inner_folder(const std::string& folder) const {
    const std::optional<std::string> found = volumes::resolve_links(m_store.files(), folder);
    if (!found || !volumes::is_within(*found, m_folder))
        throw_failure(failure_code::bad_argument, folder + " of the volume " + m_how.name + " leads out of the folder that is attached",
                      "mount the folder that it leads to");
    return local_path_of(*found);
}

const volumes::file_entry* mounted_volume::base_of(const std::string& path) const {
    if (const auto own = m_committed.find(path); own != m_committed.end()) return own->second ? &*own->second : nullptr;
    return m_tree ? volumes::find_file(m_tree->files, local_path_of(path)) : nullptr;
}

// ---- Committing

covey::task<std::string> mounted_volume::commit(commit_options how) {
    const steps which = how.which;
    if (!m_tracker) co_return std::string();
    for (unsigned retry = 0;; ++retry) {
        std::string failure;
        unsigned max_retries = 0;
        bool is_full = false;
        try {
            if (which == steps::stage || which == steps::both || retry != 0) co_await stage(how.is_still);
            if (which == steps::check) co_await check();
            if (which == steps::publish || which == steps::both) co_await publish();
        } catch (const std::exception& e) {
            failure = "cannot commit the volume " + m_how.name + ": " + words_of(e);
            is_full = is_storage_full(e);
            m_is_refused = dynamic_cast<const covey::durable::fenced*>(&e) != nullptr;
            max_retries = retries_of_last_commit(e);
        }
        bool has_freed_space = false;
        if (is_full || (failure.empty() && !how.is_still && which >= steps::publish && is_storage_short()))
            has_freed_space = co_await drop_earlier_commits();
        if (failure.empty()) co_return failure;
        if (has_freed_space && retry == 0) continue;
        if (!how.is_patient || m_is_refused || retry >= max_retries) co_return failure;
        co_await covey::schedule_after(commit_pauses.at(retry));
    }
}

std::uint64_t mounted_volume::take_fast_growth() {
    constexpr std::uint64_t factor = 10;
    const std::uint64_t stored = m_storing.stored();
    if (stored < m_next_growth_check) return 0;
    std::uint64_t size = 0;
    for (const auto& each : m_store.files()) size += disk_bytes_of(each.second);
    const bool is_fast = stored / factor >= size;
    m_next_growth_check = is_fast ? UINT64_MAX : 2 * stored;
    return is_fast ? stored : 0;
}

/// Returns true if this job's commits take more space than remains.
bool mounted_volume::is_storage_short() const {
    constexpr std::size_t min_versions = 3;
    if (m_around.storage_directory.empty() || m_intermediate.size() < min_versions || !m_has_new_versions) return false;
    const std::optional<disk_space> disk = measure_disk(m_around.storage_directory);
    return disk && m_storing.stored() - m_stored_at_drop > disk->room();
}

/// It also removes what a failed commit has stored. Returns false if there was nothing to remove, or that has failed.
covey::task<bool> mounted_volume::drop_earlier_commits() {
    if (!m_has_new_versions && m_storing.stored() == m_stored_at_drop) co_return false;
    try {
        co_await volumes::prune_volume(&m_store, 0, &m_around.find_pins, &m_intermediate);
    } catch (const std::exception&) {
        co_return false;  // the commit that lacks the space says so
    }
    if (std::exchange(m_has_new_versions, false))
        m_around.log("storage is short, so the versions of the volume " + m_how.name + " that this job has committed before " + m_how.name +
                     "@" + std::to_string(m_store.version()) + " are removed");
    m_intermediate = {m_store.version()};
    m_stored_at_drop = m_storing.stored();
    co_return true;
}

void mounted_volume::prepare(staged_changes& next) {
    next.found = next.is_still ? m_tracker.value().final_changes() : m_tracker.value().copied_changes();
    volumes::local_changes changes;
    for (auto& [path, change] : next.found.local) {
        if (change.entry && change.entry->kind == volumes::entry_kind::link) make_link_relative(*change.entry, path, m_temporary_paths);
        const std::string stored = stored_path_of(path);
        if (!stored.empty() && !volumes::is_contained(stored))
            throw std::runtime_error("a path in its folder " + m_folder + " is too long");
        changes.emplace_hint(changes.end(), stored, std::move(change));
    }
    for (const auto& [path, why] : next.found.notes) note(path, why);
    m_loss = next.found.loss;
    next.upload.emplace(
        m_store, std::move(changes), [this](const std::string& path) { return m_doubted.contains(path) ? nullptr : base_of(path); },
        m_storing);
}

void mounted_volume::note(const std::string& path, const std::string& what) {
    constexpr std::size_t max_notes = 20;
    const std::string line = shown_path_of(stored_path_of(path == "." ? "" : path)) + " " + what;
    if (m_noted.size() > max_notes || !m_noted.insert(line).second) return;
    m_around.log("warning: " + (m_noted.size() <= max_notes ? line : "further files of the volume " + m_how.name + " are not named"));
}

bool mounted_volume::is_fenced(const std::string& path) const {
    return m_store.latest().restored_at > m_opened_version || volumes::is_fenced(m_store.latest(), path, m_around.token);
}

void mounted_volume::doubt(const volumes::file_changes& changes) {
    for (const auto& [path, entry] : changes) {
        m_doubted.insert_or_assign(path, entry);
        m_tracker.value().doubt(local_path_of(path));
    }
}

void mounted_volume::inspect_changes(const volumes::file_changes& staged) {
    const volumes::file_set& latest = m_store.files();
    const auto is_in_volume = [&latest](const std::string& path, const std::optional<volumes::file_entry>& entry) {
        return volumes::have_same_contents(volumes::find_file(latest, path), entry ? &*entry : nullptr);
    };
    if (std::ranges::any_of(staged, [this](const auto& each) { return is_fenced(each.first); }))
        throw covey::durable::fenced("this daemon was given up as lost, and a later writer has gone on without it");
    for (const auto& [path, entry] : m_doubted) {
        if (!path.empty() && is_in_volume(path, entry)) m_committed.insert_or_assign(path, entry);
    }
    std::vector<std::string> conflicts = volumes::find_conflicts(latest, staged, [this](const std::string& path) { return base_of(path); });
    // In a mounted folder, a link that leaves it has become a copy of its file.
    std::erase_if(conflicts, [&](const std::string& path) {
        const volumes::file_entry* const now = volumes::find_file(latest, path);
        const bool was_copy = now != nullptr && now->kind == volumes::entry_kind::link && !m_folder.empty() &&
                              volumes::leaves_its_tree(local_path_of(path), *now) && base_of(path) != nullptr &&
                              base_of(path)->kind == volumes::entry_kind::file;
        if (was_copy)
            note(local_path_of(path), "replaces a link in the volume, and not the file that this led to; mount the folder around both");
        return was_copy;
    });
    if (conflicts.empty()) return;
    const auto unequal = std::ranges::find_if(conflicts, [&](const std::string& path) {
        const auto own = staged.find(path);
        return own == staged.end() || !is_in_volume(path, own->second);
    });
    if (unequal == conflicts.end() && m_around.is_own_work && m_around.is_own_work(m_store, {conflicts.begin(), conflicts.end()})) return;
    throw covey::durable::fenced("another host has changed " + shown_path_of(unequal != conflicts.end() ? *unequal : conflicts[0]) +
                                 " meanwhile; " +
                                 (m_how.mode == mount_mode::shared ? "give each writer its own files, or leave out :shared"
                                                                   : "let only one process write each file"));
}

covey::task<void> mounted_volume::check() {
    if (!m_staged || staged()->empty()) co_return;
    co_await m_store.refresh();
    m_store.require_admission();
    co_await covey::blocking([this] { inspect_changes(*staged()); });
}

covey::task<void> mounted_volume::stage(bool is_still) {
    auto next = std::make_unique<staged_changes>();
    next->is_still = is_still;
    co_await covey::blocking([&] {
        m_staged.reset();
        prepare(*next);
    });
    co_await next->upload.value().stage();
    m_staged = std::move(next);
}

covey::task<void> mounted_volume::publish() {
    std::unique_ptr<staged_changes> next = std::move(m_staged);
    if (!next) co_return;
    volumes::volume_upload& upload = next->upload.value();
    bool may_have_arrived = false;
    const std::function<void()> inspect = [&] {
        may_have_arrived = false;
        inspect_changes(upload.staged());
        may_have_arrived = true;
    };
    const bool has_changes = !upload.staged().empty();
    try {
        if (has_changes) co_await upload.publish(&inspect);
    } catch (const std::exception&) {
        if (may_have_arrived) doubt(upload.staged());
        throw;
    }
    co_await covey::blocking([&] {
        for (const auto& [path, entry] : upload.staged()) {
            if (!path.empty()) m_committed.insert_or_assign(path, entry);
            m_doubted.erase(path);
            if (next->is_still) m_tracker.value().doubt(local_path_of(path));  // no look has seen it
        }
        if (m_record && has_changes) m_record->add_commit(upload.staged(), m_committed);
        if (!next->is_still) m_tracker.value().accept();
        if (has_changes && !next->is_still) m_intermediate.insert(m_store.version());
        if (has_changes) ++m_own_versions;
        m_has_new_versions = m_has_new_versions || has_changes;
    });
}

}  // namespace peerd
