#pragma once

#include <covey/storage/error.hpp>
#include <covey/train/checkpoint.hpp>
#include <covey/train/detail/checkpoint_reader.hpp>
#include <covey/wire/demangle.hpp>

namespace covey::train {

namespace detail {

COVEY_INLINE void throw_wrong_type(const std::string& name, const error& cause) {
    throw error(errc::bad_argument, "the checkpoint value \"" + name + "\" was saved as another type: " + cause.what());
}

inline void check_type(const std::string& name, const stored_type& stored, const stored_type& wanted) {
    const std::string lead = "the checkpoint value \"" + name + "\" was saved ";
    const char* const remedy = "; read it as it was saved, or with get_unchecked if both are serialized alike";
    if (stored.schema != wanted.schema) {
        const std::string type = covey::detail::demangle(stored.name.c_str());
        const std::string other = stored.name == wanted.name ? "with other members" : "not " + covey::detail::demangle(wanted.name.c_str());
        throw error(errc::bad_argument, lead + "as another type: " + type + ", " + other + remedy);
    }
    const std::string conflict = storage::merge_field_names(stored.fields, wanted.fields).conflict;
    if (!conflict.empty()) throw error(errc::bad_argument, lead + "with " + conflict + remedy);
}

COVEY_INLINE task<std::vector<checkpoint_folder>> list_folders(storage::store root) {
    co_return group_by_checkpoint(co_await root.list("checkpoint-"));
}

COVEY_INLINE task<std::optional<ranking>> read_ranking(storage::store root, std::string name) {
    std::optional<storage::bytes> bytes;
    try {
        bytes = co_await root.get(name + "/ranking");
    } catch (const storage::corrupt&) {
        co_return std::nullopt;
    }
    try {
        if (bytes) co_return wire::decode<ranking>(*bytes);
    } catch (const error&) {
        // It counts as absent.
    }
    co_return std::nullopt;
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
        const std::vector<stored_type>& types = m_manifest.blobs[number].types;
        for (const stored_value& value : m_manifest.blobs[number].values) {
            if (value.type && *value.type >= types.size()) throw storage::corrupt(m_folder.location() + "/manifest has an invalid type");
            m_index[value.name] = {number, offset, value.size, value.type ? &types[*value.type] : nullptr};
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

COVEY_INLINE void checkpoint::add(std::string_view name, byte_buffer bytes, const detail::stored_type* type, bool is_common) {
    if (!m_names.emplace(name).second) throw error(errc::bad_argument, "the checkpoint already has a value \"" + std::string(name) + "\"");
    (is_common ? m_common : m_shards).push_back({std::string(name), std::move(bytes), type});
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

COVEY_INLINE task<std::vector<std::byte>> saved_checkpoint::read(saved_checkpoint self, std::string name, const detail::stored_type* type) {
    const auto found = self.reader().index().find(name);
    if (found == self.reader().index().end()) throw error(errc::bad_argument, self.name() + " has no value \"" + name + "\"");
    const detail::checkpoint_reader::location at = found->second;
    if (type != nullptr && at.type != nullptr) detail::check_type(name, *at.type, *type);
    const std::shared_ptr<const storage::bytes> blob = co_await self.reader().blob(at.blob);
    co_return std::vector<std::byte>(blob->data() + at.offset, blob->data() + at.offset + at.size);
}

COVEY_INLINE task<std::vector<saved_checkpoint>> list_checkpoints(storage::store from) {
    std::vector<saved_checkpoint> complete;
    const auto folders = co_await detail::list_folders(from);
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

COVEY_INLINE task<saved_checkpoint> best_checkpoint(storage::store from, std::optional<bool> maximize) {
    using namespace detail;
    const std::vector<saved_checkpoint> all = co_await list_checkpoints(from);
    std::vector<checkpoint_folder> scores;
    scores.reserve(all.size());
    std::set<bool> directions;
    for (const saved_checkpoint& each : all) {
        const std::optional<ranking> ranked = co_await read_ranking(from, each.name());
        if (ranked) directions.insert(ranked->maximize);
        scores.push_back({each.name(), {}, true, each.score(), ranked});
    }
    if (rank_by_score(scores, false).empty()) co_return saved_checkpoint();
    const std::string lead = "best_checkpoint: the checkpoints in " + from.location();
    if (!maximize && directions.size() != 1) {
        throw error(errc::bad_argument, lead + (directions.empty() ? " do not say" : " disagree on") +
                                            " whether a higher score is better; pass true or false as the second argument");
    }
    const bool wants_highest = maximize ? *maximize : *directions.begin();
    std::vector<std::size_t> order = rank_by_score(scores, wants_highest);
    std::erase_if(order, [&](std::size_t i) { return scores[i].ranked && scores[i].ranked->maximize != wants_highest; });
    if (order.empty()) {
        throw error(errc::bad_argument, lead + " were kept for their " + (wants_highest ? "lowest" : "highest") +
                                            " scores, so the best may be gone; choose among those of list_checkpoints");
    }
    co_return all[order.front()];
}

}  // namespace covey::train
