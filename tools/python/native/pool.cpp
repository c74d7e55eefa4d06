#include <python/native/pool.hpp>
#include <python/native/submission.hpp>

#include <covey/place/placement.hpp>
#include <covey/sched/machine.hpp>
#include <covey/task/timeout.hpp>

#include <algorithm>
#include <array>
#include <cstring>

#include <sys/socket.h>

namespace pycovey {

using namespace std::chrono_literals;

interpreter_pool::interpreter_pool(covey::service_host& host) : m_workers(host.calls().env().workers()), m_host(&host) {}

void interpreter_pool::open(int forker, unsigned slots, unsigned threaded) {
    m_threaded.resize(threaded);
    m_forker = forker;
    m_slot_count = slots;
    m_slots.release(slots);
    script_tasks.permits.release(2 * slots + 2);
    constructors.permits.release(2 * slots + 2);
    m_placement = m_host->get<covey::place::placement>().get();
    const unsigned threads = m_workers.concurrency();
    m_placement->occupy_workers(static_cast<int>(threads - std::min(threads, slots)), {});  // their cores are for `cores` only
    if (forker < 0) return;
    m_host->add_maintenance([this] { retire_idle(); }, 500ms);
    m_host->spawn(read_exits());
}

void interpreter_pool::on_close() {
    const std::scoped_lock lock(m_shared_mutex, m_mutex);
    m_host = nullptr;
    for (const auto& [number, each] : m_all) each->close();
    m_all.clear();
    m_idle.clear();
    m_shared.clear();
    std::ranges::fill(m_threaded, threaded_interpreter());
}

void interpreter_pool::spawn(covey::task<void> work) {
    std::unique_lock lock(m_mutex);
    covey::service_host* const host = m_host;
    if (host == nullptr) return;
    const covey::service_host::shutdown_guard guard(*host);
    lock.unlock();
    if (guard) host->spawn(std::move(work));
}

void interpreter_pool::release_ticket(const covey::task_context& call) noexcept {
    if (call.ancestry.ticket() != 0) m_placement->occupy_workers(0, call);
}

void interpreter_pool::command(verb what, const interpreter& to, int socket) const noexcept {
    std::array<std::uint64_t, 6> words{
        static_cast<std::uint64_t>(what), to.number, to.kind.threads, to.kind.gpus, to.is_for_tasks ? 1U : 0U,
        to.kind.is_threaded ? 1U : 0U};
    iovec part{words.data(), sizeof words};
    alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof socket)> rights{};
    msghdr message{};
    message.msg_iov = &part;
    message.msg_iovlen = 1;
    if (socket >= 0) {
        message.msg_control = rights.data();
        message.msg_controllen = rights.size();
        cmsghdr* const head = CMSG_FIRSTHDR(&message);
        head->cmsg_len = CMSG_LEN(sizeof socket);
        head->cmsg_level = SOL_SOCKET;
        head->cmsg_type = SCM_RIGHTS;
        std::memcpy(CMSG_DATA(head), &socket, sizeof socket);
    }
    // The forker never waits for this process, so this blocks for the time of a fork at most.
    while (::sendmsg(m_forker, &message, MSG_NOSIGNAL) < 0 && errno == EINTR) {}
}

covey::task<void> interpreter_pool::read_exits() {
    readiness socket(m_workers, m_forker);
    for (std::array<char, 256> message{};;) {
        const ssize_t size = ::recv(m_forker, message.data(), message.size(), MSG_DONTWAIT);
        std::uint64_t number = 0;
        if (size < 0 && errno == EAGAIN) {
            co_await socket.wait(false);
            continue;
        }
        if (size <= static_cast<ssize_t>(sizeof number)) co_return;  // _worker.py ends the process
        std::memcpy(&number, message.data(), sizeof number);
        std::unique_lock lock(m_mutex);
        const auto found = m_all.extract(number);
        m_used_claims.reset(number % max_interpreters);
        lock.unlock();
        if (!found) continue;
        const auto cause = static_cast<exit_cause>(message[sizeof number]);
        std::string description(message.data() + sizeof number + sizeof cause, message.data() + size);
        if (cause == exit_cause::cut_off) co_await found.mapped()->report_cut_off(description);
        found.mapped()->on_exit(cause, std::move(description));
    }
}

interpreter_ptr interpreter_pool::fork(const interpreter_kind& kind, bool runs_tasks) {
    if (m_forker < 0) throw covey::error(covey::errc::bad_argument, "this Python process is no worker, and runs no tasks");
    std::array<int, 2> ends{};
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
        throw covey::error(covey::errc::overloaded, "cannot start a Python process: too many open files; raise ulimit -n");
    extension::descriptor own(ends[0]);
    const extension::descriptor theirs(ends[1]);
    std::unique_lock lock(m_mutex);
    if (m_all.size() == max_interpreters)
        throw covey::error(covey::errc::overloaded, "a host has 8,192 actors and waiting tasks; nest less deeply, or use shared=True");
    while (m_used_claims[++m_started % max_interpreters]) {}
    m_used_claims.set(m_started % max_interpreters);
    const auto made = std::make_shared<interpreter>(shared_from_this(), m_started, kind, runs_tasks, std::move(own));
    m_all.emplace(made->number, made);
    lock.unlock();
    command(verb::start, *made, theirs.get());
    return made;
}

