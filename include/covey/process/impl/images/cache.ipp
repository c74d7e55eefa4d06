// The results of steps. names-v1/KEY links to builds-v1/HASH, which has a description and the layers.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <algorithm>
#include <cerrno>
#include <map>
#include <system_error>
#include <thread>

#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

namespace covey::detail::images {

namespace {

/// Counts a file with several links in parts. Returns 0 for what cannot be read.
std::uint64_t disk_use(const std::string& path) {
    std::uint64_t bytes = 0;
    try {
        walk(path, [&](const std::string&, const struct stat& each) {
            bytes += static_cast<std::uint64_t>(each.st_blocks) * 512 / (S_ISDIR(each.st_mode) ? 1 : std::max<nlink_t>(each.st_nlink, 1));
            return true;
        });
    } catch (const std::system_error&) {
        // Another process is evicting it.
    }
    return bytes;
}

/// Moves folders into a scratch directory first, so that a partly removed one is never found.
void evict_folders(const build_context& context, const std::string& parent) {
    constexpr std::size_t min_unused = 2;
    constexpr std::size_t max_unused = 64;
    std::multimap<std::int64_t, std::string> newest_first;
    for (const std::string& name : names_in(parent)) {
        std::string path = parent;
        path.append("/").append(name);
        const util::descriptor unused = lock_directory(path, LOCK_EX | LOCK_NB);
        struct stat info{};
        if (unused && fstat(unused.get(), &info) == 0)
            newest_first.emplace(-(info.st_mtim.tv_sec * 1'000'000'000 + info.st_mtim.tv_nsec), std::move(path));
    }
    if (newest_first.size() <= min_unused) return;
    const scratch_directory trash(context.scratch());
    std::uint64_t bytes = 0;
    std::size_t count = 0;
    for (const auto& [age, path] : newest_first) {
        if (bytes <= context.options().max_unused_bytes) bytes += disk_use(path);
        ++count;
        if (count <= min_unused || (count <= max_unused && bytes <= context.options().max_unused_bytes)) continue;
        if (const util::descriptor unused = lock_directory(path, LOCK_EX | LOCK_NB))
            rename(path.c_str(), (trash.path() + "/" + std::to_string(count)).c_str());
    }
}

/// A description without this field does not tell the entry point.
constexpr std::string_view entry_point_mark = "has=entry";

/// Fields that each end with a null character.
std::string describe_build(const layered_image& what) {
    std::string text;
    for (const layer& each : what.layers) text.append("layer=").append(each.hash).push_back('\0');
    for (const std::string& each : what.environment) text.append("variable=").append(each).push_back('\0');
    text.append("directory=").append(what.directory).push_back('\0');
    text.append(entry_point_mark).push_back('\0');
    for (const std::string& each : what.entry_point) text.append("entry=").append(each).push_back('\0');
    for (const std::string& each : what.default_arguments) text.append("argument=").append(each).push_back('\0');
    return text;
}

/// Returns nothing if a file has been removed.
std::optional<layered_image> read_build(const held_folder& folder, bool needs_entry_point = false) {
    if (type_of(folder.path + "/description") == 0) return std::nullopt;
    layered_image what;
    for (const std::string& field : split(read_text(folder.path + "/description", std::size_t{16} << 20), {"\0", 1})) {
        const std::string value = field.substr(field.find('=') + 1);
        if (field.starts_with("layer=")) what.layers.push_back({value, folder.path + "/blobs/sha256/" + value});
        if (field.starts_with("variable=")) what.environment.push_back(value);
        if (field.starts_with("directory=")) what.directory = value;
        if (field.starts_with("entry=")) what.entry_point.push_back(value);
        if (field.starts_with("argument=")) what.default_arguments.push_back(value);
        if (field == entry_point_mark) needs_entry_point = false;
    }
    if (needs_entry_point) return std::nullopt;
    for (const layer& each : what.layers) {
        if (type_of(each.path) == 0) return std::nullopt;
    }
    what.holds = {folder.hold};
    return what;
}

void name_build(const build_context& context, const std::string& key, const std::string& target) {
    const std::string names = context.cache() + "/names-v1/";
    if (link_target(names + key) == target) return;
    make_directories(names);
    for (const std::string& each : names_in(names)) {
        if (type_of_target(names + each) == 0) unlink((names + each).c_str());
    }
    const scratch_directory scratch(context.scratch());
    const std::string link = scratch.path() + "/link";
    if (symlink(target.c_str(), link.c_str()) != 0 || rename(link.c_str(), (names + key).c_str()) != 0)
        throw std::system_error(errno, std::generic_category(), names + key);
}

layered_image make_build(const build_context& context, const std::string& key, const layer_maker& make) {
    const scratch_directory scratch(context.scratch());
    const std::string folder = scratch.path() + "/entry";
    const std::string description = describe_build(make(folder));
    make_directories(folder);
    write_text(folder + "/description", description);
    const std::string name = "/builds-v1/" + hash_of_fields({description});
    const std::optional<held_folder> old = hold_folder(context.cache() + name);
    if (old && !read_build(*old)) rename(old->path.c_str(), (scratch.path() + "/damaged").c_str());
    std::optional<layered_image> kept = read_build(publish_folder(context, folder, context.cache() + name));
    if (!kept) throw image_error("the cache in " + context.cache() + " is damaged; remove it");
    name_build(context, key, ".." + name);
    return std::move(*kept);
}

}  // namespace

util::descriptor lock_key(const build_context& context, const std::string& kind, const std::string& key) {
    make_directories(context.cache() + "/locks");
    const std::string path = context.cache() + "/locks/" + kind + "-" + key.substr(0, 3);
    util::descriptor file(open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, S_IRUSR | S_IWUSR));
    for (bool has_waited = false; !file || flock(file.get(), LOCK_EX | LOCK_NB) != 0; has_waited = true) {
        if (errno != EWOULDBLOCK) throw std::system_error(errno, std::generic_category(), "cannot lock " + path);
        if (!has_waited) context.report("waiting for another build");
        context.check("cannot wait for another build");
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    return file;
}

std::optional<held_folder> hold_folder(const std::string& path) {
    auto lock = std::make_shared<util::descriptor>(lock_directory(path, LOCK_SH));
    struct stat locked{}, named{};
    if (!*lock || fstat(lock->get(), &locked) != 0 || stat(path.c_str(), &named) != 0 || locked.st_ino != named.st_ino) return std::nullopt;
    futimens(lock->get(), nullptr);
    return held_folder{path, std::move(lock)};
}

held_folder publish_folder(const build_context& context, const std::string& from, const std::string& path) {
    make_directories(parent_of(path));
    const util::descriptor not_evicted = lock_directory(from, LOCK_SH);
    syncfs(not_evicted.get());
    rename(from.c_str(), path.c_str());  // it fails if another process was faster
    std::optional<held_folder> kept = hold_folder(path);
    if (!kept) throw image_error("cannot keep an image in " + parent_of(path));
    evict_folders(context, parent_of(path));
    return std::move(*kept);
}

std::optional<layered_image> find_build(const build_context& context, const std::string& key) {
    const std::string target = link_target(context.cache() + "/names-v1/" + key);
    const std::optional<held_folder> folder = target.starts_with("../") ? hold_folder(context.cache() + target.substr(2)) : std::nullopt;
    return folder ? read_build(*folder, context.needs_entry_point()) : std::nullopt;
}

layered_image cached_build(const build_context& context, const std::string& key, bool again, const layer_maker& make,
                           const std::string& alias) {
    std::optional<layered_image> found = again ? std::nullopt : find_build(context, key);
    if (!found) {
        const util::descriptor alone = lock_key(context, "build", key);
        if (!again) found = find_build(context, key);
        if (!found) found = make_build(context, key, make);
    }
    if (!alias.empty()) name_build(context, alias, link_target(context.cache() + "/names-v1/" + key));
    return std::move(*found);
}

layer pack_layer(const build_context& context, const std::string& tree, const std::string& folder) {
    const std::string blobs = folder + "/blobs/sha256/";
    make_directories(blobs);
    // The times stay, because Python's compiled files are valid only with those of their sources.
    context.run({"tar", "--create", "--force-local", "--file", blobs + "new", "--directory", tree, "--format=gnu", "--sort=name",
                 "--owner=0", "--group=0", "--numeric-owner", "--one-file-system", "."},
                "cannot pack " + tree);
    const std::string hash = hash_of_file(blobs + "new");
    if (rename((blobs + "new").c_str(), (blobs + hash).c_str()) != 0) throw std::system_error(errno, std::generic_category(), blobs);
    return {hash, blobs + hash};
}

}  // namespace covey::detail::images
