#include <peerd/bundles/workspace.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/libraries.hpp>
#include <peerd/common/disk_space.hpp>

#include <covey/util/text.hpp>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <stdexcept>
#include <system_error>

#include <elf.h>
#include <fcntl.h>
#include <sys/sendfile.h>
#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

descriptor copy_blob_range(const std::string& blob, std::uint64_t offset, std::uint64_t bytes, const fs::path& to, bool is_executable) {
    const descriptor source(open(blob.c_str(), O_RDONLY | O_CLOEXEC));
    descriptor target(open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, is_executable ? 0700 : 0600));
    if (!source || !target) throw std::system_error(errno, std::generic_category(), "cannot create " + to.string());
    for (auto at = static_cast<off_t>(offset); bytes != 0;) {
        const ssize_t n = sendfile(target.get(), source.get(), &at, std::min<std::uint64_t>(bytes, 1u << 30));
        if (n < 0) throw std::system_error(errno, std::generic_category(), "cannot write " + to.string());
        if (n == 0) throw std::runtime_error("invalid bundle: a file is longer than its blob");
        bytes -= static_cast<std::uint64_t>(n);
    }
    return target;
}

/// DT_RPATH outranks LD_LIBRARY_PATH, so the host's files would replace the shipped ones. A copy gets DT_RUNPATH, which ranks below.
void place_binary(const std::string& blob, const fs::path& to) {
    const std::uint64_t tag = read_elf(blob).absolute_rpath_tag;
    if (tag == 0 && link(blob.c_str(), to.c_str()) == 0) return;
    const descriptor copy = copy_blob_range(blob, 0, fs::file_size(blob), to, true);
    const Elf64_Sxword run_path = DT_RUNPATH;
    if (tag != 0 && pwrite(copy.get(), &run_path, sizeof run_path, static_cast<off_t>(tag)) < 0)
        throw std::system_error(errno, std::generic_category(), "cannot write " + to.string());
}

using launching::mount_kind;
const std::string workspace_in_image = launching::folder_in_image;

void require_bubblewrap(const std::string& failure) {
    if (const std::string obstacle = launching::bubblewrap_obstacle(); !obstacle.empty())
        throw std::runtime_error(failure + ": " + obstacle);
}

/// Returns false if only "/" exists of that path.
bool check_mount_point(const std::string& root, const std::string& path) {
    for (fs::path each = covey::detail::images::resolve_in(root, path); each != "/"; each = each.parent_path()) {
        if (fs::is_directory(root + each.string())) return true;
        if (fs::exists(root + each.string()))
            throw std::runtime_error("cannot put a volume at " + path + ": " + each.string() + " is not a folder");
    }
    return false;
}

}  // namespace

workspace::workspace(program_store& store, const std::string& hash, const workspace_layout& layout)
    : m_file(require_blob(store, hash)), m_is_confined(layout.is_confined) {
    if (const std::string fault = find_exec_fault(store.directory()); !fault.empty()) throw std::runtime_error(fault);
    std::optional<bundle_manifest> manifest = read_manifest(m_file);
    if (!manifest && !layout.program_name.empty()) {
        const std::string name = fs::path(layout.program_name).filename();
        manifest.emplace().name = is_contained_path(name) ? name : "program";
        manifest->program = hash;
    }
    if (!manifest) return;
    if (store.directory().find_first_of(":;$") != std::string::npos)
        throw std::runtime_error("the loader cannot use a program cache with ':', ';' or '$' in its path; change peerd up --programs");
    m_folder.emplace(store.workspaces());
    if (!manifest->layers.empty()) use_image(unpack_image(store, manifest->layers), manifest->has_base, manifest->environment);
    fill(store, *manifest);
    if (has_base() && manifest->files.empty() && manifest->directory.size() > 1) m_directory = manifest->directory;
    if (!m_is_confined) return;
    if (m_directory.empty()) m_directory = workspace_in_image + "/work";
    if (m_image && !has_base() && !fs::is_directory(fs::symlink_status(m_image->root + launching::packages_path)))
        throw std::runtime_error("invalid bundle: its packages are not a folder");
    open_to_others();
}

