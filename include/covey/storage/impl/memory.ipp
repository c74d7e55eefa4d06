#include <covey/core/simulated_system.hpp>
#include <covey/storage/detail/backends.hpp>

#include <map>
#include <utility>

namespace covey::storage::detail {
namespace {

/// By location and key, so that a store sees the keys of those below it.
using simulated_blobs = std::map<std::string, bytes>;

class memory_backend final : public backend {
public:
    memory_backend(std::shared_ptr<simulated_blobs> blobs, std::string location)
        : m_blobs(std::move(blobs)), m_location(std::move(location)), m_root(m_location.ends_with('/') ? m_location : m_location + "/") {}

    bool write(const std::string& key, bytes_view head, bytes_view body, write_mode mode) override {
        if (mode == write_mode::if_absent && exists(key)) return false;
        bytes value(head.begin(), head.end());
        value.insert(value.end(), body.begin(), body.end());
        m_blobs->insert_or_assign(m_root + key, std::move(value));
        return true;
    }
    std::optional<bytes> read(const std::string& key) override {
        const auto found = m_blobs->find(m_root + key);
        if (found == m_blobs->end()) return std::nullopt;
        return found->second;
    }
    bool exists(const std::string& key) override { return m_blobs->contains(m_root + key); }
    std::vector<std::string> list(const std::string& prefix) override {
        const std::string first = m_root + prefix;
        std::vector<std::string> keys;
        for (auto at = m_blobs->lower_bound(first); at != m_blobs->end() && at->first.starts_with(first); ++at)
            keys.push_back(at->first.substr(m_root.size()));
        return keys;
    }
    void remove(const std::string& key) override { m_blobs->erase(m_root + key); }
    std::string location() const override { return m_location; }

private:
    std::shared_ptr<simulated_blobs> m_blobs;
    std::string m_location;
    std::string m_root;
};

}  // namespace

std::shared_ptr<backend> open_simulated(std::string_view location) {
    simulated_system* const system = simulated_system::current();
    if (system == nullptr) return nullptr;
    std::shared_ptr<void>& blobs = system->storage();
    if (blobs == nullptr) blobs = std::make_shared<simulated_blobs>();
    return std::make_shared<memory_backend>(std::static_pointer_cast<simulated_blobs>(blobs), std::string(location));
}

}  // namespace covey::storage::detail
