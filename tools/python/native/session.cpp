#include <python/native/job.hpp>
#include <python/native/session.hpp>

#include <covey/call/spawn.hpp>
#include <covey/mesh/view.hpp>

namespace pycovey {

using covey::errc;
using covey::task;

covey::task<payload> send_code(std::uint64_t key) {
    const payload_ptr code = covey::service_host::of(co_await covey::get_context()).get<session>()->published(key);
    if (code == nullptr) throw covey::error(errc::object_lost, "the caller no longer has this function");
    co_return *code;
}

namespace {

constexpr std::size_t max_in_flight = std::size_t{1} << 22;

task<result> send_put(covey::buffer<std::uint8_t> bytes, unsigned replicas) {
    const covey::put_options options{.replicas = replicas};
    co_return with_handle(co_await covey::put(std::move(bytes), options));
}

task<result> send_get(covey::byte_object data, bool may_copy) {
    try {
        result made = with_handle(data);
        auto view = std::make_shared<const foreign::byte_view>(co_await data.get());
        made.fetched.emplace(data, std::move(view));
        co_return made;
    } catch (const covey::error& e) {
        if (!may_copy || e.code() != errc::out_of_memory) throw;
    }
    co_return result(outcome_of(status::returned, co_await copy_to_heap(data)));
}

task<result> send_rescue(std::vector<std::weak_ptr<call>> stored) {
    for (const std::weak_ptr<call>& each : stored) {
        const call_ptr alive = each.lock();
        const result_ptr ended = alive != nullptr ? alive->get() : nullptr;
        if (ended == nullptr || alive->is_read()) continue;
        std::vector<flow_output> outputs(ended->count());
        for (std::size_t i = 0; i < outputs.size(); ++i) outputs[i] = alive->output(i);
        result same = *ended;
        try {
            const std::vector<payload_ptr> copies = co_await copy_outputs(std::move(outputs));
            for (std::size_t i = 0; i < copies.size(); ++i) same.part(i) = *copies[i];
        } catch (const failed_input& e) {
            same = *e.cause;
        } catch (const covey::error&) {
            same = current_failure();
        }
        alive->replace(std::make_shared<const result>(std::move(same)));
    }
    co_return result();
}

task<result> send_fetch(covey::peer_id from, std::uint64_t key) {
    result made;
    made.data = co_await covey::remote(covey::on(from, {.idempotent = true}), covey::control_fn<send_code>(), key);
    co_return made;
}

}  // namespace

/// Counts a call, and fails it if the runtime drops its coroutine.
class session::in_flight {
public:
    in_flight(call_ptr what, std::shared_ptr<idle_workers> count) noexcept : m_call(std::move(what)), m_count(std::move(count)) {
        ++m_count->in_flight;
    }
    in_flight(in_flight&&) noexcept = default;
    in_flight& operator=(in_flight&&) = delete;
    ~in_flight() {
        if (m_call == nullptr) return;
        result dropped = with_status(status::failed);
        dropped.code = errc::shut_down;
        dropped.data.bytes = "covey has shut down";
        finish(std::make_shared<const result>(std::move(dropped)));
    }

    /// `news` gets the failure of a call that the program has made.
    static task<void> run(in_flight self, task<result> body, mailbox* news) {
        result made;
        result_ptr ended;
        try {
            made = co_await std::move(body);
        } catch (const failed_input& e) {
            ended = e.cause;
        } catch (...) {
            made = current_failure();
        }
        body = {};
        const bool has_failed = made.is == status::raised || made.is == status::raised_retryable || made.is == status::failed;
        if (has_failed && made.code != errc::shut_down && self.m_call->id != 0) made.is_seen = std::make_shared<std::atomic<bool>>(false);
        const bool is_news = made.is_seen != nullptr && !self.m_call->is_done();
        if (ended == nullptr) ended = std::make_shared<const result>(std::move(made));
        if (is_news) news->add_failure(ended);
        if (self.m_call->id != 0 && is_stored(*ended)) news->add_stored(self.m_call);
        // The caller has the small ones among several results, and reads them without the graph.
        const bool is_partly_read =
            is_stored(*ended) && std::ranges::any_of(ended->parts, [](const payload& each) { return !body_of(each); });
        std::vector<flow_output> read;
        if (is_partly_read) read.push_back(self.m_call->output(0));
        const bool has_counted = self.finish(ended);
        if (!has_counted && is_news) *ended->is_seen = true;
        if (has_counted && is_partly_read) co_await note_read(std::move(read));
    }

private:
    bool finish(result_ptr ended) noexcept {
        --m_count->in_flight;  // first, so that the caller's next call finds the workers idle
        return std::exchange(m_call, nullptr)->finish(std::move(ended));
    }