covey::task<interpreter_ptr> interpreter_pool::start(interpreter_kind kind, bool runs_tasks) {
    std::vector<interpreter_ptr> leaving;
    if (kind.gpus != 0) {
        const auto overlaps = [&kind](const interpreter_ptr& each) { return (each->kind.gpus & kind.gpus) != 0; };
        const std::lock_guard lock(m_mutex);
        for (const auto& [number, each] : m_all) {
            if (overlaps(each) && !each->is_alive()) leaving.push_back(each);
        }
        std::erase_if(m_idle, [&](const idle_interpreter& each) {
            if (overlaps(each.process)) leaving.push_back(each.process);
            return overlaps(each.process);
        });
    }
    for (const interpreter_ptr& each : leaving) each->close();
    for (const interpreter_ptr& each : leaving) co_await each->ended.wait();
    co_return fork(kind, runs_tasks);
}

interpreter_ptr interpreter_pool::take_idle(const interpreter_kind& kind) {
    const std::lock_guard lock(m_mutex);
    const auto found =
        std::ranges::find_if(m_idle, [&](const auto& each) { return each.process->kind == kind && each.process->is_alive(); });
    if (found == m_idle.end()) return nullptr;
    interpreter_ptr taken = std::move(found->process);
    m_idle.erase(found);
    return taken;
}

interpreter_ptr interpreter_pool::take_threaded() {
    const std::lock_guard lock(m_shared_mutex);
    threaded_interpreter& chosen = *std::ranges::min_element(m_threaded, {}, &threaded_interpreter::tasks);
    if (chosen.process == nullptr || !chosen.process->is_alive()) chosen = {fork({.is_threaded = true}, false), 0};
    ++chosen.tasks;
    return chosen.process;
}

void interpreter_pool::give_back(interpreter_ptr done) {
    if (done->kind.is_threaded) {
        const std::lock_guard lock(m_shared_mutex);
        const auto found = std::ranges::find(m_threaded, done, &threaded_interpreter::process);
        if (found != m_threaded.end()) --found->tasks;
        return;
    }
    if (!done->is_alive() || (done->kind.gpus != 0 && done->kind.holder == 0)) return done->close();
    const covey::time_point now = m_workers.now();
    const std::lock_guard lock(m_mutex);
    if (m_host == nullptr) return;
    const auto younger = std::ranges::find_if(m_idle, [&](const auto& each) { return each.process->number > done->number; });
    m_idle.insert(younger, {std::move(done), now});
}

/// Each kind keeps one for each slot, and the four kinds that were used last keep theirs for good.
void interpreter_pool::retire_idle() {
    constexpr std::size_t kept_kinds = 4;
    const covey::time_point now = m_workers.now();
    std::vector<interpreter_ptr> retired;
    std::unique_lock lock(m_mutex);
    std::vector<const idle_interpreter*> by_use;
    by_use.reserve(m_idle.size());
    for (const idle_interpreter& each : m_idle) by_use.push_back(&each);
    std::ranges::sort(by_use, std::greater(), &idle_interpreter::since);
    std::vector<std::pair<interpreter_kind, unsigned>> kinds;
    for (const idle_interpreter* each : by_use) {
        const interpreter_kind& kind = each->process->kind;
        auto same = std::ranges::find(kinds, kind, [](const auto& counted) { return counted.first; });
        if (same == kinds.end() && kinds.size() < kept_kinds && kind.gpus == 0) same = kinds.insert(same, {kind, 0});
        const bool is_kept = same != kinds.end() && same->second++ < m_slot_count;
        if (!each->process->is_alive() || (!is_kept && now - each->since > (kind.gpus != 0 ? 1s : 5s))) retired.push_back(each->process);
    }
    std::erase_if(m_idle, [&](const idle_interpreter& each) { return std::ranges::find(retired, each.process) != retired.end(); });
    lock.unlock();
    for (const interpreter_ptr& each : retired) each->close();
}

interpreter_ptr interpreter_pool::join_shared(std::uint64_t actor) {
    const std::lock_guard lock(m_shared_mutex);
    m_shared.resize(std::max(m_slot_count, 1U));
    for (shared_interpreter& each : m_shared) each.actors.erase(actor);  // if it restarts
    shared_interpreter& next = m_shared[m_shared_uses++ % m_shared.size()];
    if (next.process == nullptr || !next.process->is_alive()) next = shared_interpreter{.process = fork({}, false)};
    next.actors.insert(actor);
    return next.process;
}