/// The processes may be another user's. The parent of the folder and the store stay private.
void workspace::open_to_others() const {
    fs::permissions(m_folder->path(), fs::perms(0755));
    for (const std::string each : {"/bin", "/lib", "/spare"}) {
        if (!fs::exists(m_folder->path() + each)) continue;
        covey::detail::images::walk(m_folder->path() + each, [](const std::string& path, const struct stat& info) {
            if (!S_ISLNK(info.st_mode)) chmod(path.c_str(), (info.st_mode & 0777) | 0555);
            return true;
        });
    }
}

workspace::workspace(const std::string& file, bool is_in_image, const bundle_options& options, const std::string& script)
    : m_file(file), m_is_local(true) {
    use_image(unpack_image(*options.built), options.built->has_base, options.built->environment);
    if (!has_base()) return;
    m_folder.emplace(covey::detail::images::user_cache_directory() + "/images/workspaces");
    if (is_in_image && options.files.empty() && options.working_directory.empty() && options.built->directory.size() > 1)
        m_directory = options.built->directory;
    m_mounts[workspace_in_image + "/work"] = {mount_kind::writable,
                                              fs::absolute(options.working_directory.empty() ? "." : options.working_directory)};
    const std::string libraries = workspace_in_image + "/lib";
    m_mounts[workspace_in_image + "/bin"].kind = m_mounts[libraries].kind = mount_kind::in_memory;
    if (!script.empty()) m_mounts[script].source = script;
    if (is_in_image) return;
    m_file = workspace_in_image + "/bin" + file.substr(file.rfind('/'));
    m_mounts[m_file].source = file;
    if (options.no_libraries) return;
    for (const auto& [name, path] : find_libraries(file, options.libraries)) {
        const library_source source = source_of_library(name);
        const bool is_needed = source == library_source::host_if_present && launching::find_system_library(m_image->root, name).empty();
        if (source == library_source::bundle || is_needed) m_mounts[(libraries + '/').append(name)].source = fs::absolute(path);
    }
    m_libraries = search_path_for(file, "lib");
}

void workspace::use_image(const held_folder& root, bool has_base, const std::vector<std::string>& variables) {
    require_bubblewrap(has_base ? "cannot run in an image" : "--conda and --pip need bubblewrap and user namespaces");
    m_image_hold = root.hold;
    m_image = launching::inspect_image(root.path, has_base, variables);
    if (has_base) m_directory = workspace_in_image + "/work";
}

workspace::~workspace() = default;

/// Creates only directories and regular files, so no path can lead through a link.
void workspace::fill(program_store& store, const bundle_manifest& manifest) {
    const fs::path root = m_folder->path();
    for (const char* const each : {"bin", "lib", "work"}) fs::create_directory(root / each);
    m_file = manifest.command;
    if (m_file.empty()) {
        m_file = folder_as_seen() + "/bin/" + manifest.name;
        place_binary(require_blob(store, manifest.program), root / "bin" / manifest.name);
        place_libraries(store, manifest);
    }
    std::uint64_t bytes = 0;
    for (const bundle_manifest::file& each : manifest.files) bytes += each.bytes;
    require_room_for_job("the job's files", store.directory(), bytes);
    std::map<std::string, std::string> blobs;
    for (const bundle_manifest::file& each : manifest.files) {
        const fs::path path = root / "work" / each.path;
        fs::create_directories(each.blob.empty() ? path : path.parent_path());
        if (each.blob.empty()) continue;
        std::string& blob = blobs[each.blob];
        if (blob.empty()) blob = require_blob(store, each.blob);
        copy_blob_range(blob, each.offset, each.bytes, path, each.is_executable);
        m_shipped.push_back(std::hash<std::string>()(each.path));
    }
    std::sort(m_shipped.begin(), m_shipped.end());
    m_filled = fs::file_time_type::clock::now();
    if (!manifest.files.empty()) m_directory = folder_as_seen() + "/work";
}

