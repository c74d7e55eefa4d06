#pragma once

#include <covey/storage/error.hpp>
#include <covey/train/detail/catalog.hpp>
#include <covey/train/detail/checkpoint_reader.hpp>

#include <algorithm>
#include <tuple>

namespace covey::train::detail {

COVEY_INLINE task<std::optional<writer_id>> read_marker(storage::store root, std::uint64_t generation) {
    std::optional<storage::bytes> marker;
    try {
        marker = co_await root.get(generation_key(generation));
    } catch (const storage::corrupt&) {
        co_return std::nullopt;
    }
    if (!marker || marker->size() != sizeof(writer_id)) co_return std::nullopt;
    co_return wire::decode<writer_id>(*marker);
}

COVEY_INLINE void catalog::throw_taken_over() const {
    throw storage::storage_error("another run has taken over " + m_root.location() + "; give each run its own checkpoint location");
}

COVEY_INLINE task<std::optional<manifest>> catalog::newest() const {
    std::optional<manifest> found;
    const auto folders = co_await list_folders(m_root);
    for (const checkpoint_folder& folder : folders) {
        if (!folder.is_complete) continue;
        try {
            co_return (co_await checkpoint_reader::open(m_root, folder.name))->contents();
        } catch (const storage::corrupt&) {
            found.emplace();
        }
    }
    co_return found;
}

COVEY_INLINE task<std::uint64_t> catalog::claim(writer_id owner) {
    byte_buffer encoded;
    wire::encode(encoded, owner);
    for (int attempt = 0; attempt < 16; ++attempt) {
        const std::vector<std::string> markers = co_await m_root.list("generation-");
        const std::vector<checkpoint_folder> folders = co_await list_folders(m_root);
        std::uint64_t latest = folders.empty() ? 0 : generation_of(folders.front().name + "/");
        for (const std::string& marker : markers) latest = std::max(latest, generation_of(marker));
        if (owner.epoch > 1) {
            const std::optional<writer_id> holder = co_await read_marker(m_root, latest);
            if (holder && std::pair(holder->started, holder->epoch) > std::pair(owner.started, owner.epoch)) throw_taken_over();
        }
        m_generation = latest + 1;
        if (!co_await m_root.create(generation_key(m_generation), encoded.view())) continue;
        for (const std::string& marker : markers) {
            if (generation_of(marker) != 0) co_await m_root.remove(marker);
        }
        co_return m_generation;
    }
    throw storage::storage_error("other runs keep starting in " + m_root.location());
}

COVEY_INLINE task<void> catalog::check_ownership() const {
    const std::vector<std::string> markers = co_await m_root.list("generation-");
    if (std::ranges::any_of(markers, [this](const std::string& key) { return generation_of(key) > m_generation; })) throw_taken_over();
}

COVEY_INLINE task<void> catalog::publish(std::string name, manifest contents) {
    co_await check_ownership();
    const std::optional<ranking> ranked = contents.score ? ranking_of(m_keep) : std::nullopt;
    if (ranked) {
        byte_buffer encoded;
        wire::encode(encoded, *ranked);
        co_await m_root.put(name + "/ranking", encoded.view());
    }
    co_await m_root.put(name + "/manifest", encode_manifest(contents));
    m_scores[name] = {contents.score, ranked};
    // A later generation that this check misses will see the new checkpoint, so it cannot be reading one that is pruned below.
    co_await check_ownership();
    co_await prune();
}

COVEY_INLINE task<void> catalog::read_score(checkpoint_folder* folder) {
    if (folder->is_complete && !m_scores.contains(folder->name)) {
        try {
            const std::shared_ptr<checkpoint_reader> reader = co_await checkpoint_reader::open(m_root, folder->name);
            const std::optional<ranking> ranked = co_await read_ranking(m_root, folder->name);
            m_scores[folder->name] = {reader->contents().score, ranked};
        } catch (const storage::corrupt&) {
            mark_damaged(folder->name);
        }
    }
    if (m_damaged.contains(folder->name)) folder->is_complete = false;
    if (folder->is_complete) std::tie(folder->score, folder->ranked) = m_scores[folder->name];
}

COVEY_INLINE task<void> catalog::prune() {
    std::vector<checkpoint_folder> folders = co_await list_folders(m_root);
    std::erase_if(folders, [this](const checkpoint_folder& each) { return generation_of(each.name + "/") > m_generation; });
    for (checkpoint_folder& folder : folders) co_await read_score(&folder);
    for (const checkpoint_folder& folder : select_expired(std::move(folders), m_keep)) {
        co_await m_root.remove(folder.name + "/manifest");  // first, so that a crash leaves an incomplete checkpoint and not a damaged one
        for (const std::string& key : folder.keys) co_await m_root.remove(key);
        m_scores.erase(folder.name);
        m_damaged.erase(folder.name);
    }
}

}  // namespace covey::train::detail
