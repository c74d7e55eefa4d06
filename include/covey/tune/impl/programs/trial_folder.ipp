#pragma once

#include <covey/tune/detail/earlier_folders.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/trial_folder.hpp>
#include <covey/util/hex.hpp>

#include <fcntl.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <sstream>
#include <thread>

namespace covey::tune::detail {

namespace {

namespace fs = std::filesystem;

void append_to(const util::descriptor& file, std::string_view text, const fs::path& folder) {
    if (!util::write_all(file.get(), std::as_bytes(std::span(text))))
        throw std::system_error(errno, std::generic_category(), "cannot write beside " + folder.string());
}

}  // namespace

trial_folder::trial_folder(const fs::path& root, attempt_identity identity, std::string pattern, direction goal)
    : m_identity(std::move(identity)), m_pattern(std::move(pattern)), m_goal(goal) {
    const fs::path first = root / study_folder_name(m_identity.study) / trial_folder_name(m_identity.trial);
    fs::create_directories(first.parent_path());
    bool is_taken = false;
    if (const auto earlier = m_identity.may_continue ? find_earlier_folder(root, m_identity.study, m_identity.trial) : std::nullopt) {
        const auto lines = read_earlier_history(*earlier, m_identity.study, m_identity.parameters, m_identity.version);
        is_taken = lines && take(*earlier, *lines);
    }
    for (std::size_t count = 1; !is_taken; ++count) {
        const fs::path next = count == 1 ? first : fs::path(first.string() + "." + std::to_string(count));
        is_taken = (fs::exists(beside(next, ".history")) || !fs::exists(next)) && take(next, "");
    }
    fs::create_directory(m_path);
    set_link(root / first.filename(), m_path);
    begin_attempt();
}

trial_folder::~trial_folder() { ::flock(m_log.get(), LOCK_UN); }

bool trial_folder::take(fs::path folder, const std::string& earlier) {
    m_path = std::move(folder);
    m_log = open_to_append(".log");
    lock_log();
    const std::string owner = "trial " + m_identity.version + " " + util::to_hex(fnv1a(m_identity.parameters));
    std::error_code is_missing;
    const bool is_new = fs::file_size(beside(m_path, ".history"), is_missing) == 0 || is_missing;
    if (is_new) append_history(owner + "\n" + earlier);
    std::ifstream lines(beside(m_path, ".history"));
    std::string first;
    return std::getline(lines, first) && first == owner && (is_new || m_identity.may_continue) && read_history(lines);
}

/// A worker may outlive the study's process by some seconds, and so may its command.
void trial_folder::lock_log() const {
    constexpr int max_tries = 600;
    for (int i = 0; ::flock(m_log.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK; ++i) {
        if (i == max_tries) throw std::system_error(EBUSY, std::generic_category(), "an earlier attempt still runs in " + m_path.string());
        std::this_thread::sleep_for(std::chrono::milliseconds(50));
    }
}

bool trial_folder::read_history(std::istream& lines) {
    m_attempts.assign(1, {});
    m_writers.clear();
    for (std::string line; std::getline(lines, line);) {
        std::istringstream words(line);
        std::string kind, rest;
        std::int64_t number = 0;
        words >> kind;
        if (kind == "attempt") m_attempts.emplace_back();
        if (kind == "failed" && line != "failed " + std::to_string(m_identity.run)) return false;
        if (!(words >> number) || !std::getline(words.ignore(), rest)) continue;
        if (kind == "saved") m_writers[{rest, number}] = m_attempts.size() - 1;
        const std::optional<double> value = parse_number(rest.substr(rest.find(' ') + 1));
        if (kind == "step" && value) m_attempts.back()[number] = as_loss(*value, m_goal);
    }
    return true;
}

/// A command that starts over may replace a checkpoint, which then no longer has its earlier value.
void trial_folder::begin_attempt() {
    std::error_code ignored;
    fs::remove(beside(m_path, ".best"), ignored);
    std::string lines;
    for (const found_checkpoint& each : list_checkpoints()) {
        const std::int64_t change = last_change_of(m_path / each.path);
        if (m_writers.try_emplace({each.path, change}, each.attempt).second)
            lines.append("saved ").append(std::to_string(change)).append(" ").append(each.path).append("\n");
    }
    append_history(lines + "attempt\n");
    for (const attempt_losses& each : m_attempts) {
        if (!each.empty()) m_last_earlier_step = std::max(m_last_earlier_step, each.rbegin()->first);
    }
    m_attempts.emplace_back();
}

util::descriptor trial_folder::open_to_append(const char* suffix) const {
    const fs::path path = beside(m_path, suffix);
    util::descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0666));
    if (!file) throw std::system_error(errno, std::generic_category(), "cannot open " + path.string());
    return file;
}

void trial_folder::append_history(const std::string& lines) const { append_to(open_to_append(".history"), lines, m_path); }

void trial_folder::log(std::string_view output) { append_to(m_log, output, m_path); }

void trial_folder::mark_failed() const { append_history("failed " + std::to_string(m_identity.run) + "\n"); }

void trial_folder::record(std::span<const measurement> samples, bool follows) {
    std::string lines;
    for (const measurement& each : samples) {
        const std::int64_t step = each.step + (follows ? m_last_earlier_step : 0);
        lines.append("step ").append(std::to_string(step)).append(" value ").append(format_number(each.value)).append("\n");
        m_attempts.back()[step] = as_loss(each.value, m_goal);
    }
    if (!lines.empty()) append_history(lines);
}

std::vector<found_checkpoint> trial_folder::list_checkpoints() const {
    std::vector<found_checkpoint> found;
    if (m_pattern.empty()) return found;
    for (const matched_file& each : match_files(m_path, m_pattern)) {
        const auto writer = m_writers.find({each.path.string(), last_change_of(m_path / each.path)});
        found.push_back({each.path.string(), each.step, writer != m_writers.end() ? writer->second : m_attempts.size() - 1});
    }
    return found;
}

bool trial_folder::is_newer_than_values(const found_checkpoint& saved) const {
    return last_change_of(m_path / saved.path) > last_change_of(beside(m_path, ".history"));
}

void trial_folder::remove(const found_checkpoint& useless, const found_checkpoint& kept) const {
    std::error_code ignored;  // it only takes space
    const auto real = [&ignored](const fs::path& path) { return fs::canonical(path, ignored).string() + "/"; };
    const std::string own = real(m_path / useless.path);
    if (own.starts_with(real(m_path)) && !real(m_path / kept.path).starts_with(own)) fs::remove_all(m_path / useless.path, ignored);
}

}  // namespace covey::tune::detail
