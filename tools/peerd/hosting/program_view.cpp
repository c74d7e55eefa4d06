#include <peerd/hosting/program_view.hpp>

#include <peerd/launch/nccl_settings.hpp>

#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/detail/image_inputs.hpp>

#include <algorithm>

namespace peerd {

program_view::program_view(const program& what)
    : m_launch(launching::derive_launch(what, launching::inspect_host())), m_files(m_launch.view.value_or(launching::file_view())) {
    m_launch.variables = with_nccl_files(m_launch.variables, [this](const std::string& path) { return locate(path); });
}

std::string program_view::setting(const std::string& name) const { return setting_in(m_launch.variables, name); }

std::string program_view::locate(const std::string& path) const {
    namespace images = covey::detail::images;
    const std::string seen = images::resolve_in(m_files.root, path.starts_with('/') ? path : m_launch.directory + "/" + path);
    const auto is_around = [&seen](const std::string& folder) { return (seen + "/").starts_with(folder + "/"); };
    const bool is_hidden =
        m_files.confined && m_files.root.empty() && std::ranges::none_of(launching::confinement::system_folders, is_around);
    std::string found = is_hidden ? "" : m_files.root + seen;
    for (const auto& [given, mount] : m_files.mounts) {  // inner ones come later
        const std::string at = images::resolve_in(m_files.root, given);
        if (!is_around(at)) continue;
        found = mount.source;
        if (!found.empty() && seen != at) found += images::resolve_in(mount.source, seen.substr(at.size()));
    }
    return images::type_of_target(found) != 0 ? found : "";
}

std::string program_view::find_library(const std::string& name) const {
    namespace images = covey::detail::images;
    std::vector<std::string> paths;
    if (name.find('/') != std::string::npos) {
        paths.push_back(name);
    } else {
        for (const std::string& folder : images::split(setting("LD_LIBRARY_PATH"), ":")) paths.push_back((folder + '/').append(name));
        if (std::string usual = launching::find_system_library(m_files.root, name); !usual.empty()) paths.push_back(std::move(usual));
    }
    for (const std::string& each : paths) {
        if (std::string found = locate(each); images::type_of_target(found) == S_IFREG) return found;
    }
    return {};
}

}  // namespace peerd
