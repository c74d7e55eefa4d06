#pragma once

#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/metric_files.hpp>

#include <algorithm>
#include <fstream>
#include <sstream>

namespace covey::tune::detail {

namespace {

std::pair<std::int64_t, std::uintmax_t> version_of(const std::filesystem::path& file) {
    std::error_code ignored;
    return {last_change_of(file), std::filesystem::file_size(file, ignored)};
}

}  // namespace

metric_files::metric_files(std::filesystem::path folder, std::string pattern, metric_names names)
    : m_folder(std::move(folder)), m_pattern(std::move(pattern)), m_names(std::move(names)) {
    for (const matched_file& each : match_files(m_folder, m_pattern))
        m_files[each.path] = {version_of(m_folder / each.path), read(m_folder / each.path, false), true};
}

std::vector<metric_record> metric_files::read(const std::filesystem::path& file, bool is_complete) const {
    std::error_code ignored;
    if (!std::filesystem::is_regular_file(file, ignored)) return {};
    std::ifstream in(file, std::ios::binary);
    if (file.filename().string().find("tfevents") != std::string::npos) {
        std::vector<metric_record> records = read_event_records(in, m_names);
        if (!is_complete && !records.empty() && !records.back().step && !m_names.step.empty()) records.pop_back();  // that may follow
        return records;
    }
    std::ostringstream text;
    text << in.rdbuf();
    std::string extension = file.extension().string();
    for (char& c : extension) c = static_cast<char>(c | 0x20);
    return extension == ".csv" || extension == ".tsv" ? read_csv_records(text.str(), m_names, is_complete)
                                                      : read_json_records(text.str(), m_names);
}

std::vector<metric_record> metric_files::update(known_file& known, std::vector<metric_record> now, bool is_last) {
    const auto is_same = [](const metric_record& a, const metric_record& b) { return a.is_same(b) && a.unreadable == b.unreadable; };
    auto fresh = std::mismatch(now.begin(), now.end(), known.records.begin(), known.records.end(), is_same).first;
    if (fresh == now.end() && !(known.is_old && is_last)) return {};  // nothing is new, or the file is being rewritten
    if (std::exchange(known.is_old, false)) {
        // Unless the command has started over below them, it has continued the old records or written them again.
        const bool is_appended = fresh != now.end() && fresh != now.begin() && fresh - now.begin() == std::ssize(known.records);
        for (auto each = now.begin(); each != fresh; ++each) each->is_earlier = true;
        if (!is_appended || fresh->step > std::prev(fresh)->step) fresh = now.begin();
    }
    std::vector<metric_record> added(fresh, now.end());
    known.records = std::move(now);
    return added;
}

std::vector<metric_record> metric_files::poll(bool is_last) {
    using batch = std::pair<std::int64_t, std::vector<metric_record>>;
    std::vector<batch> batches;
    for (const matched_file& each : match_files(m_folder, m_pattern)) {
        known_file& known = m_files[each.path];
        const auto version = version_of(m_folder / each.path);
        const bool is_newer = std::exchange(known.version, version) != version;
        known.is_changed = known.is_changed || is_newer;
        if (!is_newer && !(is_last && known.is_changed)) continue;
        std::vector<metric_record> added = update(known, read(m_folder / each.path, is_last), is_last);
        if (!added.empty()) batches.emplace_back(version.first, std::move(added));
    }
    std::sort(batches.begin(), batches.end(), [](const batch& a, const batch& b) {
        return a.first != b.first ? a.first < b.first : a.second.back().step < b.second.back().step;
    });
    std::vector<metric_record> all;
    for (const batch& each : batches) all.insert(all.end(), each.second.begin(), each.second.end());
    return all;
}

}  // namespace covey::tune::detail
