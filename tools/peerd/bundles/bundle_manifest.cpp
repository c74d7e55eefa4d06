#include <peerd/bundles/bundle.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <stdexcept>

namespace peerd {

namespace {

void require_in_manifest(bool holds, const std::string& what) {
    if (!holds) throw std::runtime_error("invalid bundle: " + what);
}

bool is_file_name(std::string_view name) { return is_contained_path(name) && name.find('/') == std::string_view::npos; }

void check_manifest(const bundle_manifest& manifest) {
    require_in_manifest(is_file_name(manifest.name), "the program's name is not a file name");
    for (const auto& each : manifest.libraries) require_in_manifest(is_file_name(each.name), "a library's name is not a file name");
    for (const auto& each : manifest.files) require_in_manifest(is_contained_path(each.path), "a path leaves the job's folder");
    for (const std::string& each : manifest.blobs()) require_in_manifest(is_hash(each), "a part has no SHA-256 hash");
    for (const std::string& each : manifest.environment)
        require_in_manifest(each.find('=') != std::string::npos, "a variable has no value");
    for (const std::string& each : {manifest.command, manifest.directory})
        require_in_manifest(each.empty() || each.starts_with('/'), "a path in the image is not absolute");
    require_in_manifest(manifest.version() == 1 || !manifest.layers.empty(), "the image has no layers");
}

}  // namespace

bool is_contained_path(std::string_view path) {
    if (path.size() > 2048 || path.find('\0') != std::string_view::npos) return false;
    for (;;) {
        const std::string_view part = path.substr(0, path.find('/'));
        if (part.empty() || part == "." || part == "..") return false;
        if (part.size() == path.size()) return true;
        path.remove_prefix(part.size() + 1);
    }
}

std::string bundle_manifest::encode() const {
    using nlohmann::json;
    json all = {{"version", version()},       {"name", name},           {"program", program},        {"layers", layers},
                {"libraries", json::array()}, {"files", json::array()}, {"environment", environment}};
    if (version() >= 2) {
        all["command"] = command;
        all["directory"] = directory;
        all["base"] = has_base;
    }
    for (const library& each : libraries)
        all["libraries"].push_back({{"name", each.name}, {"blob", each.blob}, {"fallback", each.is_fallback}});
    for (const file& each : files) {
        all["files"].push_back(
            {{"path", each.path}, {"blob", each.blob}, {"offset", each.offset}, {"bytes", each.bytes}, {"executable", each.is_executable}});
    }
    try {
        return std::string(magic) + all.dump();
    } catch (const json::exception&) {
        throw std::runtime_error("cannot ship a file whose name is not UTF-8; rename it");
    }
}

bundle_manifest bundle_manifest::decode(std::string_view bytes) {
    using nlohmann::json;
    require_in_manifest(bytes.starts_with(magic) && bytes.size() <= max_bytes, "not a manifest");
    bundle_manifest manifest;
    try {
        const json all = json::parse(bytes.substr(magic.size()));
        require_in_manifest(all.at("version").is_number_unsigned(), "the version is not a number");
        const auto stored = all.at("version").get<std::uint64_t>();
        if (stored == 0 || stored > max_version)
            throw std::runtime_error("the bundle has format version " + std::to_string(stored) + "; upgrade peerd on this machine");
        if (stored >= 2) {
            all.at("command").get_to(manifest.command);
            all.at("directory").get_to(manifest.directory);
            all.at("base").get_to(manifest.has_base);
        }
        all.at("name").get_to(manifest.name);
        all.at("program").get_to(manifest.program);
        all.at("layers").get_to(manifest.layers);
        all.at("environment").get_to(manifest.environment);
        for (const json& each : all.at("libraries")) manifest.libraries.push_back({each.at("name"), each.at("blob"), each.at("fallback")});
        for (const json& each : all.at("files")) {
            require_in_manifest(each.at("offset").is_number_unsigned() && each.at("bytes").is_number_unsigned(), "a size is not a count");
            manifest.files.push_back({each.at("path"), each.at("blob"), each.at("offset"), each.at("bytes"), each.at("executable")});
        }
    } catch (const json::exception& e) {
        require_in_manifest(false, e.what());
    }
    check_manifest(manifest);
    return manifest;
}

std::vector<std::string> bundle_manifest::blobs() const {
    std::set<std::string> all(layers.begin(), layers.end());
    if (command.empty()) all.insert(program);
    for (const library& each : libraries) all.insert(each.blob);
    for (const file& each : files) {
        if (!each.blob.empty()) all.insert(each.blob);
    }
    return {all.begin(), all.end()};
}

std::optional<bundle_manifest> read_manifest(const std::string& path) {
    std::ifstream file(path, std::ios::binary);
    std::string bytes(bundle_manifest::magic.size(), '\0');
    if (!file.read(bytes.data(), std::ssize(bytes)) || bytes != bundle_manifest::magic) return std::nullopt;
    bytes.resize(std::min<std::uintmax_t>(std::filesystem::file_size(path), bundle_manifest::max_bytes + 1));
    file.seekg(0).read(bytes.data(), std::ssize(bytes));
    return bundle_manifest::decode(bytes);
}

}  // namespace peerd
