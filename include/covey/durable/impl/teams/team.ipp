#include <covey/call/remote.hpp>
#include <covey/call/service_host.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/state.hpp>
#include <covey/durable/team.hpp>
#include <covey/task/semaphore.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <optional>
#include <vector>

namespace covey::durable::detail {

using part_object = object<std::vector<std::byte>>;

// Other peers call these by name.

task<void> write_team_part(storage::store parts, std::string key, part_object part) {
    const auto view = co_await part.get();
    co_await parts.put(key, *view);
}

task<part_object> read_team_part(storage::store parts, std::string key) {
    std::optional<storage::bytes> bytes = co_await parts.get(key);
    if (!bytes)
        throw storage::corrupt(key + " is missing from the team's commit in " + parts.location() + ": restore it, or use another name");
    co_return co_await put(std::move(*bytes));
}

namespace {

constexpr std::string_view team_magic = "CVYG";
constexpr std::size_t max_transfers_per_peer = 4;

/// The value in a team's journal. Part N is the blob "FOLDER/N".
struct stored_commit {
    std::uint64_t function = 0;
    std::string arguments;  ///< their SHA-256
    std::string folder;
    std::uint64_t parts = 0;
    std::string index;

    std::string key_of(std::uint64_t part) const { return folder + "/" + std::to_string(part); }
};

std::string to_bytes(const stored_commit& commit) {
    byte_buffer bytes;
    byte_writer out(bytes);
    write_header(out, team_magic);
    wire::encode(bytes, commit);
    return std::string(as_text(bytes));
}

stored_commit from_bytes(std::string_view bytes, const std::string& name) {
    byte_reader in(as_bytes_view(bytes));
    read_header(in, team_magic, name);
    return wire::decode<stored_commit>(in.raw(in.left()));
}

/// The peers that hold the parts write and read them. The leader does what they fail to, and its journal says which parts count.
class team_archive final : public commit_archive {
public:
    team_archive(const std::string& folder, const team_options& options, stored_commit identity)
        : commit_archive(options.store_every),
          m_journal(journal_request(options.storage, folder + "/journal"), 0, {}),
          m_parts(locate(options.storage, folder + "/parts").place.store),
          m_is_shared(!options.storage.allow_unshared),
          m_last(std::move(identity)) {}

    task<std::optional<archived_commit>> load() override {
        if (!std::exchange(m_is_open, true)) co_await open();
        if (m_last.folder.empty()) co_return std::nullopt;
        const call_service& calls = service_host::of(co_await get_context()).calls();
        const std::vector<peer_id> readers = m_is_shared ? calls.for_everything() : std::vector<peer_id>{};
        semaphore transfers(max_transfers_per_peer * std::max<std::size_t>(1, readers.size()));
        std::vector<task<part_object>> reading;
        for (std::uint64_t i = 0; i < m_last.parts; ++i) {
            const peer_id reader = readers.empty() ? peer_id{} : readers[i * readers.size() / m_last.parts];
            reading.push_back(read_at(reader, m_last.key_of(i), &transfers));
        }
        std::vector<part_object> parts = co_await when_all(std::move(reading));
        co_return archived_commit{m_last.index, std::move(parts)};
    }

    task<void> save(archived_commit commit) override {
        stored_commit next{m_last.function, m_last.arguments, util::to_hex(random_bytes(8)), commit.parts.size(), std::move(commit.index)};
        if (m_is_shared) {
            semaphore transfers(max_transfers_per_peer * service_host::of(co_await get_context()).calls().in_reach().size() + 1);
            std::vector<task<void>> writing;
            for (std::uint64_t i = 0; i < next.parts; ++i) writing.push_back(write_at_owner(next.key_of(i), commit.parts[i], &transfers));
            co_await when_all(std::move(writing));
        }
        // This also misses what a peer that joined later has written to a directory of its own.
        const std::vector<std::string> present = co_await m_parts.list();
        for (std::uint64_t i = 0; i < next.parts; ++i) {
            if (!std::ranges::binary_search(present, next.key_of(i))) co_await write_team_part(m_parts, next.key_of(i), commit.parts[i]);
        }
        co_await m_journal.save(to_bytes(next));
        m_last = std::move(next);
        // No later run had begun when these were listed, or the journal would have refused the commit.
        for (const std::string& key : present) {
            if (!key.starts_with(m_last.folder + "/")) co_await m_parts.remove(key);
        }
    }

private:
    task<void> open() {
        const std::optional<std::string> bytes = co_await m_journal.open();
        if (!bytes) co_return;
        const std::string name = "the team's commit in " + m_parts.location();
        stored_commit stored = from_bytes(*bytes, name);
        if (stored.function != m_last.function)
            throw suspended(name + " is of another function or `version`: restore that, or give the team another name");
        if (stored.arguments != m_last.arguments)
            throw suspended(name + " is of other arguments: pass those, or give the team another name");
        m_last = std::move(stored);
    }

    task<part_object> read_at(peer_id reader, std::string key, semaphore* transfers) const {
        co_await transfers->acquire();
        part_object part;
        try {
            if (reader) part = co_await remote(on(reader), control_fn<read_team_part>(), m_parts, key);
        } catch (const std::exception&) {
            part.release();  // this peer tries, and reports its own failure
        }
        if (!part) part = co_await read_team_part(m_parts, key);
        transfers->release();
        co_return part;
    }

    task<void> write_at_owner(std::string key, part_object part, semaphore* transfers) const {
        co_await transfers->acquire();
        try {
            co_await remote(on(part.owner()), control_fn<write_team_part>(), m_parts, key, part);
        } catch (const std::exception&) {
            part.release();  // `save` finds it missing
        }
        transfers->release();
    }

    cell m_journal;
    storage::store m_parts;
    bool m_is_shared, m_is_open = false;
    stored_commit m_last;  // without a folder until there is one
};

}  // namespace

std::shared_ptr<commit_archive> make_team_archive(std::string_view name, const team_options& options, std::uint64_t function,
                                                  std::string_view arguments) {
    return std::make_shared<team_archive>(folder_of("teams", name), options,
                                          stored_commit{function, sha256(as_bytes_view(arguments)), {}, 0, {}});
}

}  // namespace covey::durable::detail
