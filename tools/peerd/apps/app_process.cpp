#include <peerd/apps/app_process.hpp>

#include <covey/net/key.hpp>

#include <algorithm>
#include <cerrno>
#include <system_error>

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto app_drain_limit = 60s;

sockaddr_in app_loopback_address(std::uint16_t port) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    return address;
}

}  // namespace

app_process::app_process(app_launch launch) : m_launch(std::move(launch)) {
    if (m_launch.read_secrets) {
        m_secrets = m_launch.read_secrets();
    } else {
        try_start();
    }
}

void app_process::try_start() {
    try {
        start();
    } catch (const start_failure& failure) {
        fail(failure.what);
    } catch (const std::exception& failure) {
        fail(failure.what());
    }
}

void app_process::start() {
    const std::vector<std::string> secrets = m_secrets.valid() ? m_secrets.get() : std::vector<std::string>();
    m_since = clock::now();

    // Sockets with SO_REUSEADDR share a port as long as only one of them listens.
    m_reservation = descriptor(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    sockaddr_in address = app_loopback_address(0);
    socklen_t size = sizeof address;
    const int yes = 1;
    if (bind(m_reservation.get(), reinterpret_cast<sockaddr*>(&address), size) != 0 ||
        setsockopt(m_reservation.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) != 0 ||
        getsockname(m_reservation.get(), reinterpret_cast<sockaddr*>(&address), &size) != 0)
        throw std::system_error(errno, std::generic_category(), "cannot reserve a port");
    m_port = ntohs(address.sin_port);

    // Without a key, every local user could join the process's mesh.
    const std::string key_text = covey::net::cluster_key::generate().to_text();
    const descriptor key = secret_file(key_text, secret::of_one_child);
    program what = m_launch.make_program(m_port, secrets);
    what.environment.push_back("COVEY_KEY_FILE=/proc/self/fd/" + std::to_string(key.get()));
    what.inherited_fd = key.get();
    what.detached = what.reports_address = true;
    m_monitor.emplace(m_launch.app, what, key_text);
    m_child.emplace(what);
    m_monitor->on_start(m_child->pid());
}

descriptor app_process::connect() const {
    descriptor connection(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    const sockaddr_in address = app_loopback_address(m_port);
    const int yes = 1;
    setsockopt(connection.get(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
    if (::connect(connection.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0 && errno != EINPROGRESS)
        connection.reset();
    return connection;
}

bool app_process::is_listening() const {
    const descriptor probe = connect();
    pollfd result{probe.get(), POLLOUT, 0};
    return probe && poll(&result, 1, 10) == 1 && result.revents == POLLOUT;
}

void app_process::retire() {
    if (m_phase < phase::retiring) retire_within(app_drain_limit);
}

void app_process::retire_within(clock::duration limit) {
    m_phase = std::max(m_phase, phase::retiring);
    m_requests_deadline = clock::now() + limit;
}

app_process::clock::time_point app_process::watch(std::vector<pollfd>& fds) const {
    if (!m_child) return m_secrets.valid() ? clock::now() + 2ms : clock::time_point::max();
    const clock::time_point due = m_child->watch(fds);
    const clock::time_point now = clock::now();
    if (m_phase == phase::starting) return now + (now < m_since + 1s ? 2ms : 20ms);
    return m_phase == phase::retiring ? now + 50ms : due;
}

void app_process::read_output(std::string& log) {
    constexpr std::size_t max_error_bytes = 1000;
    for (const bool is_error : {false, true}) {
        m_child->read_output(is_error, [&](std::string_view bytes) {
            log += bytes;
            m_monitor->on_output(is_error, bytes);
            if (is_error) m_last_errors += bytes;
        });
    }
    if (m_last_errors.size() > max_error_bytes) m_last_errors.erase(0, m_last_errors.size() - max_error_bytes);
}

void app_process::update(std::string& log, bool has_requests) {
    if (m_secrets.valid() && m_phase == phase::retiring) end();
    if (m_secrets.valid() && m_secrets.wait_for(0s) == std::future_status::ready) try_start();
    if (!m_child) return;
    const bool has_exited = m_child->update();
    read_output(log);
    const clock::duration elapsed = clock::now() - m_since;
    if (m_phase == phase::retiring) {
        const bool is_late = clock::now() >= m_requests_deadline;
        if (has_requests && is_late) m_has_dropped_requests = true;
        if (!has_requests || is_late) m_child->stop();
    } else if (has_exited) {
        fail("the program ended with " + describe_status(m_child->status()));
    } else if (m_phase == phase::starting && is_listening()) {
        m_phase = phase::serving;
    } else if (m_phase == phase::starting && elapsed > m_launch.ready_limit) {
        fail("the program did not listen within --ready-limit; it must listen at 127.0.0.1 on the port given by {port} or $PORT");
    }
    // After the probe, because a program reports its address before it listens.
    if (const std::optional<std::string> address = m_child->read_address()) m_monitor->set_address(*address);
    if (m_child->has_ended()) end();
}

void app_process::fail(const std::string& why) {
    if (m_monitor) m_monitor->on_end(why);
    m_last_errors.erase(m_last_errors.find_last_not_of('\n') + 1);
    m_failure = m_last_errors.empty() ? why : why + ": " + m_last_errors;
    m_child ? retire() : end();
}

void app_process::end() {
    m_monitor.reset();
    m_phase = phase::ended;
    m_child.reset();
    m_reservation.reset();
    m_launch = {};
    m_secrets = {};
}

}  // namespace peerd
