// The kinds of base: registries, Containerfiles, archives, layouts and folders.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <thread>

#include <fnmatch.h>
#include <unistd.h>

namespace covey::detail::images {

namespace {

constexpr std::size_t max_containerfile_bytes = std::size_t{1} << 20;

layered_image pull(const build_context& context, const registry_reference& reference) {
    const std::string tagged = reference.repository + reference.tag;
    const std::string failure = "cannot pull " + tagged;
    // As with Docker, a registry on this host needs no certificate.
    const std::string verifies = reference.is_loopback ? "tls-verify=false" : "";
    const auto skopeo = [&](words argv, const char* option_prefix) {
        if (!verifies.empty()) argv.push_back(option_prefix + verifies);
        return argv;
    };
    std::string digest = reference.digest;
    const std::string tag_key = digest.empty() ? hash_of_fields({"tag", tagged}) : "";
    if (digest.empty()) {
        std::optional<layered_image> known = context.options().rebuilds ? std::nullopt : find_build(context, tag_key);
        if (known && !context.options().checks_registry) return std::move(*known);
        try {
            hasher manifest;
            manifest.add(context.run(skopeo({"skopeo", "--command-timeout=30s", "inspect", "--raw", "docker://" + tagged}, "--"),
                                     failure + ", which is not a local path either"));
            digest = manifest.finish();
        } catch (const image_error& e) {
            if (!known) throw;
            context.report(e.what() + ("\nusing the copy of " + tagged + " that was pulled before"));
            return std::move(*known);
        }
    }
    const std::string pinned = reference.repository + "@sha256:" + digest;
    const layer_maker copy = [&](const std::string& folder) {
        context.report("pulling " + pinned);
        context.run(skopeo({"skopeo", "copy", "--retry-times=3", "--remove-signatures", "docker://" + pinned, "oci:entry"}, "--src-"),
                    failure, tool_output::shown, parent_of(folder));
        return read_oci_layout(folder);
    };
    return cached_build(context, hash_of_fields({"pull", digest}), false, copy, tag_key);
}

/// Returns the patterns of the ignore file that buildah reads, or none if any makes an exception.
words ignored_patterns(const std::string& file, hasher& key) {
    const std::string top = parent_of(file);
    words patterns;
    std::size_t files = 0;
    for (const std::string& each : {top + "/.containerignore", top + "/.dockerignore", file + ".containerignore", file + ".dockerignore"}) {
        const bool exists = type_of_target(each) == S_IFREG;
        const std::string text = exists ? read_text(each, max_containerfile_bytes) : "";
        key.add_field(text);
        if (!exists || ++files > 1 || !each.starts_with(top + "/.") || text.find('!') != std::string::npos) continue;
        for (std::string& line : split(text, "\r\n")) {
            line.erase(line.find_last_not_of("/ \t") + 1);
            if (!line.starts_with('#')) patterns.push_back(line.erase(0, line.find_first_not_of("/ \t")));
        }
    }
    return files == 1 ? patterns : words();
}

/// Adds the paths below `top` that match the pattern's parts from `index` on.
void expand_source(const std::string& top, const std::string& path, const words& parts, std::size_t index, words& found) {
    const std::string resolved = top + resolve_in(top, path);
    if (index == parts.size() && type_of(resolved) != 0) found.push_back(resolved);
    if (index == parts.size() || type_of(resolved) != S_IFDIR) return;
    const std::string prefix = path + "/";
    for (const std::string& name : parts[index] == "." ? words{"."} : names_in(resolved)) {
        if (name == parts[index] || fnmatch(parts[index].c_str(), name.c_str(), 0) == 0)
            expand_source(top, prefix + name, parts, index + 1, found);
    }
}

/// The key covers only the files that the Containerfile copies, so a program beside it can change.
layered_image build_containerfile(const build_context& context, const std::string& file) {
    const std::string text = read_text(file, max_containerfile_bytes + 1);
    if (text.size() > max_containerfile_bytes) throw image_error("cannot build " + file + ": it is larger than 1 MiB");
    const containerfile_inputs inputs = scan_containerfile(text);
    const std::string top = parent_of(file);
    hasher key;
    key.add_field("containerfile with the instructions of Docker");
    key.add_field(text);
    const words patterns = ignored_patterns(file, key);
    const auto is_ignored = [&](const std::string& name) {
        const auto matches = [&](const std::string& each) { return fnmatch(each.c_str(), name.c_str(), FNM_PATHNAME) == 0; };
        return std::any_of(patterns.begin(), patterns.end(), matches);
    };
    for (const std::string& pattern : inputs.sources) {
        words paths;
        expand_source(top, "", split(pattern, "/"), 0, paths);
        for (const std::string& each : paths) add_contents(key, top, each, is_ignored);
        key.add_field("");
    }
    const bool again = context.options().rebuilds;
    return cached_build(context, key.finish(), again, [&](const std::string& folder) {
        context.report("building " + file);
        words argv = buildah_command();
        // In buildah's own format, SHELL and ONBUILD would have no effect.
        if (again) argv.insert(argv.end(), {"--no-cache", "--pull"});
        if (inputs.is_loopback_only) argv.emplace_back("--tls-verify=false");
        argv.insert(argv.end(), {"--format=docker", "--layers", "--file", file, top});
        context.run(argv, "cannot build " + file, tool_output::shown, parent_of(folder));
        return read_oci_layout(folder);
    });
}

/// Makes the layers files of `folder`, and takes them from `extracted`.
layered_image adopt_layers(layered_image found, const std::string& folder) {
    make_directories(folder + "/blobs/sha256");
    for (const layer& each : found.layers) {
        if (type_of(each.path) != S_IFREG) throw image_error("the archive has a link in place of the layer " + each.hash);
        const std::string path = folder + "/blobs/sha256/" + each.hash;
        if (type_of(path) == 0 && link(each.path.c_str(), path.c_str()) != 0) std::filesystem::copy_file(each.path, path);
    }
    return found;
}

/// The stored result has no layers if the archive is a root file system itself.
layered_image open_archive(const build_context& context, const std::string& file) {
    const std::string hash = remembered_hash(file);
    layered_image found = cached_build(context, hash_of_fields({"archive", hash}), false, [&](const std::string& folder) {
        context.report("reading " + file);
        const std::string extracted = folder + ".extracted";
        extract_archive(context, file, extracted);
        if (type_of(extracted + "/oci-layout") != 0) return adopt_layers(read_oci_layout(extracted), folder);
        return adopt_layers(read_docker_archive(extracted).value_or(layered_image()), folder);
    });
    if (found.layers.empty()) found.layers.push_back({hash, file});
    return found;
}

/// The key is the state of every file, without its contents. A write changes a ctime unless it falls into the same tick of the clock as
/// the one before, so this waits for that tick to pass before it reads anything.
layered_image pack_folder(const build_context& context, const std::string& path) {
    using namespace std::chrono_literals;
    hasher key;
    key.add_field("folder");
    std::chrono::nanoseconds newest{};
    std::optional<dev_t> device;
    walk(path + "/.", [&](const std::string& each, const struct stat& info) {
        const std::chrono::nanoseconds changed = std::chrono::seconds(info.st_ctim.tv_sec) + std::chrono::nanoseconds(info.st_ctim.tv_nsec);
        if (!device) device = info.st_dev;
        key.add_field(each);
        if (S_ISDIR(info.st_mode) && info.st_dev != *device) return false;
        const std::int64_t state[] = {static_cast<std::int64_t>(info.st_ino), info.st_size, changed.count()};
        key.add({reinterpret_cast<const char*>(state), sizeof state});
        newest = std::max(newest, changed);
        return true;
    });
    return cached_build(context, key.finish(), false, [&](const std::string& folder) {
        const std::chrono::nanoseconds tick = newest % 1s == 0s ? 2000ms : 20ms;
        std::this_thread::sleep_for(std::min(tick, newest + tick - std::chrono::system_clock::now().time_since_epoch()));
        context.report("packing " + path);
        layered_image packed;
        packed.layers.push_back(pack_layer(context, path, folder));
        return packed;
    });
}

bool is_containerfile(const std::string& file) {
    const std::string text = read_text(file, max_containerfile_bytes);
    if (text.find('\0') != std::string::npos) return false;
    const std::string name = file.substr(file.rfind('/'));
    return name.find("Containerfile") != std::string::npos || name.find("Dockerfile") != std::string::npos ||
           scan_containerfile(text).has_from;
}

}  // namespace

void add_contents(hasher& to, const std::string& top, const std::string& path, const std::function<bool(const std::string&)>& is_ignored) {
    constexpr off_t min_remembered_bytes = 1 << 16;
    walk(path, [&](const std::string& each, const struct stat& info) {
        const std::string name = each.substr(std::min(each.find_first_not_of('/', top.size()), each.size()));
        if (!name.empty() && is_ignored(name)) return false;
        to.add_field(name);
        to.add_field(std::to_string(info.st_mode));
        const bool is_readable = access(each.c_str(), R_OK) == 0;  // the tool reports it if it needs the file
        if (S_ISLNK(info.st_mode)) to.add_field(link_target(each));
        if (S_ISREG(info.st_mode) && is_readable)
            to.add_field(info.st_size < min_remembered_bytes ? hash_of_file(each) : remembered_hash(each));
        return is_readable;
    });
}

words buildah_command() {
    words argv{"buildah", "build", "--force-rm", "--tag", "oci:entry"};
    if (std::getenv("BUILDAH_ISOLATION") == nullptr) argv.emplace_back("--isolation=chroot");  // it needs no container runtime
    return argv;
}

layered_image build_base(const build_context& context, const std::string& base) {
    if (base == "scratch") return {};
    if (!base.starts_with('/')) {
        const registry_reference reference = parse_reference(base);
        if (reference.repository.empty()) throw image_error("cannot use the image " + base + ": it is not a registry reference");
        return pull(context, reference);
    }
    const unsigned type = type_of_target(base);
    if (type == S_IFREG) return is_containerfile(base) ? build_containerfile(context, base) : open_archive(context, base);
    if (type != S_IFDIR)
        throw image_error("cannot use the image " + base + (type == 0 ? ": no such file or folder" : ": not a regular file"));
    if (type_of(base + "/oci-layout") != 0) return read_oci_layout(base);
    for (const char* const name : {"/Containerfile", "/Dockerfile"}) {
        if (type_of(base + name) != 0 && type_of(base + "/usr") == 0) return build_containerfile(context, base + name);
    }
    return pack_folder(context, base);
}

}  // namespace covey::detail::images
