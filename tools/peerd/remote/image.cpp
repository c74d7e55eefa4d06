#include <peerd/remote/image.hpp>

#include <peerd/launch/tool.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <stdexcept>

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/utsname.h>

namespace peerd {

namespace {

namespace fs = std::filesystem;

constexpr std::size_t max_unused_images = 2;
constexpr const char* host_files_in_image[] = {"/etc/resolv.conf", "/etc/hosts"};

std::string oci_hash(const nlohmann::json& reference) {
    const std::string digest = reference.at("digest");
    if (!digest.starts_with("sha256:") || !is_hash(digest.substr(7)))
        throw std::runtime_error("the image has a digest that is not SHA-256");
    return digest.substr(7);
}

nlohmann::json oci_document(const std::string& directory, const nlohmann::json& reference) {
    const std::string hash = oci_hash(reference);
    const std::string path = directory + "/blobs/sha256/" + hash;
    if (hash_of_file(path) != hash) throw std::runtime_error(path + " is damaged: it does not match its digest");
    return nlohmann::json::parse(std::ifstream(path));
}

nlohmann::json choose_oci_manifest(const nlohmann::json& index) {
    utsname system{};
    uname(&system);
    const std::string machine = system.machine;
    const std::string wanted = machine == "x86_64" ? "amd64" : machine == "aarch64" ? "arm64" : machine;
    std::vector<nlohmann::json> fitting;
    for (const nlohmann::json& each : index.at("manifests")) {
        if (!each.contains("platform") || (each["platform"].at("architecture") == wanted && each["platform"].at("os") == "linux"))
            fitting.push_back(each);
    }
    if (fitting.size() == 1) return fitting.front();
    throw std::runtime_error("the image layout has " + std::to_string(fitting.size()) + " images for linux/" + wanted +
                             "; export exactly one");
}

bool is_real_directory(const fs::path& path) { return fs::is_directory(fs::symlink_status(path)); }

std::vector<std::string> names_in_directory(const fs::path& directory) {
    std::vector<std::string> names;
    for (const fs::directory_entry& each : fs::directory_iterator(directory)) names.push_back(each.path().filename());
    return names;
}

/// tar sees nothing writable but the empty directory, whatever the archive holds.
void extract_layer(const std::string& archive, const std::string& to) {
    fs::create_directory(to);
    run_tool({"bwrap",
              "--ro-bind",
              "/",
              "/",
              "--bind",
              to,
              to,
              "--cap-drop",
              "ALL",
              "--die-with-parent",
              "tar",
              "--extract",
              "--force-local",
              "--file",
              archive,
              "--directory",
              to,
              "--no-same-owner",
              "--no-same-permissions",
              "--delay-directory-restore",
              "--anchored",
              "--exclude=dev/*",
              "--exclude=./dev/*"},
             "cannot unpack the image with bubblewrap and tar");
}

/// The root is mounted read-only, so mount points must exist beforehand.
void add_mount_points(const std::string& root) {
    for (const char* const each : {unpacked_image::mount_point, "/dev", "/proc", "/sys", "/tmp", "/etc"}) {
        if (is_real_directory(root + each)) continue;
        remove_tree(root + each);
        fs::create_directory(root + each);
    }
    for (const char* const each : host_files_in_image) {
        remove_tree(root + each);
        const std::ofstream empty(root + each);
    }
}

descriptor lock_image(const std::string& path, int how) {
    descriptor directory(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
    return directory && flock(directory.get(), how) == 0 && fs::exists(path) ? std::move(directory) : descriptor();
}

/// Moves them into `trash` first, so that a partly removed image is never found.
void evict_images(const fs::path& images, const fs::path& trash) {
    std::map<fs::path, descriptor> unused;
    std::vector<std::pair<fs::file_time_type, fs::path>> by_age;
    for (const fs::directory_entry& each : fs::directory_iterator(images)) {
        descriptor lock = lock_image(each.path(), LOCK_EX | LOCK_NB);
        if (!lock) continue;
        unused.emplace(each.path(), std::move(lock));
        by_age.emplace_back(each.last_write_time(), each.path());
    }
    std::sort(by_age.begin(), by_age.end());
    for (std::size_t i = 0; i + max_unused_images < by_age.size(); ++i) fs::rename(by_age[i].second, trash / by_age[i].second.filename());
}

}  // namespace

std::string require_blob(program_store& store, const std::string& hash) {
    std::optional<std::string> path = store.find(hash);
    if (!path) throw std::runtime_error("the program was evicted from the cache; run it again, or raise peerd up --programs-mib");
    return std::move(*path);
}

oci_image read_oci_layout(const std::string& directory) {
    constexpr int max_nested_indexes = 4;
    try {
        nlohmann::json document = nlohmann::json::parse(std::ifstream(directory + "/index.json"));
        for (int i = 0; i < max_nested_indexes && document.contains("manifests"); ++i)
            document = oci_document(directory, choose_oci_manifest(document));
        oci_image image;
        for (const nlohmann::json& each : document.at("layers")) image.layers.push_back(oci_hash(each));
        if (image.layers.empty()) throw std::runtime_error("the image in " + directory + " has no layers");
        const nlohmann::json config = oci_document(directory, document.at("config"));
        const nlohmann::json::json_pointer variables("/config/Env");
        if (config.contains(variables) && !config[variables].is_null()) config[variables].get_to(image.environment);
        return image;
    } catch (const nlohmann::json::exception& e) {
        throw std::runtime_error(directory + " is not a valid OCI image layout: " + e.what());
    }
}

void merge_layer(const std::string& layer, const std::string& root) {
    constexpr std::string_view whiteout = ".wh.";
    chmod(layer.c_str(), S_IRWXU);
    const std::vector<std::string> names = names_in_directory(layer);
    const fs::path from = layer;
    const fs::path to = root;
    // Whiteouts hide only what lower layers have, so they come first.
    for (const std::string& name : names) {
        if (!name.starts_with(whiteout)) continue;
        const std::string hidden = name.substr(whiteout.size());
        if (hidden.empty() || hidden == "." || hidden == "..") throw std::runtime_error("the image has an invalid whiteout, " + name);
        for (const std::string& each : name == ".wh..wh..opq" ? names_in_directory(to) : std::vector{hidden}) remove_tree(to / each);
    }
    for (const std::string& name : names) {
        if (name.starts_with(whiteout)) continue;
        const bool is_directory = is_real_directory(from / name);
        if (!is_directory || !is_real_directory(to / name)) remove_tree(to / name);
        if (is_directory) {
            fs::create_directory(to / name);
            merge_layer(from / name, to / name);
        } else {
            fs::rename(from / name, to / name);
        }
    }
}

unpacked_image::unpacked_image(program_store& store, const std::vector<std::string>& layers) {
    hasher name;
    for (const std::string& each : layers) name.add(each);
    const std::string images = store.directory() + "/images-v1";
    m_root = images + "/" + name.finish();
    m_lock = lock_image(m_root, LOCK_SH);
    if (!m_lock) {
        const scratch_directory scratch(store.workspaces());
        const std::string root = scratch.path() + "/root";
        const std::string layer = scratch.path() + "/layer";
        fs::create_directory(root);
        fs::create_directories(images);
        evict_images(images, scratch.path());
        for (const std::string& each : layers) {
            extract_layer(require_blob(store, each), layer);
            merge_layer(layer, root);
            remove_tree(layer);
        }
        add_mount_points(root);
        m_lock = lock_image(root, LOCK_SH);
        syncfs(m_lock.get());
        if (rename(root.c_str(), m_root.c_str()) != 0) m_lock = lock_image(m_root, LOCK_SH);  // another job was faster
        if (!m_lock) throw std::runtime_error("cannot keep the unpacked image in " + images);
    }
    futimens(m_lock.get(), nullptr);
}

std::vector<std::string> unpacked_image::command(const std::string& workspace, const folder_mounts& mounts) const {
    std::vector<std::string> argv = bubblewrap();
    bind_root(argv, m_root, mounts);
    argv.insert(argv.end(), {"--bind", workspace, mount_point, "--tmpfs", "/tmp"});
    argv.insert(argv.end(), {"--dev-bind", "/dev", "/dev", "--bind", "/proc", "/proc", "--ro-bind-try", "/sys", "/sys"});
    for (const char* const each : host_files_in_image) argv.insert(argv.end(), {"--ro-bind-try", each, each});
    bind_folders(argv, mounts);
    return argv;
}

}  // namespace peerd
