#include <peerd/hosting/rdma_libraries.hpp>

#include <peerd/bundles/libraries.hpp>
#include <peerd/hosting/nccl_network.hpp>

#include <covey/core/detail/concat.hpp>

#include <algorithm>
#include <filesystem>
#include <set>

namespace peerd {

namespace {

namespace images = covey::detail::images;

/// Collects libraries of the host with what they need. Its functions throw std::runtime_error if one would not load.
class rdma_library_set {
public:
    explicit rdma_library_set(const program_view& job) : m_job(job), m_host(program()) {}

    /// libibverbs loads the providers that its settings name from its own folder, or else through the search path. They must be of its
    /// build. Source: rdma-core's libibverbs/dynamic_driver.c.
    void add_verbs() {
        const std::string library = m_host.find_library(verbs_library);
        if (library.empty() || !has_verbs(m_host)) return;
        add("libibverbs.so", library);  // NCCL tries this name first
        const std::string folder = images::parent_of(library) + "/";
        for (const std::string& place : {folder + "libibverbs/", folder}) {
            for (const std::string& name : names_if_folder(place)) {
                if (name.find("-rdmav") != std::string::npos && name.ends_with(".so")) add(name, place + name);
            }
        }
        if (const std::string manager = m_host.find_library("librdmacm.so.1"); !manager.empty()) add("librdmacm.so.1", manager);
        share(verbs_settings_folder, verbs_settings_folder);
    }

    /// Returns false if the host has none. A job's own variables can choose among the host's plugins, but name no other file of it.
    bool add_plugin() {
        const std::vector<std::string> of_host = nccl_plugin_names(m_host);
        for (const std::string& name : nccl_plugin_names(m_job)) {
            const bool is_usual = name.starts_with("libnccl-net") && name.find('/') == std::string::npos;
            const std::string library = is_usual || std::ranges::count(of_host, name) != 0 ? m_host.find_library(name) : "";
            if (library.empty()) continue;
            add(std::filesystem::path(name).filename(), library);
            if (name.starts_with('/')) share(name, library);
            // It reads topologies below its prefix. Source: aws-ofi-nccl's src/platform-aws.cpp.
            const std::string above = images::parent_of(images::parent_of(library));
            for (const std::string& prefix : {above, images::parent_of(above)})
                share(prefix + "/share/aws-ofi-nccl", prefix + "/share/aws-ofi-nccl");
            return true;
        }
        return false;
    }

    bool has(const std::string& name) const { return m_added.contains(name); }

    void apply(program& what) const {
        if (m_mounts.empty()) return;
        what.mounts[launching::rdma_in_image].kind = launching::mount_kind::in_memory;
        what.mounts.insert(m_mounts.begin(), m_mounts.end());
        what.spare_libraries.insert(0, std::string(launching::rdma_in_image) + (what.spare_libraries.empty() ? "" : ":"));
    }

private:
    static bool is_same_file(const std::string& a, const std::string& b) {
        std::error_code missing;
        return std::filesystem::equivalent(a, b, missing);
    }

    void share(const std::string& path, const std::string& source) {
        if (images::type_of_target(source) != 0 && !is_same_file(m_job.locate(path), source)) m_mounts[path].source = source;
    }

    /// The image's programs may use all that its own copy has.
    static void check_replacement(const std::string& name, const std::string& own, const elf_summary& replacement) {
        for (const std::string& version : read_elf(own).versions) {
            if (version.find("PRIVATE") == std::string::npos && std::ranges::count(replacement.versions, version) == 0)
                throw std::runtime_error(name + " is older than the image's");
        }
    }

    static void check_versions(const std::string& name, const elf_summary& library, const std::string& needed, const std::string& own) {
        using covey::detail::concat;
        if (own.empty()) throw std::runtime_error(concat({name, " needs ", needed, ", which the image lacks"}));
        const std::vector<std::string> offered = read_elf(own).versions;
        for (const auto& [file, version] : library.needed_versions) {
            if (file == needed && std::ranges::count(offered, version) == 0)
                throw std::runtime_error(concat({name, " needs ", version, ", which the image's ", needed, " lacks"}));
        }
    }

    /// The libraries for RDMA are the host's throughout. Of the others, the image's own are never replaced.
    void add(const std::string& name, const std::string& path) {
        if (!m_added.insert(name).second) return;
        const std::string replaced = m_job.find_library(name);
        if (is_same_file(replaced, path)) return;
        const elf_summary library = read_elf(path);
        if (!replaced.empty()) check_replacement(name, replaced, library);
        m_mounts[launching::rdma_in_image + ("/" + name)].source = path;
        if (!library.soname.empty()) add(library.soname, path);
        for (const std::string& needed : library.needed) {
            if (has(needed)) continue;
            const library_source source = source_of_library(needed);
            const std::string own = m_job.find_library(needed);
            if (source == library_source::host || (source == library_source::bundle && !own.empty())) {
                check_versions(name, library, needed, own);
                continue;
            }
            if (!m_of_loader.contains(needed)) m_of_loader.merge(find_libraries({}, {path}));
            if (!m_of_loader.contains(needed)) throw std::runtime_error("the host lacks " + needed);
            add(needed, m_of_loader[needed]);
        }
    }

    const program_view& m_job;
    const program_view m_host;
    std::set<std::string> m_added;
    std::map<std::string, std::string> m_of_loader;  // which also follows run paths
    launching::mount_table m_mounts;
};

}  // namespace

std::string add_rdma_libraries(program& what, const program_view& view) {
    std::string misfit;
    if (!what.confined && !(what.image && what.image->has_base)) return misfit;
    for (const bool with_plugin : {true, false}) {
        try {
            rdma_library_set libraries(view);
            if (with_plugin && (has_nccl_plugin(view) || !libraries.add_plugin())) continue;
            if (libraries.has(verbs_library) || !has_verbs(view)) libraries.add_verbs();
            libraries.apply(what);
            break;
        } catch (const std::runtime_error& failure) {
            misfit = failure.what();
        }
    }
    return misfit;
}

}  // namespace peerd
