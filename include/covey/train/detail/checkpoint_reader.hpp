// Reads the values of one complete checkpoint.
#pragma once

#include <covey/train/detail/manifest.hpp>

#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <utility>

namespace covey::train::detail {

/// Thread-safe.
class checkpoint_reader {
public:
    /// Reads the manifest. Throws storage::corrupt if it is damaged or missing.
    static task<std::shared_ptr<checkpoint_reader>> open(storage::store root, std::string name);
    checkpoint_reader(storage::store folder, std::string name, manifest contents);

    struct location {
        std::size_t blob = 0;
        std::uint64_t offset = 0, size = 0;
        const stored_type* type = nullptr;  ///< null: unknown
    };
    const std::string& name() const noexcept { return m_name; }
    const manifest& contents() const noexcept { return m_manifest; }
    const std::map<std::string, location, std::less<>>& index() const noexcept { return m_index; }

    /// Returns a blob after checking it. Throws storage::corrupt.
    task<std::shared_ptr<const storage::bytes>> blob(std::size_t number);

private:
    static constexpr std::size_t cache_bytes_max = std::size_t{256} << 20;

    storage::store m_folder;
    std::string m_name;
    manifest m_manifest;
    std::map<std::string, location, std::less<>> m_index;
    std::mutex m_mutex;
    std::deque<std::pair<std::size_t, std::shared_ptr<const storage::bytes>>> m_cache;  // oldest first
    std::size_t m_cached_bytes = 0;
};

/// Returns the checkpoint folders of a store, newest first, without their scores.
task<std::vector<checkpoint_folder>> list_folders(storage::store root);
/// Returns how a checkpoint is ranked, or nothing if that is not stored or is damaged.
task<std::optional<ranking>> read_ranking(storage::store root, std::string name);

}  // namespace covey::train::detail
