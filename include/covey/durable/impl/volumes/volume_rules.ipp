#include <covey/durable/detail/volume_rules.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

/// Those of SQLite and DuckDB.
constexpr std::array<std::string_view, 4> journal_suffixes{"-wal", "-shm", "-journal", ".wal"};

/// A mark is the number of a version, stored as a removal by `owner_of_top`. Its name sorts after that owner's first write.
constexpr const char* restored_mark = "v/restored";
constexpr const char* exclusive_mark = "v/exclusive";
std::string shared_mark(const std::string& owner) { return "v/shared/" + owner; }
std::string taken_mark(const std::string& owner) { return "v/taken/" + owner; }
std::string first_start_mark(const std::string& owner, std::uint64_t since) { return "v/named/" + std::to_string(since) + "/" + owner; }

std::uint64_t read_mark(const manifest& latest, const std::string& name) {
    const auto marks = latest.own_writes.find(owner_of_top);
    if (marks == latest.own_writes.end()) return 0;
    const auto found = marks->second.find(name);
    return found != marks->second.end() ? found->second.version : 0;
}

void write_mark(manifest& next, const std::string& name, std::uint64_t number) { next.own_writes[owner_of_top][name] = {number, {}}; }

bool is_app_owner(const std::string& owner) { return owner.starts_with("app "); }
/// Only the sole replica of an app commits under the app's name.
bool is_sole_app(const manifest& latest, const std::string& owner) { return is_app_owner(owner) && latest.token_of(owner) != 0; }

const file_entry* unless_folder(const file_entry* entry) { return entry != nullptr && entry->kind != entry_kind::folder ? entry : nullptr; }
const file_entry* pointer_to_entry(const std::optional<file_entry>& entry) { return entry ? &*entry : nullptr; }

/// A folder counts as absent.
bool have_same_contents(const file_entry* one, const file_entry* other) {
    return unless_folder(one) != nullptr ? one->has_contents_of(other) : unless_folder(other) == nullptr;
}

/// The builds of earlier releases do not say whether their version was named, and then keep the rule that they began with.
bool has_rules_of_apps(const mount_terms& terms) {
    return is_app_owner(terms.owner) && terms.is_writable && (terms.is_named || terms.version == terms.since);
}

/// Returns the version after which the owner's writes count.
std::uint64_t begin_of_own_writes(const manifest& latest, const mount_terms& terms) {
    if (!terms.is_named) return terms.since;
    const std::uint64_t first = read_mark(latest, first_start_mark(terms.owner, terms.since));
    return first != 0 ? first : UINT64_MAX;
}

}  // namespace

std::vector<std::string> companions_of(const std::string& path) {
    std::vector<std::string> all{path};
    for (const std::string_view each : journal_suffixes) {
        if (path.ends_with(each) && is_contained(path.substr(0, path.size() - each.size()))) all[0].resize(path.size() - each.size());
    }
    for (const std::string_view each : journal_suffixes) all.push_back(all[0] + std::string(each));
    return all;
}

bool is_state_of(const manifest& latest, const std::string& owner, const std::string& path) {
    const auto writes = latest.own_writes.find(owner);
    return writes != latest.own_writes.end() &&
           std::ranges::any_of(companions_of(path), [&writes](const std::string& each) { return writes->second.contains(each); });
}

bool follows_latest(const manifest& latest, const file_set& pinned, const mount_terms& terms) {
    if (!terms.version) return true;
    if (!has_rules_of_apps(terms)) return false;
    const std::uint64_t begin = begin_of_own_writes(latest, terms);
    if (is_restored_after(latest, begin) || is_taken_exclusively_after(latest, begin) ||
        read_mark(latest, shared_mark(terms.owner)) > begin)
        return true;
    const std::string prefix = terms.folder.empty() ? "" : terms.folder + "/";
    const auto is_input = [&](const auto& each) {
        return each.second.kind != entry_kind::folder && each.first.starts_with(prefix) && !is_state_of(latest, terms.owner, each.first);
    };
    return !terms.is_named && std::ranges::none_of(pinned, is_input);
}

