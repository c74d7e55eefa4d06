#include <covey/durable/detail/manifest.hpp>
#include <covey/durable/detail/volume_rules.hpp>

#include <algorithm>
#include <filesystem>

namespace covey::durable::detail {

std::optional<std::uint64_t> file_entry::size() const {
    std::uint64_t sum = 0;
    for (const file_piece& each : pieces) {
        if (each.size == file_piece::unknown_size) return std::nullopt;
        sum += each.size;
    }
    return sum;
}

bool file_entry::has_contents_of(const file_entry* other) const {
    return other != nullptr && kind == other->kind && target == other->target &&
           std::ranges::equal(pieces, other->pieces, {}, &file_piece::contents, &file_piece::contents);
}

bool file_entry::is_same_as(const file_entry& other) const {
    return mode == other.mode && modified == other.modified && has_contents_of(&other);
}

const file_entry* find_file(const file_set& files, const std::string& path) {
    const auto found = files.find(path);
    return found == files.end() ? nullptr : &found->second;
}

bool has_files_below(const file_set& files, const std::string& path) {
    const auto next = files.lower_bound(path + "/");
    return next != files.end() && next->first.starts_with(path + "/");
}

std::optional<std::string> resolve_links(const file_set& files, const std::string& path) {
    constexpr int max_links = 40;
    std::string done, left = path + "/";
    for (int links = 0; !left.empty();) {
        const std::string name = left.substr(0, left.find('/'));
        left.erase(0, name.size() + 1);
        if (name == "..") {
            if (done.empty()) return std::nullopt;
            done.resize(done.rfind('/'));
        } else if (!name.empty() && name != ".") {
            const std::size_t length = done.size();
            const file_entry* const entry = find_file(files, done.append("/").append(name).substr(1));
            if (entry == nullptr || entry->kind != entry_kind::link) continue;
            if (++links > max_links || entry->target.starts_with('/')) return std::nullopt;
            done.resize(length);
            left.insert(0, entry->target + "/");
        }
    }
    return done.erase(0, 1);
}

bool leaves_its_tree(const std::string& path, const file_entry& link) {
    const std::string target = (std::filesystem::path(path).parent_path() / link.target).lexically_normal();
    return target.starts_with('/') || (target + "/").starts_with("../");
}

file_set files_below(const file_set& files, const std::string& folder) {
    const std::string prefix = folder.empty() ? "" : folder + "/";
    file_set below;
    for (auto each = files.lower_bound(prefix); each != files.end() && each->first.starts_with(prefix); ++each) {
        const auto& [path, entry] = *each;
        const std::string relative = path.substr(prefix.size());
        const bool leaves = entry.kind == entry_kind::link && leaves_its_tree(relative, entry);
        const std::string reached = leaves ? resolve_links(files, path).value_or("") : "";
        const file_entry* const target = leaves ? find_file(files, reached) : nullptr;
        const bool becomes_file = target != nullptr && target->kind == entry_kind::file;
        below.emplace_hint(below.end(), relative, becomes_file ? *target : entry);
        if (!becomes_file || companions_of(reached)[0] != reached) continue;
        for (const std::string& companion : companions_of(reached)) {
            const std::string suffix = companion.substr(reached.size());
            const file_entry* const journal = find_file(files, companion);
            if (journal != nullptr && journal->kind == entry_kind::file && !files.contains(path + suffix))
                below.emplace(relative + suffix, *journal);
        }
    }
    return below;
}

std::string find_link_to_other_folder(const file_set& files, const std::string& folder) {
    const std::string prefix = folder + "/";
    for (auto each = files.lower_bound(prefix); !folder.empty() && each != files.end() && each->first.starts_with(prefix); ++each) {
        if (each->second.kind != entry_kind::link) continue;
        std::string relative = each->first.substr(prefix.size());
        const std::optional<std::string> target = resolve_links(files, each->first);
        if (leaves_its_tree(relative, each->second) && target && has_files_below(files, *target)) return relative;
    }
    return {};
}

void complete_files(file_set& files, std::int64_t seconds, std::uint32_t mask) {
    const file_entry folder{entry_kind::folder, 0777 & ~mask, file_time{seconds, 0}};
    std::string_view known;  // a folder that is there, with those around it
    for (auto& [path, entry] : files) {
        if (!entry.modified) {
            entry.modified = folder.modified;
            entry.mode &= ~mask;
        }
        const std::string_view parent = std::string_view(path).substr(0, path.rfind('/') + 1);
        if (std::exchange(known, parent) == parent) continue;
        for (std::size_t end = path.find('/'); end != path.npos; end = path.find('/', end + 1))
            files.try_emplace(path.substr(0, end), folder);
    }
}

void apply_change(file_set& files, const std::string& path, const std::optional<file_entry>& entry) {
    if (!entry) {
        files.erase(path);
        return;
    }
    for (std::size_t end = path.find('/'); end != path.npos; end = path.find('/', end + 1)) {
        const auto above = files.find(path.substr(0, end));
        if (above != files.end() && above->second.kind != entry_kind::folder) files.erase(above);
    }
    if (entry->kind != entry_kind::folder) files.erase(files.lower_bound(path + '/'), files.lower_bound(path + char{'/' + 1}));
    files.insert_or_assign(path, *entry);
}

bool is_contained(std::string_view path) {
    constexpr std::size_t max_path_bytes = 4000;
    if (path.size() > max_path_bytes || path.find('\0') != path.npos) return false;
    for (std::size_t begin = 0; begin <= path.size();) {
        const std::string_view name = path.substr(begin, path.find('/', begin) - begin);
        if (name.empty() || name == "." || name == ".." || name.size() > 255) return false;
        begin += name.size() + 1;
    }
    return true;
}

bool manifest::admits(const std::string& job, std::uint64_t token) const {
    return token == 0 || std::ranges::none_of(writers, [&](const auto& each) { return each.first == job && each.second > token; });
}

bool manifest::admit(const std::string& job, std::uint64_t token) {
    constexpr std::size_t max_writers = 256;
    if (token == 0 || !admits(job, token)) return token == 0;
    std::erase_if(writers, [&job](const auto& each) { return each.first == job; });
    const auto oldest_job = std::ranges::find_if(writers, [](const auto& each) { return !each.first.starts_with(fence_prefix); });
    if (writers.size() >= max_writers) writers.erase(oldest_job != writers.end() ? oldest_job : writers.begin());
    writers.emplace_back(job, token);
    return true;
}

void manifest::apply(const file_changes& changes, const volume_writer& writer, version_note next_note, std::uint64_t number) {
    admit(writer.job, writer.token);
    note = std::move(next_note);
    if (writer.job == restoring_job) restored_at = number;
    for (const auto& [path, entry] : changes) {
        if (path.empty()) top_mode = entry ? std::optional(entry->mode) : std::nullopt;
        if (!path.empty()) apply_change(files, path, entry);
    }
}

void manifest::add_chunks_to(std::set<chunk_name>& used) const {
    for (const auto& each : files) {
        for (const file_piece& piece : each.second.pieces) used.insert(piece.chunk);
    }
}

}  // namespace covey::durable::detail
