#include <covey/core/simulated_system.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/durable/detail/volume_store.hpp>
#include <covey/durable/error.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <optional>

namespace covey::durable::detail {
namespace {

/// A delta counts as at least 1 KiB, which bounds the requests that read a version.
std::uint64_t cost_of_delta(bytes_view delta) { return std::max<std::uint64_t>(delta.size(), 1024); }

}  // namespace

digest digest_of(bytes_view data) {
    digest made{};
    std::memcpy(made.data(), sha256(data).data(), made.size());
    return made;
}

const digest& digest_of_hole() {
    static const digest known = digest_of(storage::bytes(chunk_bytes));
    return known;
}

std::string chunk_key(const chunk_name& name) {
    return std::string(chunk_prefix) + util::to_hex(name.hash) + (name.epoch != 0 ? "-" + std::to_string(name.epoch) : "");
}

std::optional<versioned_name> split_version(std::string_view text) {
    const std::size_t at = text.rfind('@');
    if (at == text.npos || at == 0) return std::nullopt;
    versioned_name found{std::string(text.substr(0, at))};
    const auto [end, fault] = std::from_chars(text.data() + at + 1, text.data() + text.size(), found.version);
    if (fault != std::errc() || end != text.data() + text.size()) return std::nullopt;
    return found;
}

/// The blobs that lead to a version, the latest first.
struct volume_store::version_chain {
    std::vector<storage::bytes> deltas;
    std::optional<storage::bytes> whole;  ///< nothing: they follow the known version
    bool is_pruned = false;
};

std::string volume_store::name_of(std::uint64_t version) const { return m_store.location() + "/" + numbered_key(version_prefix, version); }

/// A prune makes a version whole before it removes those before it, so a second attempt finds that.
task<volume_store::version_chain> volume_store::read_chain(std::uint64_t version, std::uint64_t known) const {
    version_chain chain{{}, {}, true};
    for (int attempt = 0; attempt < 3 && chain.is_pruned; ++attempt) {
        chain = {};
        for (std::uint64_t at = version; at > known && !chain.whole && !chain.is_pruned; --at) {
            std::optional<storage::bytes> stored = co_await m_store.get(numbered_key(version_prefix, at));
            if (!stored) throw storage::corrupt(name_of(at) + " is missing");
            const version_kind kind = manifest::kind_of(*stored);
            chain.is_pruned = kind == version_kind::pruned;
            if (kind == version_kind::delta) chain.deltas.push_back(std::move(*stored));
            if (kind == version_kind::whole) chain.whole = std::move(stored);
        }
    }
    co_return chain;
}

/// After a failure, it knows no version.
void volume_store::advance(version_chain chain, std::uint64_t version) {
    manifest next = std::exchange(m_latest, {});
    std::uint64_t at = version - chain.deltas.size();
    m_version = 0;
    if (chain.whole) {
        next = manifest::decode(*chain.whole, name_of(at));
        m_whole_bytes = chain.whole->size();
        m_delta_cost = 0;
    }
    for (auto delta = chain.deltas.rbegin(); delta != chain.deltas.rend(); ++delta) {
        ++at;
        next.apply_delta(*delta, name_of(at), at);
        m_delta_cost += cost_of_delta(*delta);
    }
    m_latest = std::move(next);
    m_version = version;
}

task<void> volume_store::refresh() {
    if (co_await m_store.exists(deleting_key))
        throw storage::storage_error(m_store.location() + " is being deleted; if that was interrupted, run `peerd volume remove` again");
    for (std::uint64_t present = m_version, pruned = 0;; pruned = present) {
        for (std::uint64_t stride = 1; stride != 0;) {
            const bool exists = co_await m_store.exists(numbered_key(version_prefix, present + stride));
            if (exists) present += stride;
            stride = exists ? 2 * stride : stride / 2;
        }
        if (present == m_version) co_return;
        if (present == pruned) throw storage::corrupt(name_of(present) + " is the latest version, but was pruned");
        version_chain chain = co_await read_chain(present, m_version);
        if (chain.is_pruned) continue;  // so there is a later one by now
        co_await blocking([&] { advance(std::move(chain), present); });
        co_return;
    }
}

/// Earlier releases began an upload with an empty version, which a mount also does, but under the name of its job or app.
task<bool> volume_store::is_unfinished() const {
    if (m_version == 0) co_return co_await m_store.exists(uploading_key);
    const version_note& note = m_latest.note;
    if (m_version > 1 || !files().empty() || note.time_ms == 0 || note.by.starts_with("job ") || note.by.starts_with("app "))
        co_return false;
    co_return !(co_await m_store.list(chunk_prefix)).empty();
}

task<void> volume_store::require_finished() const {
    if (co_await is_unfinished())
        throw storage::storage_error(m_store.location() +
                                     " is incomplete: its first upload is still running or was interrupted; repeat `peerd volume put`, "
                                     "or remove the volume");
}

task<std::optional<manifest>> volume_store::read_version(std::uint64_t number) const {
    COVEY_ASSERT(number <= m_version);
    if (number == m_version) co_return m_latest;
    version_chain chain = co_await read_chain(number, 0);
    if (chain.is_pruned) co_return std::nullopt;
    volume_store earlier(m_store);
    co_await blocking([&] { earlier.advance(std::move(chain), number); });
    co_return std::move(earlier.m_latest);
}

task<file_set> volume_store::files_at(std::uint64_t number) const {
    const std::string which = "version " + std::to_string(number) + " of " + m_store.location();
    if (number > m_version) throw storage::storage_error("there is no " + which + "; the latest is " + std::to_string(m_version));
    std::optional<manifest> found = co_await read_version(number);
    if (!found) throw storage::storage_error(which + " was pruned; `peerd volume history` lists the others");
    co_return std::move(found->files);
}

bool volume_store::has_safe_chunks(const file_changes& changes) const {
    std::optional<std::set<chunk_name>> used;
    for (const auto& [path, entry] : changes) {
        for (std::size_t i = 0; entry && i < entry->pieces.size(); ++i) {
            const chunk_name& chunk = entry->pieces[i].chunk;
            if (chunk.epoch == m_latest.epoch) continue;
            if (!used) m_latest.add_chunks_to(used.emplace());
            if (!used->contains(chunk)) return false;
        }
    }
    return true;
}

/// Returns false if another commit took the version.
task<bool> volume_store::publish(const file_changes* changes, const std::function<void(manifest&)>* edit) {
    if (m_version != 0) {
        if (!co_await m_store.exists(numbered_key(version_prefix, m_version)))
            throw storage::storage_error("cannot commit to " + m_store.location() + ": the volume has been deleted");
    }
    const auto now = std::chrono::duration_cast<std::chrono::milliseconds>(simulated_system::wall_clock());
    const version_note note{now.count(), m_writer.by, changes->size() - changes->count("")};
    byte_buffer encoded;
    std::optional<manifest> whole;
    co_await blocking([&] {
        encoded = manifest::encode_delta(*changes, m_writer, note);
        const bool may_be_delta = edit == nullptr && !changes->contains("");
        if (may_be_delta && m_delta_cost + cost_of_delta(encoded) < m_whole_bytes) return;
        whole.emplace(m_latest).apply(*changes, m_writer, note, m_version + 1);
        if (edit != nullptr) (*edit)(*whole);
        encoded = whole->encode();
    });
    if (!co_await m_store.create(numbered_key(version_prefix, m_version + 1), encoded.view())) co_return false;
    ++m_version;
    m_delta_cost = whole ? 0 : m_delta_cost + cost_of_delta(encoded);
    if (whole) {
        m_latest = std::move(*whole);
        m_whole_bytes = encoded.size();
    } else {
        m_latest.apply(*changes, m_writer, note, m_version);
    }
    co_return true;
}

void volume_store::require_admission() const {
    if (!m_latest.admits(m_writer.job, m_writer.token))
        throw fenced("cannot commit to " + m_store.location() + ": a later start of this job has committed");
}

task<bool> volume_store::commit(const file_changes* changes, bool always, const std::function<void()>* inspect,
                                const std::function<void(manifest&)>* edit) {
    constexpr unsigned max_attempts = 100;
    for (unsigned attempt = 1; attempt <= max_attempts; ++attempt) {
        co_await refresh();
        if (edit == nullptr) require_admission();
        if (changes->empty() && !always) co_return true;
        if (!has_safe_chunks(*changes)) co_return false;
        if (inspect != nullptr) co_await blocking(*inspect);
        if (co_await publish(changes, edit)) co_return true;
        co_await schedule_after(std::chrono::microseconds(sortable_at(random_bytes(8)) % (std::uint64_t{5000} * attempt)));
    }
    throw storage::storage_error("cannot commit to " + m_store.location() + ": too many others commit at the same time");
}

task<void> volume_store::begin_epoch() {
    const std::function<void(manifest&)> begin = [](manifest& next) { ++next.epoch; };
    const file_changes none;
    co_await commit(&none, true, nullptr, &begin);
}

task<void> volume_store::add_fences(std::vector<volume_fence> fences) {
    std::erase_if(fences, [this](const volume_fence& each) { return is_fenced(m_latest, each.folder, each.token); });
    const std::function<void(manifest&)> add = [&fences](manifest& next) {
        for (const volume_fence& each : fences) next.admit(std::string(fence_prefix) + each.folder, each.token);
    };
    const file_changes none;
    if (!fences.empty()) co_await commit(&none, true, nullptr, &add);
}

task<void> volume_store::register_user() const {
    if (m_writer.job.empty()) co_return;
    try {
        co_await m_store.put(std::string(user_prefix) + m_writer.job, bytes_view());
    } catch (const storage::storage_error&) {
        // Storage that is full or read-only can still be mounted.
    }
}

task<storage::bytes> volume_store::read_chunk(chunk_name name, std::string path) const {
    std::optional<storage::bytes> data = co_await m_store.get(chunk_key(name));
    co_await blocking([&] {
        if (data && digest_of(*data) != name.hash) data.reset();
    });
    if (data) co_return std::move(*data);
    volume_store now(m_store);
    co_await now.refresh();
    if (now.latest().epoch != m_latest.epoch)
        throw storage::storage_error("cannot read " + path + ": " + m_store.location() + " was pruned meanwhile; read it again");
    throw storage::corrupt(m_store.location() + "/" + chunk_key(name) + ", a part of " + path + ", is missing or altered");
}

/// Asking first lets an interrupted upload continue.
task<bool> volume_store::write_chunk(chunk_name name, bytes_view data) const {
    constexpr std::size_t min_bytes_to_ask = 64 << 10;
    bool is_stored = false;
    if (data.size() >= min_bytes_to_ask) is_stored = co_await m_store.exists(chunk_key(name));
    if (is_stored) co_return false;
    co_return co_await m_store.create(chunk_key(name), data);
}

}  // namespace covey::durable::detail
