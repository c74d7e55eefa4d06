#include <peerd/bundles/bundle.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/libraries.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <set>
#include <stdexcept>

namespace peerd {

namespace {

namespace fs = std::filesystem;

class bundle_collector {
public:
    bundle_collector(const std::string& program, bool is_in_image) {
        m_manifest.name = fs::path(program).filename();
        if (is_in_image) {
            m_manifest.command = program;
        } else {
            m_manifest.program = add_blob(program);
        }
    }

    void add_libraries(const std::string& program, const std::vector<std::string>& plugins) {
        for (const auto& [name, path] : find_libraries(program, plugins)) {
            const library_source source = source_of_library(name);
            if (source != library_source::host) m_manifest.libraries.push_back({name, add_blob(path), source != library_source::bundle});
        }
    }

    bundle collect(const bundle_options& options) {
        if (!options.working_directory.empty()) add_working_directory(options.working_directory);
        for (const std::string& each : options.files) add_named_files(each);
        bundle all;
        if (options.has_image()) all.image = build_image(options);
        if (all.image) add_image(*all.image);
        add_files();
        all.program = all.hash = m_manifest.program;
        all.has_files = !m_manifest.files.empty() || !m_manifest.layers.empty();
        all.version = m_manifest.version();
        if (all.has_files || !m_manifest.libraries.empty()) {
            const std::string encoded = m_manifest.encode();
            bundle_manifest::decode(encoded);  // the daemons would refuse it for the same reasons
            all.hash = add_data(encoded);
        }
        auto last = m_blobs.extract(all.hash);
        for (auto& [hash, each] : m_blobs) all.blobs.push_back(std::move(each));
        all.blobs.push_back(std::move(last.mapped()));
        return all;
    }

private:
    static constexpr std::size_t max_files = 100'000;
    static constexpr int max_depth = 32;
    static constexpr std::uint64_t max_packed_file_bytes = 64 << 10;
    static constexpr std::size_t pack_bytes = std::size_t{2} << 20;

    void add_working_directory(const std::string& directory) {
        if (!fs::is_directory(directory)) throw std::runtime_error("--working-dir " + directory + " is not a directory");
        add_tree(directory, "", fs::canonical(directory), 0);
        m_taken.clear();  // --files may replace these
    }

    void add_named_files(const std::string& option) {
        const std::size_t split = fs::exists(option) ? std::string::npos : option.rfind('=');
        const fs::path source = option.substr(0, split);
        if (!fs::exists(source)) throw std::runtime_error("--files " + source.string() + ": no such file or directory");
        std::string name = fs::path(option.substr(split + 1)).lexically_normal();
        if (name.ends_with('/') && !fs::is_directory(source)) name += source.filename();
        if (name.size() > 1 && name.back() == '/') name.pop_back();
        if (split == std::string::npos && name != "." && !is_contained_path(name)) name = fs::path(name).filename();
        if (name != "." && !is_contained_path(name))
            throw std::runtime_error("--files " + option + ": the destination leaves the job's folder; use SOURCE=RELATIVE/PATH");
        if (name == ".") name = fs::is_directory(source) ? "" : source.filename();
        add_tree(source, name, fs::canonical(source), 0);
    }

    void add_image(const layered_image& image) {
        for (const auto& [hash, path] : image.layers) m_blobs.emplace(hash, bundle::blob{hash, fs::file_size(path), path, {}});
        m_manifest.layers = image.hashes();
        m_manifest.environment = image.environment;
        m_manifest.has_base = image.has_base;
        if (!m_manifest.command.empty()) m_manifest.directory = image.directory;
    }

    std::string add_blob(const std::string& path) {
        std::string hash = covey::detail::images::remembered_hash(path);
        m_blobs.emplace(hash, bundle::blob{hash, fs::file_size(path), path, {}});
        return hash;
    }

    std::string add_data(const std::string& data) {
        hasher content;
        content.add(data);
        std::string hash = content.finish();
        m_blobs.emplace(hash, bundle::blob{hash, data.size(), {}, data});
        return hash;
    }