void interpreter_pool::leave_shared(std::uint64_t actor) {
    const std::lock_guard lock(m_shared_mutex);
    for (shared_interpreter& each : m_shared) {
        if (each.actors.erase(actor) != 0) each.has_leftovers = true;
    }
}

interpreter_pool::eviction interpreter_pool::evict_shared(std::uint64_t actor, std::string why) {
    const std::lock_guard lock(m_shared_mutex);  // so that no actor joins an interpreter that is being killed
    for (shared_interpreter& each : m_shared) {
        if (each.actors.erase(actor) == 0 || !each.process->is_alive()) continue;
        if (!each.actors.empty() || each.has_leftovers) return eviction::spared;
        each.process->kill(std::move(why));
        return eviction::killed;
    }
    return eviction::none;
}

covey::task<void> interpreter_pool::close_unused() {
    constexpr std::size_t at_once = 64;  // their time is limited, so they must not compete with thousands
    std::vector<interpreter_ptr> unused;
    {
        const std::lock_guard lock(m_mutex);
        for (const auto& [number, each] : m_all) {
            if (!each->is_for_tasks || !each->is_alive()) unused.push_back(each);
        }
        for (idle_interpreter& each : std::exchange(m_idle, {})) unused.push_back(std::move(each.process));
    }
    std::erase_if(unused, [](const interpreter_ptr& each) { return each->kind.is_threaded && !each->jobs().empty(); });
    for (std::size_t i = 0; i < unused.size() + at_once; ++i) {
        if (i >= at_once) co_await unused[i - at_once]->ended.wait();
        if (i < unused.size()) unused[i]->close();
    }
}

interpreter_ptr interpreter_pool::find(std::uint64_t number) {
    const std::lock_guard lock(m_mutex);
    const auto found = m_all.find(number);
    return found != m_all.end() ? found->second : nullptr;
}

std::vector<interpreter_ptr> interpreter_pool::interpreters() {
    const std::lock_guard lock(m_mutex);
    std::vector<interpreter_ptr> all;
    all.reserve(m_all.size());
    for (const auto& [number, each] : m_all) all.push_back(each);
    return all;
}

void interpreter_pool::count_actor(int change, std::int64_t kib) noexcept {
    m_actors += change;
    m_actor_kib += kib;
}

bool interpreter_pool::has_many_actors() const noexcept {
    return m_actors >= std::max<std::int64_t>(128, std::int64_t{4} * m_workers.concurrency());
}

bool interpreter_pool::is_crowded() const noexcept {
    static const std::int64_t budget_kib = static_cast<std::int64_t>(covey::machine_memory_mib()) * 1024 / 8;
    return has_many_actors() && (m_actor_kib > budget_kib || std::cmp_greater(m_actors.load(), max_interpreters / 2));
}

covey::task<bool> throttle::pass(const interpreter_pool* pool) {
    const covey::async_mutex::guard turn = co_await first_in_line.lock();
    for (;;) {
        try {
            co_await covey::timeout(permits.acquire(), 100ms);
            co_return true;
        } catch (const covey::error&) {
            if (pool == nullptr || pool->has_free_slot()) break;
        }
    }
    co_return false;
}

worker_slot::worker_slot(interpreter_pool& pool, const covey::task_context& call) noexcept : m_pool(pool) {
    m_pool.m_placement->occupy_workers(1, call);
}

covey::task<void> worker_slot::take() {
    co_await m_pool.m_slots.acquire();
    m_has_permit = true;
}

void worker_slot::give_up() noexcept {
    if (!std::exchange(m_is_counted, false)) return;
    if (std::exchange(m_has_permit, false)) m_pool.m_slots.release();
    if (std::exchange(m_is_extra, false)) --m_pool.m_extra_tasks;
    m_pool.m_placement->occupy_workers(-1, {});
}

bool worker_slot::try_resume() noexcept {
    if (!std::exchange(m_is_counted, true)) m_pool.m_placement->occupy_workers(1, {});  // which keeps new tasks away
    return m_has_permit || m_is_extra || try_take();
}

covey::task<void> worker_slot::resume(covey::peer_id printer) {
    const covey::async_mutex::guard turn = co_await m_pool.m_first_to_resume.lock();
    const std::chrono::seconds limit = 5s * (m_pool.m_extra_tasks.load() + 1);
    try {
        co_await covey::timeout(take(), limit);
    } catch (const covey::error&) {
        m_is_extra = !m_has_permit;
    }
    if (!m_is_extra || ++m_pool.m_extra_tasks != m_pool.m_slot_count + 1) co_return;
    m_pool.spawn(send_warning(printer,
                              "a host runs more than twice as many tasks as it has workers, because tasks that had waited for other calls "
                              "found no free worker for a long time; pass futures as arguments, or limit the tasks with memory_mib"));
}

}  // namespace pycovey
