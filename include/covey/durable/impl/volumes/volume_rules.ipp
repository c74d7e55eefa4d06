#include <covey/durable/detail/volume_rules.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

/// Those of SQLite and DuckDB.
constexpr std::array<std::string_view, 4> journal_suffixes{"-wal", "-shm", "-journal", ".wal"};

const file_entry* unless_folder(const file_entry* entry) { return entry != nullptr && entry->kind != entry_kind::folder ? entry : nullptr; }

}  // namespace

bool is_within(std::string_view path, std::string_view folder) noexcept {
    return folder.empty() || (path.starts_with(folder) && (path.size() == folder.size() || path[folder.size()] == '/'));
}

bool is_fenced(const manifest& latest, std::string_view path, std::uint64_t token) {
    return std::ranges::any_of(latest.writers, [&](const auto& each) {
        const std::string_view name = each.first;
        return each.second >= token && name.starts_with(fence_prefix) && is_within(path, name.substr(fence_prefix.size()));
    });
}

bool have_same_contents(const file_entry* one, const file_entry* other) {
    return unless_folder(one) != nullptr ? one->has_contents_of(other) : unless_folder(other) == nullptr;
}

std::vector<std::string> find_conflicts(const file_set& latest, const file_changes& changes, const base_finder& base_of) {
    std::set<std::string> found;
    for (const auto& [path, entry] : changes) {
        if (path.empty()) continue;
        const file_entry *const other = find_file(latest, path), *const base = unless_folder(base_of(path));
        const bool is_created_alike = base == nullptr && have_same_contents(other, entry ? &*entry : nullptr);
        if (!have_same_contents(other, base) && !is_created_alike) found.insert(path);
        if (!entry || entry->kind == entry_kind::folder) continue;
        for (auto below = latest.lower_bound(path + '/'); below != latest.end() && below->first.starts_with(path + '/'); ++below) {
            if (unless_folder(&below->second) != nullptr && !below->second.has_contents_of(base_of(below->first)))
                found.insert(below->first);
        }
    }
    return {found.begin(), found.end()};
}

std::vector<std::string> companions_of(const std::string& path) {
    std::vector<std::string> all{path};
    for (const std::string_view each : journal_suffixes) {
        if (path.ends_with(each) && is_contained(path.substr(0, path.size() - each.size()))) all[0].resize(path.size() - each.size());
    }
    for (const std::string_view each : journal_suffixes) all.push_back(all[0] + std::string(each));
    return all;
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

}  // namespace covey::durable::detail