    /// A link is shipped as what it points to, which must be below `root`.
    void add_tree(const fs::path& source, const fs::path& name, const fs::path& root, int depth) {
        if (depth > max_depth)
            throw std::runtime_error("cannot ship " + source.string() + ": it is nested too deeply, or links form a cycle");
        if (m_sources.size() >= max_files) throw std::runtime_error("cannot ship more than 100000 files; pack them into an archive");
        if (fs::is_symlink(source) && (!fs::exists(source) || *fs::canonical(source).lexically_relative(root).begin() == "..")) {
            throw std::runtime_error("cannot ship " + source.string() + ": the link does not lead to a file in " + root.string() +
                                     "; remove it, or name its target with --files");
        }
        const bool is_directory = fs::is_directory(source);
        if (!is_directory && !fs::is_regular_file(source))
            throw std::runtime_error("cannot ship " + source.string() + ": not a regular file");
        if (!name.empty()) add_source(name, source);
        if (!is_directory) return;
        for (const fs::directory_entry& each : fs::directory_iterator(source)) {
            if (each.path().filename() != ".git") add_tree(each.path(), name / each.path().filename(), root, depth + 1);
        }
    }

    /// Directories are merged.
    void add_source(const std::string& name, const fs::path& source) {
        fs::path& known = m_sources[name];
        if (!m_taken.insert(name).second && !fs::equivalent(known, source) && !(fs::is_directory(known) && fs::is_directory(source))) {
            throw std::runtime_error("--files " + known.string() + " and " + source.string() + " have the same destination, " + name +
                                     "; use SOURCE=DESTINATION");
        }
        known = source;
    }

    void add_files() {
        for (const auto& [name, source] : m_sources) {
            bundle_manifest::file& file = m_manifest.files.emplace_back();
            file.path = name;
            if (fs::is_directory(source)) continue;
            file.bytes = fs::file_size(source);
            file.is_executable = (fs::status(source).permissions() & fs::perms::owner_exec) != fs::perms::none;
            if (file.bytes > max_packed_file_bytes) {
                file.blob = add_blob(source);
                continue;
            }
            file.offset = m_pack.size();
            m_pack.resize(m_pack.size() + file.bytes);
            if (!std::ifstream(source, std::ios::binary).read(m_pack.data() + file.offset, static_cast<std::streamsize>(file.bytes)))
                throw std::runtime_error("cannot read " + source.string());
            m_packed.push_back(m_manifest.files.size() - 1);
            if (m_pack.size() >= pack_bytes) finish_pack();
        }
        if (!m_packed.empty()) finish_pack();
    }

    void finish_pack() {
        const std::string hash = add_data(std::exchange(m_pack, {}));
        for (const std::size_t index : std::exchange(m_packed, {})) m_manifest.files[index].blob = hash;
    }

    bundle_manifest m_manifest;
    std::map<std::string, bundle::blob> m_blobs;
    std::map<std::string, fs::path> m_sources;  // by destination
    std::set<std::string> m_taken;              // destinations that cannot be replaced
    std::string m_pack;
    std::vector<std::size_t> m_packed;  // indexes of the files in m_pack
};

}  // namespace

std::vector<std::string> bundle::parts() const {
    std::vector<std::string> all;
    for (const blob& each : blobs) {
        if (each.hash != hash) all.push_back(each.hash);
    }
    return all;
}

bundle collect_bundle(const std::string& program, const bundle_options& options) {
    bundle_collector collector(program, false);
    if (!options.no_libraries) collector.add_libraries(program, options.libraries);
    return collector.collect(options);
}

bundle collect_image_bundle(const std::string& command, const bundle_options& options) {
    if (!options.libraries.empty())
        throw std::runtime_error("--library is for a program of this machine, but " + command + " is the image's; use --files");
    return bundle_collector(command, true).collect(options);
}

}  // namespace peerd
