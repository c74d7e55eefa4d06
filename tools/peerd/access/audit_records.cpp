#include <peerd/access/audit_records.hpp>

#include <covey/util/hex.hpp>

namespace peerd {

namespace {

/// Each record has lines of an audit file. The open one gets new lines, and then moves to a key that sorts by age, and before it.
constexpr const char* audit_prefix = "audit/";
constexpr const char* open_audit_key = "audit/open";
constexpr std::size_t audit_record_bytes = 16 << 10, max_audit_records = 256;

}  // namespace

covey::task<void> replicate_audit(audit_log& log, record_store& records) {
    constexpr int max_conflicts = 10;
    const std::string key = open_audit_key, prefix = audit_prefix;
    for (int conflicts = 0; conflicts < max_conflicts;) {
        const std::string lines = log.unreplicated(audit_record_bytes);
        if (lines.empty()) co_return;
        const record open = co_await records.get(key);
        const bool is_full = open.value.size() >= audit_record_bytes;
        record_request request;
        request.writes.push_back({key, open.version, is_full ? lines : open.value + lines});
        if (is_full) {
            const record_map all = co_await records.list(prefix);
            if (all.size() > max_audit_records) request.writes.push_back({all.begin()->first, all.begin()->second.version, std::nullopt});
            const std::uint64_t last =
                all.size() < 2 ? 0 : covey::util::from_hex(std::next(all.rbegin())->first.substr(prefix.size())).value_or(0);
            request.writes.push_back({prefix + covey::util::to_hex(last + 1), 0, open.value});
        }
        const record_result result = co_await records.execute(request);
        result.status == record_status::done ? log.note_replicated(lines.size()) : static_cast<void>(++conflicts);
    }
}

covey::task<std::string> read_replicated_audit(record_store& records) {
    const record_map all = co_await records.list(audit_prefix);
    std::string lines;
    for (const auto& each : all) lines += each.second.value;
    co_return lines;
}

}  // namespace peerd
