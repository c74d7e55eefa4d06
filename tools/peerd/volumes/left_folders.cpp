#include <peerd/volumes/left_folders.hpp>

#include <peerd/volumes/mounted_volume.hpp>

#include <covey/durable/detail/joint_commit.hpp>
#include <covey/durable/error.hpp>
#include <covey/util/text.hpp>

#include <cstdio>
#include <filesystem>
#include <list>

#include <fcntl.h>

namespace peerd {

namespace {

/// The time 0 stands for one that the volume does not have.
bool has_attributes_of(const volumes::file_entry& entry, const volumes::file_entry* base) {
    return base != nullptr && base->kind == entry.kind && base->target == entry.target &&
           (base->modified == volumes::file_time() || (base->modified == entry.modified && base->mode == entry.mode));
}

/// Returns true if it was written or moved after the start.
bool may_be_edited(const volumes::folder_listing& listed, const std::string& path, std::int64_t began_ns) {
    constexpr std::int64_t coarseness_ns = 2'000'000'000;
    for (std::size_t end = 0; end != std::string::npos;) {
        end = path.find('/', end + 1);
        if (listed.files.at(path.substr(0, end)).stamp[2] >= began_ns - coarseness_ns) return true;
    }
    return false;
}

/// The sources of the changes are relative to the folder.
volumes::local_changes find_left_changes(int root, const left_volume& left) {
    const mount_facts& facts = left.facts;
    const volumes::folder_listing listed = volumes::list_folder(root);
    volumes::local_changes changes;
    for (const auto& [path, file] : listed.files) {
        volumes::file_entry entry = file.entry;
        make_link_relative(entry, path, facts.temporary_paths);
        const volumes::file_entry* const base = volumes::find_file(left.base, volumes::path_below(facts.folder, path));
        const bool is_file = entry.kind == volumes::entry_kind::file;
        if (has_attributes_of(entry, base) && !(is_file && may_be_edited(listed, path, facts.began_ns))) continue;
        changes[volumes::path_below(facts.folder, path)] = {std::move(entry), path, file.size(),
                                                            volumes::local_change::source_state::copied};
    }
    const std::size_t prefix = facts.folder.empty() ? 0 : facts.folder.size() + 1;
    for (const auto& each : left.base) {
        if (each.first.size() > prefix && listed.lacks(each.first.substr(prefix))) changes[each.first] = {};
    }
    // Some programs refuse a folder that others may enter.
    if (struct stat status{}; !changes.empty() && fstat(root, &status) == 0 && (status.st_mode & 055) != 055)
        changes[facts.folder] = {volumes::describe_file(status).entry};
    return changes;
}

/// Returns the workspace as the job saw it.
std::shared_ptr<const mount_namespace> mount_left_workspace(const std::string& top, const mount_facts& facts) {
    namespace images = covey::detail::images;
    shared_mounts mounts;
    for (const auto& [folder, layers] : facts.overlays) {
        if (!volumes::open_below(volumes::open_folder(top).get(), folder, O_PATH | O_DIRECTORY)) volumes::throw_file_error("open", folder);
        mounts.overlays[(top + '/').append(folder)] = layers;
    }
    for (const std::string& name : images::names_in(top)) {
        if (name.starts_with("overlay-") || name.starts_with("user-overlay-")) images::remove_tree((top + '/').append(name));
    }
    std::shared_ptr<const mount_namespace> made = make_mount_namespace(top, mounts, facts.privilege);
    if (!made) throw std::runtime_error("its overlay cannot be mounted again");
    return made;
}

left_start keep_left_workspace(const std::string& top, std::vector<mount_record::contents> records, const kept_files& kept) {
    const covey::util::descriptor plain = volumes::open_folder(top);
    std::shared_ptr<const mount_namespace> mounts;
    left_start start;
    for (mount_record::contents& record : records) {
        left_volume left{std::move(record.facts), {}, {}, {}};
        mount_facts& facts = left.facts;
        const bool is_overlay = !facts.overlays.empty();
        if (is_overlay && !mounts) mounts = mount_left_workspace(top, facts);
        const int seen = is_overlay ? mounts->top.get() : plain.get();
        // After a power cut, the files need not be a state that a disk could have: an overlay ignores fsync, and a copy is not synced.
        if (facts.boot != boot_of_machine()) facts.may_commit = false;
        const volumes::file_set layer =
            facts.layer.empty() ? volumes::file_set() : read_tree_files(covey::detail::images::parent_of(facts.layer), 0);
        for (const auto& [path, entry] : layer) left.base.emplace_hint(left.base.end(), volumes::path_below(facts.folder, path), entry);
        for (const auto& [path, entry] : record.committed) volumes::apply_change(left.base, path, entry);
        const covey::util::descriptor root = volumes::open_below(seen, facts.path, O_PATH | O_DIRECTORY);
        if (root) left.changes = find_left_changes(root.get(), left);
        if (left.changes.empty()) continue;
        folder_tracker tracker({seen, facts.path, is_overlay ? top : ""}, [](const std::string&) { return nullptr; });
        const auto has_layer = [&facts](const auto& each) { return std::ranges::count(each.second, facts.layer) != 0; };
        if (std::ranges::any_of(facts.overlays, has_layer)) tracker.begin_with_layer(layer);
        left.kept = kept.keep(facts.job, facts.volume, [&](const std::string& folder) {
            tracker.keep_in(folder, facts.tree);
            for (auto& each : left.changes) each.second.source.insert(0, folder + "/");
        });
        start.push_back(std::move(left));
    }
    return start;
}

}  // namespace

std::vector<left_start> keep_left_folders(const std::string& records, const std::string& workspaces, const kept_files& kept) {
    namespace images = covey::detail::images;
    std::vector<left_start> all;
    if (images::type_of(records) != S_IFDIR) return all;
    std::map<std::string, std::vector<std::string>> by_workspace;
    for (const std::string& name : images::names_in(records)) {
        if (!name.ends_with(".next")) by_workspace[name.substr(0, name.rfind('-'))].push_back((records + '/').append(name));
    }
    for (const auto& [name, paths] : by_workspace) {
        const std::string top = (workspaces + '/').append(name);
        if (name.empty() || images::type_of(top) != S_IFDIR) continue;
        try {
            std::vector<mount_record::contents> found;
            found.reserve(paths.size());
            for (const std::string& each : paths) found.push_back(mount_record::read(each));
            if (left_start start = keep_left_workspace(top, std::move(found), kept); !start.empty()) all.push_back(std::move(start));
            images::remove_tree(top);
        } catch (const std::exception& e) {
            const std::string aside = images::parent_of(workspaces) + "/unsaved-" + name;
            std::error_code failure;
            std::filesystem::rename(top, aside, failure);
            std::fprintf(stderr, "peerd: warning: cannot save the volumes of a job of the last run: %s; what it has written is in %s\n",
                         covey::util::printable(e.what()).c_str(), (failure ? top : aside).c_str());
        }
    }
    images::remove_tree(records);
    return all;
}

bool has_left_changes(left_start& start) {
    bool has_changes = false;
    for (left_volume& left : start) {
        for (auto at = left.changes.begin(); at != left.changes.end();) {
            const volumes::local_change& change = at->second;
            const volumes::file_entry* const base = volumes::find_file(left.base, at->first);
            const bool is_folder = change.entry && change.entry->kind == volumes::entry_kind::folder;
            const bool is_same =
                change.entry && !is_folder && has_attributes_of(*change.entry, base) && has_contents_of(change.source, change.size, *base);
            const bool is_known_folder = is_folder && (base != nullptr || at->first == left.facts.folder);
            has_changes = has_changes || !(is_same || is_known_folder);
            at = is_same ? left.changes.erase(at) : std::next(at);
        }
    }
    return has_changes;
}

covey::task<std::string> commit_left_start(const left_start* start, std::vector<volumes::volume_store>* stores) {
    if (!std::ranges::all_of(*start, [](const left_volume& each) { return each.facts.may_commit; }))
        co_return "they may not be the state of one moment";
    volumes::transfer_progress progress;
    std::list<volumes::volume_upload> uploads;
    std::vector<std::function<void()>> checks;
    std::vector<volumes::joint_commits::part> parts;
    for (std::size_t i = 0; i < start->size(); ++i) {
        const left_volume* const left = &(*start)[i];
        volumes::volume_store* const store = &(*stores)[i];
        const auto find = [left](const std::string& path) { return volumes::find_file(left->base, path); };
        const volumes::volume_upload* const upload = &uploads.emplace_back(*store, left->changes, find, progress);
        checks.emplace_back([left, store, upload, find] {
            const volumes::manifest& latest = store->latest();
            const auto is_lost = [&](const auto& each) { return volumes::is_fenced(latest, each.first, left->facts.writer.token); };
            if (!latest.admits(left->facts.writer.job, left->facts.writer.token) || std::ranges::any_of(left->changes, is_lost))
                throw covey::durable::fenced("a later writer has gone on without them");
            if (store->version() < left->facts.version || latest.restored_at > left->facts.version ||
                !volumes::find_conflicts(latest.files, upload->staged(), find).empty())
                throw covey::durable::fenced("another has changed the same files of the volume " + left->facts.volume);
        });
        parts.push_back({store, &upload->staged()});
    }
    try {
        for (volumes::volume_store& each : *stores) co_await each.refresh();
        for (const auto& each : checks) each();  // an upload may take long
        for (volumes::volume_upload& each : uploads) co_await each.stage();
        for (const auto& each : checks) each();
        volumes::joint_commits together;
        co_await together.announce(parts);
        auto check = checks.begin();
        for (volumes::volume_upload& each : uploads) co_await each.publish(&*check++);
        co_await together.finish();
    } catch (const covey::durable::fenced& e) {
        co_return e.what();
    }
    co_return std::string();
}

}  // namespace peerd
