#include <peerd/bundles/workspace.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/installed_tools.hpp>
#include <peerd/bundles/libraries.hpp>
#include <peerd/bundles/named_files.hpp>
#include <peerd/bundles/starter.hpp>
#include <peerd/common/disk_space.hpp>
#include <peerd/common/failure.hpp>

#include <covey/util/hex.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <map>
#include <ranges>
#include <set>
#include <stdexcept>
#include <system_error>

#include <elf.h>
#include <fcntl.h>
#include <sys/sendfile.h>
#include <unistd.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;
namespace images = covey::detail::images;

// ---- Writing the files of a bundle. Every function blocks, and throws std::runtime_error.

/// The owner can always read it, as the submitter could.
void set_mode_and_time(const std::string& path, const bundle_manifest::file& entry) {
    constexpr std::int64_t second = 1'000'000'000;
    bool is_set = true;
    if (entry.mode && entry.link.empty())
        is_set = chmod(path.c_str(), entry.blob.empty() ? *entry.mode | 0500 : (*entry.mode & 0777) | 0400) == 0;
    if (is_set && entry.modified_ns) {
        const std::int64_t rest = *entry.modified_ns % second;
        const timespec time{*entry.modified_ns / second - (rest < 0 ? 1 : 0), rest < 0 ? rest + second : rest};
        const timespec times[] = {{0, UTIME_OMIT}, time};
        is_set = utimensat(AT_FDCWD, path.c_str(), times, AT_SYMLINK_NOFOLLOW) == 0;
    }
    if (!is_set) throw std::system_error(errno, std::generic_category(), "cannot set the mode and time of " + path);
}

std::size_t stamp_of_state(const std::string& name, std::uint64_t bytes, timespec time) {
    return std::hash<std::string>()(name + "//" + std::to_string(bytes) + "/" + std::to_string(time.tv_sec) + "." +
                                    std::to_string(time.tv_nsec));
}

/// Makes a new file of a part of a blob, and returns it open for writing.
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

/// Returns a hash of a file's name, size and time.
std::size_t stamp_of_file(const std::string& path, const std::string& name) {
    struct stat info{};
    lstat(path.c_str(), &info);
    return stamp_of_state(name, static_cast<std::uint64_t>(info.st_size), info.st_mtim);
}

/// Adds the files, folders and links, with their modes and times, to a folder that has no links. Writes nothing through a link. Returns
/// the `stamp_of_file` of each.
/// Links come after all files and folders, so one with the name of either fails. Modes come last, because they may forbid writing.
std::vector<std::size_t> write_files(program_store& store, const std::vector<bundle_manifest::file>& files, const std::string& root) {
    std::uint64_t bytes = 0;
    for (const bundle_manifest::file& each : files) bytes += each.bytes;
    require_room_for_job("the job's files", store.directory(), bytes);
    std::map<std::string, std::string> blobs;
    for (const bundle_manifest::file& each : files) {
        const fs::path path = fs::path(root) / each.path;
        fs::create_directories(each.blob.empty() && each.link.empty() ? path : path.parent_path());
        if (each.blob.empty()) continue;
        std::string& blob = blobs[each.blob];
        if (blob.empty()) blob = require_blob(store, each.blob);
        copy_blob_range(blob, each.offset, each.bytes, path, each.is_executable);
    }
    for (const bundle_manifest::file& each : files) {
        if (!each.link.empty()) fs::create_symlink(each.link, fs::path(root) / each.path);
    }
    std::vector<std::size_t> stamps;
    std::set<fs::path> folders;
    for (const bundle_manifest::file& each : files) {
        set_mode_and_time(root + "/" + each.path, each);
        stamps.push_back(stamp_of_file(root + "/" + each.path, each.path));
        for (fs::path folder = fs::path(each.path).parent_path(); !folder.empty() && folders.insert(folder).second;
             folder = folder.parent_path())
            stamps.push_back(stamp_of_file((root + "/").append(folder), folder));
        // stamp_task_folder moves the time of a file that is this new.
        if (const std::time_t second = each.modified_ns.value_or(0) / 1'000'000'000; second >= std::time(nullptr))
            stamps.push_back(stamp_of_state(each.path, each.bytes, {second - 1, 999'999'999}));
    }
    return stamps;
}

/// Makes an empty folder for a volume at `path` below `root`. It replaces a link that leads to no files of the job.
void make_mount_point(const std::string& root, const std::string& path) {
    const std::string failure = "cannot put a volume at " + path + ": ";
    const auto require_no_files = [&](const std::string& folder) {
        if (fs::exists(folder) && !(fs::is_directory(folder) && fs::is_empty(folder)))
            throw_failure(failure_code::bad_argument, failure + "--files or --working-dir has files there",
                          "add --exclude /" + path + ", or choose another path");
    };
    std::error_code missing;
    fs::path folder = root;
    for (const fs::path& name : fs::path(path)) {
        if (fs::is_symlink(folder))
            throw_failure(failure_code::failed, failure + folder.filename().string() + " is a link", "name the folder that it leads to");
        fs::permissions(folder, fs::perms::owner_all, fs::perm_options::add, missing);
        folder /= name;
    }
    if (fs::is_symlink(folder)) {
        if (fs::read_symlink(folder).is_relative()) require_no_files(root + images::resolve_in(root, path));
        fs::remove(folder);
    }
    if (fs::is_directory(folder)) fs::permissions(folder, fs::perms::owner_all, fs::perm_options::add);
    // Version control needs such a file to keep an empty folder.
    for (const char* const each : {".gitkeep", ".keep", ".gitignore"}) fs::remove(folder / each, missing);
    require_no_files(folder);
    fs::create_directories(folder);
}

// ---- Programs and mounts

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
    for (fs::path each = images::resolve_in(root, path); each != "/"; each = each.parent_path()) {
        if (fs::is_directory(root + each.string())) return true;
        if (fs::exists(root + each.string()))
            throw std::runtime_error("cannot put a volume at " + path + ": " + each.string() + " is not a folder");
    }
    return false;
}

}  // namespace

