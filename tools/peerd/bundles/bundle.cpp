#include <peerd/bundles/bundle.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/job_sources.hpp>
#include <peerd/bundles/libraries.hpp>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <map>
#include <stdexcept>

namespace peerd {

namespace {

namespace fs = std::filesystem;

class bundle_collector {
public:
    explicit bundle_collector(const std::string& program) { m_manifest.name = fs::path(program).filename(); }

    void use_command(const std::string& path) { m_manifest.command = path; }
    void use_program(const std::string& path) { m_manifest.program = add_blob(path); }
    void use_starter(const std::string& text) { m_manifest.program = add_data(text); }

    void add_libraries(const std::string& program, const std::vector<std::string>& plugins) {
        for (const auto& [name, path] : find_libraries(program, plugins)) {
            const library_source source = source_of_library(name);
            if (source != library_source::host) m_manifest.libraries.push_back({name, add_blob(path), source != library_source::bundle});
        }
    }

    bundle collect(const bundle_options& options) {
        const std::map<std::string, std::string> sources = choose_job_sources(options);
        if (!options.script.source.empty() && options.script.destination.empty())
            m_manifest.libraries.push_back({fs::path(options.script.source).filename(), add_blob(options.script.source), false});
        bundle all;
        if (options.has_image()) all.image = build_image(options);
        if (all.image) add_image(*all.image);
        add_files(sources);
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
    static constexpr std::uint64_t max_packed_file_bytes = 64 << 10;
    static constexpr std::size_t pack_bytes = std::size_t{2} << 20;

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

    void add_files(const std::map<std::string, std::string>& sources) {
        for (const auto& [name, source] : sources) {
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
                throw std::runtime_error("cannot read " + source);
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
    bundle_collector collector(program);
    collector.use_program(program);
    if (!options.no_libraries) collector.add_libraries(program, options.libraries);
    return collector.collect(options);
}

bundle collect_image_bundle(const std::string& command, const bundle_options& options) {
    if (!options.libraries.empty())
        throw std::runtime_error("--library is for a program of this machine, but " + command + " is the image's; use --files");
    bundle_collector collector(command);
    collector.use_command(command);
    return collector.collect(options);
}

bundle collect_starter_bundle(const std::string& text, const bundle_options& options) {
    bundle_collector collector("start");
    collector.use_starter(text);
    collector.add_libraries({}, options.libraries);
    return collector.collect(options);
}

}  // namespace peerd
