// The handle of a sandbox, and its actor.
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/remote.hpp>
#include <covey/process/impl/remote/handles.hpp>

namespace covey::detail::processes {
namespace {

void check_options(const image& environment, const sandbox_options& options) {
    const auto require = [](bool holds, const char* rule) {
        if (!holds) throw error(errc::bad_argument, std::string("cannot create a sandbox: ") + rule);
    };
    require(!environment.base().empty(), "it needs an image with a base, because it sees none of the host's files; use image::from");
    require(options.cores == 0 || (options.cores >= 0.01 && options.cores <= 1e6), "cores must be zero, or at least 0.01");
    require(options.timeout > duration::zero(), "timeout must be positive");
    require(options.max_processes != 0 && options.disk_mib != 0, "max_processes and disk_mib must be positive");
}

task<process> process_in(task<std::shared_ptr<link>> starting) { co_return process(co_await std::move(starting)); }

task<command_result> result_in(task<std::shared_ptr<link>> starting) { co_return co_await run_to_end(co_await std::move(starting)); }

/// Keeps the sandbox while the task runs.
template <class T>
task<T> holding([[maybe_unused]] actor<sandbox_actor> there, task<T> work) {
    co_return co_await std::move(work);
}

}  // namespace

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its function
task<sandbox> create_for_caller(context& call, image environment, box_settings settings) {
    require_member(call);
    const std::shared_ptr<box> created = co_await box::create(std::move(environment), std::move(settings));
    const auto stop = [created](box*) { kill_in_background(created->runtime()); };
    const handover<box> offer(std::shared_ptr<box>(created.get(), stop));
    const task_context& here = co_await get_context();
    hold_until_end(here, call.resources(), created->runtime());
    const endpoint address = call.members().front().address();
    actor<sandbox_actor> host = co_await covey::spawn_actor<sandbox_actor>(on(call.self()), offer.ticket(), address);
    co_return sandbox(std::move(host), created->is_memory_sampled());
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its function
task<actor<process_actor>> sandbox_actor::start(context& call, command what, bool is_streamed, file_transfer transfer) {
    require_member(call);
    child_order prepared = m_box->launch_inside(what.spec());
    prepared.has_open_input = is_streamed;
    prepared.has_output_reader = is_streamed && transfer.what == action::read_file;  // a download
    prepared.wanted.fixed.what = transfer.what;
    prepared.wanted.fixed.file_mode = transfer.mode;
    prepared.wanted.fixed.file_bytes = transfer.bytes;
    co_return co_await share_link(call.self(), co_await start_here(std::move(prepared)));
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its function
task<endpoint> sandbox_actor::publish(context& call, std::uint16_t port, endpoint address) {
    require_member(call);
    if (address.address == endpoint{}.address) address = endpoint::v4(127, 0, 0, 1, address.port);
    address.port = co_await on_io_thread(m_box->publish(port, address));
    if (address.is_unspecified() && m_address.is_v4()) address.address = m_address.address;
    co_return address;
}

task<end_reason> sandbox_actor::end(context& call, ending how) {
    require_member(call);
    return on_io_thread(how == ending::stop ? m_box->stop() : m_box->wait());
}

task<std::shared_ptr<link>> start_inside(actor<sandbox_actor> there, command what, bool is_streamed, file_transfer transfer) {
    check_for_sandbox(what.spec());
    co_return link_to(co_await there.call<&sandbox_actor::start>(what, is_streamed, transfer), what.spec());
}

}  // namespace covey::detail::processes

namespace covey {

task<sandbox> sandbox::create(image environment, const sandbox_options& options) {
    detail::processes::check_options(environment, options);
    const call_options where{.target = options.target,
                             .cores = options.cores,
                             .memory_mib = options.memory_mib,
                             .resources = options.resources,
                             .where = options.where};
    const detail::processes::box_settings settings{.cores = options.cores,
                                                   .memory_mib = options.memory_mib,
                                                   .max_processes = options.max_processes,
                                                   .disk_mib = options.disk_mib,
                                                   .timeout = options.timeout,
                                                   .allow_sampled_memory = options.allow_sampled_memory,
                                                   .host_network = options.host_network,
                                                   .runtime = std::string(options.runtime)};
    return remote(where, fn<detail::processes::create_for_caller>, std::move(environment), settings);
}

task<command_result> sandbox::run(command what) const {
    detail::processes::success_rule rule(what.spec());
    return detail::processes::require_success(std::move(rule), try_run(std::move(what)));
}

task<command_result> sandbox::try_run(command what) const {
    using namespace detail::processes;
    return holding(m_actor, result_in(start_inside(m_actor, std::move(what), false, {})));
}

task<process> sandbox::start(command what) const {
    return detail::processes::process_in(detail::processes::start_inside(m_actor, std::move(what), true, {}));
}

task<endpoint> sandbox::publish(std::uint16_t port, endpoint address) const {
    if (port == 0) throw error(errc::bad_argument, "sandbox::publish needs the port that the sandbox's server listens on");
    return detail::processes::holding(m_actor, m_actor.call<&detail::processes::sandbox_actor::publish>(port, address));
}

task<end_reason> sandbox::stop() const {
    using namespace detail::processes;
    return holding(m_actor, m_actor.call<&sandbox_actor::end>(ending::stop));
}

task<end_reason> sandbox::wait() const {
    using namespace detail::processes;
    return holding(m_actor, m_actor.call<&sandbox_actor::end>(ending::wait));
}

}  // namespace covey