file_set view_at_start(const manifest& latest, file_set pinned, const mount_terms& terms) {
    if (follows_latest(latest, pinned, terms)) return latest.files;
    const std::uint64_t begin = begin_of_own_writes(latest, terms);
    latest.add_own_writes(pinned, terms.owner, begin);
    const auto writes = latest.own_writes.find(terms.owner);
    if (!has_rules_of_apps(terms) || writes == latest.own_writes.end()) return pinned;
    // Another build may have written a journal for a database that this one's version lacks.
    for (const auto& [path, write] : writes->second) {
        if (write.version <= begin || (write.entry && write.entry->kind == entry_kind::folder)) continue;
        for (const std::string& each : companions_of(path)) {
            if (const file_entry* const entry = unless_folder(find_file(latest.files, each))) {
                apply_change(pinned, each, *entry);
            } else if (unless_folder(find_file(pinned, each)) != nullptr) {
                pinned.erase(each);
            }
        }
    }
    return pinned;
}

bool lacks_first_start(const manifest& latest, const mount_terms& terms) {
    return has_rules_of_apps(terms) && begin_of_own_writes(latest, terms) == UINT64_MAX;
}

void record_first_start(manifest& next, const mount_terms& terms, std::uint64_t number) {
    if (lacks_first_start(next, terms)) write_mark(next, first_start_mark(terms.owner, terms.since), number);
}

bool is_restored_after(const manifest& latest, std::uint64_t seen) { return read_mark(latest, restored_mark) > seen; }

bool is_state_taken_after(const manifest& latest, const std::string& owner, std::uint64_t seen) {
    return read_mark(latest, taken_mark(owner)) > seen;
}

bool is_taken_exclusively_after(const manifest& latest, std::uint64_t seen) { return read_mark(latest, exclusive_mark) > seen; }

std::set<std::string> find_state_holders(const manifest& latest, const std::vector<std::string>& paths) {
    const auto exists = [&latest](const std::string& path) { return unless_folder(find_file(latest.files, path)) != nullptr; };
    std::set<std::string> holders;
    for (const auto& writes : latest.own_writes) {
        const std::string& owner = writes.first;
        const auto is_state = [&](const std::string& path) {
            return is_state_of(latest, owner, path) && std::ranges::any_of(companions_of(path), exists);
        };
        if (is_sole_app(latest, owner) && std::ranges::any_of(paths, is_state)) holders.insert(owner);
    }
    return holders;
}

std::string find_overrun_app(const manifest& latest, const std::vector<std::string>& contested, std::uint64_t seen,
                             const std::function<bool(const std::string&)>& is_database) {
    for (const auto& [owner, writes] : latest.own_writes) {
        if (!is_sole_app(latest, owner)) continue;
        for (const std::string& path : contested) {
            const auto write = writes.find(path);
            if (write == writes.end() || write->second.version <= seen) continue;
            if (contested.size() > 1 || is_database(companions_of(path)[0])) return owner;
        }
    }
    return {};
}

std::vector<std::string> find_replaced_files(const file_set& latest, const file_changes& changes, const writer_base& base) {
    const auto is_unseen = [&base](const std::string& path, const file_entry& other) {
        return other.kind != entry_kind::folder && base.knows(path) && !other.has_contents_of(base.find(path));
    };
    std::set<std::string> found;
    for (const auto& [path, entry] : changes) {
        const file_entry* const other = find_file(latest, path);
        if (other != nullptr && is_unseen(path, *other) && !other->has_contents_of(pointer_to_entry(entry))) found.insert(path);
        if (!entry || entry->kind == entry_kind::folder) continue;
        if (other == nullptr && base.knows(path) && unless_folder(base.find(path)) != nullptr)
            found.insert(path);  // another has removed it
        for (auto below = latest.lower_bound(path + '/'); below != latest.end() && below->first.starts_with(path + '/'); ++below) {
            if (is_unseen(below->first, below->second)) found.insert(below->first);
        }
    }
    return {found.begin(), found.end()};
}

