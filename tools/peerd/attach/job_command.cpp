// The daemon's side of `peerd exec`.
#include <peerd/attach/job_ends.hpp>

#include <peerd/bundles/image.hpp>
#include <peerd/launch/shared_namespaces.hpp>

#include <covey/impl/launcher_proxy.hpp>
#include <covey/impl/peer_variables.hpp>

#include <fstream>

#include <linux/nsfs.h>
#include <sys/ioctl.h>
#include <sys/stat.h>

namespace peerd {

namespace {

constexpr int max_commands = 256;
std::atomic<int> running_commands{0};

/// A command with the descriptors that it needs until it has started.
struct command_start {
    program what;
    std::shared_ptr<const process_plan> plan;
    group_membership group;
    std::vector<descriptor> files{};
    int output = -1, errors = -1;
    std::optional<confined_namespaces> namespaces{};

    int keep(descriptor file) { return files.emplace_back(std::move(file)).get(); }

    /// Bubblewrap builds the view again, and only joins the processes: nothing of the daemon runs where the job could reach it.
    bool share_processes() {
        namespaces = confined_namespaces::of(group.leader);
        if (namespaces) namespaces->admit(what.confined.value());
        return namespaces.has_value();
    }

    /// A job that is not confined has the daemon's rights, so the command enters its mounts, which include what it has written to its image.
    bool share_mounts() {
        const std::vector<pid_t> inside = children_of(group.leader);
        const std::string first = inside.empty() ? "" : std::to_string(inside[0]);
        auto entered = std::make_shared<mount_namespace>(mount_namespace{descriptor(), open_namespace(first, "mnt"), descriptor()});
        if (first.empty() || !entered->mounts) return false;
        entered->user = descriptor(ioctl(entered->mounts.get(), NS_GET_USERNS));
        if (is_same_namespace(entered->user, open_namespace("self", "user"))) entered->user.reset();
        what.within = std::move(entered);
        what.wrap = nullptr;
        what.restricted.read_only.clear();  // those mounts have them
        return true;
    }

    static std::vector<pid_t> children_of(pid_t parent) {
        std::ifstream children("/proc/" + std::to_string(parent) + "/task/" + std::to_string(parent) + "/children");
        return {std::istream_iterator<pid_t>(children), {}};
    }
};

program describe_command(const running_process& beside, const channel_request& request) {
    program what = describe_process(*beside.plan, beside.number, {});
    what.file.clear();
    what.argv = request.words;
    if (what.argv.empty()) what.argv = {"/bin/sh", "-c", "command -v bash > /dev/null && exec bash; exec sh"};
    // The shell looks it up in the job's PATH.
    if (what.argv[0].find('/') == std::string::npos) what.argv.insert(what.argv.begin(), {"/bin/sh", "-c", R"(exec "$@")", "peerd exec"});
    // A covey program that is started here is no peer of the job.
    what.environment.insert(what.environment.end(), covey::detail::peer_variables.begin(), covey::detail::peer_variables.end());
    what.environment.insert(what.environment.end(), {"COVEY_CLUSTER", "COVEY_KEY_FILE", "COVEY_PAUSE_FILE"});
    what.has_terminal = !request.terminal.empty();
    if (what.has_terminal) what.environment.push_back("TERM=" + request.terminal);
    what.named_fds.clear();
    what.inherited_fd = -1;
    return what;
}

/// Runs on a thread of its own, because the command is killed when the thread that has started it ends. It reports "STATUS TEXT".
void supervise_command(std::unique_ptr<command_start> start, const descriptor& reader) {
    const descriptor job = open_pidfd(start->group.leader);
    std::string report;
    try {
        if (!job) throw std::runtime_error("the job's process has ended, or this needs Linux 5.3");
        const pid_t pid = spawn(start->what, [&its = *start] {
            return its.group.join() && detach_child(its.what) &&
                   (its.output < 0 || (dup2(its.output, STDOUT_FILENO) >= 0 && dup2(its.errors, STDERR_FILENO) >= 0));
        });
        start.reset();
        const descriptor command = open_pidfd(pid);
        std::vector<pollfd> files{{command.get(), POLLIN, 0}, {job.get(), POLLIN, 0}, {reader.get(), POLLIN, 0}};
        while (command && std::ranges::none_of(files, &pollfd::revents)) poll_until(files, process_group::clock::time_point::max());
        const bool has_job_ended = files[1].revents != 0;
        if (files[0].revents == 0) {
            kill(-pid, SIGHUP);
            files.resize(1);
            poll_until(files, process_group::clock::now() + grace);
            kill(-pid, SIGKILL);
        }
        int status = 0;
        waitpid(pid, &status, 0);
        report = std::to_string(status) + (has_job_ended ? " the job's process has ended" : " ");
    } catch (const start_failure& failure) {
        report = std::to_string(W_EXITCODE(failure.exit_code, 0)) + " " + failure.what;
    } catch (const std::exception& failure) {
        report = std::to_string(W_EXITCODE(1, 0)) + " " + failure.what();
    }
    start.reset();
    covey::detail::send_with_files(reader.get(), report);
    --running_commands;
}

class command_end final : public channel_end {
public:
    command_end(std::unique_ptr<command_start> start, std::uint64_t size) : m_has_terminal(start->what.has_terminal) {
        if (m_has_terminal) {
            terminal_ends ends = open_terminal();
            resize_terminal(ends.master, size);
            m_input = descriptor(fcntl(ends.master.get(), F_DUPFD_CLOEXEC, 0));
            m_output = std::move(ends.master);
            start->what.input_fd = start->keep(std::move(ends.slave));
        } else {
            const auto connect = [&start](descriptor& own, bool is_read_here) {
                pipe_ends ends = make_pipe();
                own = std::move(is_read_here ? ends.read : ends.write);
                fcntl(own.get(), F_SETFL, O_NONBLOCK);
                return start->keep(std::move(is_read_here ? ends.write : ends.read));
            };
            start->what.input_fd = connect(m_input, false);
            start->output = connect(m_output, true);
            start->errors = connect(m_errors, true);
        }
        // The command may open these again.
        for (const int each : {start->what.input_fd, start->output, start->errors}) {
            const uid_t user = start->what.other_user();
            if (user != 0 && each >= 0 && fchown(each, user, user) != 0) throw_errno("fchown");
        }
        const auto reader = std::make_shared<descriptor>();
        std::tie(m_report, *reader) = make_message_pair();
        fcntl(m_report.get(), F_SETFL, O_NONBLOCK);
        const auto moved = std::make_shared<std::unique_ptr<command_start>>(std::move(start));
        start_without_signals([moved, reader] { supervise_command(std::move(*moved), *reader); }).detach();
        ++running_commands;
    }

