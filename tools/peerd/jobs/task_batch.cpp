#include <peerd/jobs/task_batch.hpp>

#include <peerd/bundles/starter.hpp>
#include <peerd/jobs/job_settings.hpp>
#include <peerd/launch/process.hpp>
#include <peerd/records/record_store.hpp>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <system_error>

#include <fcntl.h>

namespace peerd {

namespace {

constexpr char mark_start = '\036';
/// The exit code follows a mark as four characters: a thousand more than it is, two thousand if no task follows, and three
/// thousand if the batch has run all its tasks and has time left.
constexpr std::size_t mark_digits = 4;
constexpr std::size_t max_batch_line_bytes = std::size_t{256} << 10;

/// Returns a word for the shell, in which the placeholders are variables. What those hold is never read as code.
std::string word_for_task(std::string_view argument, bool has_lines) {
    std::string word;
    for (;;) {
        const std::size_t task = find_placeholder(argument, "{task}"),
                          line = has_lines ? find_placeholder(argument, "{line}") : argument.npos;
        const std::size_t at = std::min(task, line);
        word += shell_line({std::string(argument.substr(0, at))});
        if (at == argument.npos) return word;
        word += at == task ? R"("$COVEY_TASK")" : R"("$COVEY_TASK_LINE")";
        argument.remove_prefix(at + std::string_view("{task}").size());
    }
}

}  // namespace

std::vector<std::string> outputs_of_task(const job_settings& settings, std::uint32_t task) {
    constexpr std::string_view mark = "{task}";
    std::vector<std::string> all;
    for (const auto& each : settings.outputs) {
        std::string& path = all.emplace_back(each.first);
        for (std::size_t at = 0; settings.array.batch && (at = find_placeholder(path, mark)) != std::string::npos;)
            path.replace(at, mark.size(), std::to_string(task));
    }
    return all;
}

/// The folder `times` gets an empty twin of each file and folder. A link needs none, because replacing it changes its folder.
void stamp_task_folder(const std::string& workspace, const job_settings& settings) {
    namespace images = covey::detail::images;
    const std::string root = workspace + "/work", twins = workspace + "/times";
    const std::time_t now = std::time(nullptr);
    std::vector<std::pair<std::string, timespec>> times;
    images::walk(root, [&](const std::string& path, const struct stat& info) {
        const std::string name = path.substr(root.size());
        if (S_ISLNK(info.st_mode) || (!name.empty() && settings.volumes.contains(name.substr(1)))) return false;
        if (S_ISDIR(info.st_mode)) {
            images::make_directories(twins + name);
            chmod((twins + name).c_str(), 0755);
        } else {
            images::write_text(twins + name, "");
        }
        // Some shells compare only whole seconds, and would miss a change in this one.
        const bool is_recent = info.st_mtim.tv_sec == now;
        times.emplace_back(twins + name, is_recent ? timespec{now - 1, 999'999'999} : info.st_mtim);
        if (is_recent) times.emplace_back(path, timespec(times.back().second));
        return true;
    });
    for (const auto& [path, time] : times) {
        const timespec both[] = {time, time};
        if (utimensat(AT_FDCWD, path.c_str(), both, AT_SYMLINK_NOFOLLOW) != 0)
            throw std::system_error(errno, std::generic_category(), "cannot set the time of " + path);
    }
}

std::string task_folder_check(const program& what, const std::string& workspace, const job_settings& settings) {
    const bool is_private = what.directory == workspace + "/work" || what.directory == launching::folder_in_image + std::string("/work");
    // An image's own working directory is in the layer that takes the writes, and may be large, as may the rest of that layer.
    if (what.image && what.image->has_base && (!is_private || (what.image->is_writable && what.other_user() == 0)))
        return "covey_is_clean() { false; }\n";
    std::string code = "covey_list_tree() {\n";
    for (const auto& [each, name] : settings.volumes) code += "[ \"$1\" != " + shell_line({each}) + " ] || return 0\n";
    code += R"(covey_listed="$covey_listed $1"
[ -d "$1" ] && [ ! -L "$1" ] || return 0
for covey_each in "$1"/* "$1"/.[!.]* "$1"/..?*; do [ ! -e "$covey_each" ] && [ ! -L "$covey_each" ] || covey_list_tree "$covey_each"; done
}
covey_list() {
set -- "${TMPDIR:-/dev/null}"/* "${TMPDIR:-/dev/null}"/.*; covey_listed="$# $*"
case $HOME in )";
    code += shell_line({launching::folder_in_image + std::string("/home")}) + "|" + shell_line({what.folder + "/home"});
    code += ") covey_list_tree \"$HOME\";; esac\n";
    if (what.confined) code += "covey_list_tree /dev/shm\n";
    // What a task leaves running becomes a child of this shell, or of the wrapper around it.
    code += std::string("covey_reaper=") + (what.wrap != nullptr ? "$PPID" : "$$") +
            R"(; covey_each=/proc/$covey_reaper/task/$covey_reaper/children
[ -r "$covey_each" ] || return 1
read -r covey_rest <"$covey_each"; covey_listed="$covey_listed $covey_rest"
}
covey_list; covey_first_listed=$covey_listed
covey_is_clean() { covey_list && [ "$covey_listed" = "$covey_first_listed" ])";
    if (!is_private) return code + "; }\n";
    code += " && covey_is_stamped .; }\ncovey_is_stamped() {\n";
    for (const auto& [each, name] : settings.volumes) code += "[ \"$1\" != " + shell_line({"./" + each}) + " ] || return 0\n";
    return code + R"([ ! -L "$1" ] || return 0
if [ "$1" = . ] && [ -d ../done ]; then
# Moving the outputs away has changed its time.
for covey_each in ../times/* ../times/.[!.]* ../times/..?*; do [ ! -e "$covey_each" ] || [ -e "${covey_each#../times/}" ] || return 1; done
for covey_each in * .[!.]* ..?*; do [ ! -L "$covey_each" ] || return 1; done
elif [ ! -e "../times/$1" ] || [ "$1" -nt "../times/$1" ] || [ "$1" -ot "../times/$1" ]; then return 1; fi
[ -d "$1" ] || return 0
for covey_each in "$1"/* "$1"/.[!.]* "$1"/..?*; do [ ! -e "$covey_each" ] || covey_is_stamped "$covey_each" || return 1; done
}
)";
}

task_batch::task_batch(const job_spec& spec, std::uint64_t token, const std::string& lines)
    : m_mark(mark_start + std::to_string(token) + ":"),
      m_tasks(task_set::parse(spec.settings.array.batch.value_or("")).numbers()),
      m_ends_at_failure(spec.settings.array.max_failures.has_value()) {
    if (m_tasks.empty()) throw std::runtime_error("the batch has no tasks");
    for (const auto& each : spec.settings.outputs) {
        m_outputs.push_back(each.first);
        const auto overlaps = [&each](const auto& other) {
            return (other.first + "/").starts_with(each.first + "/") || each.first.starts_with(other.first + "/");
        };
        if (each.first == "." || std::ranges::any_of(spec.settings.volumes, overlaps)) m_tasks.resize(1);
    }
    std::ranges::copy_if(spec.environment, std::back_inserter(m_variables), [](const std::string& each) {
        return restore_variables({each}).empty() &&
               std::min(find_placeholder(each, "{task}"), find_placeholder(each, "{line}")) != each.npos;
    });
    if (lines.empty()) return;
    m_lines = read_task_lines(lines, m_tasks);
    std::size_t count = 0;
    for (std::size_t bytes = 0; count < m_lines.size() && bytes < max_batch_line_bytes; ++count) bytes += m_lines[count].size();
    m_lines.resize(count);
    m_tasks.resize(count);
}

void task_batch::prepare_outputs(program& what, const std::string& workspace) const {
    if (m_outputs.empty() || m_tasks.size() == 1) return;
    const std::string name = std::string("/") + moved_outputs_folder;
    std::filesystem::create_directory(workspace + name);
    launching::give_folder(workspace + name, what.other_user());
    if (!what.folder.empty()) what.mounts[launching::folder_in_image + name] = {launching::mount_kind::writable, workspace + name};
}

/// A task that was asked to end gets no mark, whatever its exit code. Each task has a journal of its own.
void task_batch::wrap(program& what, const std::string& folder_check) const {
    const bool has_lines = !m_lines.empty();
    std::vector<std::string> variables = what.environment;
    std::erase_if(variables, [](const std::string& each) { return each.find('=') == std::string::npos; });  // removals
    std::string exports, command = restore_variables(variables) + shell_line({what.file.empty() ? what.argv[0] : what.file});
    for (const std::string& each : m_variables) {
        if (value_in(variables, each.substr(0, each.find('='))) == each.substr(each.find('=') + 1))
            exports += " " + word_for_task(each, has_lines);
    }
    for (std::size_t i = 1; i < what.argv.size(); ++i) command.append(" ").append(word_for_task(what.argv[i], has_lines));
    if (has_lines && (exports + command).find(R"("$COVEY_TASK_LINE")") == std::string::npos) command += R"( "$COVEY_TASK_LINE")";
    std::string may_go_on = m_ends_at_failure || !m_outputs.empty() ? "[ $# != 0 ] && [ $covey_code = 1000 ]" : "[ $# != 0 ]";
    for (std::size_t i = 0; i < m_outputs.size(); ++i) {
        may_go_on += " && mv -- " + word_for_task(m_outputs[i], false) + " ../" + moved_outputs_folder + "/$COVEY_TASK." +
                     std::to_string(i) + " 2> /dev/null";
    }
    const std::string mark = "printf %s " + shell_line({m_mark}) + "$covey_code";
    const std::string clock = "read -r covey_now covey_rest </proc/uptime; covey_now=${covey_now%.*}${covey_now#*.}\n";
    const std::string script =
        "unset COVEY_READY_FD COVEY_LAUNCHER_FD; covey_stop=; trap covey_stop=1 TERM INT\n" + folder_check + clock +
        "covey_end=$((covey_now + " + std::to_string(batch_time_ms / 10) + ")) covey_job=$COVEY_JOB_INSTANCE\n" +
        "while [ $# != 0 ] && [ $covey_now -lt $covey_end ]; do\n" + "export COVEY_TASK=$1 COVEY_JOB_INSTANCE=$covey_job.$1; shift\n" +
        (has_lines ? "COVEY_TASK_LINE=$1; export COVEY_TASK_LINE; shift\n" : "") + (exports.empty() ? "" : "export" + exports + "\n") +
        "[ -n \"$covey_stop\" ] || " + command + "\ncovey_code=$(($? + 1000)); [ -z \"$covey_stop\" ] || exit 143\n" + may_go_on +
        " && covey_is_clean || covey_code=$((covey_code + 1000))\n" + clock +
        "[ $# != 0 ] || [ $covey_now -ge $covey_end ] || covey_code=$((covey_code + 1000))\n" + mark + "; " + mark + " >&2\n" +
        "[ $covey_code -lt 2000 ] || break\nexport " + quiet_starter_variable + "=1\ndone";
    what.adopts_orphans = true;
    what.file.clear();
    what.argv = {"/bin/sh", "-c", script, "peerd task"};
    for (std::size_t i = 0; i < m_tasks.size(); ++i) {
        what.argv.push_back(std::to_string(m_tasks[i]));
        if (has_lines) what.argv.push_back(m_lines[i]);
    }
}

void task_batch::emit(bool is_error, std::string text, std::vector<happening>& to) {
    if (text.empty()) return;
    stream& from = m_streams.at(is_error ? 1 : 0);
    from.has_open_line = !text.ends_with('\n');
    const std::uint32_t task = m_tasks[std::min(from.task - (from.is_after_last ? 1 : 0), m_tasks.size() - 1)];
    const std::int32_t status = !is_error && !std::exchange(from.has_output, true) && !from.is_after_last ? first_output : 0;
    to.push_back({is_error ? happening::what::error_output : happening::what::output, task, status, std::move(text)});
}

void task_batch::end_task(bool is_error, int exit_code, std::vector<happening>& to) {
    stream& from = m_streams.at(is_error ? 1 : 0);
    if (from.has_open_line) emit(is_error, "\n", to);
    if (is_error && exit_code != 0) emit(true, "peerd: this task has failed with exit code " + std::to_string(exit_code) + "\n", to);
    from.has_output = false;
    if (from.task++ != m_exit_codes.size() || m_exit_codes.size() == m_tasks.size()) return;
    m_exit_codes.push_back(exit_code);
    m_last_end = steady_ms();
}

std::vector<happening> task_batch::filter(happening what) {
    const std::lock_guard lock(m_mutex);
    std::vector<happening> all;
    if (what.kind != happening::what::output && what.kind != happening::what::error_output) {
        for (const bool is_error : {false, true}) {
            if (what.kind != happening::what::ended) break;
            emit(is_error, std::exchange(m_streams.at(is_error ? 1 : 0).unread, {}), all);
            if (m_streams.at(is_error ? 1 : 0).has_open_line) emit(is_error, "\n", all);
        }
        all.push_back(std::move(what));
        return all;
    }
    const bool is_error = what.kind == happening::what::error_output;
    std::string& unread = m_streams.at(is_error ? 1 : 0).unread;
    const std::string text = std::exchange(unread, {}) + what.text;
    std::size_t begin = 0;
    for (std::size_t at = 0; (at = text.find(mark_start, at)) != std::string::npos;) {
        const std::string_view rest = std::string_view(text).substr(at, m_mark.size() + mark_digits);
        if (!m_mark.starts_with(rest.substr(0, m_mark.size()))) {
            ++at;
        } else if (rest.size() < m_mark.size() + mark_digits) {
            unread = rest;
            break;
        } else {
            emit(is_error, text.substr(begin, at - begin), all);
            const int number = std::atoi(std::string(rest.substr(m_mark.size())).c_str());
            end_task(is_error, std::clamp(number % 1000, 0, 255), all);
            m_streams.at(is_error ? 1 : 0).is_after_last = number >= 2000;
            m_has_time_left = m_has_time_left || number >= 3000;
            begin = at += rest.size();
        }
    }
    emit(is_error, text.substr(begin, text.size() - begin - unread.size()), all);
    return all;
}

batch_outcome task_batch::outcome() const {
    const std::lock_guard lock(m_mutex);
    return {m_exit_codes, m_has_time_left};
}

std::chrono::milliseconds task_batch::last_end() const {
    const std::lock_guard lock(m_mutex);
    return m_last_end;
}

std::vector<std::uint32_t> task_batch::ended_tasks() const { return {m_tasks.begin(), m_tasks.begin() + std::ssize(outcome().exit_codes)}; }

std::vector<std::uint32_t> task_batch::succeeded_tasks() const {
    const std::lock_guard lock(m_mutex);
    std::vector<std::uint32_t> all;
    for (std::size_t i = 0; i < m_exit_codes.size(); ++i) {
        if (m_exit_codes[i] == 0) all.push_back(m_tasks[i]);
    }
    return all;
}

std::uint32_t task_batch::last_started() const {
    const std::lock_guard lock(m_mutex);
    const bool has_next = !m_streams[0].is_after_last && !m_streams[1].is_after_last;
    return m_tasks[std::min(m_exit_codes.size() - (has_next ? 0 : 1), m_tasks.size() - 1)];
}

bool task_batch::fail(std::uint32_t task) {
    const std::lock_guard lock(m_mutex);
    const auto at = static_cast<std::size_t>(std::ranges::find(m_tasks, task) - m_tasks.begin());
    if (at >= m_exit_codes.size() || m_exit_codes[at] != 0) return false;
    m_exit_codes[at] = 1;
    return true;
}

void task_batch::fail_all() {
    const std::lock_guard lock(m_mutex);
    std::ranges::replace(m_exit_codes, 0, 1);
}

}  // namespace peerd
