#pragma once

#include <covey/storage/error.hpp>
#include <covey/train/checkpoint.hpp>
#include <covey/train/detail/checkpoint_reader.hpp>

#include <algorithm>
#include <cstdio>

namespace covey::train {

namespace detail {

COVEY_INLINE void throw_wrong_type(const std::string& name, const error& cause) {
    throw error(errc::bad_argument, "the checkpoint value \"" + name + "\" was saved as another type: " + cause.what());
}

COVEY_INLINE task<std::vector<checkpoint_folder>> list_folders(storage::store root) {
    const std::vector<std::string> keys = co_await root.list("checkpoint-");
    co_return group_by_checkpoint(keys);
}

COVEY_INLINE task<std::optional<ranking>> read_ranking(storage::store root, std::string name) {
    const std::string key = name + "/ranking";
    std::optional<storage::bytes> bytes;
    try {
        bytes = co_await root.get(key);
    } catch (const storage::corrupt&) {
        co_return std::nullopt;
    }
    std::optional<ranking> found;
    try {
        if (bytes) found = wire::decode<ranking>(*bytes);
    } catch (const error&) {
        // It counts as absent.
    }
    co_return found;
}

COVEY_INLINE task<std::shared_ptr<checkpoint_reader>> checkpoint_reader::open(storage::store root, std::string name) {
    storage::store folder = root.sub(name);
    const std::string key = folder.location() + "/manifest";
    const std::optional<storage::bytes> bytes = co_await folder.get("manifest");
    if (!bytes) throw storage::corrupt(key + " is missing");
    co_return std::make_shared<checkpoint_reader>(std::move(folder), std::move(name), decode_manifest(*bytes, key));
}

COVEY_INLINE checkpoint_reader::checkpoint_reader(storage::store folder, std::string name, manifest contents)
    : m_folder(std::move(folder)), m_name(std::move(name)), m_manifest(std::move(contents)) {
    for (std::size_t number = 0; number < m_manifest.blobs.size(); ++number) {
        std::uint64_t offset = 0;
        for (const stored_value& value : m_manifest.blobs[number].values) {
            m_index[value.name] = {number, offset, value.size};
            offset += value.size;
            if (offset < value.size) throw storage::corrupt(m_folder.location() + "/manifest has an invalid size");
        }
    }
}

COVEY_INLINE task<std::shared_ptr<const storage::bytes>> checkpoint_reader::blob(std::size_t number) {
    {
        const std::lock_guard lock(m_mutex);
        for (const auto& each : m_cache) {
            if (each.first == number) co_return each.second;
        }
    }
    const stored_blob& expected = m_manifest.blobs[number];
    std::optional<storage::bytes> bytes = co_await m_folder.get(expected.key);
    std::uint64_t size = 0;
    for (const stored_value& value : expected.values) size += value.size;
    if (!bytes || bytes->size() != size)
        throw storage::corrupt(m_folder.location() + "/" + expected.key + (bytes ? " does not match the manifest" : " is missing"));

    auto shared = std::make_shared<const storage::bytes>(std::move(*bytes));
    const std::lock_guard lock(m_mutex);
    m_cached_bytes += size;
    while (m_cached_bytes > cache_bytes_max && !m_cache.empty()) {
        m_cached_bytes -= m_cache.front().second->size();
        m_cache.pop_front();
    }
    m_cache.emplace_back(number, shared);
    co_return shared;
}

}  // namespace detail

COVEY_INLINE void checkpoint::add(std::string_view name, byte_buffer bytes, bool is_common) {
    if (!m_names.emplace(name).second) throw error(errc::bad_argument, "the checkpoint already has a value \"" + std::string(name) + "\"");
    (is_common ? m_common : m_shards).push_back({std::string(name), std::move(bytes)});
}

COVEY_INLINE detail::checkpoint_reader& saved_checkpoint::reader() const {
    if (m_reader == nullptr) throw error(errc::bad_argument, "there is no checkpoint; test the saved_checkpoint before using it");
    return *m_reader;
}

COVEY_INLINE std::uint64_t saved_checkpoint::step() const { return reader().contents().step; }
COVEY_INLINE std::optional<double> saved_checkpoint::score() const { return reader().contents().score; }
COVEY_INLINE const std::string& saved_checkpoint::name() const { return reader().name(); }
COVEY_INLINE bool saved_checkpoint::contains(std::string_view name) const { return reader().index().contains(name); }

COVEY_INLINE std::vector<std::string> saved_checkpoint::names() const {
    std::vector<std::string> all;
    all.reserve(reader().index().size());
    for (const auto& each : reader().index()) all.push_back(each.first);
    return all;
}

COVEY_INLINE task<std::vector<std::byte>> saved_checkpoint::read(saved_checkpoint self, std::string name) {
    const auto found = self.reader().index().find(name);
    if (found == self.reader().index().end()) throw error(errc::bad_argument, self.name() + " has no value \"" + name + "\"");
    const detail::checkpoint_reader::location at = found->second;
    const std::shared_ptr<const storage::bytes> blob = co_await self.reader().blob(at.blob);
    co_return std::vector<std::byte>(blob->data() + at.offset, blob->data() + at.offset + at.size);
}

COVEY_INLINE task<std::vector<saved_checkpoint>> list_checkpoints(storage::store from) {
    const std::vector<detail::checkpoint_folder> folders = co_await detail::list_folders(from);
    std::vector<saved_checkpoint> complete;
    for (const detail::checkpoint_folder& folder : folders) {
        if (!folder.is_complete) continue;
        try {
            complete.emplace_back(co_await detail::checkpoint_reader::open(from, folder.name));
        } catch (const storage::corrupt&) {
            continue;  // damaged, or pruned since the listing
        }
    }
    co_return complete;
}

namespace detail {

inline task<saved_checkpoint> find_best(storage::store from, std::optional<bool> wants_highest) {
    const std::vector<saved_checkpoint> all = co_await list_checkpoints(from);
    std::vector<checkpoint_folder> scores;
    scores.reserve(all.size());
    std::optional<bool> stored;  // by the newest that says
    for (const saved_checkpoint& each : all) {
        const std::optional<ranking> ranked = co_await read_ranking(from, each.name());
        if (ranked && !stored) stored = ranked->maximize;
        scores.push_back({each.name(), {}, true, each.score(), ranked});
    }
    const bool maximize = wants_highest.value_or(stored.value_or(false));
    const std::vector<std::size_t> order = rank_by_score(scores, maximize);
    if (order.empty()) co_return saved_checkpoint();

    const auto is_opposite = [maximize](const checkpoint_folder& each) { return each.ranked && each.ranked->maximize != maximize; };
    const char* doubt = nullptr;
    if (!wants_highest && !stored) doubt = "they do not store how they are ranked; pass `maximize`, or set `keep.best` in the run";
    if (std::any_of(scores.begin(), scores.end(), is_opposite))
        doubt = "a run ranked them the other way, and may have removed a better one";
    if (doubt != nullptr && scores[order.front()].score != scores[order.back()].score) {
        static_cast<void>(std::fprintf(stderr, "covey: warning: best_checkpoint takes the %s score of the checkpoints in %s, but %s\n",
                                       maximize ? "highest" : "lowest", from.location().c_str(), doubt));
    }
    co_return all[order.front()];
}

}  // namespace detail

COVEY_INLINE task<saved_checkpoint> best_checkpoint(storage::store from, std::optional<bool> maximize) {
    return detail::find_best(std::move(from), maximize);
}

}  // namespace covey::train
