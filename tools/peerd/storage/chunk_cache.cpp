#include <peerd/storage/chunk_cache.hpp>

#include <peerd/bundles/program_store.hpp>

#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_store.hpp>
#include <covey/storage/detail/blob.hpp>

#include <filesystem>
#include <map>

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

namespace {

/// The cache is not synchronized, so a crash can leave anything in it. A blob's checksum shows that.
std::optional<covey::storage::bytes> read_cached_chunk(const std::string& path) try {
    const covey::util::descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    struct stat status{};
    if (!file || fstat(file.get(), &status) != 0) return std::nullopt;
    covey::storage::bytes blob(std::min(static_cast<std::size_t>(status.st_size), 2 * covey::durable::detail::chunk_bytes));
    if (covey::util::read_all(file.get(), blob) != status.st_size) return std::nullopt;
    covey::storage::detail::decode_blob(blob, path);
    futimens(file.get(), nullptr);
    return blob;
} catch (const covey::storage::storage_error&) {
    return std::nullopt;
}

}  // namespace

class chunk_cache::front final : public covey::storage::backend {
public:
    front(chunk_cache& cache, std::shared_ptr<backend> storage) : m_cache(cache), m_storage(std::move(storage)) {}

    std::optional<covey::storage::bytes> read(const std::string& key) override {
        const std::string name = key.substr(key.rfind('/') + 1);
        return is_hash(name) ? m_cache.read(*m_storage, key, name) : m_storage->read(key);
    }
    bool write(const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) override {
        return m_storage->write(key, head, body, mode);
    }
    bool exists(const std::string& key) override { return m_storage->exists(key); }
    std::vector<std::string> list(const std::string& prefix) override { return m_storage->list(prefix); }
    void remove(const std::string& key) override { m_storage->remove(key); }
    std::string location() const override { return m_storage->location(); }

private:
    chunk_cache& m_cache;
    const std::shared_ptr<backend> m_storage;
};

std::shared_ptr<covey::storage::backend> chunk_cache::in_front_of(std::shared_ptr<covey::storage::backend> storage) {
    return std::make_shared<front>(*this, std::move(storage));
}

std::optional<covey::storage::bytes> chunk_cache::read(covey::storage::backend& storage, const std::string& key, const std::string& hash) {
    constexpr std::uint64_t bytes_between_trims = std::uint64_t{256} << 20;
    const std::string path = m_directory + "/" + hash;
    const std::lock_guard lock(m_fetching[std::hash<std::string>()(hash) % m_fetching.size()]);
    std::optional<covey::storage::bytes> blob = read_cached_chunk(path);
    if (blob) return blob;
    blob = storage.read(key);
    if (!blob) return blob;
    const covey::bytes_view contents = covey::storage::detail::decode_blob(*blob, storage.location() + "/" + key);
    if (covey::util::to_hex(covey::durable::detail::sha256(contents)) != hash) return blob;  // its reader reports that
    mkdir(m_directory.c_str(), 0700);
    const covey::util::descriptor file(open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
    const bool is_kept = file && covey::util::write_all(file.get(), *blob);
    if (!is_kept) unlink(path.c_str());
    m_added_bytes += blob->size();
    if (m_added_bytes >= bytes_between_trims || !is_kept) {
        m_added_bytes = 0;
        trim();
    }
    return blob;
}

void chunk_cache::trim() const {
    const std::time_t expired = std::time(nullptr) - std::time_t{7} * 24 * 3600;
    std::multimap<std::time_t, std::pair<std::string, std::uint64_t>> by_use;
    std::uint64_t used = 0;
    std::error_code failure;
    for (std::filesystem::directory_iterator at(m_directory, failure), end; at != end; at.increment(failure)) {
        struct stat status{};
        if (stat(at->path().c_str(), &status) != 0) continue;
        const std::uint64_t bytes = static_cast<std::uint64_t>(status.st_blocks) * 512;
        by_use.emplace(status.st_mtime, std::pair(at->path().string(), bytes));
        used += bytes;
    }
    const std::uint64_t max_bytes = used / 2 + std::filesystem::space(m_directory, failure).available / 2;
    for (const auto& [time, file] : by_use) {
        if (used <= max_bytes && time > expired) break;
        unlink(file.first.c_str());
        used -= file.second;
    }
}

}  // namespace peerd
