#pragma once

#include <covey/core/hash.hpp>
#include <covey/storage/error.hpp>
#include <covey/train/detail/checkpoint_reader.hpp>
#include <covey/train/detail/checkpoint_writer.hpp>
#include <covey/train/impl/agreement.hpp>

#include <array>
#include <cstdio>

namespace covey::train::detail {

COVEY_INLINE task<void> checkpoint_writer::in_io(task<void> work) {
    *m_is_in_io = true;
    co_await std::move(work);  // a failure ends the team, so the flag no longer matters
    *m_is_in_io = false;
}

COVEY_INLINE task<void> checkpoint_writer::claim(writer_id owner, bool allows_changes, std::string* change) {
    if (m_group.rank() != 0) co_return;
    const std::optional<manifest> newest = co_await m_catalog.newest();
    m_must_restore = newest && newest->run != owner.run;
    if (m_must_restore && !allows_changes && !newest->arguments.empty()) *change = find_change(newest->arguments, m_arguments);
    if (change->empty()) m_generation = co_await m_catalog.claim(owner);  // a refused run must not stop the one that is there
}

COVEY_INLINE task<void> checkpoint_writer::check_shared(writer_id owner) {
    if (co_await read_marker(m_root, m_generation) == owner) co_return;
    throw storage::storage_error("the ranks do not see the same " + m_root.location() +
                                 ", or another run is using it; checkpoints need a shared directory or S3");
}

COVEY_INLINE task<void> checkpoint_writer::open(writer_id owner, recorded_arguments arguments, bool allows_changes) {
    m_run = owner.run;
    m_arguments = std::move(arguments);
    std::string change;
    co_await succeed_together(&m_group, in_io(claim(owner, allows_changes, &change)));
    change = co_await broadcast_text(&m_group, std::move(change), 0);
    if (!change.empty()) {
        throw error(errc::bad_argument, "train::run: the checkpoints in " + m_root.location() + " are of another run: " + change +
                                            "; use a new location, or to continue that run, pass the argument as "
                                            "train::may_change(x) or set `allow_changes`");
    }
    std::array<std::uint64_t, 2> found{m_generation, m_must_restore ? 1U : 0U};
    co_await m_group.broadcast(found);
    m_generation = found[0];
    m_must_restore = found[1] != 0;
    co_await succeed_together(&m_group, in_io(check_shared(owner)));
}

/// Returns what is damaged among this rank's share of the blobs.
COVEY_INLINE task<std::string> checkpoint_writer::verify(std::string name, saved_checkpoint* opened) {
    std::string damage;
    *m_is_in_io = true;
    try {
        const std::shared_ptr<checkpoint_reader> reader = co_await checkpoint_reader::open(m_root, std::move(name));
        for (std::size_t i = m_group.rank(); i < reader->contents().blobs.size(); i += m_group.size()) co_await reader->blob(i);
        *opened = saved_checkpoint(reader);
    } catch (const storage::corrupt& cause) {
        damage = cause.what();
    }
    *m_is_in_io = false;
    co_return damage;
}

COVEY_INLINE task<void> checkpoint_writer::restore(saved_checkpoint* found, std::vector<std::string>* damaged) {
    co_await flush();
    m_must_restore = false;
    std::vector<checkpoint_folder> folders;
    if (m_group.rank() == 0) folders = co_await list_folders(m_root);
    for (std::size_t i = 0; i < folders.size() && !folders[i].is_complete; ++i) {
        static_cast<void>(
            std::fprintf(stderr, "covey: skipped %s, which has no manifest because its save did not finish\n", folders[i].name.c_str()));
    }
    std::erase_if(folders, [](const checkpoint_folder& each) { return !each.is_complete; });
    damaged->clear();
    for (std::size_t i = 0;; ++i) {
        std::string name = i < folders.size() ? folders[i].name : std::string();
        name = co_await broadcast_text(&m_group, std::move(name), 0);
        if (name.empty()) break;
        std::string damage = co_await first_text(&m_group, co_await verify(name, found));
        if (damage.empty()) co_return;
        m_catalog.mark_damaged(name);
        damaged->push_back(std::move(damage));
    }
    if (damaged->empty()) co_return;
    throw storage::corrupt("every checkpoint in " + m_root.location() +
                           " is damaged; repair one, or remove them to start again. The newest: " + damaged->front());
}

/// Divides the common values into runs of about equal size, one for each rank.
COVEY_INLINE task<checkpoint_writer::entries> checkpoint_writer::take_share(checkpoint contents) {
    std::uint64_t hash = mix64(contents.m_step);
    std::vector<std::uint64_t> sizes;
    sizes.reserve(contents.m_common.size());
    for (const checkpoint::entry& each : contents.m_common) {
        hash = hash_combine(hash, fnv1a(each.name));
        sizes.push_back(each.bytes.size());
    }
    std::array<std::uint64_t, 2> bounds{hash, ~hash};
    co_await m_group.all_reduce(bounds, minimum);
    if (bounds[0] != ~bounds[1]) {
        throw error(errc::bad_argument,
                    "save: the ranks' checkpoints differ in their step or in the names or order of their values; "
                    "use put_shard for a value that only one rank has");
    }
    if (!sizes.empty()) co_await m_group.broadcast(sizes);

    std::uint64_t total = 1, before = 0;
    for (const std::uint64_t size : sizes) total += size;
    entries mine = std::move(contents.m_shards);
    for (std::size_t i = 0; i < sizes.size(); ++i) {
        if ((before + sizes[i] / 2) * m_group.size() / total == m_group.rank()) mine.push_back(std::move(contents.m_common[i]));
        before += sizes[i];
    }
    co_return mine;
}

/// Returns the score of the lowest rank that has one.
COVEY_INLINE task<std::optional<double>> checkpoint_writer::agree_on_score(std::optional<double> own) {
    std::array<std::uint64_t, 1> first{own ? m_group.rank() : m_group.size()};
    co_await m_group.all_reduce(first, minimum);
    if (first[0] == m_group.size()) co_return std::nullopt;
    std::array<double, 1> score{own.value_or(0)};
    co_await m_group.broadcast(score, first[0]);
    co_return score[0];
}

COVEY_INLINE task<void> checkpoint_writer::start(checkpoint contents) {
    if (m_must_restore) {
        throw error(errc::bad_argument, "save: " + m_root.location() +
                                            " has checkpoints of an earlier run, which this one would remove; call restore() to continue "
                                            "that run, or use a new location");
    }
    co_await flush();
    const std::optional<double> score = co_await agree_on_score(contents.m_score);
    manifest header{contents.m_step, score, {}, m_run, m_arguments};
    entries mine = co_await take_share(std::move(contents));
    m_in_flight.emplace(m_background.spawn_future(write(pack(std::move(mine)), std::move(header))));
}

COVEY_INLINE checkpoint_writer::blobs checkpoint_writer::pack(entries values) const {
    const std::string prefix = "rank-" + std::to_string(m_group.rank()) + "-";
    blobs all;
    std::map<const stored_type*, std::uint32_t> types;  // of the last blob
    for (checkpoint::entry& value : values) {
        byte_buffer bytes = std::move(value.bytes);
        const std::size_t size = bytes.size();
        if (all.contents.empty() || all.contents.back().size() + size > blob_bytes_max) {
            all.index.push_back({prefix + std::to_string(all.contents.size()), {}});
            all.contents.push_back(std::move(bytes));
            types.clear();
        } else {
            all.contents.back().append(bytes.view());
        }
        const auto type = types.try_emplace(value.type, static_cast<std::uint32_t>(types.size()));
        if (type.second) all.index.back().types.push_back(*value.type);
        all.index.back().values.push_back({std::move(value.name), size, type.first->second});
    }
    return all;
}

COVEY_INLINE task<void> checkpoint_writer::write_blobs(std::string name, blobs* mine) {
    const storage::store folder = m_root.sub(name);
    for (std::size_t i = 0; i < mine->index.size(); ++i) {
        const byte_buffer bytes = std::move(mine->contents[i]);
        co_await folder.put(mine->index[i].key, bytes.view());
    }
}

COVEY_INLINE task<void> checkpoint_writer::publish(std::string name, manifest contents, std::vector<std::string> written_by_rank) {
    if (m_group.rank() != 0) co_return;
    std::set<std::string> names;
    for (const std::string& encoded : written_by_rank) {
        for (stored_blob& blob : wire::decode<std::vector<stored_blob>>(as_bytes_view(encoded))) {
            for (const stored_value& value : blob.values) {
                if (!names.insert(value.name).second)
                    throw storage::storage_error("save: several ranks called put_shard(\"" + value.name + "\"); add the rank to the name");
            }
            contents.blobs.push_back(std::move(blob));
        }
    }
    co_await m_catalog.publish(std::move(name), std::move(contents));
}

COVEY_INLINE task<void> checkpoint_writer::write(blobs mine, manifest contents) {
    const std::string name = checkpoint_name(m_generation, ++m_saves);
    co_await succeed_together(&m_group, in_io(write_blobs(name, &mine)));
    std::vector<std::string> all = co_await gather_texts(&m_group, encode_text(mine.index));
    co_await succeed_together(&m_group, in_io(publish(name, std::move(contents), std::move(all))));
}

COVEY_INLINE task<void> checkpoint_writer::flush() {
    if (!m_in_flight) co_return;
    future<void> writing = std::move(*m_in_flight);
    m_in_flight.reset();
    co_await std::move(writing);
}

COVEY_INLINE task<void> checkpoint_writer::close() {
    m_in_flight.reset();
    m_background.request_stop();
    co_await m_background.join();
}

}  // namespace covey::train::detail