    /// What a descendant writes after the command's end is passed on only briefly.
    covey::task<std::optional<channel_item>> read() override {
        while (!m_is_reported) {
            if (!m_end) m_end = read_now(m_report.get());
            std::optional<channel_item> item = m_end && m_late_reads-- <= 0 ? std::nullopt : read_output();
            if (item) co_return item;
            if (m_end) {
                m_is_reported = true;
                co_return channel_item{channel_item::type::exited, std::strtoull(m_end->c_str(), nullptr, 10),
                                       m_end->substr(m_end->find(' ') + 1)};
            }
            co_await wait_until_ready({{m_output.get(), POLLIN, 0}, {m_errors.get(), POLLIN, 0}, {m_report.get(), POLLIN, 0}});
        }
        co_return std::nullopt;
    }

    /// Input that the command does not read is dropped.
    covey::task<void> write(channel_item item) override {
        if (item.kind == channel_item::type::data && m_input) co_await write_whole(m_input.get(), std::move(item.text));
        if (item.kind == channel_item::type::resize && m_has_terminal) resize_terminal(m_input, item.number);
        if (item.kind == channel_item::type::end && !m_has_terminal) m_input.reset();
    }

private:
    std::optional<channel_item> read_output() {
        for (int turn = 0; turn < 2; ++turn) {
            m_reads_errors = !m_reads_errors;
            descriptor& from = m_reads_errors ? m_errors : m_output;
            std::optional<std::string> bytes = from ? read_now(from.get()) : std::nullopt;
            if (bytes && !bytes->empty())
                return channel_item{m_reads_errors ? channel_item::type::errors : channel_item::type::data, 0, std::move(*bytes)};
            if (bytes) from.reset();
        }
        return std::nullopt;
    }

    const bool m_has_terminal;
    descriptor m_input, m_output, m_errors, m_report;
    std::optional<std::string> m_end;
    int m_late_reads = 64;
    bool m_reads_errors = false, m_is_reported = false;
};

}  // namespace

std::shared_ptr<channel_end> start_command(const running_process& beside, const channel_request& request, std::string& note) {
    if (running_commands >= max_commands) throw std::runtime_error("256 commands of `peerd exec` run on this daemon already");
    auto start = std::make_unique<command_start>(command_start{describe_command(beside, request), beside.plan, beside.group});
    if (start->what.confined) {
        if (!start->share_processes()) note = "this command does not see the job's processes, whose namespaces the daemon cannot open";
    } else if (start->what.wrap != nullptr && !start->share_mounts()) {
        note = "this command does not see what the job has written to its image, whose mounts the daemon cannot open";
    }
    return std::make_shared<command_end>(std::move(start), request.number);
}

}  // namespace peerd
