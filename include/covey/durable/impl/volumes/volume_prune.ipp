#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_prune.hpp>
#include <covey/durable/detail/volume_transfer.hpp>
#include <covey/durable/error.hpp>
#include <covey/sched/blocking.hpp>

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
            co_await volume->storage().put(numbered_key(version_prefix, *at), found->encode().view());
        }
        found->add_chunks_to(*used);
        ++at;
    }
}

/// Stores again the chunks to which a commit may not refer, because a prune may be about to remove them.
task<void> renew_chunks(const volume_store* volume, file_changes* changes) {
    const std::uint64_t epoch = volume->latest().epoch;
    std::set<chunk_name> safe;
    volume->latest().add_chunks_to(safe);
    std::map<chunk_name, std::string> paths;
    for (auto& [path, entry] : *changes) {
        for (std::size_t i = 0; entry && i < entry->pieces.size(); ++i) {
            chunk_name& chunk = entry->pieces[i].chunk;
            if (chunk.epoch == epoch || safe.contains(chunk)) continue;
            paths.emplace(chunk, path);
            chunk.epoch = epoch;
        }
    }
    for (const auto& each : paths) {
        const storage::bytes data = co_await volume->read_chunk(each.first, each.second);
        co_await volume->write_chunk(chunk_name{each.first.hash, epoch}, data);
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

task<bool> are_last_changed_by(const volume_store* volume, std::set<std::string> paths, std::string by) {
    std::optional<manifest> later = volume->latest();
    for (std::uint64_t at = volume->version(); at > 0 && !paths.empty(); --at) {
        std::optional<manifest> earlier = co_await volume->read_version(at - 1);
        if (!earlier) co_return false;
        const auto differs = [&](const std::string& path) {
            return !have_same_contents(find_file(earlier->files, path), find_file(later->files, path));
        };
        if (std::erase_if(paths, differs) != 0 && later->note.by != by) co_return false;
        later = std::move(earlier);
    }
    co_return true;
}

task<std::size_t> restore_version(volume_store* volume, std::uint64_t number) {
    constexpr int max_attempts = 20;
    volume_store restorer(volume->storage(), {.job = restoring_job, .by = volume->writer().by});
    for (int attempt = 0; attempt < max_attempts; ++attempt) {
        co_await restorer.refresh();
        const std::uint64_t latest = restorer.version();
        const file_set wanted = co_await restorer.files_at(number);
        const std::optional<manifest> earlier = co_await restorer.read_version(number);
        file_changes changes = changes_between(restorer.files(), wanted);
        const std::size_t count = changes.size();
        if (const std::optional<std::uint32_t> mode = earlier ? earlier->top_mode : std::nullopt; mode != restorer.latest().top_mode)
            changes[""] = mode ? std::optional(file_entry{entry_kind::folder, *mode}) : std::nullopt;
        co_await renew_chunks(&restorer, &changes);
        // A commit that came between is undone too.
        const std::function<void()> inspect = [&] {
            if (restorer.version() == latest) return;
            for (const auto& each : changes_between(restorer.files(), wanted)) {
                if (!changes.contains(each.first)) throw fenced("other files have changed");
            }
        };
        bool is_published = false;
        try {
            is_published = co_await restorer.commit(&changes, true, &inspect);
        } catch (const fenced&) {
            continue;
        }
        if (!is_published) continue;
        co_await volume->refresh();
        co_return count;
    }
    throw storage::storage_error("cannot restore a version of " + volume->storage().location() + ": others keep changing it; stop them");
}

task<std::vector<std::uint64_t>> latest_real_versions(const volume_store* volume, std::uint64_t keep, std::int64_t since_ms) {
    const std::vector<std::uint64_t> numbers = co_await unpruned_versions(&volume->storage(), volume->version(), SIZE_MAX);
    std::vector<std::uint64_t> found;
    bool is_recent = since_ms != INT64_MAX;
    for (const std::uint64_t each : numbers) {
        if (found.size() >= keep && !is_recent) break;
        const std::string key = numbered_key(version_prefix, each);
        const std::optional<storage::bytes> stored = co_await volume->storage().get(key);
        if (!stored || manifest::kind_of(*stored) == version_kind::pruned) continue;
        // A version of an earlier format has no note, and counts.
        const version_note note = manifest::note_of(*stored, key);
        if (note.time_ms != 0 && note.changes == 0) continue;
        found.push_back(each);
        is_recent = is_recent && note.time_ms >= since_ms;
    }
    co_return found;
}

task<prune_result> prune_volume(volume_store* volume, std::uint64_t keep, const std::function<std::vector<std::uint64_t>()>* find_pins,
                                const std::set<std::uint64_t>* only, std::int64_t since_ms) {
    const storage::store& store = volume->storage();
    std::vector<std::uint64_t> pins;
    const std::function<void()> ask = [&] { pins = (*find_pins)(); };
    co_await volume->begin_epoch();
    co_await blocking(ask);

    std::vector<std::uint64_t> dropped = co_await unpruned_versions(&store, volume->version(), SIZE_MAX);
    const std::vector<std::uint64_t> real = co_await latest_real_versions(volume, keep, since_ms);
    std::set<std::uint64_t> kept(real.begin(), real.end());
    kept.insert(volume->version());
    for (const std::uint64_t each : dropped) {
        if (only != nullptr && !only->contains(each)) kept.insert(each);
    }
    for (const std::uint64_t each : pins) {
        if (each != 0 && each < volume->version()) kept.insert(each);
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