workspace::workspace(program_store& store, const std::string& hash, const workspace_layout& layout)
    : m_file(require_blob(store, hash)), m_is_confined(layout.is_confined), m_is_reused(layout.is_reused) {
    if (const std::string fault = find_exec_fault(store.directory()); !fault.empty()) throw_failure(failure_code::start_failed, fault);
    std::optional<bundle_manifest> manifest = read_manifest(m_file);
    // A script may write beside itself, so it must not run in the store, which all jobs share.
    if (!manifest && (!layout.program_name.empty() || images::read_text(m_file, 2) == "#!")) {
        const std::string name = fs::path(layout.program_name.empty() ? hash : layout.program_name).filename();
        manifest.emplace().name = is_contained_path(name) ? name : "program";
        manifest->program = hash;
    }
    m_folder.emplace(store.workspaces());
    fs::create_directory(path() + "/work");
    if (manifest && !manifest->layers.empty()) use_image(unpack_image(store, manifest->layers), manifest->has_base, manifest->environment);
    m_directory = folder_as_seen() + "/work";
    if (manifest) fill(store, *manifest);
    if (layout.starts_in_own_folder) m_directory = folder_as_seen() + "/work";
    if (!m_is_confined) return;
    if (m_image && !has_base() && !fs::is_directory(fs::symlink_status(m_image->root + launching::packages_path)))
        throw std::runtime_error("invalid bundle: its packages are not a folder");
    open_to_others();
}

/// The processes may be another user's. The parent of the folder and the store stay private.
void workspace::open_to_others() const {
    fs::permissions(m_folder->path(), fs::perms(0755));
    for (const std::string each : {"/bin", "/lib", "/spare"}) {
        if (!fs::exists(m_folder->path() + each)) continue;
        images::walk(m_folder->path() + each, [](const std::string& path, const struct stat& info) {
            if (!S_ISLNK(info.st_mode)) chmod(path.c_str(), (info.st_mode & 0777) | 0555);
            return true;
        });
    }
}

