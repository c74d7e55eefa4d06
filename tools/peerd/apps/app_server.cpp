#include <peerd/apps/app_server.hpp>

#include <peerd/remote/drain.hpp>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <stdexcept>
#include <system_error>

#include <netdb.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/socket.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr std::size_t max_app_log_bytes = std::size_t{64} << 10;

/// Of all apps together.
std::atomic<std::size_t> app_connection_count{0};

/// Each connection takes two descriptors, and half of all are left to the daemon.
std::size_t max_app_connections() {
    static const std::size_t count = [] {
        constexpr rlim_t wanted = 16384;
        rlimit limit{};
        getrlimit(RLIMIT_NOFILE, &limit);
        const rlimit raised{std::min(wanted, limit.rlim_max), limit.rlim_max};
        if (raised.rlim_cur > limit.rlim_cur && setrlimit(RLIMIT_NOFILE, &raised) == 0) limit = raised;
        return std::min(limit.rlim_cur, wanted) / 4;
    }();
    return count;
}

descriptor open_app_listener(const std::string& address) {
    const std::size_t colon = address.rfind(':');
    std::string host = address.substr(0, colon);
    std::erase_if(host, [](char c) { return c == '[' || c == ']'; });
    addrinfo hints{};
    hints.ai_flags = AI_NUMERICHOST | AI_NUMERICSERV;
    hints.ai_socktype = SOCK_STREAM;
    addrinfo* found = nullptr;
    if (getaddrinfo(host.c_str(), address.substr(colon + 1).c_str(), &hints, &found) != 0)
        throw std::runtime_error("cannot listen at " + address + ": it is not an IP address with a port");
    const std::unique_ptr<addrinfo, void (*)(addrinfo*)> owner(found, freeaddrinfo);
    descriptor listener(socket(found->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    const int yes = 1;
    if (!listener || setsockopt(listener.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) != 0 ||
        bind(listener.get(), found->ai_addr, found->ai_addrlen) != 0 || listen(listener.get(), SOMAXCONN) != 0)
        throw std::system_error(errno, std::generic_category(), "cannot listen at " + address);
    return listener;
}

std::string port_of_app_listener(const descriptor& listener) {
    sockaddr_storage address{};
    socklen_t size = sizeof address;
    char port[NI_MAXSERV] = "";
    getsockname(listener.get(), reinterpret_cast<sockaddr*>(&address), &size);
    getnameinfo(reinterpret_cast<sockaddr*>(&address), size, nullptr, 0, port, sizeof port, NI_NUMERICSERV);
    return port;
}

}  // namespace

app_server::app_server(const std::string& listen)
    : m_listener(open_app_listener(listen)),
      m_address(listen.substr(0, listen.rfind(':') + 1) + port_of_app_listener(m_listener)),
      m_wake(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
    if (!m_wake) throw std::system_error(errno, std::generic_category(), "eventfd");
    m_thread = std::thread([this] { run(); });
}

app_server::~app_server() {
    close();
    m_thread.join();
}

void app_server::wake() const noexcept { eventfd_write(m_wake.get(), 1); }

void app_server::retire(process_ptr& process) {
    if (process) std::exchange(process, nullptr)->retire();
}

void app_server::prepare(app_launch launch) {
    std::unique_lock lock(m_mutex);
    retire(m_candidate);
    m_candidate_launch = std::move(launch);
    wake();
    m_changed.wait(lock, [this] { return m_is_closed || (m_candidate && m_candidate->state() != app_process::phase::starting); });
    if (m_candidate && m_candidate->state() == app_process::phase::serving) return;
    m_candidate_launch.reset();
    throw std::runtime_error(m_candidate ? std::exchange(m_candidate, nullptr)->failure() : "this machine's peerd is shutting down");
}

void app_server::promote() {
    const std::lock_guard lock(m_mutex);
    if (!m_candidate) return;
    retire(m_current);
    m_current = std::exchange(m_candidate, nullptr);
    m_launch = std::exchange(m_candidate_launch, std::nullopt);
    m_last_busy = clock::now();
    m_next_start = {};
    m_failure.clear();
    wake();
}

void app_server::discard() {
    const std::lock_guard lock(m_mutex);
    retire(m_candidate);
    m_candidate_launch.reset();
    wake();
}

void app_server::restore(app_launch launch) {
    const std::lock_guard lock(m_mutex);
    retire(m_current);
    m_launch = std::move(launch);
    m_failure.clear();
    wake();
}

void app_server::refuse(std::string why) {
    const std::lock_guard lock(m_mutex);
    if (m_launch || m_failure == why) return;
    m_failure = std::move(why);
    m_log += "peerd: " + m_failure + "\n";
    wake();
}

void app_server::close() {
    const std::lock_guard lock(m_mutex);
    if (std::exchange(m_is_closed, true)) return;
    shutdown(m_listener.get(), SHUT_RD);
    const std::chrono::milliseconds limit = std::max<std::chrono::milliseconds>(worker_grace(grace), 1s + grace);
    for (const process_ptr& each : m_processes) each->retire_within(limit);
    retire(m_current);
    retire(m_candidate);
    m_changed.notify_all();
    wake();
}

void app_server::wait() {
    std::unique_lock lock(m_mutex);
    m_changed.wait(lock, [this] { return m_processes.empty(); });
}

app_status app_server::status() const {
    const std::lock_guard lock(m_mutex);
    if (!m_current) return {m_failure.empty() ? "idle" : "failed", 0, m_starts, m_failure};
    return {m_current->state() == app_process::phase::serving ? "running" : "starting", m_current->pid(), m_starts, m_failure};
}

std::string app_server::log() const {
    const std::lock_guard lock(m_mutex);
    return m_log;
}

void app_server::run() {
    std::unique_lock lock(m_mutex);
    while (!m_is_closed || !m_processes.empty()) {
        try {
            update_processes();
            route();
            wait_and_relay(lock);
        } catch (const std::bad_alloc&) {
            std::this_thread::sleep_for(10ms);
        }
    }
    app_connection_count -= m_connections.size();
    m_connections.clear();
    m_processes.clear();
}

app_server::process_ptr app_server::start(const app_launch& launch) {
    ++m_starts;
    return m_processes.emplace_back(std::make_shared<app_process>(launch));
}

bool app_server::has_requests(const process_ptr& process) const {
    return std::any_of(m_connections.begin(), m_connections.end(),
                       [&](const app_connection& each) { return each.process() == process.get() && each.is_busy(); });
}

void app_server::update_processes() {
    const clock::time_point now = clock::now();
    if (!m_is_closed) {
        const bool is_wanted = m_launch && (m_launch->idle_limit == 0ms || std::any_of(m_connections.begin(), m_connections.end(),
                                                                                       [](const auto& each) { return each.is_waiting(); }));
        if (is_wanted && !m_current && now >= m_next_start) m_current = start(*m_launch);
        if (m_candidate_launch && !m_candidate) m_candidate = start(*m_candidate_launch);
    }
    if (m_current && (m_current->state() == app_process::phase::starting || has_requests(m_current))) m_last_busy = now;
    if (m_current && m_launch->idle_limit != 0ms && now >= m_last_busy + m_launch->idle_limit) retire(m_current);

    const bool was_starting = m_current && m_current->state() != app_process::phase::serving;
    for (const process_ptr& each : m_processes) {
        each->update(m_log, has_requests(each));
        if (each->state() == app_process::phase::ended && each->has_dropped_requests()) count_killed(1);
    }
    std::erase_if(m_processes, [](const process_ptr& each) { return each->state() == app_process::phase::ended; });
    if (m_current && m_current->state() == app_process::phase::ended) {
        m_failure = std::exchange(m_current, nullptr)->failure();
        m_log += "peerd: " + m_failure + "\n";
        if (was_starting || m_launch->idle_limit == 0ms) m_next_start = now + 1s;
    } else if (m_current && m_current->state() == app_process::phase::serving) {
        m_failure.clear();
    }
    if (m_log.size() > max_app_log_bytes) m_log.erase(0, m_log.size() - max_app_log_bytes);
    if (m_candidate || m_is_closed) m_changed.notify_all();
}

void app_server::route() {
    for (app_connection& each : m_connections) {
        if (each.process() != nullptr && each.process() != m_current.get() && !each.is_busy()) each.detach();
        if (!each.is_waiting()) continue;
        if (m_current && m_current->state() == app_process::phase::serving) {
            each.attach(m_current);
        } else if (!m_current && (m_is_closed || !m_launch || clock::now() < m_next_start)) {
            each.refuse();
        } else if (!m_current) {
            wake();  // its process has just ended
        }
    }
    app_connection_count -= m_connections.remove_if([](const app_connection& each) { return each.is_closed(); });
}

void app_server::wait_and_relay(std::unique_lock<std::mutex>& lock) {
    clock::time_point now = clock::now();
    const bool accepts = !m_is_closed && (m_launch || !m_failure.empty()) && now >= m_next_accept;
    std::vector<pollfd> fds{{m_wake.get(), POLLIN, 0}, {accepts ? m_listener.get() : -1, POLLIN, 0}};
    std::vector<clock::time_point> deadlines;
    deadlines.reserve(m_connections.size());
    clock::time_point wake_at = now + (m_is_closed ? 10ms : 60s);
    for (const app_connection& each : m_connections) wake_at = std::min(wake_at, deadlines.emplace_back(each.watch(fds)));
    for (const process_ptr& each : m_processes) wake_at = std::min(wake_at, each->watch(fds));
    if (m_current && m_launch->idle_limit != 0ms) wake_at = std::min(wake_at, m_last_busy + m_launch->idle_limit);
    if (!m_current && m_launch && m_launch->idle_limit == 0ms && !m_is_closed) wake_at = std::min(wake_at, std::max(now, m_next_start));
    if (m_next_accept > now) wake_at = std::min(wake_at, m_next_accept);

    lock.unlock();
    poll_until(fds, wake_at);
    lock.lock();

    now = clock::now();
    eventfd_t ignored = 0;
    if (fds[0].revents != 0) eventfd_read(m_wake.get(), &ignored);
    if (m_current && has_requests(m_current)) m_last_busy = now;
    std::size_t i = 0;
    for (app_connection& each : m_connections) {
        const pollfd& client = fds[2 + 2 * i];
        const pollfd& server = fds[3 + 2 * i];
        if (client.revents != 0 || server.revents != 0 || now >= deadlines[i]) each.update(client, server);
        ++i;
    }
    if (fds[1].revents != 0) accept_clients();
}

void app_server::accept_clients() {
    for (int i = 0; i < 64; ++i) {
        const bool is_full = app_connection_count >= max_app_connections();
        descriptor client(is_full ? -1 : accept4(m_listener.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
        if (!client) {
            if (is_full || errno != EAGAIN) m_next_accept = clock::now() + 20ms;  // clients wait in the kernel's queue
            return;
        }
        m_connections.emplace_back(std::move(client));
        ++app_connection_count;
    }
}

}  // namespace peerd