/// A fallback counts only if the loader finds no other, so it goes last in the search path, and nowhere if the system has one.
void workspace::place_libraries(program_store& store, const bundle_manifest& manifest) {
    const fs::path root = m_folder->path();
    std::map<std::string, fs::path> placed;  // all names of a library must lead to one file, or it is loaded twice
    for (const bundle_manifest::library& each : manifest.libraries) {
        if (each.is_fallback && !launching::find_system_library(has_base() ? m_image->root : "", each.name).empty()) continue;
        const std::string folder = each.is_fallback ? "spare" : "lib";
        if (std::string& path = each.is_fallback ? m_spare_libraries : m_libraries; path.empty()) {
            fs::create_directory(root / folder);
            path = search_path_for(root / "bin" / manifest.name, folder);
        }
        const auto [first, is_new] = placed.emplace(each.blob, fs::path(folder) / each.name);
        if (is_new) {
            place_binary(require_blob(store, each.blob), root / first->second);
        } else {
            fs::create_symlink(".." / first->second, root / folder / each.name);
        }
    }
}

/// Child processes inherit LD_LIBRARY_PATH. With $ORIGIN it serves only the programs of this workspace, so that those of the host or
/// image keep their own libraries. A script's interpreter is elsewhere, and musl's loader does not expand $ORIGIN there.
std::string workspace::search_path_for(const std::string& program, const std::string& folder) const {
    constexpr int max_depth = 4;
    const std::string loader = read_elf(program).interpreter;
    if (loader.empty() || loader.find("ld-musl") != std::string::npos) return folder_as_seen() + "/" + folder;
    const std::string alias = launching::private_library_folder();
    fs::create_symlink(folder, m_folder->path() + "/" + alias);
    std::string path, origin = "$ORIGIN/";
    for (int depth = 0; depth < max_depth; ++depth) path.append(depth == 0 ? "" : ":").append(origin += "../").append(alias);
    return path;
}

std::string workspace::folder_as_seen() const { return has_fixed_path() ? workspace_in_image : m_folder->path(); }

std::string workspace::add_folder(program_store& store, const std::string& path) {
    if (!m_folder) m_folder.emplace(store.workspaces());
    const bool is_absolute = path.starts_with('/');
    std::string folder = m_folder->path() + (is_absolute ? "/mounts/" + std::to_string(m_mounts.size()) : "/work/" + path);
    // Version control needs such a file to keep an empty folder.
    std::error_code missing;
    for (const char* const each : {"/.gitkeep", "/.keep", "/.gitignore"}) fs::remove(folder + each, missing);
    if (fs::exists(folder) && !(fs::is_directory(folder) && fs::is_empty(folder)))
        throw std::runtime_error("cannot put a volume at " + path + ": --files or --working-dir has files there; choose another path");
    fs::create_directories(folder);
    if (!is_absolute) {
        keep(store, path);
        return folder;
    }
    const bool has_parent = (has_base() || !m_is_confined) && check_mount_point(has_base() ? m_image->root : "", path);
    if (!has_fixed_path()) {
        require_bubblewrap("a volume at an absolute path needs bubblewrap and user namespaces; give it a relative path instead");
        if (fs::canonical(folder).string().starts_with(fs::weakly_canonical(path).string() + "/"))
            throw std::runtime_error("cannot put a volume at " + path + ": it would hide the job's program");
        // A folder such as /tmp must stay writable, so it gets a real mount point.
        std::error_code not_writable;
        if (has_parent) fs::create_directories(path, not_writable);
    }
    // The folders around it must belong to the job's user.
    if (m_is_confined && path.starts_with(workspace_in_image + "/home/"))
        fs::create_directories(m_folder->path() + path.substr(workspace_in_image.size()));
    m_mounts[path] = {mount_kind::writable, folder};
    return folder;
}

