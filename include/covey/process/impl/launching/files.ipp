#include <covey/process/detail/image_files.hpp>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <cstdlib>
#include <filesystem>
#include <system_error>

#include <dirent.h>
#include <fcntl.h>
#include <sys/file.h>
#include <unistd.h>

namespace covey::detail::images {

namespace {

[[noreturn]] void fail_on(const std::string& path) { throw std::system_error(errno, std::generic_category(), path); }

}  // namespace

std::string user_cache_directory() {
    const char* const cache = std::getenv("XDG_CACHE_HOME");
    if (cache != nullptr && *cache == '/') return std::string(cache) + "/covey";
    const char* const home = std::getenv("HOME");
    return home != nullptr && *home == '/' ? std::string(home) + "/.cache/covey" : "";
}

bool make_private_directory(const std::string& path) {
    std::error_code seen_below;
    std::filesystem::create_directories(parent_of(path), seen_below);
    mkdir(path.c_str(), S_IRWXU);
    struct stat info{};
    return stat(path.c_str(), &info) == 0 && S_ISDIR(info.st_mode) && info.st_uid == geteuid() && (info.st_mode & (S_IRWXG | S_IRWXO)) == 0;
}

void make_directories(const std::string& path) { std::filesystem::create_directories(path); }

unsigned type_of(const std::string& path) {
    struct stat info{};
    return lstat(path.c_str(), &info) == 0 ? info.st_mode & S_IFMT : 0;
}

unsigned type_of_target(const std::string& path) {
    struct stat info{};
    return stat(path.c_str(), &info) == 0 ? info.st_mode & S_IFMT : 0;
}

std::string link_target(const std::string& path) {
    char target[PATH_MAX];
    const ssize_t size = readlink(path.c_str(), target, sizeof target);
    return size > 0 ? std::string(target, static_cast<std::size_t>(size)) : "";
}

std::string parent_of(const std::string& path) {
    const std::size_t slash = path.rfind('/');
    return slash == std::string::npos ? "." : path.substr(0, std::max<std::size_t>(slash, 1));
}

std::string absolute_path(const std::string& path) {
    std::string whole = std::filesystem::absolute(path).lexically_normal();
    if (whole.size() > 1 && whole.back() == '/') whole.pop_back();
    return whole;
}

words names_in(const std::string& directory) {
    const auto close_folder = [](DIR* each) { closedir(each); };
    const std::unique_ptr<DIR, decltype(close_folder)> folder(opendir(directory.c_str()), close_folder);
    if (!folder) fail_on(directory);
    words names;
    while (const dirent* const each = readdir(folder.get())) {
        const std::string_view name = each->d_name;
        if (name != "." && name != "..") names.emplace_back(name);
    }
    std::sort(names.begin(), names.end());
    return names;
}

std::string read_text(const std::string& path, std::size_t max_bytes) {
    const util::descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
    struct stat info{};
    if (!file || fstat(file.get(), &info) != 0) fail_on(path);
    std::string text(std::min(max_bytes, static_cast<std::size_t>(info.st_size)), '\0');
    const std::int64_t size = util::read_all(file.get(), std::as_writable_bytes(std::span(text)));
    if (size < 0) fail_on(path);
    text.resize(static_cast<std::size_t>(size));
    return text;
}

void write_text(const std::string& path, std::string_view text, unsigned mode) {
    remove_tree(path);
    const util::descriptor file(open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode));
    if (!file || fchmod(file.get(), mode) != 0 || !util::write_all(file.get(), std::as_bytes(std::span(text)))) fail_on(path);
}

void walk(const std::string& path, const std::function<bool(const std::string&, const struct stat&)>& visit) {
    struct stat info{};
    if (lstat(path.c_str(), &info) != 0) fail_on(path);
    if (!visit(path, info) || !S_ISDIR(info.st_mode)) return;
    const std::string prefix = path + "/";
    for (const std::string& name : names_in(path)) walk(prefix + name, visit);
}

std::string resolve_in(const std::string& root, const std::string& path) {
    constexpr int max_links = 40;
    std::string done;
    std::string left = path;
    for (int links = 0; !left.empty();) {
        const std::string name = left.substr(0, left.find('/'));
        left.erase(0, name.size() + 1);
        if (name == "..") done.erase(std::min(done.rfind('/'), done.size()));
        if (name.empty() || name == "." || name == "..") continue;
        std::string next = done;
        next.append("/").append(name);
        const std::string target = link_target(root + next);
        if (target.empty()) {
            done = std::move(next);
            continue;
        }
        if (++links > max_links) throw std::system_error(ELOOP, std::generic_category(), path + " in the image");
        if (target.starts_with('/')) done.clear();
        left.insert(0, target + "/");
    }
    return done.empty() ? "/" : done;
}

void remove_tree(const std::string& path) {
    namespace fs = std::filesystem;
    std::error_code why;
    if (type_of(path) == S_IFDIR) {
        chmod(path.c_str(), S_IRWXU);
        for (fs::directory_iterator each(path, why); each != fs::directory_iterator(); each.increment(why)) remove_tree(each->path());
    }
    fs::remove(path, why);
}

util::descriptor lock_directory(const std::string& path, int how) {
    util::descriptor directory(open(path.c_str(), O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    return directory && flock(directory.get(), how) == 0 ? std::move(directory) : util::descriptor();
}

scratch_directory::scratch_directory(const std::string& parent) : m_path(parent + "/XXXXXX") {
    make_directories(parent);
    remove_abandoned(parent);
    const util::descriptor no_removals = lock_directory(parent, LOCK_SH);
    if (mkdtemp(m_path.data()) == nullptr) fail_on(parent);
    m_lock = lock_directory(m_path, LOCK_SH);
}

void scratch_directory::remove_abandoned(const std::string& parent) {
    const util::descriptor no_additions = lock_directory(parent, LOCK_EX | LOCK_NB);
    if (!no_additions) return;
    const std::string prefix = parent + "/";
    for (const std::string& name : names_in(parent)) {
        if (lock_directory(prefix + name, LOCK_EX | LOCK_NB)) remove_tree(prefix + name);
    }
}

}  // namespace covey::detail::images
