#include <python/native/collectives.hpp>
#include <python/native/instance.hpp>
#include <python/native/results.hpp>
#include <python/native/session.hpp>

#include <covey/call/service.hpp>
#include <covey/mesh/view.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/timeout.hpp>

#include <set>

namespace pycovey {

/// A peer service. Thread-safe.
class residents {
public:
    void add(const std::shared_ptr<resident>& one) {
        const std::lock_guard lock(m_mutex);
        std::erase_if(m_all, [](const std::weak_ptr<resident>& each) { return each.expired(); });
        m_all.push_back(one);
    }
    /// Returns the newest first.
    std::vector<std::shared_ptr<resident>> list() {
        std::vector<std::shared_ptr<resident>> alive;
        const std::lock_guard lock(m_mutex);
        for (auto each = m_all.rbegin(); each != m_all.rend(); ++each) {
            if (auto one = each->lock()) alive.push_back(std::move(one));
        }
        return alive;
    }

    /// The calls that must not start. One that had finished before stays until there are too many. @{
    void add_interrupted(const call_key& key) {
        constexpr std::size_t max_interrupted = 1 << 18;
        const std::lock_guard lock(m_mutex);
        if (m_interrupted.size() == max_interrupted) m_interrupted.erase(m_interrupted.begin());
        m_interrupted.insert(key);
    }
    bool take_interrupted(const call_key& key) {
        const std::lock_guard lock(m_mutex);
        return m_interrupted.erase(key) != 0;
    }
    /// @}

private:
    std::mutex m_mutex;
    std::vector<std::weak_ptr<resident>> m_all;
    std::set<call_key> m_interrupted;
};

namespace {

std::string describe_ending(const std::string& title, interpreter& process) {
    return "the process of the actor " + title + " has ended: " + process.ending();
}

/// The other ranks may wait for one that has no call which would notice its end.
covey::task<void> watch_rank(interpreter_ptr process, std::weak_ptr<local_ranks> ranks, std::string title) {
    co_await process->ended.wait();
    if (const std::shared_ptr<local_ranks> alive = ranks.lock()) alive->fail(describe_ending(title, *process));
}

covey::task<void> report_kill_of(std::shared_ptr<resident> killed) { co_await killed->report_kill(); }

}  // namespace

resident::resident(order create, actor_plan plan) : m_create(std::move(create)), m_plan(std::move(plan)) {}

resident::~resident() {
    if (m_ranks != nullptr) m_ranks->fail("a rank has ended");
    if (m_process != nullptr && !m_is_shared) m_process->close();
    if (m_process != nullptr && m_is_shared) m_pool->leave_shared(m_number);
    if (m_counted_kib) m_pool->count_actor(-1, -*m_counted_kib);
}

void resident::leave_gang_call(job& work, status how) {
    if (m_ranks == nullptr || work.what.how.holder == 0 || how == status::crashed) return;
    const std::string rank = m_plan.identity.substr(m_plan.gang.size() + 1);
    std::optional<std::uint32_t> failed_rank;
    if (how != status::returned) failed_rank = static_cast<std::uint32_t>(std::stoul(rank));
    std::string cause = "rank " + rank;
    if (how == status::raised) {
        cause += " has raised " + work.exception_text() + " in ";
    } else {
        cause += how == status::returned ? " has returned from " : " was stopped in ";
    }
    m_ranks->leave(work.what.how.holder, cause + work.what.how.title, failed_rank);
}

covey::task<outcome> resident::construct() {
    const interpreter_kind kind{.threads = m_create.how.threads, .gpus = m_gpus};
    interpreter_ptr process;
    if (m_is_shared) process = m_pool->join_shared(m_number);
    if (process == nullptr) process = co_await m_pool->start(kind, false);
    if (m_ranks != nullptr) m_pool->spawn(watch_rank(process, m_ranks, m_create.how.title));
    const auto work = std::make_shared<job>(m_create, m_number, co_await covey::get_context());
    bool is_lost = false;
    {
        const std::lock_guard lock(m_mutex);
        m_process = process;
        m_is_constructed = false;
        is_lost = !m_loss.empty();
        if (is_lost) work->settle(outcome_of(status::cancelled));
    }
    const auto abandon = [&] {
        process->stop(work, outcome_of(status::cancelled));
        kill_process(*process, "its creation was cancelled");
        m_pool->spawn(report_kill_of(shared_from_this()));
    };
    process->send(work);
    if (is_lost) abandon();
    outcome answer;
    try {
        answer = co_await work->follow(nullptr);
    } catch (...) {
        abandon();
        throw;
    }
    m_constructed_at = m_pool->workers().now();
    if (answer.is == status::returned) leave_gang_call(*work, answer.is);  // a failure ends all ranks
    const std::lock_guard lock(m_mutex);
    m_is_constructed = answer.is == status::returned;
    co_return answer;
}

covey::task<void> resident::start(covey::peer_id self, std::uint64_t gpus) {
    covey::service_host& host = covey::service_host::of(co_await covey::get_context());
    m_gpus = gpus;
    m_pool = host.get<interpreter_pool>();
    m_all = host.get<residents>();
    if (!m_plan.gang.empty()) m_ranks = local_ranks::of(host, m_plan, &m_create.variables);
    m_all->add(shared_from_this());
    if (m_plan.reports_start) m_pool->spawn(send_start_notice(m_create.origin, m_create.id));
    if (m_ranks != nullptr) co_await m_ranks->join_hosts();
    const bool may_share = m_plan.may_share && m_pool->has_many_actors();
    bool has_permit = false;
    if (may_share && !m_pool->is_crowded()) has_permit = co_await m_pool->constructors.pass(nullptr);
    const bool must_share = may_share && m_pool->is_crowded();
    m_pool->constructors.permits.release(must_share && std::exchange(has_permit, false) ? 1 : 0);
    const at_exit release([&] { m_pool->constructors.permits.release(has_permit ? 1 : 0); });
    m_is_shared = m_create.how.is_shared = m_create.how.is_shared || must_share;
    if (!m_is_shared) m_pool->count_actor(1, m_counted_kib.emplace(0));
    if (must_share) {
        co_await send_warning(m_create.printer,
                              "a host has so many actors that further ones of " + m_create.how.title +
                                  " share processes, with their globals and random state; say shared=True or shared=False");
    }
    outcome answer = co_await construct();
    if (answer.is == status::returned && m_counted_kib) m_pool->count_actor(0, m_counted_kib.emplace(std::stoll(answer.data.bytes)));
    if (m_plan.restarts == 0) m_create = step_of(action::create, m_create);  // its arguments need not stay alive
    m_has_started = answer.is == status::returned;
    if (m_has_started) co_return;
    if (answer.is == status::crashed) throw constructor_crash("the process of " + m_create.how.title + " has ended: " + answer.data.bytes);
    if (answer.is != status::refused) throw pickled_exception("the constructor has raised an exception", std::move(answer.data.bytes));
    pickled_exception refusal(answer.data.bytes);
    refusal.refused_by = self;
    throw pickled_exception(refusal);
}

covey::task<void> resident::stop() {
    std::unique_lock lock(m_mutex);
    const interpreter_ptr process = m_process;
    lock.unlock();
    if (process == nullptr) co_return;
    const covey::task_context& here = co_await covey::get_context();
    const auto view = covey::service_host::of(here).calls().members();
    const bool has_main = std::ranges::any_of(view->members, [](const auto& each) { return each.role() == covey::member_role::main; });
    lock.lock();
    const bool is_killed = !m_loss.empty();
    // At the end of the job, all actors must stop within a second. The pool then closes their interpreters, which drop the objects.
    if (!has_main) m_process = nullptr;
    lock.unlock();
    if (!has_main && !m_is_shared) co_return;
    const auto drop = std::make_shared<job>(step_of(action::drop, m_create), m_number, here);
    process->send(drop);
    if (!is_killed && has_main) co_await drop->follow(nullptr);
    if (m_is_shared && has_main) m_pool->leave_shared(m_number);  // otherwise its destructor may not have run yet
    if (m_is_shared && !m_has_killed_shared) co_return;
    process->close();
    co_await process->ended.wait();
}

covey::task<void> resident::restart() {
    constexpr std::chrono::minutes healthy_uptime(1);
    const covey::async_mutex::guard turn = co_await m_restarting.lock();
    for (;;) {
        std::unique_lock lock(m_mutex);
        const interpreter_ptr process = m_process;
        const bool is_settled = !m_loss.empty() || (m_is_constructed && process->is_alive());
        lock.unlock();
        if (is_settled) co_return;
        co_await process->ended.wait();
        std::string loss = describe_ending(m_create.how.title, *process);
        if (m_pool->workers().now() - m_constructed_at > healthy_uptime) m_restarts = 0;
        if (m_restarts++ < m_plan.restarts) {
            co_await send_warning(m_create.printer, loss + "; it is constructed again, without its state");
            const outcome answer = co_await construct();
            if (answer.is == status::returned || answer.is == status::crashed) continue;
            loss += "; its constructor has then failed";
        } else if (!m_plan.is_pooled) {
            loss += m_plan.restarts == 0 ? "; an actor outlives its process only with `restarts`" : "; it has no restarts left";
        }
        lock.lock();
        if (m_loss.empty()) m_loss = std::move(loss);
    }
}

covey::task<resident::running> resident::send(order what, std::uint64_t target, fetched_objects fetched, bool is_exclusive) {
    if (is_exclusive && m_last != nullptr) co_await m_last->ended.wait();
    const covey::task_context& here = co_await covey::get_context();
    running sent{nullptr, std::make_shared<job>(std::move(what), target, here, std::move(fetched))};
    if (m_plan.is_pooled) {
        sent.work->replace_instance = [weak = weak_from_this()] {
            const std::shared_ptr<resident> self = weak.lock();
            if (self == nullptr) return;
            self->kill();
            self->m_pool->spawn(report_kill_of(self));
        };
    }
    const order& placed = sent.work->what;
    const call_key key(placed.origin, placed.id);
    std::unique_lock lock(m_mutex);
    while (m_loss.empty() && !(m_is_constructed && m_process->is_alive())) {
        lock.unlock();
        co_await covey::shield(restart());
        lock.lock();
    }
    if (!m_loss.empty()) {
        outcome refusal = failure_of(m_loss_code, m_loss);
        refusal.has_run = false;
        sent.work->settle(std::move(refusal));
    } else if (m_all->take_interrupted(key) || !placed.start.start()) {
        sent.work->settle(outcome_of(status::cancelled));
    } else {
        sent.process = m_process;
        sent.process->send(sent.work, is_exclusive);  // with the lock, so that an interruption follows it
        if (is_exclusive) m_blocking = m_last = sent.work;
    }
    sent.asked_at = m_pool->workers().now();
    if (m_calls.size() >= m_sweep_at) {
        const covey::time_point long_ago = sent.asked_at - std::chrono::hours(1);  // its caller has gone
        std::erase_if(m_calls,
                      [long_ago](const auto& each) { return each.second.asked_at < long_ago && each.second.work->ended.is_set(); });
        m_sweep_at = 64 + 2 * m_calls.size();
    }
    m_calls[key] = sent;
    lock.unlock();
    if (sent.process == nullptr && m_loss_code == covey::errc::shut_down && placed.origin != placed.printer)
        co_await send_warning(placed.printer, "a call of " + placed.how.title + " is dropped, because its actor ends with the workers");
    co_return sent;
}

covey::task<outcome> resident::finish(running sent, bool is_exclusive) {
    const covey::peer_id self = covey::service_host::of(co_await covey::get_context()).calls().self();
    const call_key key(sent.work->what.origin, sent.work->what.id);
    const at_exit forget([&] {
        if (sent.process != nullptr) sent.process->cancel(sent.work);  // if its caller has given up
        if (is_exclusive && sent.work->ended.is_set()) m_last = nullptr;
        const std::lock_guard lock(m_mutex);
        m_calls.erase(key);
    });
    for (std::uint32_t repeats = 0;; ++repeats) {
        outcome answer = co_await sent.work->follow(nullptr);
        answer.by = self;
        leave_gang_call(*sent.work, answer.is);
        if (answer.is != status::crashed) co_return answer;
        co_await covey::shield(restart());
        const order& what = sent.work->what;
        std::unique_lock lock(m_mutex);
        const std::string loss = m_loss;
        lock.unlock();
        if (!loss.empty()) co_return failure_of(m_loss_code, loss);
        const std::string text = "the actor's process has ended during " + what.how.title + ": " + answer.data.bytes;
        if (repeats >= what.how.retries || what.what != action::call_method)
            co_return failure_of(covey::errc::peer_lost, text + "; the actor has restarted, and the call is not repeated");
        co_await send_warning(what.printer, text + "; the call runs again, which retries=0 would forbid");
        order again = what;
        ++again.attempt;
        sent = co_await send(std::move(again), m_number, sent.work->fetched, is_exclusive);
    }
}

covey::task<outcome> resident::call_method(order what, std::vector<covey::byte_object> needed) {
    arrivals found;
    if (!needed.empty()) found = co_await fetch_arguments(&what.inputs, std::move(needed));
    if (!found.lost.empty()) co_return outcome_of(std::move(found.lost));
    running sent = co_await send(std::move(what), m_number, std::move(found.fetched), true);
    co_return co_await finish(std::move(sent), true);
}

covey::task<outcome> resident::begin(order what, std::vector<covey::byte_object> needed) {
    arrivals found = co_await fetch_arguments(&what.inputs, std::move(needed));
    if (!found.lost.empty()) co_return outcome_of(std::move(found.lost));
    co_await send(std::move(what), m_number, std::move(found.fetched), false);
    co_return outcome_of(status::pending);
}

covey::task<outcome> resident::collect(call_key key) {
    std::unique_lock lock(m_mutex);
    const auto found = m_calls.find(key);
    if (found == m_calls.end()) co_return outcome_of(status::crashed);
    found->second.asked_at = m_pool->workers().now();
    running sent = found->second;
    lock.unlock();
    try {
        if (!sent.work->settled.is_set()) co_await covey::timeout(sent.work->settled.wait(), std::chrono::seconds(1));
    } catch (const covey::error&) {
        co_return outcome_of(status::pending);
    } catch (const covey::stopped&) {
        // The next wait throws it again, and cancels the method.
    }
    co_return co_await finish(std::move(sent), false);
}

covey::stream<outcome> resident::items_of(order what, std::vector<covey::byte_object> needed, bool is_exclusive) {
    const order next = step_of(action::next, what);
    arrivals found = co_await fetch_arguments(&what.inputs, std::move(needed));
    if (!found.lost.empty()) {
        outcome refusal = outcome_of(std::move(found.lost));
        co_yield std::move(refusal);
        co_return;
    }
    running sent = co_await send(std::move(what), m_number, std::move(found.fetched), is_exclusive);
    // The generator goes by the number of the job that has opened it.
    order step = next;
    step.function = sent.work->number;
    step.id = sent.work->what.id;
    interpreter_ptr process = sent.process;
    const at_exit close([&process, &sent, &step, target = m_number] {
        step.what = action::drop;
        if (sent.process != nullptr) sent.process->cancel(sent.work);
        if (process != nullptr) process->send(std::make_shared<job>(step, target, covey::task_context()));
    });
    const auto finish_sent = [&] { return finish(std::exchange(sent, {}), is_exclusive); };
    outcome opened = co_await finish_sent();
    const bool is_open = opened.is == status::returned;
    // The caller sends its next call when it hears of the opening, so the generator's body must have started by then.
    std::optional<outcome> first;
    if (is_open && process->is_alive()) sent = co_await send(step, m_number, fetched_objects(), is_exclusive);
    if (sent.work != nullptr && is_exclusive) first = co_await finish_sent();
    co_yield std::move(opened);
    if (!is_open) co_return;
    while (first || sent.work != nullptr) {
        outcome answer;
        if (first) answer = *std::exchange(first, std::nullopt);
        if (sent.work != nullptr) answer = co_await finish_sent();
        const bool is_last = answer.is != status::returned;
        co_yield std::move(answer);
        if (is_last) co_return;
        if (process->is_alive()) sent = co_await send(step, m_number, fetched_objects(), is_exclusive);
    }
    outcome lost = failure_of(covey::errc::peer_lost, "the actor's process has ended during " + step.how.title);
    co_yield std::move(lost);
}

bool resident::interrupt(const call_key& key) {
    std::unique_lock lock(m_mutex);
    const auto found = m_calls.find(key);
    std::optional<running> sent = found != m_calls.end() ? std::optional(found->second) : std::nullopt;
    const interpreter_ptr process = m_process;
    lock.unlock();
    // The closing of a stream can overtake its interruption. Nobody waits for its step then, but that still runs.
    for (const job_ptr& each : !sent && process != nullptr ? process->jobs() : std::vector<job_ptr>()) {
        if (each->what.what != action::next || call_key(each->what.origin, each->what.id) != key) continue;
        sent.emplace().process = process;
        sent->work = each;
    }
    if (sent && sent->process != nullptr) sent->process->stop(sent->work, outcome_of(status::cancelled));
    return sent.has_value();
}

void resident::kill() {
    std::unique_lock lock(m_mutex);
    if (m_loss.empty()) m_loss = "the actor was killed";
    const outcome lost = failure_of(covey::errc::actor_lost, m_loss);
    const interpreter_ptr process = m_process;
    const std::map<call_key, running> calls = m_calls;
    const job_ptr blocking = m_blocking.lock();
    lock.unlock();
    if (m_ranks != nullptr) m_ranks->fail("a rank was killed");
    if (process != nullptr && kill_process(*process, "the actor was killed")) return;
    for (const auto& [key, sent] : calls) {
        if (sent.process != nullptr) sent.process->stop(sent.work, lost);
    }
    if (blocking != nullptr) blocking->ended.set();  // its thread may never return, and queued calls must fail
}

bool resident::kill_process(interpreter& process, std::string why) {
    using eviction = interpreter_pool::eviction;
    if (!m_is_shared) {
        process.kill(std::move(why));
        return true;
    }
    const eviction done = m_pool->evict_shared(m_number, std::move(why));
    if (done != eviction::none) m_unreported = done;
    if (done == eviction::killed) m_has_killed_shared = true;
    return m_has_killed_shared;
}

covey::task<void> resident::report_kill() {
    using eviction = interpreter_pool::eviction;
    const eviction done = m_unreported.exchange(eviction::none);
    std::unique_lock lock(m_mutex);
    const bool has_survived = done == eviction::spared && m_process != nullptr && m_process->is_alive();  // it may have ended since
    lock.unlock();
    if (!has_survived) co_return;
    std::string text = "the actor " + m_title + " was killed, but not its process, which it has shared with other actors: ";
    text += "its threads, its programs and a method in C code may go on; shared=False gives an actor its own process";
    co_await send_warning(m_printer, std::move(text));
}

void resident::retire() {
    std::unique_lock lock(m_mutex);
    if (!m_loss.empty()) return;
    m_loss = "covey has shut down";
    m_loss_code = covey::errc::shut_down;
    const outcome dropped = failure_of(m_loss_code, m_loss);
    const std::map<call_key, running> calls = m_calls;
    lock.unlock();
    for (const auto& [key, sent] : calls) {
        if (sent.process != nullptr) sent.process->stop(sent.work, dropped);
    }
}

void retire_residents(covey::service_host& host) {
    for (const std::shared_ptr<resident>& each : host.get<residents>()->list()) each->retire();
}

covey::task<void> interrupt_method(covey::peer_id origin, std::uint64_t id) {
    residents& all = *covey::service_host::of(co_await covey::get_context()).get<residents>();
    const call_key key(origin, id);
    all.add_interrupted(key);  // first, so that a call that starts meanwhile is found in one place or the other
    for (const std::shared_ptr<resident>& each : all.list()) {
        if (each->interrupt(key)) all.take_interrupted(key);
    }
}

covey::task<bool> kill_resident(std::string identity) {
    residents& all = *covey::service_host::of(co_await covey::get_context()).get<residents>();
    std::vector<std::shared_ptr<resident>> found = all.list();
    std::erase_if(found, [&identity](const std::shared_ptr<resident>& each) { return each->plan().identity != identity; });
    for (const std::shared_ptr<resident>& each : found) each->kill();
    for (const std::shared_ptr<resident>& each : found) co_await each->report_kill();
    co_return !found.empty();
}

covey::task<std::string> describe_resident(std::string name) {
    residents& all = *covey::service_host::of(co_await covey::get_context()).get<residents>();
    for (const std::shared_ptr<resident>& each : all.list()) {
        if (each->plan().name == name && each->is_constructed()) co_return each->plan().description;
    }
    co_return std::string();
}

}  // namespace pycovey
