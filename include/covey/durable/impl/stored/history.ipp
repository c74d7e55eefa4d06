#include <covey/durable/detail/history.hpp>
#include <covey/durable/detail/support.hpp>
#include <covey/storage/error.hpp>
#include <covey/util/assert.hpp>

#include <algorithm>

namespace covey::durable::detail {
namespace {

constexpr std::string_view journal_magic = "CVYJ";
/// A batch that announces a tail has version 2 and is otherwise the same.
constexpr std::string_view announcing_prefix{"CVYJ\2\0\0\0\2", 9};

enum class record_kind : std::uint8_t { claim = 1, batch = 2, snapshot = 3 };

struct record_header {
    record_kind kind;
    std::uint64_t writer;
    bool announces_tail;
};

/// Reading a small blob takes about as long as reading a page.
std::uint64_t cost_of(bytes_view record) { return std::max<std::uint64_t>(record.size(), 4096); }

byte_buffer begin_record(record_kind kind, std::uint64_t slot, std::uint64_t writer) {
    byte_buffer record;
    byte_writer out(record);
    write_header(out, journal_magic);
    out.number(kind);
    out.number(slot);
    out.number(writer);
    return record;
}

record_header read_record_header(byte_reader& in, std::uint64_t slot, const std::string& name) {
    const bool announces_tail = as_text(byte_reader(in).raw(in.left())).starts_with(announcing_prefix);
    if (announces_tail) {
        in.raw(announcing_prefix.size() - sizeof(record_kind));
    } else {
        read_header(in, journal_magic, name);
    }
    const auto kind = in.number<record_kind>();
    if (in.number<std::uint64_t>() != slot) throw error(errc::bad_message, "it belongs to another position in the log");
    return {kind, in.number<std::uint64_t>(), announces_tail};
}

}  // namespace

void history::read_snapshot(bytes_view stored, std::uint64_t slot, const std::string& name) try {
    byte_reader in(stored);
    const record_header header = read_record_header(in, slot, name);
    if (header.kind != record_kind::snapshot) throw error(errc::bad_message, "it is not a snapshot");
    last = slot;
    writer = header.writer;
    id = in.number<std::uint64_t>();
    token = in.number<std::uint64_t>();
    for (std::uint64_t count = in.varint(); count > 0; --count) fences.insert(in.varint());
    contents.replay(in.raw(in.left()));
    snapshot_bytes = stored.size();
} catch (const error& e) {
    throw storage::corrupt(name + " is corrupt: " + e.what());
}

void history::read_next(bytes_view stored, const std::string& name) try {
    byte_reader in(stored);
    const record_header header = read_record_header(in, last + 1, name);
    if (header.kind == record_kind::claim) {
        token = std::max(token, in.number<std::uint64_t>());
        if (in.varint() != damaged) throw error(errc::bad_message, "the commit before it is damaged");
        if (id == 0) id = header.writer;
        writer = header.writer;
        damaged = 0;
        fences.insert(last + 1);
    } else if (header.kind == record_kind::batch && header.writer == writer && damaged == 0) {
        contents.replay(in.raw(in.left()));
        tail = header.announces_tail ? last + 1 : 0;
    } else {
        throw error(errc::bad_message, damaged != 0 ? "the commit before it is damaged" : "it does not continue the log");
    }
    ++last;
    log_cost += cost_of(stored);
} catch (const error& e) {
    throw storage::corrupt("cannot replay " + name + ": " + e.what());
}

void history::read_tail(bytes_view changes, const std::string& name) try {
    COVEY_ASSERT(tail != 0);
    contents.replay(changes);
    tail = 0;
} catch (const error& e) {
    throw storage::corrupt("cannot replay " + name + ": " + e.what());
}

void history::skip_damaged() {
    ++damaged;
    fences.insert(++last);  // it may have been a claim
}

byte_buffer history::make_claim(std::uint64_t new_writer, std::uint64_t new_token) const {
    byte_buffer record = begin_record(record_kind::claim, last + 1, new_writer);
    byte_writer out(record);
    out.number(new_token);
    out.varint(damaged);
    return record;
}

byte_buffer history::append_batch(bytes_view changes) {
    COVEY_ASSERT(writer != 0 && damaged == 0);  // replay rejects a batch that does not continue a claim
    COVEY_ASSERT(tail == 0);                    // the batch makes it obsolete
    byte_buffer record = begin_record(record_kind::batch, ++last, writer);
    record.append(changes);
    log_cost += cost_of(record);
    return record;
}

byte_buffer history::make_snapshot() {
    byte_buffer record = begin_record(record_kind::snapshot, last, writer);
    byte_writer out(record);
    out.number(id);
    out.number(token);
    out.varint(fences.size());
    for (const std::uint64_t slot : fences) out.varint(slot);
    contents.write_all(record);
    snapshot_bytes = record.size();
    log_cost = 0;
    return record;
}

void announce_tail(byte_buffer& batch) noexcept {
    batch.data()[journal_magic.size()] = std::byte{2};
    COVEY_ASSERT(as_text(batch).starts_with(announcing_prefix));
}

}  // namespace covey::durable::detail
