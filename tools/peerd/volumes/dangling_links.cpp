#include <peerd/volumes/dangling_links.hpp>

#include <peerd/volumes/tree_cache.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

std::string find_link_to_other_folder(const volumes::file_set& files, const std::string& folder) {
    const std::string prefix = folder + "/";
    for (auto each = files.lower_bound(prefix); !folder.empty() && each != files.end() && each->first.starts_with(prefix); ++each) {
        if (each->second.kind != volumes::entry_kind::link) continue;
        std::string relative = each->first.substr(prefix.size());
        const std::optional<std::string> target = volumes::resolve_links(files, each->first);
        if (volumes::leaves_its_tree(relative, each->second) && target && volumes::has_files_below(files, *target)) return relative;
    }
    return {};
}

bool leads_to_temporary_file(const job_places& places, const std::string& path, const std::string& target) {
    const std::filesystem::path base(places.working_directory);
    const std::string reached = ((base / path).parent_path() / target).lexically_normal().string() + "/";
    const auto has_it = [&](const std::string& mount) { return reached.starts_with((base / mount).string() + "/"); };
    const auto begins_it = [&reached](const std::string& each) { return reached.starts_with(each); };
    const bool is_in_own_tmpdir = reached.find("/covey-tmp-") != std::string::npos;
    return std::ranges::none_of(places.mounts, has_it) && (is_in_own_tmpdir || std::ranges::any_of(places.temporary, begins_it));
}

}  // namespace peerd
