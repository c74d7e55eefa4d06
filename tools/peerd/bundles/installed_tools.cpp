#include <peerd/bundles/installed_tools.hpp>

#include <peerd/bundles/libraries.hpp>
#include <peerd/launch/process.hpp>

#include <covey/process/detail/image_inputs.hpp>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>

#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;
namespace images = covey::detail::images;

bool is_system_tool(const fs::path& file) { return is_standard_folder(file.parent_path()) && !file.string().starts_with("/usr/local/"); }

/// An installation has bin beside lib, as a JDK, npm and a virtual environment have. People also put single programs in the two `local`.
bool is_part_of_installation(const fs::path& file) {
    const fs::path folder = fs::canonical(file).parent_path(), prefix = folder.parent_path();
    if (is_system_tool(file)) return true;
    if (folder.filename() != "bin" || prefix == "/usr/local" || prefix.filename() == ".local") return false;
    return images::type_of_target(prefix / "lib") == S_IFDIR || images::type_of_target(prefix / "libexec") == S_IFDIR;
}

/// A build tree, or a prefix inside the project, also has bin beside lib. `is_name`: it was found in PATH.
bool is_own_build(const fs::path& file, bool is_name, const std::string& working_directory) {
    const fs::path real = fs::canonical(file), prefix = real.parent_path().parent_path();
    const auto has_any = [&prefix](std::initializer_list<const char*> names) {
        return std::ranges::any_of(names, [&prefix](const char* each) { return images::type_of_target(prefix / each) != 0; });
    };
    const auto is_below = [&real](const fs::path& folder) { return real.string().starts_with(folder.string() + "/"); };
    if (is_system_tool(file) || is_system_tool(real)) return false;
    if (has_any({"CMakeCache.txt", "../CMakeCache.txt", "build.ninja", "../build.ninja", "config.status"})) return true;
    if (has_any({"pyvenv.cfg", "conda-meta", "lib/jvm.cfg", "lib/node_modules"}) || prefix.parent_path().filename() == "node_modules")
        return false;
    const char* const home = std::getenv("HOME");
    std::error_code unknown;
    const bool is_in_project = (is_below(fs::current_path()) && (home == nullptr || !fs::equivalent(".", home, unknown))) ||
                               (!working_directory.empty() && is_below(fs::canonical(working_directory)));
    const bool is_compiled = images::read_text(real, 4) == "\177ELF";
    return is_in_project && (is_compiled || !is_name);
}

bool may_run_tool(const std::string& path, bool is_confined) {
    if (!path.starts_with('/') || images::type_of_target(path) != S_IFREG || access(path.c_str(), R_OK | X_OK) != 0) return false;
    const auto is_public = [](fs::path each) {
        const auto holds_it = [&each](const char* top) { return each.string().starts_with(top + std::string("/")); };
        if (std::ranges::none_of(launching::confinement::system_folders, holds_it)) return false;
        constexpr fs::perms needed = fs::perms::others_read | fs::perms::others_exec;
        while (each != "/" && (fs::status(each).permissions() & needed) == needed) each = each.parent_path();
        return each == "/";
    };
    return !is_confined || (is_public(path) && is_public(fs::canonical(path)));
}

/// Returns nothing if this host cannot load the program.
std::optional<bool> is_same_tool(const std::string& path, const bundle_manifest& manifest) try {
    const std::map<std::string, std::string> own = find_libraries(path, {});
    const auto is_same = [&own](const bundle_manifest::library& each) {
        const auto found = own.find(each.name);
        return each.is_fallback || found == own.end() || images::remembered_hash(found->second) == each.blob;
    };
    return images::remembered_hash(path) == manifest.place.hash && std::ranges::all_of(manifest.libraries, is_same);
} catch (const std::runtime_error&) {
    return std::nullopt;
}

}  // namespace

bool is_standard_folder(const std::string& folder) {
    return (":" + std::string(launching::default_path) + ":").find(":" + folder + ":") != std::string::npos;
}

bool is_peer_program(const std::string& file) {
    constexpr std::string_view mark{"COVEY_ROLE\0", 11};  // every peer reads this variable
    std::ifstream bytes(file, std::ios::binary);
    std::string piece(std::size_t{1} << 18, '\0');
    while (bytes.read(piece.data() + mark.size(), std::ssize(piece) - std::ssize(mark)).gcount() != 0) {
        if (memmem(piece.data(), mark.size() + static_cast<std::size_t>(bytes.gcount()), mark.data(), mark.size()) != nullptr) return true;
        std::copy(piece.end() - mark.size(), piece.end(), piece.begin());
    }
    return false;
}

program_place describe_tool(const std::string& word, const std::string& file, const std::string& working_directory) {
    const bool is_name = word.find('/') == std::string::npos;
    if (!is_name && !word.starts_with('/')) return {};
    const std::string path = images::absolute_path(file);
    if (images::type_of_target(path) != S_IFREG) return {};
    const bool is_installed = is_part_of_installation(path);
    if ((!is_name && !is_installed) || is_peer_program(path)) return {};
    return {path, images::remembered_hash(path), is_installed && !is_own_build(path, is_name, working_directory)};
}

host_tool find_host_tool(const bundle_manifest& manifest, bool is_confined) {
    const program_place& wanted = manifest.place;
    std::vector<std::string> candidates{wanted.path};
    const char* const own = is_confined ? nullptr : std::getenv("PATH");
    for (const std::string& folder : images::split(own != nullptr ? own : launching::default_path, ":")) {
        if (wanted.is_any_version) candidates.push_back(folder / fs::path(wanted.path).filename());
    }
    for (const std::string& path : candidates) {
        if (!may_run_tool(path, is_confined)) continue;
        if (wanted.is_any_version && is_system_tool(wanted.path) && is_system_tool(path)) return {path};
        const std::optional<bool> is_same = is_same_tool(path, manifest);
        if (is_same && (*is_same || wanted.is_any_version)) return {path, !*is_same};
    }
    return {};
}

}  // namespace peerd
