// Commands on other peers.
#include <covey/actor/spawn_actor.hpp>
#include <covey/call/remote.hpp>
#include <covey/call/service_host.hpp>
#include <covey/net/certificate.hpp>
#include <covey/process/impl/remote/handles.hpp>
#include <covey/task/future.hpp>

#include <array>

namespace covey::detail::processes {
namespace {

class remote_link final : public link {
public:
    remote_link(actor<process_actor> there, const command_spec& spec) : link(name_of(spec), spec.max_output), m_actor(std::move(there)) {}

    task<bool> write(std::string bytes, bool is_last) override { return m_actor.call<&process_actor::write>(std::move(bytes), is_last); }
    task<std::string> read(bool from_errors) override {
        future<std::string>& pending = m_reads[from_errors ? 1 : 0];
        const task_context& reader = co_await get_context();
        if (m_has_ended[from_errors ? 1 : 0]) co_return std::string();
        if (!pending) pending = detach(reader, m_actor.call<&process_actor::read>(from_errors));
        std::string piece = co_await pending;
        m_has_ended[from_errors ? 1 : 0] = piece.empty();
        co_return piece;
    }
    task<void> require_complete(bool from_errors) override {
        future<void>& pending = m_checks[from_errors ? 1 : 0];
        const task_context& reader = co_await get_context();
        if (!pending) pending = detach(reader, m_actor.call<&process_actor::require_complete>());
        co_await pending;
    }
    task<command_result> end(ending how) override {
        command_result result = co_await m_actor.call<&process_actor::end>(how);
        if (how != ending::finish) co_return result;
        for (std::size_t i = 0; i < m_reads.size(); ++i) {
            if (!m_reads[i]) continue;
            const std::string unread = co_await shield(m_reads[i]);
            (i == 0 ? result.output : result.errors).insert(0, unread);
        }
        co_return result;
    }
    task<void> signal(int number) override { return m_actor.call<&process_actor::signal>(number); }

private:
    /// The reply may be on its way when the reader is cancelled, so the call is the link's and not the reader's.
    template <class T>
    static future<T> detach(const task_context& reader, task<T> call) {
        service_host& host = service_host::of(reader);
        auto begun = make_future<T>(host.control_context());
        host.spawn_control(std::move(begun.second)(std::move(call)));
        return std::move(begun.first);
    }

    actor<process_actor> m_actor;
    // Of standard output and standard error.
    std::array<future<std::string>, 2> m_reads;
    std::array<future<void>, 2> m_checks;
    std::array<bool, 2> m_has_ended{};
};

task<void> hold([[maybe_unused]] std::shared_ptr<const void> resources, std::shared_ptr<child> running) {
    co_await on_io_thread(running->wait());
}

}  // namespace

void require_member(const context& call) {
    if (call.caller() != call.self() && call.caller_role() != net::link_role::peer)
        throw error(errc::auth_failed, "only a member may use commands and sandboxes");
}

task<command_result> run_for_caller(context& call, command what) {
    require_member(call);
    return process::try_run(std::move(what));
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): a context outlives its function
task<actor<process_actor>> start_for_caller(context& call, command what) {
    require_member(call);
    child_order prepared = co_await prepare_launch(what.spec());
    prepared.has_open_input = true;
    std::shared_ptr<child> started;
    const std::shared_ptr<link> running = co_await start_here(std::move(prepared), &started);
    const task_context& here = co_await get_context();
    hold_until_end(here, call.resources(), started);
    co_return co_await share_link(call.self(), running);
}

task<actor<process_actor>> share_link(peer_id self, std::shared_ptr<link> running) {
    const handover<link> offer(std::move(running));
    co_return co_await covey::spawn_actor<process_actor>(on(self), offer.ticket());
}

std::shared_ptr<link> link_to(actor<process_actor> there, const command_spec& spec) {
    return std::make_shared<remote_link>(std::move(there), spec);
}

void hold_until_end(const task_context& here, std::shared_ptr<const void> resources, std::shared_ptr<child> running) {
    if (resources != nullptr) service_host::of(here).spawn(hold(std::move(resources), std::move(running)));
}

namespace {

task<process> handle_of(task<actor<process_actor>> starting, command_spec spec) {
    co_return process(link_to(co_await std::move(starting), spec));
}

}  // namespace
}  // namespace covey::detail::processes

namespace covey {

task<command_result> process::run(const call_options& where, command what) {
    detail::processes::success_rule rule(what.spec());
    return detail::processes::require_success(std::move(rule), try_run(where, std::move(what)));
}

task<command_result> process::try_run(const call_options& where, command what) {
    detail::processes::check(what.spec());
    return remote(where, fn<detail::processes::run_for_caller>, std::move(what));
}

task<process> process::start(const call_options& where, command what) {
    detail::processes::check(what.spec());
    auto starting = remote(where, fn<detail::processes::start_for_caller>, what);
    return detail::processes::handle_of(std::move(starting), what.spec());
}

}  // namespace covey
