// The folder in which a trial's command runs, and covey's records beside it.
#pragma once

#include <covey/tune/detail/checkpoint_choice.hpp>
#include <covey/tune/detail/earlier_folders.hpp>
#include <covey/tune/detail/file_pattern.hpp>
#include <covey/tune/detail/space.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/util/files.hpp>
#include <covey/util/hex.hpp>

#include <fcntl.h>
#include <sys/file.h>

#include <algorithm>
#include <cerrno>
#include <fstream>
#include <sstream>
#include <thread>

namespace covey::tune::detail {

namespace fs = std::filesystem;

inline void append_to(const util::descriptor& file, std::string_view text, const fs::path& folder) {
    if (!util::write_all(file.get(), std::as_bytes(std::span(text))))
        throw std::system_error(errno, std::generic_category(), "cannot write beside " + folder.string());
}

struct attempt_identity {
    std::string study;  ///< its id
    std::size_t trial = 0;
    std::string parameters;
    std::string version;  ///< of its command, as one word
    std::uint64_t run = 0;
    bool may_continue = true;  ///< in the folder of an earlier attempt
};

/// Writes nothing into the folder. Its methods block, and throw std::system_error. Not thread-safe.
class trial_folder {
public:
    /// Continues in the folder of an earlier attempt, once that has ended, if it had the same parameters and version and has not failed
    /// in an earlier run. Otherwise it creates the next one. `pattern` names the checkpoints, or is empty.
    trial_folder(const std::filesystem::path& root, attempt_identity identity, std::string pattern, direction goal)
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

    trial_folder(const trial_folder&) = delete;
    trial_folder& operator=(const trial_folder&) = delete;
    ~trial_folder() { ::flock(m_log.get(), LOCK_UN); }

    const std::filesystem::path& path() const noexcept { return m_path; }
    void log(std::string_view output) { append_to(m_log, output, m_path); }

    /// Remembers values of this attempt. With `follows`, its steps count on from those of the earlier attempts.
    void record(std::span<const measurement> samples, bool follows) {
        std::string lines;
        for (const measurement& each : samples) {
            const std::int64_t step = each.step + (follows ? m_last_earlier_step : 0);
            lines.append("step ").append(std::to_string(step)).append(" value ").append(format_number(each.value)).append("\n");
            m_attempts.back()[step] = as_loss(each.value, m_goal);
        }
        if (!lines.empty()) append_history(lines);
    }

    /// Notes that this attempt has failed.
    void mark_failed() const { append_history("failed " + std::to_string(m_identity.run) + "\n"); }

    /// Returns the losses of all attempts, of which the last is this one.
    const std::vector<attempt_losses>& attempts() const noexcept { return m_attempts; }

    std::vector<found_checkpoint> list_checkpoints() const {
        std::vector<found_checkpoint> found;
        if (m_pattern.empty()) return found;
        for (const matched_file& each : match_files(m_path, m_pattern)) {
            const auto writer = m_writers.find({each.path.string(), last_change_of(m_path / each.path)});
            found.push_back({each.path.string(), each.step, writer != m_writers.end() ? writer->second : m_attempts.size() - 1});
        }
        return found;
    }

    /// Returns true if the checkpoint was written after the last value had come.
    bool is_newer_than_values(const found_checkpoint& saved) const {
        return last_change_of(m_path / saved.path) > last_change_of(beside(m_path, ".history"));
    }

    /// Deletes a checkpoint, unless it lies outside the folder or has the file that is `kept`.
    void remove(const found_checkpoint& useless, const found_checkpoint& kept) const {
        std::error_code ignored;  // it only takes space
        const auto real = [&ignored](const fs::path& path) { return fs::canonical(path, ignored).string() + "/"; };
        const std::string own = real(m_path / useless.path);
        if (own.starts_with(real(m_path)) && !real(m_path / kept.path).starts_with(own)) fs::remove_all(m_path / useless.path, ignored);
    }

private:
    /// Returns true if this attempt has taken the folder. `earlier` starts a history that does not exist yet.
    bool take(std::filesystem::path folder, const std::string& earlier) {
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
    void lock_log() const {
        constexpr int max_tries = 600;
        for (int i = 0; ::flock(m_log.get(), LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK; ++i) {
            if (i == max_tries)
                throw std::system_error(EBUSY, std::generic_category(), "an earlier attempt still runs in " + m_path.string());
            std::this_thread::sleep_for(std::chrono::milliseconds(50));
        }
    }

    /// Returns false if the trial has failed in another run.
    bool read_history(std::istream& lines) {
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
    void begin_attempt() {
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

    void append_history(const std::string& lines) const { append_to(open_to_append(".history"), lines, m_path); }

    util::descriptor open_to_append(const char* suffix) const {
        const fs::path path = beside(m_path, suffix);
        util::descriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0666));
        if (!file) throw std::system_error(errno, std::generic_category(), "cannot open " + path.string());
        return file;
    }

    attempt_identity m_identity;
    std::string m_pattern;
    direction m_goal;
    std::filesystem::path m_path;
    util::descriptor m_log;
    std::vector<attempt_losses> m_attempts;
    std::map<std::pair<std::string, std::int64_t>, std::size_t> m_writers;  // earlier attempts, by a checkpoint's path and last change
    std::int64_t m_last_earlier_step = 0;
};

}  // namespace covey::tune::detail
