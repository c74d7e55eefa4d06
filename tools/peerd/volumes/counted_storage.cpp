#include <peerd/volumes/counted_storage.hpp>

#include <peerd/common/disk_space.hpp>
#include <peerd/common/owners.hpp>

#include <covey/durable/detail/volume_store.hpp>

#include <algorithm>
#include <array>

namespace peerd {

namespace {

/// The library's messages have it too.
constexpr const char* advice_for_full_storage = "; free some space";

class counted_directory final : public covey::storage::backend {
public:
    explicit counted_directory(const std::string& path) : m_inner(covey::storage::open_backend(path)) {}

    bool write(const std::string& key, covey::bytes_view head, covey::bytes_view body, covey::storage::write_mode mode) override {
        constexpr std::uint64_t overhead_bytes = 64 << 10;
        constexpr int max_attempts = 8;
        if (!key.starts_with("volumes/")) return m_inner->write(key, head, body, mode);
        const std::uint64_t bytes = head.size() + body.size();
        const std::string rest = key.substr(key.find('/') + 1), name = rest.substr(0, rest.find('/'));
        if (rest.starts_with(name + "/" + std::string(covey::durable::detail::chunk_prefix))) {
            try {
                const space_claim claim("more of the volume " + without_owner(name), location(), bytes);
                const bool is_written = m_inner->write(key, head, body, mode);
                fill_spare_file(m_spare);
                return is_written;
            } catch (const no_room& e) {
                if (mode == covey::storage::write_mode::if_absent && exists(key)) return false;
                throw covey::storage::storage_error(e.what() + std::string(advice_for_full_storage) + ", as with `peerd volume prune`");
            }
        }
        for (int attempt = 1;; ++attempt) {
            try {
                return m_inner->write(key, head, body, mode);
            } catch (const covey::storage::storage_error& e) {
                if (!is_storage_full(e) || attempt == max_attempts || !shrink_spare_file(m_spare, bytes + overhead_bytes)) throw;
            }
        }
    }
    std::optional<covey::storage::bytes> read(const std::string& key) override { return m_inner->read(key); }
    bool exists(const std::string& key) override { return m_inner->exists(key); }
    std::vector<std::string> list(const std::string& prefix) override { return m_inner->list(prefix); }
    void remove(const std::string& key) override { m_inner->remove(key); }
    std::string location() const override { return m_inner->location(); }

private:
    const std::shared_ptr<backend> m_inner;
    const std::string m_spare = m_inner->location() + "/spare";
};

}  // namespace

std::shared_ptr<covey::storage::backend> open_counted_directory(const std::string& path) {
    return std::make_shared<counted_directory>(path);
}

/// A storage_error has no code, and may come from another daemon or from S3.
bool is_storage_full(const std::exception& failure) {
    const std::array phrases{advice_for_full_storage, "StorageFull", "QuotaExceeded"};
    const std::string_view text = failure.what();
    return dynamic_cast<const covey::storage::storage_error*>(&failure) != nullptr &&
           std::ranges::any_of(phrases, [text](const char* each) { return text.find(each) != text.npos; });
}

}  // namespace peerd
