#include <covey/process/detail/image_files.hpp>

#include <covey/util/hex.hpp>

#include <cerrno>
#include <ctime>
#include <stdexcept>
#include <system_error>

#include <fcntl.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <unistd.h>

namespace covey::detail::images {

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
    if (!file) throw std::system_error(errno, std::generic_category(), path);
    hasher seen;
    std::vector<char> bytes(std::size_t{1} << 16);
    for (;;) {
        const std::int64_t n = util::read_all(file.get(), std::as_writable_bytes(std::span(bytes)));
        if (n < 0) throw std::system_error(errno, std::generic_category(), path);
        if (n == 0) return seen.finish();
        seen.add({bytes.data(), static_cast<std::size_t>(n)});
    }
}

/// Each of 4096 symbolic links holds the identity and the hash of one file. Every write changes a file's ctime, unless it falls into
/// the same clock tick as the previous one. So new files are not remembered.
std::string remembered_hash(const std::string& path) {
    struct stat info{};
    if (stat(path.c_str(), &info) != 0) throw std::system_error(errno, std::generic_category(), path);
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

}  // namespace covey::detail::images
