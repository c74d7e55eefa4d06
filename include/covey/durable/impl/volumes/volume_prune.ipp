#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_prune.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/sched/blocking.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

/// What a prune has left, as big-endian numbers. Its own version is the last. It only saves requests, so any earlier list is as good.
constexpr std::string_view kept_versions_key = "kept";

/// Returns up to `limit` versions that may not be pruned, from `first` backwards.
task<std::vector<std::uint64_t>> unpruned_versions(const storage::store* store, std::uint64_t first, std::size_t limit) {
    const std::optional<storage::bytes> stored = co_await store->get(kept_versions_key);
    std::vector<std::uint64_t> kept, found;
    for (std::size_t at = 0; stored && at < stored->size(); at += 8) kept.push_back(sortable_at(as_text(*stored), at));
    for (std::uint64_t at = first; at > (kept.empty() ? 0 : kept.back()) && found.size() < limit; --at) found.push_back(at);
    for (auto each = kept.rbegin(); each != kept.rend() && found.size() < limit; ++each) {
        if (*each <= first) found.push_back(*each);
    }
    co_return found;
}

/// Writes after `known` may be those of an owner that is newer than the pins.
void forget_own_writes(manifest& latest, const std::vector<volume_pin>& pins, std::uint64_t known) {
    for (auto& [owner, writes] : latest.own_writes) {
        if (owner == owner_of_top) continue;
        std::uint64_t useless = known;
        for (const volume_pin& each : pins) useless = each.owner == owner ? std::min(useless, each.since) : useless;
        std::erase_if(writes, [useless](const auto& each) { return each.second.version <= useless; });
    }
    std::erase_if(latest.own_writes, [](const auto& each) { return each.second.empty(); });
}

bool is_chunk_before(const std::string& key, std::uint64_t epoch) {
    const std::size_t end = chunk_key({}).size();
    return key.size() == end || (key.size() > end && key[end] == '-' && std::strtoull(key.c_str() + end + 1, nullptr, 10) < epoch);
}

/// Adds the chunks of the kept versions, and makes the first of each run whole. Drops those that another prune has removed.
task<void> secure_versions(const volume_store* volume, std::set<std::uint64_t>* kept, std::set<chunk_name>* used) {
    for (auto at = kept->begin(); at != kept->end();) {
        std::optional<manifest> found = co_await volume->read_version(*at);
        if (!found) {
            at = kept->erase(at);
            continue;
        }
        if (!kept->contains(*at - 1) && *at != volume->version()) {
            const byte_buffer whole = found->encode();
            co_await volume->storage().put(numbered_key(version_prefix, *at), whole.view());
        }
        if (*at != volume->version()) found->own_writes.clear();  // only the latest count
        found->add_chunks_to(*used);
        ++at;
    }
}

}  // namespace

task<std::vector<std::pair<std::uint64_t, version_note>>> read_history(const volume_store* volume, std::uint64_t first, std::size_t limit) {
    const std::vector<std::uint64_t> numbers = co_await unpruned_versions(&volume->storage(), first, limit);
    std::vector<std::pair<std::uint64_t, version_note>> found;
    for (const std::uint64_t each : numbers) {
        const std::string key = numbered_key(version_prefix, each);
        const std::optional<storage::bytes> stored = co_await volume->storage().get(key);
        if (stored && manifest::kind_of(*stored) != version_kind::pruned) found.emplace_back(each, manifest::note_of(*stored, key));
    }
    co_return found;
}

task<prune_result> prune_volume(volume_store* volume, std::uint64_t keep, const std::function<std::vector<volume_pin>()>* find_pins,
                                const std::set<std::uint64_t>* only) {
    const storage::store& store = volume->storage();
    co_await volume->refresh();
    const std::uint64_t known = volume->version();
    std::vector<volume_pin> pins;
    const std::function<void()> ask = [&] { pins = (*find_pins)(); };
    co_await blocking(ask);
    const std::function<void(manifest&)> forget = [&](manifest& latest) { forget_own_writes(latest, pins, known); };
    co_await volume->begin_epoch(&forget);
    co_await blocking(ask);

    // Its own version has the same files as the one before, and does not count.
    std::vector<std::uint64_t> dropped = co_await unpruned_versions(&store, volume->version(), SIZE_MAX);
    std::set<std::uint64_t> kept{volume->version()};
    for (std::size_t i = 0; i < dropped.size(); ++i) {
        if (i <= keep || (only != nullptr && !only->contains(dropped[i]))) kept.insert(dropped[i]);
    }
    for (const volume_pin& each : pins) {
        if (each.version != 0 && each.version < volume->version()) kept.insert(each.version);
    }
    std::set<chunk_name> used;
    co_await secure_versions(volume, &kept, &used);

    std::erase_if(dropped, [&kept](std::uint64_t each) { return kept.contains(each); });
    const byte_buffer mark = manifest::encode_pruned();
    const std::function<task<void>(std::size_t)> drop = [&](std::size_t i) {
        return store.put(numbered_key(version_prefix, dropped[i]), mark.view());
    };
    co_await run_in_parallel(dropped.size(), &drop);
    std::string list;
    for (const std::uint64_t each : kept) list += sortable(each);
    co_await store.put(kept_versions_key, as_bytes_view(list));

    std::set<std::string> used_keys;
    for (const chunk_name& each : used) used_keys.insert(chunk_key(each));
    std::vector<std::string> unused = co_await store.list(chunk_prefix);
    std::erase_if(unused, [&](const std::string& key) { return used_keys.contains(key) || !is_chunk_before(key, volume->latest().epoch); });
    const std::function<task<void>(std::size_t)> remove = [&](std::size_t i) { return store.remove(unused[i]); };
    co_await run_in_parallel(unused.size(), &remove);
    co_return prune_result{dropped.size(), unused.size(), kept.size()};
}

}  // namespace covey::durable::detail
