#include <tune/study_folder.hpp>

#include <tune/best_checkpoint.hpp>

#include <cstdio>
#include <filesystem>
#include <fstream>

namespace covey_tune {

namespace {

namespace fs = std::filesystem;

fs::path links_of(const fs::path& folder) { return fs::weakly_canonical(fs::absolute(folder)).string() + ".studies"; }
fs::path archive_of(const fs::path& folder, const std::string& id) { return folder / ("study-" + id); }

std::vector<std::string> names_in(const fs::path& folder) {
    std::vector<std::string> names;
    std::error_code is_missing;
    for (const fs::directory_entry& each : fs::directory_iterator(folder, is_missing)) names.push_back(each.path().filename().string());
    return names;
}

/// Returns the id of the study that a trial's folder belongs to, or nothing.
std::string owner_of(const fs::path& trial) {
    std::string word, id;
    std::ifstream(trial / "trial.txt") >> word >> id;
    return word == "study" && id.find_first_not_of("0123456789abcdef") == std::string::npos ? id : "";
}

/// Replaces nothing.
void move_entry(const fs::path& from, const fs::path& to, const std::string& name) {
    if (!fs::exists(fs::symlink_status(from / name)) || fs::exists(fs::symlink_status(to / name))) return;
    fs::create_directory(to);
    fs::rename(from / name, to / name);
}

void set_link(const fs::path& link, const fs::path& target) {
    fs::create_directory(link.parent_path());
    fs::remove(link);
    fs::create_symlink(target.lexically_relative(link.parent_path()), link);
}

void archive_summary(const fs::path& folder, const std::string& id) {
    for (const std::string& each : best_links(folder.string())) move_entry(folder, archive_of(folder, id), each);
    for (const char* each : {"best.copy", "report.html"}) move_entry(folder, archive_of(folder, id), each);
}

/// Each step can be repeated after a kill.
void archive_others(const fs::path& folder, const std::string& id) {
    const fs::path links = links_of(folder);
    std::error_code ignored;
    for (const std::string& other : names_in(links)) {
        if (other == id || !fs::equivalent(links / other, folder, ignored)) continue;
        archive_summary(folder, other);
        set_link(links / other, archive_of(folder, other));
    }
    for (const std::string& name : names_in(folder)) {
        const std::string owner = name.starts_with("trial-") ? owner_of(folder / name) : "";
        if (owner.empty() || owner == id || name.find(".old-") != std::string::npos) continue;
        archive_summary(folder, owner);
        move_entry(folder, archive_of(folder, owner), name);
    }
    for (const std::string& other : names_in(links)) {
        if (!fs::exists(links / other, ignored)) fs::remove(links / other, ignored);  // its files were deleted
    }
}

}  // namespace

void claim_folder(const std::string& folder, const std::string& id, bool is_shared) {
    const fs::path real = fs::canonical(folder), archive = archive_of(real, id), link = links_of(real) / id;
    archive_others(real, id);
    for (const std::string& name : names_in(archive)) move_entry(archive, real, name);
    std::error_code ignored;
    fs::remove(archive, ignored);
    try {
        if (is_shared || fs::is_symlink(link, ignored)) set_link(link, real);
    } catch (const fs::filesystem_error& e) {
        std::fprintf(stderr, "covey-tune: the paths of these results hold only until another study uses %s: %s\n", folder.c_str(),
                     e.what());
    }
}

std::string lasting_folder(const std::string& folder, const std::string& id) {
    std::error_code ignored;
    for (const fs::path& each : {links_of(folder) / id, archive_of(folder, id)}) {
        if (fs::is_directory(each, ignored)) return each.string();
    }
    return folder;
}

}  // namespace covey_tune