std::set<std::string> find_missing_paths(const manifest& latest, const file_changes& changes, const writer_base& base,
                                         const std::string& sole_owner) {
    const auto is_unseen = [&](const std::string& path) {
        return base.knows(path) && !have_same_contents(find_file(latest.files, path), base.find(path));
    };
    std::set<std::string> missing;
    bool is_contested = false;
    for (const auto& [path, entry] : changes) {
        if (path.empty() || (entry && entry->kind == entry_kind::folder)) continue;
        for (const std::string& each : companions_of(path)) {
            if (!is_unseen(each)) continue;
            const auto own = changes.find(each);
            if (own == changes.end()) missing.insert(each);
            is_contested =
                is_contested || own == changes.end() || !have_same_contents(find_file(latest.files, each), pointer_to_entry(own->second));
        }
    }
    const auto writes = latest.own_writes.find(sole_owner);
    if (!is_contested || writes == latest.own_writes.end()) return missing;
    for (const auto& write : writes->second) {
        for (const std::string& each : companions_of(write.first)) {
            if (!changes.contains(each) && is_unseen(each)) missing.insert(each);
        }
    }
    return missing;
}

std::vector<std::string> find_stale_journals(const file_set& latest, const file_changes& changes) {
    std::vector<std::string> stale;
    for (const auto& [path, entry] : changes) {
        const file_entry* const before = unless_folder(find_file(latest, path));
        if (before == nullptr || !entry || before->has_contents_of(&*entry)) continue;
        const std::vector<std::string> all = companions_of(path);
        for (const std::string& each : all) {
            if (all[0] == path && !changes.contains(each) && unless_folder(find_file(latest, each)) != nullptr) stale.push_back(each);
        }
    }
    return stale;
}

file_changes changes_between(const file_set& from, const file_set& to) {
    file_changes changes;
    for (const auto& each : from) {
        if (!to.contains(each.first)) changes.emplace_hint(changes.end(), each.first, std::nullopt);
    }
    for (const auto& [path, entry] : to) {
        if (const file_entry* const before = find_file(from, path); before == nullptr || !before->is_same_as(entry)) changes[path] = entry;
    }
    return changes;
}

void note_effects(manifest& next, const file_changes& changes, const volume_writer& writer, std::uint64_t number) {
    if (writer.job == restoring_job) write_mark(next, restored_mark, number);
    if (!changes.empty() && next.note.by.ends_with(exclusive_suffix)) write_mark(next, exclusive_mark, number);
    const auto exists = [&next](const std::string& path) { return next.files.contains(path); };
    for (const auto& writes : next.own_writes) {
        const std::string& owner = writes.first;
        // A name that the app has only used for a while, as for a lock, is not its state.
        const auto changes_state = [&](const auto& each) {
            return !each.first.empty() && !have_same_contents(find_file(next.files, each.first), pointer_to_entry(each.second)) &&
                   is_state_of(next, owner, each.first) && std::ranges::any_of(companions_of(each.first), exists);
        };
        if (!is_app_owner(owner) || owner == writer.owner || std::ranges::none_of(changes, changes_state)) continue;
        write_mark(next, shared_mark(owner), number);
        if (!is_app_owner(writer.owner)) write_mark(next, taken_mark(owner), number);
    }
}

void forget_own_writes(manifest& latest, const std::vector<volume_pin>& pins, std::uint64_t known) {
    std::set<std::string> marks{"top", restored_mark, exclusive_mark};
    for (const volume_pin& each : pins)
        marks.insert({shared_mark(each.owner), taken_mark(each.owner), first_start_mark(each.owner, each.since)});
    for (auto& [owner, writes] : latest.own_writes) {
        std::uint64_t useless = known;
        bool has_state = false;
        for (const volume_pin& each : pins) {
            if (each.owner != owner) continue;
            useless = std::min(useless, each.since);
            has_state = is_app_owner(owner);
        }
        for (auto at = writes.begin(); at != writes.end();) {
            const bool is_old = at->second.version <= useless;
            if (is_old && has_state) at->second.entry.reset();  // only the name is needed, so its chunks can go
            const bool stays =
                !is_old || (owner == owner_of_top ? marks.contains(at->first) : has_state && latest.files.contains(at->first));
            at = stays ? std::next(at) : writes.erase(at);
        }
    }
    std::erase_if(latest.own_writes, [](const auto& each) { return each.second.empty(); });
}

}  // namespace covey::durable::detail
