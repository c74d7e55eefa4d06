#include <covey/process/detail/bubblewrap.hpp>
#include <covey/process/impl/link.hpp>
#include <covey/process/impl/sandboxes/box.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/util/cgroup.hpp>
#include <covey/util/text.hpp>

#include <random>
#include <system_error>

namespace covey::detail::processes {
namespace {

constexpr std::uint32_t default_memory_mib = 1024;

/// Under root each sandbox is a user of its own, because the kernel counts processes by user. systemd leaves this range unassigned.
std::uint32_t unused_user() {
    std::random_device random;
    return std::uniform_int_distribution<std::uint32_t>(0x7000'0000, 0x7ff0'0000)(random);
}

/// Returns what all commands of a sandbox have in common. `user` applies under root. Blocks.
launching::launch_request sandbox_request(const prepared_image& prepared, const box_settings& settings, std::uint32_t user) {
    launching::launch_request wanted;
    wanted.image = launching::inspect_image(prepared.root, true, prepared.environment);
    wanted.sandbox = {settings.disk_mib, settings.host_network, launching::is_full_root() ? user : 0};
    return wanted;
}

/// Returns how to start the sandbox's runtime, without its input and cgroup. Blocks. Throws std::system_error.
child_order runtime_order(const launching::launch_request& inside, const box_settings& settings) {
    std::vector<descriptor> inherited;
    inherited.push_back(agent_file());
    command_spec spec;
    spec.errors = output_mode::merge;
    spec.timeout = settings.timeout;
    spec.grace = duration::zero();
    spec.inherits_variables = false;
    if (const char* const path = std::getenv("PATH")) spec.variables["PATH"] = path;
    spec.arguments = {settings.runtime, agent_path, inside.image->root, std::to_string(settings.disk_mib),
                      settings.host_network ? "host" : "none"};
    if (settings.runtime.empty()) {
        inherited.push_back(memory_file(system_call_filter()));
        const launching::launch made = launching::derive_launch(inside, {});
        launching::create_files(made);
        spec.arguments = launching::bubblewrap_command(made.view.value(), {.dies_with_parent = false});
        spec.arguments.insert(spec.arguments.end(), {agent_path, "serve"});
    }
    child_order made = order_of(std::move(spec), {});
    made.wanted.fixed.what = action::execute_runtime;
    made.inherited = std::move(inherited);
    return made;
}

}  // namespace

void check_for_sandbox(const command_spec& spec) {
    check(spec);
    if (!spec.environment.empty() || !spec.shared.empty() || spec.output == output_mode::inherit || spec.errors == output_mode::inherit)
        throw error(errc::bad_argument, "a command in a sandbox cannot use in(), share() or output_mode::inherit");
}

task<std::shared_ptr<box>> box::create(image description, box_settings settings) {
    if (settings.memory_mib == 0) {
        settings.memory_mib = default_memory_mib;
        settings.allow_sampled_memory = true;
    }
    if (const char* const runtime = std::getenv("COVEY_SANDBOX_RUNTIME"); runtime != nullptr && settings.runtime.empty())
        settings.runtime = runtime;
    const auto self = std::make_shared<box>();
    std::exception_ptr failure;
    try {
        // First, so that a refusal does not wait for the build.
        co_await blocking([&] { self->m_cgroup = create_sandbox_cgroup(settings); });
        const prepared_image prepared = co_await await_image(std::move(description));
        self->m_user = unused_user();
        child_order runtime = co_await blocking([&] {
            if (const std::string obstacle = settings.runtime.empty() ? launching::bubblewrap_obstacle() : ""; !obstacle.empty())
                throw sandbox_error("cannot create a sandbox: " + obstacle);
            self->m_inside = sandbox_request(prepared, settings, self->m_user);
            const std::shared_ptr<const void> hold = hold_with_folder(prepared, self->m_inside);
            child_order made = runtime_order(self->m_inside, settings);
            made.holds.push_back(hold);
            return made;
        });
        co_await on_io_thread(self->start(std::move(runtime), settings));
        co_return self;
    } catch (const std::system_error& cause) {
        failure = std::make_exception_ptr(sandbox_error(std::string("cannot create a sandbox: ") + cause.what()));
    } catch (...) {
        failure = std::current_exception();
    }
    if (self->m_runtime != nullptr) co_await shield(on_io_thread(self->m_runtime->kill()));
    if (!self->m_cgroup.empty()) util::remove_cgroup(self->m_cgroup);
    std::rethrow_exception(failure);
}

task<void> box::start(child_order runtime, box_settings settings) {
    const std::string prefix = "cannot create a sandbox: ";
    descriptor_pair control = socket_pair(SOCK_SEQPACKET);
    m_control.open(std::move(control.own));
    const message setup{.type = message_type::setup,
                        .values = {m_user, settings.max_processes, settings.disk_mib, is_memory_sampled() ? settings.memory_mib : 0}};
    send_message(m_control.get(), setup);
    runtime.input = std::move(control.other);
    runtime.wanted.cgroup = m_cgroup;
    task<std::shared_ptr<child>> starting = child::start(std::move(runtime));
    try {
        m_runtime = co_await std::move(starting);
    } catch (const process_error& failure) {
        throw sandbox_error(prefix + failure.what());
    }
    const std::optional<message> answer = co_await m_control.receive();
    if (answer && answer->type == message_type::ready) co_return;
    if (answer) throw sandbox_error(prefix + util::printable(answer->text()));
    const command_result result = co_await m_runtime->finish();
    throw sandbox_error(prefix + "its runtime ended: " + result.status.describe() + (result.output.empty() ? "" : "\n") +
                        error_tail(result.output));
}

child_order box::launch_inside(command_spec spec) {
    check_for_sandbox(spec);
    child_order made = order_of(std::move(spec), m_inside);
    made.sandbox = shared_from_this();
    return made;
}

task<void> box::send(message what, std::vector<descriptor> descriptors) {
    while (!m_reason) {
        if (send_message(m_control.get(), what, descriptors)) co_return;
        if (errno == EPIPE || errno == ECONNRESET) break;
        if (errno != EAGAIN) throw_system_failure("sendmsg");
        co_await m_control.wait(true);
    }
    exit_status status;
    status.reason = co_await stop();
    throw sandbox_error("the sandbox has ended: " + status.describe());
}

bool box::is_out_of_memory() const {
    // The cgroup is removed at the end.
    return !m_cgroup.empty() && util::read_counter(m_cgroup + "/memory.events", "oom_kill").value_or(1) != 0;
}

task<end_reason> box::stop() {
    m_runtime->request_stop(end_reason::stopped);
    co_return co_await wait();
}

task<end_reason> box::wait() {
    const exit_status status = co_await m_runtime->wait();
    if (m_reason) co_return *m_reason;
    m_reason = status.reason == end_reason::finished ? end_reason::stopped : status.reason;
    if (message last; receive_message(m_control.get(), last) == reception::complete && last.type == message_type::out_of_memory)
        m_reason = end_reason::out_of_memory;
    m_control.close();
    co_return *m_reason;
}

}  // namespace covey::detail::processes
