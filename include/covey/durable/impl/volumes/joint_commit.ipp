#include <covey/core/simulated_system.hpp>
#include <covey/durable/detail/joint_commit.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_prune.hpp>
#include <covey/durable/error.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

constexpr std::string_view joint_magic = "CVYC";
/// A part is published within a few versions of its announcement, or never.
constexpr std::uint64_t max_searched_versions = 64;

std::int64_t joint_clock_ms() { return std::chrono::duration_cast<std::chrono::milliseconds>(simulated_system::wall_clock()).count(); }

struct announced_part {
    volume_store* volume = nullptr;
    std::uint64_t base = 0;  ///< the latest version at the time
    version_delta wanted;
    file_changes before;  ///< at those paths
    bool is_published = false;
};

byte_buffer encode_part(const joint_commits::part& part) {
    file_changes wanted = *part.changes, before;
    wanted.erase("");
    for (const auto& each : wanted) {
        const file_entry* const entry = find_file(part.volume->files(), each.first);
        before[each.first] = entry != nullptr ? std::optional(*entry) : std::nullopt;
    }
    byte_buffer stored;
    byte_writer out(stored);
    write_header(out, joint_magic);
    out.varint(part.volume->version());
    out.text(as_text(manifest::encode_delta(wanted, part.volume->writer(), {joint_clock_ms(), part.volume->writer().by, 0}).view()));
    out.text(as_text(manifest::encode_delta(before, {}, {}).view()));
    return stored;
}

announced_part decode_part(volume_store* volume, bytes_view stored, const std::string& name) try {
    byte_reader in(stored);
    read_header(in, joint_magic, name);
    announced_part part;
    part.volume = volume;
    part.base = in.varint();
    part.wanted = manifest::decode_delta(as_bytes_view(in.text(in.left())), name);
    part.before = manifest::decode_delta(as_bytes_view(in.text(in.left())), name).changes;
    return part;
} catch (const error& e) {
    throw storage::corrupt(name + " is corrupt: " + e.what());
}

/// Others change the times of folders, so those do not count.
bool has_all_changes(const file_set& files, const file_changes& changes) {
    return std::ranges::all_of(changes, [&files](const auto& each) {
        const file_entry* const found = find_file(files, each.first);
        const bool is_file = found != nullptr && found->kind != entry_kind::folder;
        return each.second && each.second->kind != entry_kind::folder ? is_file && found->is_same_as(*each.second) : !is_file;
    });
}

task<bool> was_published(const announced_part* part) {
    const std::uint64_t latest = part->volume->version();
    if (latest <= part->base || has_all_changes(part->volume->files(), part->before)) co_return false;
    if (has_all_changes(part->volume->files(), part->wanted.changes)) co_return true;
    for (std::uint64_t at = part->base + 1; at < std::min(latest, part->base + max_searched_versions); ++at) {
        const std::optional<manifest> found = co_await part->volume->read_version(at);
        if (found && has_all_changes(found->files, part->wanted.changes)) co_return true;
    }
    co_return false;
}

/// Returns false if another writer, a restore or a prune has come between.
task<bool> publish_part(const announced_part* part) {
    const std::uint64_t last = std::min(part->volume->version(), part->base + max_searched_versions);
    const auto history = co_await read_history(part->volume, last, last - std::min(last, part->base));
    // The tasks of an array and the replicas of an app commit under one name, so that alone does not show that the writer has gone on.
    const bool is_untouched = has_all_changes(part->volume->files(), part->before);
    for (const auto& [number, note] : history) {
        if (!is_untouched && number > part->base && note.changes != 0 && note.by == part->wanted.note.by) co_return true;
    }
    // Without a token, because the start that does this has fenced the writer off.
    volume_store helper(part->volume->storage(), {.by = part->wanted.note.by});
    const std::function<void()> inspect = [&] {
        if (helper.latest().restored_at > part->base || !has_all_changes(helper.files(), part->before)) throw fenced("it has changed");
    };
    bool is_published = false;
    try {
        is_published = co_await helper.commit(&part->wanted.changes, false, &inspect);
    } catch (const fenced&) {
        is_published = has_all_changes(helper.files(), part->wanted.changes);
    }
    co_await part->volume->refresh();
    co_return is_published;
}

}  // namespace

task<void> joint_commits::announce(std::vector<part> parts) {
    constexpr std::size_t max_announced = 256;
    std::erase_if(parts, [](const part& each) { return each.changes->empty(); });
    if (parts.size() < 2) co_return;
    // The latest failure that has published a part is mostly among the first or the last.
    while (m_announced.size() > max_announced) {
        const auto middle = m_announced.begin() + max_announced / 2;
        co_await middle->first.remove(middle->second);
        m_announced.erase(middle);
    }
    const std::string key = std::string(joint_prefix) + util::to_hex(random_bytes(12));
    for (const part& each : parts) {
        const byte_buffer stored = encode_part(each);
        m_announced.emplace_back(each.volume->storage(), key);
        co_await each.volume->storage().put(key, stored.view());
    }
}

task<void> joint_commits::finish() {
    try {
        for (; !m_announced.empty(); m_announced.pop_back()) co_await m_announced.back().first.remove(m_announced.back().second);
    } catch (const std::runtime_error&) {
        // The next commit or start removes them.
    }
}

task<std::vector<std::string>> complete_joint_commits(std::vector<volume_store*> volumes) {
    constexpr std::int64_t lifetime_ms = std::int64_t{30} * 24 * 3600 * 1000;
    std::map<std::string, std::vector<announced_part>> commits;
    for (volume_store* const volume : volumes) {
        const auto keys = co_await volume->storage().list(joint_prefix);
        for (const std::string& key : keys) {
            const std::optional<storage::bytes> stored = co_await volume->storage().get(key);
            if (stored) commits[key].push_back(decode_part(volume, *stored, volume->storage().location() + "/" + key));
        }
    }
    std::vector<std::string> incomplete;
    // A writer's later commit has all that its failed ones had, so it goes first.
    std::multimap<std::pair<std::uint64_t, std::int64_t>, std::string, std::greater<>> latest_first;
    for (auto& commit : commits) {
        std::uint64_t versions = 0;
        for (announced_part& each : commit.second) {
            versions += each.base;
            if (commit.second.size() > 1) each.is_published = co_await was_published(&each);
        }
        latest_first.emplace(std::pair(versions, commit.second[0].wanted.note.time_ms), commit.first);
    }
    for (const auto& next : latest_first) {
        const std::vector<announced_part>& parts = commits.at(next.second);
        const bool has_begun = std::ranges::any_of(parts, &announced_part::is_published);
        // Its writer may be about to publish, or a start that has its other volumes may need it.
        if (!has_begun && joint_clock_ms() - parts[0].wanted.note.time_ms < lifetime_ms) continue;
        for (const announced_part& each : parts) {
            if (!has_begun || each.is_published) continue;
            if (!co_await publish_part(&each)) incomplete.push_back(each.volume->storage().location());
        }
        for (const announced_part& each : parts) co_await each.volume->storage().remove(next.second);
    }
    co_return incomplete;
}

}  // namespace covey::durable::detail
