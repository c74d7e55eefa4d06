#pragma once

#include <covey/tune/detail/metric_reader.hpp>
#include <covey/tune/detail/trial_folder.hpp>

#include <fcntl.h>

#include <cerrno>
#include <charconv>
#include <cmath>
#include <fstream>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;

bool has_contents(const fs::path& file, const std::string& expected) {
    std::string found(expected.size() + 1, '\0');
    std::ifstream in(file, std::ios::binary);
    found.resize(static_cast<std::size_t>(in.read(found.data(), std::ssize(found)).gcount()));
    return found == expected;
}

void set_aside(const fs::path& folder) {
    std::size_t count = 1;
    const auto target = [&] { return folder.string() + ".old-" + std::to_string(count); };
    while (fs::exists(target())) ++count;
    fs::rename(folder, target());
}

void append_to(const util::descriptor& file, std::string_view text, const fs::path& folder) {
    if (!util::write_all(file.get(), std::as_bytes(std::span(text))))
        throw std::system_error(errno, std::generic_category(), "cannot write in " + folder.string());
}

}  // namespace

trial_folder::trial_folder(fs::path path, const std::string& identity, const std::string& pattern, direction goal)
    : m_path(std::move(path)), m_pattern(pattern), m_goal(goal) {
    if (!has_contents(m_path / "trial.txt", identity)) {
        if (fs::exists(m_path)) set_aside(m_path);
        fs::create_directories(m_path);
        util::replacement((m_path / "trial.txt").string()).write(identity).commit();
    }
    m_log = open_to_append("output.log");
    std::ifstream earlier(m_path / "reports.txt");
    for (std::string line; std::getline(earlier, line);) {
        const std::optional<double> step = number_after(line, "step"), value = number_after(line, "value");
        if (step && value && std::abs(*step) < max_integer) m_losses[static_cast<std::int64_t>(*step)] = as_loss(*value, goal);
    }
}

util::descriptor trial_folder::open_to_append(const char* name) const {
    const fs::path path = m_path / name;
    util::descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0666));
    if (!file) throw std::system_error(errno, std::generic_category(), "cannot open " + path.string());
    return file;
}

void trial_folder::log(std::string_view output) { append_to(m_log, output, m_path); }

void trial_folder::record(measurement report) {
    if (m_pattern.empty()) return;
    append_to(open_to_append("reports.txt"), "step " + std::to_string(report.step) + " value " + format_number(report.value) + "\n",
              m_path);
    m_losses[report.step] = as_loss(report.value, m_goal);
    keep_best(false);
}

std::map<std::int64_t, fs::path> trial_folder::list_checkpoints() const {
    constexpr std::string_view marker = "{step}";
    const std::string pattern = m_pattern.filename().string();
    const std::string before = pattern.substr(0, pattern.find(marker)), after = pattern.substr(before.size() + marker.size());
    std::map<std::int64_t, fs::path> found;
    std::error_code absent;
    for (const fs::directory_entry& each : fs::directory_iterator(m_path / m_pattern.parent_path(), absent)) {
        const std::string name = each.path().filename().string();
        if (!name.starts_with(before)) continue;
        std::int64_t step = 0;
        const std::from_chars_result read = std::from_chars(name.data() + before.size(), name.data() + name.size(), step);
        if (read.ec == std::errc() && read.ptr == after) found[step] = m_pattern.parent_path() / name;
    }
    return found;
}

void trial_folder::keep_best(bool is_latest_whole) {
    if (m_pattern.empty()) return;
    std::map<std::int64_t, fs::path> whole = list_checkpoints();
    if (!whole.empty() && !is_latest_whole) whole.erase(std::prev(whole.end()));
    if (whole.empty()) return;
    const std::int64_t latest = whole.rbegin()->first;
    std::erase_if(whole, [this](const auto& each) { return !m_losses.contains(each.first); });

    std::optional<std::int64_t> best;
    for (const auto& each : whole) {
        const double loss = m_losses.at(each.first);
        if (!std::isnan(loss) && (!best || loss <= m_losses.at(*best))) best = each.first;
    }
    if (best) {
        fs::remove(m_path / "best.new");
        fs::create_symlink(whole.at(*best), m_path / "best.new");
        fs::rename(m_path / "best.new", m_path / "best");
    }
    for (const auto& each : whole) {
        std::error_code ignored;  // it only takes space
        if (each.first != best && each.first != latest) fs::remove_all(m_path / each.second, ignored);
    }
}

}  // namespace covey::tune::detail
