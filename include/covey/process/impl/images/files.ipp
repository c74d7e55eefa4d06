#include <covey/process/detail/image_files.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>
#include <cerrno>
#include <climits>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <stdexcept>
#include <system_error>

#include <dirent.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <sys/file.h>
#include <unistd.h>

namespace covey::detail::images {

namespace {

[[noreturn]] void fail_on(const std::string& path) { throw std::system_error(errno, std::generic_category(), path); }

}  // namespace

struct hasher::state {
    EVP_MD_CTX* context = EVP_MD_CTX_new();
    ~state() {
        EVP_MD_CTX_free(context);
        OPENSSL_thread_stop();  // a thread for blocking calls may outlive OpenSSL's cleanup at exit
    }
};

hasher::hasher() : m_state(std::make_unique<state>()) {
    if (m_state->context == nullptr || EVP_DigestInit_ex(m_state->context, EVP_sha256(), nullptr) != 1)
        throw std::runtime_error("OpenSSL has no SHA-256 here");
}
hasher::~hasher() = default;
hasher::hasher(hasher&&) noexcept = default;

void hasher::add(std::string_view bytes) {
    if (EVP_DigestUpdate(m_state->context, bytes.data(), bytes.size()) != 1) throw std::runtime_error("OpenSSL cannot hash");
}

void hasher::add_field(std::string_view bytes) {
    add(util::to_hex(bytes.size()));
    add(bytes);
}

std::string hasher::finish() {
    unsigned char digest[32];
    if (EVP_DigestFinal_ex(m_state->context, digest, nullptr) != 1) throw std::runtime_error("OpenSSL cannot hash");
    return util::to_hex(std::as_bytes(std::span(digest)));
}

std::string hash_of_fields(const words& fields) {
    hasher all;
    for (const std::string& each : fields) all.add_field(each);
    return all.finish();
}

std::string hash_of_file(const std::string& path) {
    const util::descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) fail_on(path);
    hasher seen;
    std::vector<char> bytes(std::size_t{1} << 16);
    for (;;) {
        const std::int64_t n = util::read_all(file.get(), std::as_writable_bytes(std::span(bytes)));
        if (n < 0) fail_on(path);
        if (n == 0) return seen.finish();
        seen.add({bytes.data(), static_cast<std::size_t>(n)});
    }
}

/// Each of 4096 symbolic links holds the identity and the hash of one file. Every write changes a file's ctime, unless it falls into
/// the same clock tick as the previous one. So new files are not remembered.
std::string remembered_hash(const std::string& path) {
    struct stat info{};
    if (stat(path.c_str(), &info) != 0) fail_on(path);
    const std::string cache = user_cache_directory();
    if (info.st_ctim.tv_sec + 2 >= std::time(nullptr) || cache.empty() || !make_private_directory(cache + "/hashes-v1"))
        return hash_of_file(path);
    const std::string slot = cache + "/hashes-v1/" + std::to_string((info.st_ino ^ info.st_dev) % 4096);
    const std::string identity = std::to_string(info.st_dev) + "-" + std::to_string(info.st_ino) + "-" + std::to_string(info.st_size) +
                                 "-" + std::to_string(info.st_ctim.tv_sec) + "-" + std::to_string(info.st_ctim.tv_nsec) + "-";
    const std::string known = link_target(slot);
    if (known.starts_with(identity) && is_hash(known.substr(identity.size()))) return known.substr(identity.size());
    std::string hash = hash_of_file(path);
    unlink(slot.c_str());
    [[maybe_unused]] const int is_only_a_cache = symlink((identity + hash).c_str(), slot.c_str());
    return hash;
}

bool is_hash(std::string_view text) { return text.size() == 64 && text.find_first_not_of("0123456789abcdef") == std::string_view::npos; }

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
    if (!file || !util::write_all(file.get(), std::as_bytes(std::span(text)))) fail_on(path);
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