/// A home stays the processes' own, even if they could not write to it, once something is mounted in it.
std::string workspace::home(const std::vector<std::string>& environment) const {
    std::optional<std::string> given = value_in(environment, "HOME");
    if (!given && has_base()) given = value_in(m_image->variables, "HOME");
    if (given) return *given;
    const std::string own = launching::inspect_host().home;
    const auto is_within = [&own](const auto& each) { return (each.first + "/").starts_with(own + "/"); };
    const bool stays = !has_fixed_path() || (!m_is_confined && !own.empty() && std::ranges::any_of(m_mounts, is_within));
    return stays ? own : workspace_in_image + "/home";
}

void workspace::keep(program_store& store, const std::string& path) {
    if (!m_folder) m_folder.emplace(store.workspaces());
    fs::create_directories(m_folder->path() + "/work");
    m_directory = folder_as_seen() + "/work";
    m_kept.insert(path);
}

std::string workspace::name_new_files() const {
    constexpr std::size_t max_named = 5, max_examined = 20'000;
    if (!m_folder || m_kept.contains(".")) return {};
    const std::string root = m_folder->path() + "/work/";
    std::set<std::string> found;
    std::size_t examined = 0;
    std::error_code failure, unknown;
    for (fs::recursive_directory_iterator at(root, fs::directory_options::skip_permission_denied, failure), end;
         at != end && ++examined < max_examined; at.increment(failure)) {
        const std::string name = at->path().string().substr(root.size());
        if (m_kept.contains(name) || at->path().filename() == "__pycache__") {
            at.disable_recursion_pending();
        } else if (fs::is_regular_file(at->symlink_status(unknown))) {
            const bool is_shipped = std::binary_search(m_shipped.begin(), m_shipped.end(), std::hash<std::string>()(name));
            if (!is_shipped || at->last_write_time(unknown) > m_filled) found.insert(name);
        }
    }
    std::string text;
    std::size_t named = 0;
    for (auto each = found.begin(); each != found.end() && named < max_named; ++each) text += (named++ == 0 ? "" : ", ") + *each;
    return covey::util::printable(text) + (found.size() > named ? " and " + std::to_string(found.size() - named) + " more files" : "");
}

/// Mounts in an image the host's files that the launcher names in variables.
void workspace::share_launcher_files(program& what) const {
    const auto share = [&what](const char* variable, const std::string& inside, launching::mount source, const std::string& file = {}) {
        what.mounts[workspace_in_image + inside] = std::move(source);
        what.environment.push_back(variable + ("=" + workspace_in_image) + inside + file);
    };
    const std::string storage = value_in(what.environment, "COVEY_JOB_STORAGE").value_or("");
    if (storage.starts_with('/') && !storage.starts_with("/dev/null/")) {
        fs::create_directories(storage);
        share("COVEY_JOB_STORAGE", "/storage", {mount_kind::writable, storage});
    }
    if (const fs::path apps = value_in(what.environment, "COVEY_APPS_FILE").value_or(""); apps.string().ends_with(app_addresses_file))
        share("COVEY_APPS_FILE", "/app-addresses", {mount_kind::read_only, apps.parent_path()}, "/" + apps.filename().string());
    const char* const inherited = std::getenv("COVEY_KEY_FILE");
    const std::string key = value_in(what.environment, "COVEY_KEY_FILE").value_or(inherited != nullptr ? inherited : "");
    if (m_is_local && !key.empty() && !key.starts_with("/proc/"))
        share("COVEY_KEY_FILE", "/bin/.key", {mount_kind::read_only, fs::absolute(key)});
}

void workspace::apply(program& what) const {
    what.file = m_file;
    what.libraries = m_libraries;
    what.spare_libraries = m_spare_libraries;
    what.image = m_image;
    what.mounts = m_mounts;
    if (!m_directory.empty()) what.directory = m_directory;
    if (m_image || !m_mounts.empty() || m_is_confined) what.wrap = wrap_in_view;
    if (!has_fixed_path()) return;
    what.folder = m_folder->path();
    if (m_is_local) what.temporary = what.folder + "/tmp";
    share_launcher_files(what);
}

}  // namespace peerd