workspace::workspace(const std::string& file, bool is_in_image, const bundle_options& options, const std::string& script)
    : m_file(file), m_is_local(true) {
    use_image(unpack_image(*options.built), options.built->has_base, options.built->environment);
    if (!has_base()) return;
    m_folder.emplace(images::user_cache_directory() + "/images/workspaces");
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

void workspace::fill(program_store& store, const bundle_manifest& manifest) {
    const fs::path root = m_folder->path();
    for (const char* const each : {"bin", "lib"}) fs::create_directory(root / each);
    m_file = manifest.command;
    if (m_file.empty()) place_program(store, manifest);
    m_shipped = write_files(store, manifest.files, root / "work");
    place_named_files(store, manifest);
    std::ranges::sort(m_shipped);
    if (has_base() && manifest.files.empty() && manifest.directory.size() > 1) m_directory = manifest.directory;
    m_is_in_host_folder = !manifest.host_directory.empty();
    if (m_is_in_host_folder) m_directory = manifest.host_directory;
}

void workspace::place_program(program_store& store, const bundle_manifest& manifest) {
    const program_place& wanted = manifest.place;
    const bool has_starter = wanted.hash != manifest.program;
    const host_tool own = wanted.path.starts_with('/') && !has_base() ? find_host_tool(manifest, m_is_confined) : host_tool();
    const bool may_change = m_is_reused && !own.path.empty() && !wanted.is_any_version;
    if (own.path.empty() || has_starter || may_change) {
        m_file = folder_as_seen() + "/bin/" + manifest.name;
        place_binary(require_blob(store, manifest.program), fs::path(m_folder->path()) / "bin" / manifest.name);
        place_libraries(store, manifest);
    }
    if (may_change) {
        bundle_manifest& sent = m_sent_program.emplace();
        sent.place = wanted;
        sent.libraries = manifest.libraries;
        m_sent_file = m_file;
    }
    const std::string place = is_contained_path(wanted.path) ? folder_as_seen() + "/work/" + wanted.path : own.path;
    if (!place.empty() && has_starter) m_script_place = place;
    if (!place.empty() && !has_starter) m_file = place;
    if (own.differs) m_warnings.push_back("this host's " + own.path + " runs, which differs from your " + wanted.path);

    // A confined job must not learn what the host has, and does not see it anyway.
    if (!wanted.environment.empty() && (m_is_confined || images::type_of_target(wanted.environment) == S_IFDIR)) {
        m_first_folders = wanted.environment + ":";
    } else if (!wanted.environment.empty() && !has_starter) {
        m_warnings.push_back("this host lacks your virtual environment " + wanted.environment +
                             "; send its packages with --pip, --conda or --image");
    }
    // npm finds its own node in PATH.
    const std::string folder = fs::path(own.path).parent_path();
    if (!folder.empty() && !is_standard_folder(folder) && folder != wanted.environment) m_first_folders += folder + ":";
}

/// An absolute path means the host's file if the host has one, unless it leads into a folder that was sent.
void workspace::place_named_files(program_store& store, const bundle_manifest& manifest) {
    const std::string apart = ".covey-files";
    std::map<std::string, bundle_manifest::file> copies;
    for (bundle_manifest::file each : manifest.named) {
        const std::string word = each.path, inside = path_in_working_directory(word);
        if (each.blob.empty()) {
            m_named[word] = each.link;
            continue;
        }
        if (word.starts_with('/') &&
            (m_is_confined ||
             (has_base() ? images::type_of(m_image->root + images::resolve_in(m_image->root, word)) : images::type_of_target(word)) != 0))
            continue;
        // No link of the job's files may be in the way.
        if (inside.empty() ? images::type_of(path() + "/work/" + apart) != 0 : !manifest.files.empty()) continue;
        const std::string folder = covey::util::to_hex(std::hash<std::string>()(fs::path(word).parent_path()), 8);
        each.path = m_named[word] = !inside.empty() ? inside : (fs::path(apart) / folder / fs::path(word).filename()).string();
        each.link.clear();
        copies.emplace(each.path, each);
    }
    const auto files = std::ranges::to<std::vector>(std::views::values(copies));
    if (!files.empty()) std::ranges::copy(write_files(store, files, path() + "/work"), std::back_inserter(m_shipped));
}

bool workspace::starts_in_own_folder() const { return m_folder && m_directory == folder_as_seen() + "/work"; }

/// Replaces the arguments that would not lead to their files.
void workspace::use_named_files(program& what) const {
    for (std::size_t i = 1; i < what.argv.size(); ++i) {
        std::string& word = what.argv[i];
        const std::size_t at = m_named.contains(word) ? 0 : word.find('=') + 1;
        const auto found = m_named.find(word.substr(at));
        if (found == m_named.end() || (starts_in_own_folder() && !path_in_working_directory(found->first).empty())) continue;
        word.replace(at, std::string::npos, path_as_seen() + "/work/" + found->second);
    }
}

std::vector<std::string> workspace::warnings() const {
    std::vector<std::string> all = m_warnings;
    for (std::string& each : all) each = "warning: " + covey::util::printable(each);
    // These are no warnings, because a program that minds them fails.
    if (has_base() && !m_image->is_writable) {
        all.emplace_back(
            "the image is read-only on this host; a writable one needs bubblewrap 0.11, and Linux 6.6, or 5.11 with the cache on a file "
            "system that has user attributes, such as ext4");
    } else if (has_base() && m_is_confined && geteuid() == 0 && !starts_in_own_folder()) {
        all.push_back("the image is read-only for a user's job, which starts in its " + covey::util::printable(m_directory) +
                      "; it can write to " + workspace_in_image + "/work, its home and its volumes");
    }
    return all;
}

/// A fallback counts only if the loader finds no other, so it goes last in the search path, and nowhere if the system has one.
void workspace::place_libraries(program_store& store, const bundle_manifest& manifest) {
    const fs::path root = m_folder->path();
    std::map<std::string, fs::path> placed;  // all names of a library must lead to one file, or it is loaded twice
    for (const bundle_manifest::library& each : manifest.libraries) {
        if (each.is_fallback && !launching::find_system_library(has_base() ? m_image->root : "", each.name).empty()) continue;
        if (store.directory().find_first_of(":;$") != std::string::npos)
            throw_failure(failure_code::failed, "the loader cannot use a program cache with ':', ';' or '$' in its path",
                          "change peerd up --programs");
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

std::string workspace::add_folder(const std::string& path) {
    const bool is_absolute = path.starts_with('/');
    std::string folder = m_folder->path() + (is_absolute ? "/mounts/" + std::to_string(m_mounts.size()) : "/work/" + path);
    if (is_absolute) fs::create_directories(folder);
    if (!is_absolute) {
        make_mount_point(m_folder->path() + "/work", path);
        m_directory = folder_as_seen() + "/work";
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

bool workspace::is_as_sent(const std::string& name, const std::string& moved_to) const {
    return std::ranges::binary_search(m_shipped, stamp_of_file(moved_to.empty() ? path() + "/work/" + name : moved_to, name));
}

std::vector<std::string> workspace::result_folders() const {
    std::vector<std::string> all{"work"};
    if (!has_base() || starts_in_own_folder()) return all;
    for (const std::string& each : images::names_in(path())) {
        if (each.starts_with(".layer-")) all.push_back(each + "/upper" + images::resolve_in(m_image->root, m_directory));
    }
    return all;
}

std::string workspace::set_aside_results() const {
    const std::string root = path() + "/work";
    bool has_results = false;
    images::walk(root, [&](const std::string& each, const struct stat& info) {
        has_results = has_results || (S_ISREG(info.st_mode) && !is_as_sent(each.substr(root.size() + 1)));
        return !has_results && !each.ends_with("/__pycache__");
    });
    if (!has_results) return "";
    const fs::path all = fs::path(path()).parent_path().replace_filename("results"), own = all / fs::path(path()).filename();
    fs::create_directory(all);
    for (const fs::directory_entry& each : fs::directory_iterator(all)) {
        if (fs::file_time_type::clock::now() - each.last_write_time() > lifetime_of_results) remove_tree(each.path());
    }
    fs::rename(root, own);
    fs::last_write_time(own, fs::file_time_type::clock::now());
    return own;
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
    const bool has_changed = m_sent_program && find_host_tool(*m_sent_program, m_is_confined).path.empty();
    const std::string& file = has_changed ? m_sent_file : m_file;
    const bool has_own_libraries = !m_sent_program || file == m_sent_file;
    what.libraries = has_own_libraries ? m_libraries : "";
    what.spare_libraries = has_own_libraries ? m_spare_libraries : "";
    what.image = m_image;
    what.mounts = m_mounts;
    const auto as_shown = [this](std::string text) {
        const std::size_t at = m_shown_path.empty() ? std::string::npos : text.find(path() + "/work");
        return at == std::string::npos ? text : text.replace(at, path().size(), m_shown_path);
    };
    what.file = as_shown(file);
    if (!m_directory.empty()) what.directory = as_shown(m_directory);
    use_named_files(what);
    if (!m_script_place.empty() && !has_changed) what.environment.push_back(script_place_variable + ("=" + as_shown(m_script_place)));
    if (!m_first_folders.empty() && !value_in(what.environment, "PATH")) {
        const char* const own = m_is_confined ? nullptr : std::getenv("PATH");
        what.environment.push_back("PATH=" + m_first_folders + (own != nullptr ? own : launching::default_path));
    }
    if (m_image || !m_mounts.empty() || m_is_confined) what.wrap = wrap_in_view;
    if (m_image && value_in(m_image->variables, project_variable)) {
        const std::string start =
            has_base() ? workspace_in_image + "/work" : fs::absolute(what.directory.empty() ? "." : what.directory).string();
        what.environment.push_back(project_variable + ("=" + start) + "/" + value_in(m_image->variables, project_variable).value_or(""));
    }
    if (!has_fixed_path()) return;
    what.folder = m_folder->path();
    // For result_folders. In a folder that is reused, the layers would pile up.
    if (has_base() && !starts_in_own_folder() && !m_is_reused && !m_is_local) mkdir((what.folder + "/.disk-layers").c_str(), 0700);
    if (m_is_local) what.temporary = what.folder + "/tmp";
    share_launcher_files(what);
}

}  // namespace peerd
