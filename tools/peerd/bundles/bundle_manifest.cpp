#include <peerd/bundles/bundle.hpp>

#include <peerd/common/failure.hpp>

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
    for (const std::string& each : {manifest.command, manifest.directory, manifest.host_directory})
        require_in_manifest(each.empty() || each.starts_with('/'), "a path in the image or on the host is not absolute");
    require_in_manifest((manifest.command.empty() && manifest.has_base) || !manifest.layers.empty(), "the image has no layers");
    for (const auto& each : manifest.named) {
        const bool has_contents = !each.blob.empty() || is_contained_path(each.link);
        require_in_manifest(is_file_name(each.path.substr(each.path.rfind('/') + 1)) && has_contents, "an argument names no file");
    }
    const program_place& place = manifest.place;
    if (place.path.empty()) return;
    require_in_manifest(is_contained_path(place.path.substr(place.path.starts_with('/') ? 1 : 0)) && is_hash(place.hash),
                        "the program's place is not a path with a hash");
}

nlohmann::json encode_file(const bundle_manifest::file& file) {
    nlohmann::json all = {
        {"path", file.path}, {"blob", file.blob}, {"offset", file.offset}, {"bytes", file.bytes}, {"executable", file.is_executable}};
    if (file.mode) all["mode"] = *file.mode;
    if (file.modified_ns) all["time"] = *file.modified_ns;
    if (!file.link.empty()) all["link"] = file.link;
    return all;
}

bundle_manifest::file decode_file(const nlohmann::json& all) {
    require_in_manifest(all.at("offset").is_number_unsigned() && all.at("bytes").is_number_unsigned(), "a size is not a count");
    bundle_manifest::file file{all.at("path"), all.at("blob"), all.at("offset"), all.at("bytes"), all.at("executable")};
    if (all.contains("mode")) {
        require_in_manifest(all["mode"].is_number_unsigned() && all["mode"].get<std::uint64_t>() <= 03777, "a mode is out of range");
        file.mode = all["mode"].get<std::uint32_t>();
    }
    if (all.contains("time")) {
        require_in_manifest(all["time"].is_number_integer(), "a time is not a whole number");
        file.modified_ns = all["time"].get<std::int64_t>();
    }
    if (all.contains("link")) all["link"].get_to(file.link);
    require_in_manifest((file.path + file.link).find('\0') == std::string::npos, "a path has a null character");
    return file;
}

/// A stored manifest may also describe each link as a copy of its target: in the link's own fields, and in entries below it.
void drop_copies_of_links(std::vector<bundle_manifest::file>& files) {
    std::set<std::string, std::less<>> links;
    for (bundle_manifest::file& each : files) {
        if (each.link.empty()) continue;
        links.insert(each.path);
        each = {.path = each.path, .blob = {}, .modified_ns = each.modified_ns, .link = each.link};
    }
    std::erase_if(files, [&links](const bundle_manifest::file& each) {
        std::size_t end = each.path.find('/');
        while (end != std::string::npos && !links.contains(std::string_view(each.path).substr(0, end))) end = each.path.find('/', end + 1);
        return end != std::string::npos;
    });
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
    json all = {{"version", version},         {"name", name},           {"program", program},         {"layers", layers},
                {"libraries", json::array()}, {"files", json::array()}, {"environment", environment}, {"command", command},
                {"directory", directory},     {"base", has_base}};
    for (const library& each : libraries)
        all["libraries"].push_back({{"name", each.name}, {"blob", each.blob}, {"fallback", each.is_fallback}});
    for (const file& each : files) all["files"].push_back(encode_file(each));
    for (const file& each : named) all["named"].push_back(encode_file(each));
    if (!host_directory.empty()) all["host_directory"] = host_directory;
    if (!place.path.empty())
        all["place"] = {{"path", place.path}, {"hash", place.hash}, {"any", place.is_any_version}, {"environment", place.environment}};
    try {
        return std::string(magic) + all.dump();
    } catch (const json::exception&) {
        throw_failure(failure_code::bad_argument, "cannot ship a file whose name is not UTF-8", "rename it");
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
        if (stored == 0 || stored > version)
            throw_failure(failure_code::too_old, "the bundle has format version " + std::to_string(stored),
                          "upgrade peerd on this machine");
        if (stored >= 2) {
            all.at("command").get_to(manifest.command);
            all.at("directory").get_to(manifest.directory);
            all.at("base").get_to(manifest.has_base);
        }
        manifest.host_directory = all.value("host_directory", "");
        all.at("name").get_to(manifest.name);
        all.at("program").get_to(manifest.program);
        all.at("layers").get_to(manifest.layers);
        all.at("environment").get_to(manifest.environment);
        for (const json& each : all.at("libraries")) manifest.libraries.push_back({each.at("name"), each.at("blob"), each.at("fallback")});
        for (const json& each : all.at("files")) manifest.files.push_back(decode_file(each));
        if (all.contains("named")) {
            for (const json& each : all["named"]) manifest.named.push_back(decode_file(each));
        }
        if (const auto found = all.find("place"); found != all.end())
            manifest.place = {found->at("path"), found->at("hash"), found->at("any"), found->at("environment")};
    } catch (const json::exception& e) {
        require_in_manifest(false, e.what());
    }
    check_manifest(manifest);
    drop_copies_of_links(manifest.files);
    return manifest;
}

std::vector<std::string> bundle_manifest::blobs() const {
    std::set<std::string> all(layers.begin(), layers.end());
    if (command.empty()) all.insert(program);
    for (const library& each : libraries) all.insert(each.blob);
    for (const auto* const list : {&files, &named}) {
        for (const file& each : *list) {
            if (!each.blob.empty()) all.insert(each.blob);
        }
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
