#include <covey/durable/detail/volume_prune.hpp>
#include <covey/durable/error.hpp>

namespace covey::durable::detail {
namespace {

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
        const chunk_name renewed{each.first.hash, epoch};
        co_await volume->write_chunk(renewed, data);
    }
}

}  // namespace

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

}  // namespace covey::durable::detail