    call_ptr m_call;
    std::shared_ptr<idle_workers> m_count;
};

session::session(covey::service_host& host) : m_self(host.calls().self()), m_host(&host) {}

void session::on_close() {
    const std::lock_guard lock(m_mutex);
    m_host = nullptr;
    m_news->close();
}

std::vector<std::tuple<std::string, std::string, std::string>> session::members() {
    const std::lock_guard lock(m_mutex);
    std::vector<std::tuple<std::string, std::string, std::string>> all;
    if (m_host == nullptr) return all;
    const std::shared_ptr<const covey::mesh::view> view = m_host->calls().members();
    for (const covey::member& each : view->members) {
        if (each.role() == covey::member_role::observer) continue;
        const bool is_worker = covey::call_service::runs_this_build(each) && each.threads() != 0;
        all.emplace_back(each.name(), each.label(foreign::python_label).value_or(""),
                         is_worker ? each.label("python_workers").value_or("") : "");
    }
    return all;
}

std::vector<std::pair<std::string, std::uint32_t>> session::resources() {
    const std::lock_guard lock(m_mutex);
    std::vector<std::pair<std::string, std::uint32_t>> all;
    if (m_host == nullptr) return all;
    const std::shared_ptr<const covey::mesh::view> view = m_host->calls().members();
    for (const covey::peer_id id : worker_peers(m_host->calls())) {
        const covey::member* const each = view->find(id);
        if (each == nullptr || each->label("python_workers") == "0 0") continue;  // another peer has its share of the host
        all.insert(all.end(), {{"cores", each->threads()}, {"gpus", each->gpus()}, {"memory_mib", each->memory_mib()}});
        all.insert(all.end(), each->resources().begin(), each->resources().end());
    }
    return all;
}

std::string session::name() {
    const std::lock_guard lock(m_mutex);
    const std::shared_ptr<const covey::mesh::view> view = m_host != nullptr ? m_host->calls().members() : nullptr;
    const covey::member* const self = view != nullptr ? view->find(m_self) : nullptr;
    return self != nullptr ? std::string(self->name()) : std::string();
}

weak_calls session::made_calls() {
    const std::lock_guard lock(m_mutex);
    return m_made;
}

call_ptr session::start_with(call_ptr made, covey::function_ref<task<result>(const covey::task_context&)> make_body) {
    in_flight counted(made, m_idle);
    if (m_idle->in_flight > max_in_flight)
        throw covey::error(errc::overloaded, "4,194,304 calls are unfinished; wait for some, or use map");
    const std::lock_guard lock(m_mutex);
    std::optional<covey::service_host::shutdown_guard> guard;
    if (m_host != nullptr) guard.emplace(*m_host);
    if (!guard || !*guard) throw covey::error(errc::shut_down, "covey has shut down");
    const job_ptr& parent = parent_job();
    covey::task_context caller = m_host->calls().root_context();
    if (parent != nullptr && parent->context.job != 0) {
        caller.job = parent->context.job;
        caller.ancestry = parent->context.ancestry;
    }
    if (made->owner() != nullptr) m_made.add(made);
    task<result> body = make_body(caller);
    task<void> running = in_flight::run(std::move(counted), std::move(body), m_news.get());
    made->running = extension::begin_beside(m_host->calls(), caller, std::move(running), true, true);
    return made;
}

call_ptr session::start(call_ptr made, task<result> body) {
    return start_with(std::move(made), [&body](const covey::task_context&) { return std::move(body); });
}

call_ptr session::sign(submission& what) {
    call_ptr made = std::make_shared<call>(what.owner);
    const job_ptr& parent = parent_job();
    what.what.id = made->id = ++m_signed;
    made->title = what.what.how.title;
    what.what.origin = m_self;
    what.what.printer = parent != nullptr ? parent->what.printer : m_idle->are_used ? m_self : covey::peer_id();
    what.what.start = made->start_claim();
    return made;
}

call_ptr session::call_function(submission what) {
    call_ptr made = sign(what);
    start_with(
        made, [&](const covey::task_context& caller) { return send_function(caller, *made, std::move(what), m_idle.get(), m_news.get()); });
    if (const job_ptr& parent = parent_job()) parent->adopt(made);
    return made;
}

call_ptr session::kill_actor(const actor_link& link, std::string identity) {
    for (const std::weak_ptr<call>& each : made_calls().take()) {  // the killer knows why they fail
        const call_ptr alive = each.lock();
        if (alive != nullptr && !alive->is_done() && alive->actor.lock() == link.creation) alive->dismiss_failure();
    }
    link.creation->dismiss_failure();
    link.creation->running.request_stop();
    return run(send_kill(link.creation, std::move(identity)));
}

bool session::interrupt(const call_ptr& what) {
    what->dismiss_failure();
    if (what->cancel()) return true;
    if (!what->abort()) return false;
    if (!what->actor.expired() || what->runs_at.load()) run(send_interrupt(what, m_self));
    return true;
}

call_ptr session::put(covey::buffer<std::uint8_t> bytes, unsigned replicas) { return run(send_put(std::move(bytes), replicas)); }

call_ptr session::get(covey::byte_object data, bool may_copy) { return run(send_get(std::move(data), may_copy)); }

call_ptr session::rescue_results() { return run(send_rescue(m_news->take_stored())); }

call_ptr session::follow(covey::actor<shared_future> origin) {
    const call_ptr made = std::make_shared<call>();
    made->id = ++m_signed;
    return start_with(made, [&](const covey::task_context& caller) { return follow_future(caller, *made, std::move(origin)); });
}

payload_ptr session::publish(std::uint64_t key, payload code) {
    const std::lock_guard lock(m_mutex);
    if (m_code.size() >= m_code_sweep_at) {
        std::erase_if(m_code, [](const auto& each) { return each.second.expired(); });
        m_code_sweep_at = 64 + 2 * m_code.size();
    }
    std::weak_ptr<const payload>& known = m_code[key];
    payload_ptr kept = known.lock();
    if (kept == nullptr) known = kept = std::make_shared<const payload>(std::move(code));
    return kept;
}

payload_ptr session::published(std::uint64_t key) {
    const std::lock_guard lock(m_mutex);
    const auto found = m_code.find(key);
    return found != m_code.end() ? found->second.lock() : nullptr;
}

call_ptr session::fetch_code(covey::peer_id from, std::uint64_t key) { return run(send_fetch(from, key)); }

}  // namespace pycovey
