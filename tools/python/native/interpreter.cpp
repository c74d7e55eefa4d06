#include <python/native/interpreter.hpp>
#include <python/native/pool.hpp>
#include <python/native/session.hpp>

#include <covey/sched/use_task.hpp>
#include <covey/task/timeout.hpp>
#include <covey/util/assert.hpp>

#include <asio/posix/basic_stream_descriptor.hpp>

#include <algorithm>
#include <array>
#include <cstdio>

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>

namespace pycovey {

namespace {

constexpr std::size_t buffer_size = 4096;
constexpr std::chrono::microseconds quick_job(300);

/// The layouts of this and of interpreter::frame are those of _channel.py.
struct job_head {
    enum flag : std::uint8_t { has_links = 1, has_printer = 2, is_from_script = 4, reports_start = 8, ends_batch = 16, is_shared = 32 };

    std::uint64_t size, job, target, function, modules, initializer;
    action what;
    std::uint8_t flags;
    std::uint16_t returns;
    std::uint32_t ticket;
};

}  // namespace

struct readiness::state {
    covey::pool& workers;
    asio::posix::basic_stream_descriptor<asio::io_context::executor_type> events;
};

readiness::readiness(covey::scheduler& workers, int file) {
    auto& threads = dynamic_cast<covey::pool&>(workers);
    const int copy = ::fcntl(file, F_DUPFD_CLOEXEC, 0);
    if (copy < 0) throw covey::error(covey::errc::overloaded, "its worker has too many open files; raise ulimit -n");
    m_state.reset(new state{threads, {threads.io(), copy}});
    threads.add_io();
}

readiness::~readiness() { m_state->workers.remove_io(); }

covey::task<void> readiness::wait(bool for_writing) {
    using events = asio::posix::descriptor_base;
    co_await m_state->events.async_wait(for_writing ? events::wait_write : events::wait_read, covey::use_task);
}

struct interpreter::frame {
    std::uint64_t size, job;
    status is;
    std::uint8_t detail;  // of output its file; of an answer 1 if the process must not be used again
    std::array<std::uint8_t, 6> unused;
};

interpreter::interpreter(std::shared_ptr<interpreter_pool> pool, std::uint64_t its_number, const interpreter_kind& its_kind,
                         bool runs_tasks, extension::descriptor socket)
    : number(its_number), kind(its_kind), is_for_tasks(runs_tasks), m_pool(std::move(pool)), m_socket(std::move(socket)) {}

void interpreter::send(const job_ptr& work, bool may_block) {
    std::unique_lock lock(m_mutex);
    if (m_is_at_end) {
        lock.unlock();
        work->settle(outcome_of(status::crashed, ending()));
        return work->ended.set();
    }
    m_jobs.emplace(work->number, work);
    if (m_title.empty()) std::tie(m_title, m_printer) = std::tie(work->what.how.title, work->what.printer);
    const bool starts_reading = !std::exchange(m_has_reader, true);
    const bool blocks = may_block && m_was_quick;
    m_sent_at = m_pool->workers().now();
    lock.unlock();
    write(*work, work->what.what);
    if (!starts_reading) return;
    pollfd answer{m_socket.get(), POLLIN, 0};
    const timespec limit{0, std::chrono::nanoseconds(quick_job).count()};
    std::string rest = blocks && ::ppoll(&answer, 1, &limit, nullptr) > 0 ? read_answers() : std::string();
    if (!rest.empty() || !stop_reading()) m_pool->spawn(read(shared_from_this(), std::move(rest)));
}

std::size_t interpreter::run_batch(const std::vector<job_ptr>& jobs) {
    std::unique_lock lock(m_mutex);
    if (std::exchange(m_has_reader, true)) return 0;  // it is about to stop
    if (m_next_ticket > UINT32_MAX - claims::max_batch) m_next_ticket = 1;
    const std::uint32_t first = m_next_ticket;
    outgoing all;
    for (const job_ptr& each : jobs) {
        m_jobs.emplace(each->number, each);
        append(all, *each, each->what.what, m_next_ticket++, each == jobs.back());
    }
    const std::uint32_t end = m_next_ticket;
    lock.unlock();
    claims& shared = claims::of(number);
    shared.open(first);
    write(std::move(all));
    const std::size_t started = std::min<std::size_t>(shared.close(end, std::chrono::milliseconds(5)) - first, jobs.size());
    lock.lock();
    for (std::size_t i = started; i < jobs.size(); ++i) m_jobs.erase(jobs[i]->number);
    lock.unlock();
    std::string rest = read_answers();
    if (!rest.empty() || !stop_reading()) m_pool->spawn(read(shared_from_this(), std::move(rest)));
    return started;
}

std::string interpreter::read_answers() {
    std::array<char, 4 * buffer_size> buffer;  // NOLINT(cppcoreguidelines-pro-type-member-init): recv fills it
    const ssize_t size = ::recv(m_socket.get(), buffer.data(), buffer.size(), MSG_DONTWAIT);
    std::string_view bytes(buffer.data(), static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
    for (frame head{}; bytes.copy(reinterpret_cast<char*>(&head), sizeof head) == sizeof head;) {
        if (bytes.size() - sizeof head < head.size || head.is == status::printed || head.is == status::started) break;
        on_answer(head, std::string(bytes.substr(sizeof head, head.size)));
        bytes.remove_prefix(sizeof head + head.size);
    }
    return std::string(bytes);
}

bool interpreter::stop_reading() {
    const std::lock_guard lock(m_mutex);
    m_has_reader = !m_jobs.empty();
    return !m_has_reader;
}

void interpreter::append(outgoing& to, const job& work, action what, std::uint32_t ticket, bool ends_batch) {
    const order& sent = work.what;
    const payload* const data = what == sent.what ? sent.data.get() : nullptr;
    job_head head{0, work.number, work.target, sent.function, sent.modules, sent.how.initializer, what, 0, sent.how.returns, ticket};
    if (data != nullptr) head.size = data->bytes.size();
    if (data != nullptr && (!data->handles.empty() || !sent.inputs.empty())) head.flags |= job_head::has_links;
    if (sent.printer) head.flags |= job_head::has_printer;
    if (sent.printer && sent.printer == sent.origin) head.flags |= job_head::is_from_script;
    if (sent.how.time_limit_s != 0) head.flags |= job_head::reports_start;
    if (sent.how.is_shared) head.flags |= job_head::is_shared;
    if (ends_batch) head.flags |= job_head::ends_batch;
    COVEY_ASSERT(to.rest == nullptr);
    to.start.append(reinterpret_cast<const char*>(&head), sizeof head);
    if (head.size > buffer_size) to.rest = sent.data;
    if (data != nullptr && to.rest == nullptr) to.start += data->bytes;
}

void interpreter::write(const job& work, action what) {
    outgoing next;
    append(next, work, what);
    write(std::move(next));
}

void interpreter::write(outgoing next) {
    std::unique_lock lock(m_mutex);
    m_unsent.push_back(std::move(next));
    if (m_unsent.size() != 1 || write_some()) return;
    lock.unlock();
    m_pool->spawn(flush(shared_from_this()));
}

bool interpreter::write_some() {
    while (!m_unsent.empty()) {
        outgoing& next = m_unsent.front();
        const std::string_view rest = next.rest != nullptr ? std::string_view(next.rest->bytes) : std::string_view();
        const std::string_view part =
            next.sent < next.start.size() ? std::string_view(next.start).substr(next.sent) : rest.substr(next.sent - next.start.size());
        const ssize_t size = ::send(m_socket.get(), part.data(), part.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
        if (size < 0 && errno == EAGAIN) return false;
        if (size > 0) next.sent += static_cast<std::size_t>(size);
        if (size < 0 || next.sent == next.start.size() + rest.size()) m_unsent.pop_front();  // the reader notices an end
    }
    return true;
}

covey::task<void> interpreter::flush(std::shared_ptr<interpreter> self) {
    readiness socket(self->m_pool->workers(), self->m_socket.get());
    for (;;) {
        co_await socket.wait(true);
        const std::lock_guard lock(self->m_mutex);
        if (self->write_some()) break;
    }
}

job_ptr interpreter::find(std::uint64_t job_number) {
    const std::lock_guard lock(m_mutex);
    const auto found = m_jobs.find(job_number);
    return found != m_jobs.end() ? found->second : nullptr;
}

std::vector<job_ptr> interpreter::jobs() {
    const std::lock_guard lock(m_mutex);
    std::vector<job_ptr> all;
    all.reserve(m_jobs.size());
    for (const auto& [job_number, work] : m_jobs) all.push_back(work);
    return all;
}

void interpreter::stop(const job_ptr& work, outcome answer) {
    if (is_for_tasks && find(work->number) != nullptr) kill("its task was stopped");
    const bool has_settled = work->settle(std::move(answer));
    if (!is_for_tasks) interrupt(work);  // afterwards, or the method's own answer could come first
    if (has_settled) work->abort_children();
    if (has_settled && !is_for_tasks) m_pool->spawn(expect_end(shared_from_this(), work->number));
}

covey::task<void> interpreter::expect_end(std::shared_ptr<interpreter> self, std::uint64_t job_number) {
    const std::weak_ptr<interpreter> weak = std::exchange(self, nullptr);
    job_ptr work;
    static constexpr std::array pauses{1, 2, 7};
    for (const int seconds : pauses) {
        self = nullptr;
        work = nullptr;
        co_await covey::schedule_after(std::chrono::seconds(seconds));
        self = weak.lock();
        work = self != nullptr && self->is_alive() ? self->find(job_number) : nullptr;
        if (work == nullptr) co_return;
        // Python overlooks a signal that arrives between its last check and a blocking system call.
        self->m_pool->command(interpreter_pool::verb::interrupt, *self);
    }
    std::string text = work->what.how.title + " has not ended 10 s after it was stopped";
    text +=
        work->replace_instance ? ", so its pool replaces the instance" : ", and keeps its thread until it returns or its process is killed";
    co_await send_warning(work->what.printer, std::move(text));
    if (work->replace_instance) work->replace_instance();
}

void interpreter::interrupt(const job_ptr& work) {
    if (find(work->number) == nullptr) return;
    write(*work, action::interrupt);
    m_pool->command(interpreter_pool::verb::interrupt, *this);
}

void interpreter::cancel(const job_ptr& work) {
    if (find(work->number) != nullptr) write(*work, action::cancel);
}

void interpreter::count_call(const terms& how) {
    std::unique_lock lock(m_mutex);
    if (++m_calls[how.title] < how.max_calls) return;
    lock.unlock();
    close();
}

void interpreter::kill(std::string why) {
    if (m_is_alive.exchange(false)) {
        const std::lock_guard lock(m_mutex);
        m_ending = std::move(why);
    }
    m_pool->command(interpreter_pool::verb::kill, *this);
}

void interpreter::close() {
    if (!m_is_alive.exchange(false)) return;
    ::shutdown(m_socket.get(), SHUT_WR);
    m_pool->command(interpreter_pool::verb::close, *this);
}

std::string interpreter::ending() {
    const std::lock_guard lock(m_mutex);
    return m_ending;
}

covey::task<void> interpreter::report_cut_off(const std::string& description) {
    const std::lock_guard lock(m_mutex);
    // A method that is still running was stopped on purpose, which must not fail the script.
    const bool has_stopped_method = std::ranges::any_of(m_jobs, [](const auto& each) { return each.second->what.what != action::drop; });
    return send_output(m_printer, static_cast<int>(has_stopped_method ? output_kind::warning : output_kind::failure),
                       "the process that has run " + m_title + " did not exit: " + description +
                           ", in a method, destructor, exit handler or thread; COVEY_PYTHON_STOP_GRACE gives it more seconds");
}

void interpreter::on_exit(exit_cause cause, std::string description) {
    {
        const std::lock_guard lock(m_mutex);
        if (m_ending.empty()) {
            m_ending = std::move(description);
            m_was_killed_by_others = cause == exit_cause::killed;
        }
    }
    m_is_alive = false;
    ended.set();
}

void interpreter::on_answer(const frame& head, std::string bytes) {
    std::unique_lock lock(m_mutex);
    const auto found = m_jobs.extract(head.job);
    m_was_quick = m_pool->workers().now() - m_sent_at < quick_job;
    lock.unlock();
    if (!found) return;
    if (head.detail != 0) kill("CUDA had reported an error");
    if (head.is == status::stale) close();
    outcome answer = outcome_of(head.is, std::move(bytes));
    found.mapped()->take_attached(answer);
    found.mapped()->ended.set();
    found.mapped()->settle(std::move(answer));
}

covey::task<void> interpreter::enforce_time_limit(std::shared_ptr<interpreter> self, job_ptr work) {
    const terms& how = work->what.how;
    try {
        co_await covey::timeout(work->ended.wait(), std::chrono::duration<double>(how.time_limit_s));
    } catch (const covey::error&) {
        std::array<char, 32> seconds{};
        std::snprintf(seconds.data(), seconds.size(), "%.3g", how.time_limit_s);
        self->stop(work, failure_of(covey::errc::timed_out, how.title + " was stopped after running for " + seconds.data() + " s"));
    }
}

covey::task<bool> interpreter::read_frames(std::string received) {
    readiness socket(m_pool->workers(), m_socket.get());
    std::string buffer(buffer_size, '\0'), bytes;
    std::string_view unread = received;
    frame head{};
    std::size_t filled = 0;  // of the head and the bytes
    for (bool is_drained = true;;) {
        const bool is_in_head = filled < sizeof head;
        const std::size_t missing = (is_in_head ? sizeof head : sizeof head + head.size) - filled;
        char* const to = is_in_head ? reinterpret_cast<char*>(&head) + filled : bytes.data() + (filled - sizeof head);
        if (unread.empty()) {
            if (is_drained) co_await socket.wait(false);
            const bool is_direct = missing > buffer_size;
            const std::size_t wanted = is_direct ? missing : buffer_size;
            const ssize_t size = ::recv(m_socket.get(), is_direct ? to : buffer.data(), wanted, MSG_DONTWAIT);
            if (size == 0 || (size < 0 && errno != EAGAIN)) co_return false;
            const auto count = static_cast<std::size_t>(std::max<ssize_t>(size, 0));
            is_drained = count < wanted;
            if (is_direct) filled += count;
            if (!is_direct) unread = std::string_view(buffer.data(), count);
        }
        const std::size_t copied = unread.copy(to, missing);
        unread.remove_prefix(copied);
        filled += copied;
        if (is_in_head && filled == sizeof head) bytes.resize(head.size);
        if (filled < sizeof head || filled < sizeof head + head.size) continue;
        filled = 0;
        if (head.is != status::printed && head.is != status::started) {
            on_answer(head, std::exchange(bytes, {}));
        } else if (const job_ptr work = find(head.job); work != nullptr && head.is == status::started) {
            m_pool->spawn(enforce_time_limit(shared_from_this(), work));
        } else if (work != nullptr && head.detail == static_cast<std::uint8_t>(output_kind::item)) {
            work->add_item(bytes);
        } else if (work != nullptr) {
            work->has_printed = true;
            co_await send_output(work->what.printer, head.detail, bytes);
        }
        if (unread.empty() && stop_reading()) co_return true;
    }
}

covey::task<void> interpreter::read(std::shared_ptr<interpreter> self, std::string received) {
    std::string failure;
    try {
        if (co_await self->read_frames(std::move(received))) co_return;
    } catch (const std::exception& e) {
        failure = e.what();
    } catch (const covey::stopped&) {
        failure = "its worker has shut down";
    }
    const covey::stop_token stop = co_await covey::get_stop_token();
    if (!failure.empty() && stop.stop_requested()) {
        self->close();
        self->on_exit(exit_cause::other, failure);
    } else {
        if (!failure.empty()) self->kill(failure);
        self->close();
        co_await self->ended.wait();
    }
    std::unique_lock lock(self->m_mutex);
    self->m_is_at_end = true;
    const std::unordered_map<std::uint64_t, job_ptr> left = std::exchange(self->m_jobs, {});
    lock.unlock();
    for (const auto& [job_number, work] : left) {
        work->abort_children();
        work->ended.set();
        work->settle(outcome_of(status::crashed, self->ending()));
    }
}

}  // namespace pycovey
