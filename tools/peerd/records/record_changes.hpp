// Helpers for the owners of records: secrets, schedules and apps.
#pragma once

#include <peerd/common/failure.hpp>
#include <peerd/common/owners.hpp>
#include <peerd/records/record_store.hpp>

#include <algorithm>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace peerd {

/// New values by key; nothing removes a record.
using record_changes = std::map<std::string, std::optional<std::string>>;

/// Applies all changes at once, whatever the records hold. Returns true if one of them existed. Throws as record_store::execute.
inline covey::task<bool> overwrite_records(record_store& records, record_changes changes) {
    constexpr int max_attempts = 10;
    record_request reads;
    for (const auto& each : changes) reads.keys.push_back(each.first);
    bool has_existed = false;
    for (int i = 0; i < max_attempts; ++i) {
        record_result before = co_await records.execute(reads);
        if (before.status != record_status::done) continue;
        has_existed = has_existed || !before.records.empty();
        record_request request;
        for (const auto& each : changes) request.writes.push_back({each.first, before.records[each.first].version, each.second});
        const record_result after = co_await records.execute(request);
        if (after.status == record_status::done) co_return has_existed;
    }
    throw_failure(failure_code::timed_out, "the record store did not confirm the change", "try again");
}

/// Removes one record likewise.
inline covey::task<bool> remove_record(record_store& records, const std::string& key) {
    return overwrite_records(records, {{key, std::nullopt}});
}

/// Counts the records below the prefix whose names have that owner.
inline std::size_t count_records_of(const std::string& owner, const record_map& records, std::string_view prefix) {
    return static_cast<std::size_t>(
        std::ranges::count_if(records, [&](const auto& each) { return owner_in(each.first.substr(prefix.size())) == owner; }));
}

/// For the names of schedules and apps. Throws std::runtime_error.
inline void check_record_name(const std::string& whole) {
    const std::string name = check_owner_in(whole);
    const bool is_valid = !name.empty() && name.size() <= 64 && name.find_first_of("._-") != 0 &&
                          name.find_first_not_of("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-") == std::string::npos;
    if (!is_valid)
        throw_failure(failure_code::bad_argument,
                      "a name has 1 to 64 letters, digits, '.', '_' and '-', and begins with a letter or digit");
}

}  // namespace peerd
