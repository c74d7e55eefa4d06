// Keeps the chunks of volumes on this machine, so that it fetches each of them once.
#pragma once

#include <covey/storage/backend.hpp>

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <string>

namespace peerd {

/// It takes no more space than remains free on its disk. Thread-safe; its functions block.
class chunk_cache {
public:
    explicit chunk_cache(std::string directory) : m_directory(std::move(directory)) {}

    /// Returns the same storage, with its chunks read through this cache, which must outlive it.
    std::shared_ptr<covey::storage::backend> in_front_of(std::shared_ptr<covey::storage::backend> storage);
    /// Removes the least recently used chunks that exceed the space, and those that were not used for a week.
    void trim() const;

private:
    class front;
    std::optional<covey::storage::bytes> read(covey::storage::backend& storage, const std::string& key, const std::string& hash);

    const std::string m_directory;
    std::array<std::mutex, 64> m_fetching;        // by hash, so that concurrent starts share a fetch
    std::atomic<std::uint64_t> m_added_bytes{0};  // since the last trim
};

}  // namespace peerd
