#include <peerd/relay/reactor.hpp>

#include <covey/http/impl/poller.hpp>

#include <deque>
#include <system_error>

#include <sys/timerfd.h>

namespace peerd::relaying {

struct reactor::io {
    /// Outlives its sockets, because the poller may already have fetched an event for one that is closed.
    struct slot final : covey::http::detail::poll_handler {
        explicit slot(reactor& owner) noexcept : loop(owner) {}

        void on_ready(std::uint32_t events, std::span<char>) noexcept override {
            const lock locked(loop);
            if (this == &loop.m_io->alarm_slot) loop.wake_due();
            if (socket == nullptr) return;
            socket->m_events |= events;
            socket->m_owner->wake();
        }

        reactor& loop;
        watched_socket* socket = nullptr;
    };

    explicit io(reactor& loop) : alarm_slot(loop) {
        if (!alarm || !poller->control(EPOLL_CTL_ADD, alarm.get(), EPOLLIN | EPOLLET, &alarm_slot))
            throw std::system_error(errno, std::generic_category(), "cannot start the relay of apps");
        poller->start();
    }

    covey::pool thread{{.threads = 1, .name = "relay"}};
    std::shared_ptr<covey::http::detail::poller> poller = std::make_shared<covey::http::detail::poller>(thread);
    descriptor alarm{timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK)};
    slot alarm_slot;
    std::deque<slot> slots;  // by descriptor
    std::array<char, std::size_t{64} << 10> scratch;
};

void activity::wake() noexcept {
    if (m_is_finished || std::exchange(m_is_ready, true)) return;
    (m_loop.m_first_ready != nullptr ? m_loop.m_last_ready->m_next_ready : m_loop.m_first_ready) = this;
    m_loop.m_last_ready = this;
}

void activity::wake_by(clock::time_point time) {
    if (m_is_finished || (m_timer && (*m_timer)->first <= time)) return;
    if (const auto later = std::exchange(m_timer, m_loop.m_timers.emplace(time, this))) m_loop.m_timers.erase(*later);
}

void activity::finish() noexcept {
    if (std::exchange(m_is_finished, true)) return;
    if (m_timer) m_loop.m_timers.erase(*m_timer);
    m_loop.m_finished.splice(m_loop.m_finished.end(), m_loop.m_activities, m_entry);
}

void watched_socket::reset(descriptor socket) {
    if (m_socket) {
        m_loop.m_io->slots[static_cast<std::size_t>(get())].socket = nullptr;
        m_loop.m_io->poller->control(EPOLL_CTL_DEL, get(), 0, nullptr);  // closing is not enough while a forked child has a copy
    }
    m_socket.reset();
    m_events = 0;
    if (!socket) return;
    reactor::io& io = *m_loop.m_io;
    const auto index = static_cast<std::size_t>(socket.get());
    while (io.slots.size() <= index) io.slots.emplace_back(m_loop);
    if (!io.poller->control(EPOLL_CTL_ADD, socket.get(), EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLET, &io.slots[index])) return;
    io.slots[index].socket = this;
    m_socket = std::move(socket);
    m_events = EPOLLIN | EPOLLOUT;
}

reactor::lock::lock(reactor& loop) : m_loop(loop) {
    const std::lock_guard next(loop.m_turnstile);
    loop.m_mutex.lock();
    loop.m_now = clock::now();
}

reactor::lock::~lock() {
    m_loop.run_ready();
    m_loop.set_alarm();
    m_loop.m_mutex.unlock();
}

reactor::reactor() = default;

reactor::~reactor() {
    if (m_io) m_io->poller->stop();
    while (!m_activities.empty()) m_activities.front()->finish();
    run_ready();
}

void reactor::start() {
    const std::lock_guard once(m_start_mutex);
    if (!m_io) m_io = std::make_unique<io>(*this);
}

std::span<char> reactor::scratch() noexcept { return m_io->scratch; }

void reactor::run_ready() noexcept {
    while (m_first_ready != nullptr || !m_finished.empty()) {
        if (m_first_ready == nullptr) {
            m_finished.pop_front();
            continue;
        }
        activity& next = *m_first_ready;
        m_first_ready = std::exchange(next.m_next_ready, nullptr);
        next.m_is_ready = false;
        try {
            if (!next.m_is_finished) next.step();
        } catch (const std::exception&) {
            next.on_exception();
        }
    }
}

void reactor::wake_due() noexcept {
    m_alarm = clock::time_point::max();
    for (auto due = m_timers.begin(); due != m_timers.end() && due->first <= m_now; due = m_timers.erase(due)) {
        due->second->m_timer.reset();
        due->second->wake();
    }
}

void reactor::set_alarm() noexcept {
    if (m_timers.empty() || m_timers.begin()->first >= m_alarm) return;
    m_alarm = m_timers.begin()->first;
    const std::chrono::nanoseconds time = m_alarm.time_since_epoch();
    const itimerspec setting{{}, {time / 1s, (time % 1s).count()}};
    timerfd_settime(m_io->alarm.get(), TFD_TIMER_ABSTIME, &setting, nullptr);
}

}  // namespace peerd::relaying
