#include <peerd/bundles/bundle.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/bundles/installed_tools.hpp>
#include <peerd/bundles/job_sources.hpp>
#include <peerd/bundles/libraries.hpp>
#include <peerd/bundles/special_files.hpp>
#include <peerd/common/failure.hpp>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <map>
#include <stdexcept>
#include <system_error>
#include <tuple>

namespace peerd {

namespace {

namespace fs = std::filesystem;

/// Its size, and the time of its last change.
using file_state = std::tuple<off_t, std::time_t, long>;

file_state state_of_file(const std::string& path) {
    struct stat info{};
    stat(path.c_str(), &info);
    return {info.st_size, info.st_mtim.tv_sec, info.st_mtim.tv_nsec};
}

void require_unchanged(const std::string& path, const file_state& before) {
    if (state_of_file(path) != before)
        throw_failure(failure_code::conflict, path + " has changed while it was read",
                      "let its writer finish, or leave it out with --exclude");
}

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
        const auto [sources, named] = choose_job_sources(options);
        if (!options.script.source.empty() && options.script.destination.empty())
            m_manifest.libraries.push_back({fs::path(options.script.source).filename(), add_blob(options.script.source), false});
        bundle all;
        if (options.has_image()) all.image = build_image(options);
        if (all.image) add_image(*all.image);
        add_files(sources, named);
        m_manifest.host_directory = options.host_directory;
        m_manifest.place = find_among_files(sources, options).value_or(options.installed);
        all.program = all.hash = m_manifest.program;
        all.contents = hash_without_times();
        for (const auto* const list : {&sources, &named}) {
            for (const auto& each : *list) all.names.push_back(each.first);
        }
        if (!all.names.empty() || all.image || !m_manifest.libraries.empty() || !m_manifest.place.path.empty() ||
            !options.host_directory.empty()) {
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

    std::string hash_without_times() const {
        bundle_manifest timeless = m_manifest;
        for (auto* const list : {&timeless.files, &timeless.named}) {
            for (bundle_manifest::file& each : *list) each.modified_ns.reset();
        }
        hasher content;
        content.add(timeless.encode());
        return content.finish();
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

    void add_files(const job_sources& sources, const job_sources& named) {
        for (const auto& [list, all] : {std::pair(&m_manifest.files, &sources), std::pair(&m_manifest.named, &named)}) {
            // A database and its journals must be of one moment.
            std::vector<std::pair<std::string, file_state>> databases;
            for (const auto& [name, source] : *all) {
                if (!source.link.empty()) continue;
                for (const std::string& suffix : find_local_journals(source.path)) {
                    for (const std::string& each : {source.path, source.path + suffix}) databases.emplace_back(each, state_of_file(each));
                }
            }
            for (const auto& [name, source] : *all) add_file(*list, name, source);
            for (const auto& [path, before] : databases) require_unchanged(path, before);
        }
        if (!m_packed.empty()) finish_pack();
    }

    void add_file(std::vector<bundle_manifest::file>& to, const std::string& name, const job_source& source) {
        constexpr std::int64_t max_seconds = 9'000'000'000;
        struct stat info{};
        if ((source.link.empty() ? stat : lstat)(source.path.c_str(), &info) != 0)
            throw std::system_error(errno, std::generic_category(), "cannot read " + source.path);
        bundle_manifest::file& file = to.emplace_back();
        file.path = name;
        file.link = source.link;
        file.modified_ns = std::clamp<std::int64_t>(info.st_mtim.tv_sec, -max_seconds, max_seconds) * 1'000'000'000 + info.st_mtim.tv_nsec;
        if (!file.link.empty()) return;
        file.mode = info.st_mode & (S_ISDIR(info.st_mode) ? 03777U : 0777U);
        if (S_ISDIR(info.st_mode)) return;
        const file_state before{info.st_size, info.st_mtim.tv_sec, info.st_mtim.tv_nsec};
        file.bytes = static_cast<std::uint64_t>(info.st_size);
        file.is_executable = (info.st_mode & S_IXUSR) != 0;
        if (file.bytes > max_packed_file_bytes) {
            file.blob = add_blob(source.path);
            return require_unchanged(source.path, before);
        }
        file.offset = m_pack.size();
        m_pack.resize(m_pack.size() + file.bytes);
        if (!std::ifstream(source.path, std::ios::binary).read(m_pack.data() + file.offset, static_cast<std::streamsize>(file.bytes)))
            throw std::runtime_error("cannot read " + source.path);
        require_unchanged(source.path, before);
        m_packed.emplace_back(&to, to.size() - 1);
        if (m_pack.size() >= pack_bytes) finish_pack();
    }

    void finish_pack() {
        const std::string hash = add_data(std::exchange(m_pack, {}));
        for (const auto& [list, index] : std::exchange(m_packed, {})) (*list)[index].blob = hash;
    }

    /// A program such as ./gradlew finds its neighbours only there. A compiled one must also find the shipped libraries.
    static std::optional<program_place> find_among_files(const job_sources& sources, const bundle_options& options) {
        constexpr std::ptrdiff_t max_depth = 3;
        if (options.executable.empty() || sources.empty()) return std::nullopt;
        const fs::path file = options.executable;
        const fs::path top = fs::canonical(options.working_directory.empty() ? "." : options.working_directory);
        std::string name = options.executable_destination;
        if (name.empty()) name = (fs::canonical(fs::absolute(file).parent_path()) / file.filename()).lexically_relative(top);
        const std::string real = resolve_destination(sources, name).value_or("");
        if (!sources.contains(real) || !fs::equivalent(sources.at(real).path, file)) return std::nullopt;
        const elf_summary binary = read_elf(file);
        if (!binary.interpreter.empty() && (binary.absolute_rpath_tag != 0 || std::ranges::count(real, '/') > max_depth))
            return std::nullopt;
        if (is_peer_program(file)) return std::nullopt;
        return program_place{name, covey::detail::images::remembered_hash(file), false, options.installed.environment};
    }

    bundle_manifest m_manifest;
    std::map<std::string, bundle::blob> m_blobs;
    std::string m_pack;
    std::vector<std::pair<std::vector<bundle_manifest::file>*, std::size_t>> m_packed;  // the files in m_pack, by list and index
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
        throw_failure(failure_code::bad_argument, "--library is for a program of this machine, but " + command + " is the image's",
                      "use --files");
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
