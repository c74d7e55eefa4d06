// The indexes of image layouts and archives.
#include <covey/process/detail/image_builder.hpp>

#if __has_include(<nlohmann/json.hpp>)
#include <nlohmann/json.hpp>

#include <map>

#include <sys/utsname.h>
#endif

namespace covey::detail::images {

#if __has_include(<nlohmann/json.hpp>)

namespace {

using nlohmann::json;

json read_json(const std::string& path) {
    constexpr int max_depth = 64;
    const json::parser_callback_t limit_depth = [&path](int depth, json::parse_event_t, json&) {
        if (depth > max_depth) throw image_error(path + " is nested too deeply");
        return true;
    };
    return json::parse(read_text(path, std::size_t{16} << 20), limit_depth);
}

std::string host_architecture() {
    utsname system{};
    uname(&system);
    const std::string machine = system.machine;
    return machine == "x86_64" ? "amd64" : machine == "aarch64" ? "arm64" : machine;
}

layer checked_blob(const std::string& directory, const json& reference) {
    const std::string digest = reference.at("digest");
    if (!digest.starts_with("sha256:") || !is_hash(digest.substr(7))) throw image_error("the image has a digest that is not SHA-256");
    layer blob{digest.substr(7), directory + "/blobs/sha256/" + digest.substr(7)};
    if (type_of_target(blob.path) != S_IFREG) throw image_error("the image is incomplete: it lacks " + digest);
    if (remembered_hash(blob.path) != blob.hash) throw image_error(blob.path + " is damaged: it does not match its digest");
    return blob;
}

/// Several tags of one image have one digest.
json choose_manifest(const json& index) {
    const std::string wanted = host_architecture();
    std::map<std::string, const json*> fitting;
    for (const json& each : index.at("manifests")) {
        if (!each.contains("platform") || (each["platform"].at("architecture") == wanted && each["platform"].at("os") == "linux"))
            fitting.emplace(each.at("digest").get<std::string>(), &each);
    }
    if (fitting.size() == 1) return *fitting.begin()->second;
    throw image_error("the image layout has " + std::to_string(fitting.size()) + " images for linux/" + wanted + "; export exactly one");
}

void read_config(const json& config, layered_image& to) {
    const auto text_in = [](const json& parent, const char* key) {
        return parent.contains(key) && !parent[key].is_null() ? parent[key].get<std::string>() : "";
    };
    const std::string architecture = text_in(config, "architecture");
    if (!architecture.empty() && architecture != host_architecture())
        throw image_error("the image is for " + architecture + ", but this machine is " + host_architecture() + "; use an image for that");
    if (!config.contains("config")) return;
    const json& settings = config["config"];
    if (settings.contains("Env") && !settings["Env"].is_null()) settings["Env"].get_to(to.environment);
    std::erase_if(to.environment, [](const std::string& each) { return each.starts_with('=') || each.find('=') == std::string::npos; });
    to.directory = text_in(settings, "WorkingDir");
    if (!to.directory.empty() && !to.directory.starts_with('/')) to.directory.insert(0, "/");
    for (const auto& [key, list] : {std::pair("Entrypoint", &to.entry_point), std::pair("Cmd", &to.default_arguments)}) {
        if (settings.contains(key) && settings[key].is_array()) settings[key].get_to(*list);
    }
    words all = to.environment;
    for (const words& list : {to.entry_point, to.default_arguments}) all.insert(all.end(), list.begin(), list.end());
    for (const std::string& each : all) {
        if ((each + to.directory).find('\0') != std::string::npos) throw image_error("the image has a setting with a null character");
    }
}

}  // namespace

layered_image read_oci_layout(const std::string& directory) {
    constexpr int max_nested_indexes = 4;
    try {
        json document = read_json(directory + resolve_in(directory, "index.json"));
        for (int i = 0; i < max_nested_indexes && document.contains("manifests"); ++i)
            document = read_json(checked_blob(directory, choose_manifest(document)).path);
        layered_image found;
        read_config(read_json(checked_blob(directory, document.at("config")).path), found);
        for (const json& each : document.at("layers")) found.layers.push_back(checked_blob(directory, each));
        if (found.layers.empty()) throw image_error("the image has no layers");
        return found;
    } catch (const json::exception& e) {
        throw image_error(directory + " is not a valid OCI image layout: " + e.what());
    }
}

std::optional<layered_image> read_docker_archive(const std::string& directory) {
    const auto inside = [&](const std::string& name) { return directory + resolve_in(directory, name); };
    if (type_of(inside("manifest.json")) != S_IFREG || read_text(inside("manifest.json"), 1 << 16).find("\"Layers\"") == std::string::npos)
        return std::nullopt;
    try {
        const json index = read_json(inside("manifest.json"));
        for (const json& each : index) {
            if (each.at("Config") != index.at(0).at("Config")) throw image_error("the archive has several images; save exactly one");
        }
        layered_image found;
        const json config = read_json(inside(index.at(0).at("Config")));
        read_config(config, found);
        for (const json& each : index.at(0).at("Layers")) {
            const std::string path = inside(each);
            if (type_of(path) != S_IFREG) throw image_error("the archive is incomplete: it lacks " + each.get<std::string>());
            const std::string hash = hash_of_file(path);
            const bool is_compressed = read_text(path, 262).find("ustar", 257) != 257;  // then the tool that unpacks it has a checksum
            if (!is_compressed && config.at("rootfs").at("diff_ids").at(found.layers.size()) != "sha256:" + hash)
                throw image_error("the archive is damaged: " + each.get<std::string>() + " does not match its digest");
            found.layers.push_back({hash, path});
        }
        if (found.layers.empty()) throw image_error("the image has no layers");
        return found;
    } catch (const json::exception& e) {
        throw image_error(std::string("the archive is not as `docker save` writes it: ") + e.what());
    }
}

#else

layered_image read_oci_layout(const std::string&) {
    throw image_error("cannot read an image: covey was built without nlohmann::json; install it (Debian: nlohmann-json3-dev) and rebuild");
}

std::optional<layered_image> read_docker_archive(const std::string& directory) {
    if (type_of(directory + "/manifest.json") == 0) return std::nullopt;
    return read_oci_layout(directory);
}

#endif

}  // namespace covey::detail::images
