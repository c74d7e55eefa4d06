// The methods that describe an image.
#include <covey/process/detail/image_builder.hpp>
#include <covey/process/detail/image_inputs.hpp>
#include <covey/process/image.hpp>

#include <system_error>

namespace covey {

namespace detail::images {

namespace {

void require_text(const std::string& text, const char* what) {
    if (text.empty() || text.find('\0') != std::string::npos)
        throw image_error(std::string("cannot describe the image: ") + what + " is empty or has a null character");
}

std::string checked_path(const std::string& given) {
    require_text(given, "a path");
    if (!given.starts_with('/')) throw image_error("cannot add " + given + " to the image: the path must be absolute");
    std::string path = absolute_path(given);
    if (path.find("/.wh.") != std::string::npos) throw image_error("cannot add " + given + " to the image: layers reserve the prefix .wh.");
    return path;
}

step file_step(const std::string& given, const char* type, std::string contents) {
    const std::string path = checked_path(given);
    for (const std::string hidden : {"/dev/", "/proc/", "/sys/", "/tmp/", "/covey/", "/etc/hosts/", "/etc/resolv.conf/"}) {
        if ((path + "/").starts_with(hidden))
            throw image_error("cannot add " + given + " to the image: a mount hides it when the image runs; choose another folder");
    }
    step file{step_kind::file, {path, type}};
    file.words.push_back(std::move(contents));
    return file;
}

/// A misspelled path must not be sent to a registry.
bool looks_like_path(const std::string& text) {
    if (text.starts_with("docker://")) return false;
    for (const char* const end : {".tar", ".tar.gz", ".tgz", ".tar.zst", ".tar.xz", "Containerfile", "Dockerfile", "/"}) {
        if (text.ends_with(end)) return true;
    }
    return text.starts_with('/') || text.starts_with('.') || type_of(text) != 0;
}

}  // namespace

}  // namespace detail::images

image image::from(const std::string& reference) {
    namespace images = detail::images;
    images::require_text(reference, "the base");
    image made;
    made.m_base = reference != "scratch" && images::looks_like_path(reference) ? images::absolute_path(reference) : reference;
    if (!made.m_base.starts_with('/') && images::parse_reference(reference).repository.empty())
        throw image_error("cannot use the image " + reference + ": it is neither a path nor a registry reference such as python:3.12-slim");
    return made;
}

image image::with(detail::images::step_kind kind, std::vector<std::string> words) const {
    using detail::images::step_kind;
    for (const std::string& each : words) detail::images::require_text(each, "a package or command");
    image changed = *this;
    if (words.empty()) return changed;
    if (kind != step_kind::conda || m_steps.empty() || m_steps.back().kind != kind) changed.m_steps.push_back({kind, {}});
    for (std::string& each : words) changed.m_steps.back().words.push_back(std::move(each));
    return changed;
}

image image::apt(std::vector<std::string> packages) const { return with(detail::images::step_kind::apt, std::move(packages)); }

image image::pip(std::vector<std::string> packages) const { return with(detail::images::step_kind::pip, std::move(packages)); }

image image::conda(std::vector<std::string> packages) const { return with(detail::images::step_kind::conda, std::move(packages)); }

image image::run(std::string command) const { return with(detail::images::step_kind::command, {std::move(command)}); }

image image::file(const std::string& path, std::string contents, bool is_executable) const {
    image changed = *this;
    changed.m_steps.push_back(detail::images::file_step(path, is_executable ? "executable" : "file", std::move(contents)));
    return changed;
}

image image::copy(const std::string& source, const std::string& path) const {
    namespace images = detail::images;
    constexpr std::size_t max_bytes = std::size_t{64} << 20;
    constexpr std::size_t bytes_of_a_name = 512;
    image changed = *this;
    const bool is_folder = images::type_of_target(source) == S_IFDIR;
    const std::string top = is_folder ? source + "/." : source;
    const std::string to = !is_folder && path.ends_with('/') ? path + source.substr(source.rfind('/') + 1) : path;
    std::size_t bytes = 0;
    const auto add = [&](const std::string& each, const struct stat& link) {
        struct stat info{};
        if (each != top && each.ends_with("/.git")) return false;
        if (stat(each.c_str(), &info) != 0 || (!S_ISREG(info.st_mode) && !S_ISDIR(link.st_mode)))
            throw image_error("cannot copy " + each + " into the image: it is neither a folder, a regular file nor a link to a file");
        bytes += bytes_of_a_name + (S_ISREG(info.st_mode) ? static_cast<std::size_t>(info.st_size) : 0);
        if (bytes > max_bytes) throw image_error("cannot copy " + source + " into the image: it exceeds 64 MiB; use a Containerfile");
        const char* const type = S_ISDIR(info.st_mode) ? "directory" : (info.st_mode & S_IXUSR) != 0 ? "executable" : "file";
        changed.m_steps.push_back(
            images::file_step(to + each.substr(top.size()), type, S_ISDIR(info.st_mode) ? "" : images::read_text(each, max_bytes)));
        return true;
    };
    try {
        images::walk(top, add);
    } catch (const std::system_error& e) {
        throw image_error(std::string("cannot copy into the image: ") + e.what());
    }
    return changed;
}

image image::variable(const std::string& name, const std::string& value) const {
    detail::images::require_text(name, "a variable's name");
    if (name.find('=') != std::string::npos || value.find('\0') != std::string::npos)
        throw image_error("cannot set " + name + " in the image: a name has no '=', and a value has no null character");
    image changed = *this;
    changed.m_steps.push_back({detail::images::step_kind::variable, {name, value}});
    return changed;
}

image image::working_directory(const std::string& path) const {
    const std::string whole = detail::images::checked_path(path);
    image changed = *this;
    if (whole != "/tmp") changed.m_steps.push_back(detail::images::file_step(whole, "directory", ""));
    changed.m_steps.push_back({detail::images::step_kind::directory, {whole}});
    return changed;
}

}  // namespace covey
