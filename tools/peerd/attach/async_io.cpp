#include <peerd/attach/async_io.hpp>

#include <peerd/launch/process_group.hpp>
#include <peerd/relay/replica_ports.hpp>

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>

#include <array>
#include <cerrno>
#include <cstring>
#include <mutex>
#include <set>
#include <thread>

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

namespace peerd {

namespace {

struct file_wait {
    std::vector<pollfd> files;
    covey::event is_over{};
};

/// One thread polls for all. It starts with the first wait, and lasts as long as the process.
class wait_thread {
public:
    static wait_thread& instance() {
        static auto* const one = new wait_thread;
        return *one;
    }

    void add(std::shared_ptr<file_wait> wait) {
        const std::lock_guard lock(m_mutex);
        m_waits.insert(std::move(wait));
        eventfd_write(m_wake.get(), 1);
    }
    /// The thread lets go of the descriptors too, or closing them would have no effect.
    void remove(const std::shared_ptr<file_wait>& wait) {
        const std::lock_guard lock(m_mutex);
        if (m_waits.erase(wait) != 0) eventfd_write(m_wake.get(), 1);
    }

private:
    wait_thread() : m_wake(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
        if (!m_wake) throw_errno("eventfd");
        start_without_signals([this] {
            for (;;) {
                try {
                    poll_once();
                } catch (const std::bad_alloc&) {
                    std::this_thread::sleep_for(std::chrono::milliseconds(10));
                }
            }
        }).detach();
    }

    void poll_once() {
        std::vector<pollfd> files{{m_wake.get(), POLLIN, 0}};
        std::vector<std::shared_ptr<file_wait>> owners(1);
        std::unique_lock lock(m_mutex);
        for (const std::shared_ptr<file_wait>& each : m_waits) {
            files.insert(files.end(), each->files.begin(), each->files.end());
            owners.resize(files.size(), each);
        }
        lock.unlock();
        poll_until(files, process_group::clock::time_point::max());
        eventfd_t ignored = 0;
        if (files[0].revents != 0) eventfd_read(m_wake.get(), &ignored);
        for (std::size_t i = 1; i < files.size(); ++i) {
            if (files[i].revents == 0) continue;
            lock.lock();
            m_waits.erase(owners[i]);
            lock.unlock();
            owners[i]->is_over.set();
        }
    }

    const descriptor m_wake;
    std::mutex m_mutex;
    std::set<std::shared_ptr<file_wait>> m_waits;
};

/// A pipe has no MSG_NOSIGNAL.
ssize_t write_without_signal(int file, std::string_view bytes) {
    sigset_t broken_pipe, before;
    sigemptyset(&broken_pipe);
    sigaddset(&broken_pipe, SIGPIPE);
    pthread_sigmask(SIG_BLOCK, &broken_pipe, &before);
    const ssize_t size = write(file, bytes.data(), bytes.size());
    const int error = errno;
    const timespec at_once{};
    if (size < std::ssize(bytes)) sigtimedwait(&broken_pipe, nullptr, &at_once);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    errno = error;
    return size;
}

struct socket_address {
    socket_address() = default;
    explicit socket_address(const covey::endpoint& from) : size(from.is_v4() ? sizeof(sockaddr_in) : sizeof(sockaddr_in6)) {
        sockaddr_in v4{AF_INET, htons(from.port), {}, {}};
        std::memcpy(&v4.sin_addr, &from.address[12], sizeof v4.sin_addr);
        sockaddr_in6 v6{AF_INET6, htons(from.port), 0, {}, 0};
        std::memcpy(&v6.sin6_addr, from.address.data(), sizeof v6.sin6_addr);
        std::memcpy(&storage, from.is_v4() ? static_cast<const void*>(&v4) : &v6, size);
    }

    sockaddr* get() noexcept { return reinterpret_cast<sockaddr*>(&storage); }
    covey::endpoint to_endpoint() const {
        sockaddr_in v4{};
        sockaddr_in6 v6{};
        std::memcpy(&v4, &storage, sizeof v4);
        std::memcpy(&v6, &storage, sizeof v6);
        covey::endpoint made = covey::endpoint::v4(0, 0, 0, 0, ntohs(v4.sin_port));  // both families have the port there
        if (storage.ss_family == AF_INET) std::memcpy(&made.address[12], &v4.sin_addr, sizeof v4.sin_addr);
        if (storage.ss_family == AF_INET6) std::memcpy(made.address.data(), &v6.sin6_addr, sizeof v6.sin6_addr);
        return made;
    }

    sockaddr_storage storage{};
    socklen_t size = sizeof storage;
};

void turn_on(const descriptor& socket, int level, int option) {
    const int on = 1;
    setsockopt(socket.get(), level, option, &on, sizeof on);
}

}  // namespace

covey::task<void> wait_until_ready(std::vector<pollfd> files) {
    const auto wait = std::make_shared<file_wait>();
    wait->files = std::move(files);
    wait_thread::instance().add(wait);
    const auto unlist = [&wait](file_wait*) { wait_thread::instance().remove(wait); };
    const std::unique_ptr<file_wait, decltype(unlist)> listed(wait.get(), unlist);
    co_await wait->is_over.wait();
}

covey::task<void> wait_until_ready(int file, short events) { return wait_until_ready(std::vector<pollfd>{{file, events, 0}}); }

std::optional<std::string> read_now(int file) {
    std::array<char, 65536> bytes;  // NOLINT(cppcoreguidelines-pro-type-member-init): read fills it
    const ssize_t size = read(file, bytes.data(), bytes.size());
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) return std::nullopt;
    return std::string(bytes.data(), static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
}

covey::task<std::string> read_next(int file) {
    for (;;) {
        if (std::optional<std::string> bytes = read_now(file)) co_return std::move(*bytes);
        co_await wait_until_ready(file, POLLIN);
    }
}

covey::task<bool> write_whole(int file, std::string bytes) {
    for (std::string_view rest = bytes; !rest.empty();) {
        const ssize_t size = write_without_signal(file, rest);
        if (size < 0 && errno != EAGAIN && errno != EINTR) co_return false;
        rest.remove_prefix(static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
        // The master of a terminal that nobody has open is never writable, and never fails.
        if (pollfd state{file, POLLOUT, 0}; !rest.empty() && poll(&state, 1, 0) == 1 && state.revents == POLLHUP) co_return false;
        if (!rest.empty()) co_await wait_until_ready(file, POLLOUT);
    }
    co_return true;
}

descriptor bind_socket(const covey::endpoint& local, int type) {
    socket_address address(local);
    descriptor made(socket(address.storage.ss_family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (type == SOCK_STREAM && local.port != 0) turn_on(made, SOL_SOCKET, SO_REUSEADDR);
    if (!made || bind(made.get(), address.get(), address.size) != 0 || (type == SOCK_STREAM && listen(made.get(), SOMAXCONN) != 0)) {
        const int error = errno;
        throw std::system_error(error, std::generic_category(), "cannot listen at " + to_string(local));
    }
    return made;
}

covey::endpoint local_endpoint(const descriptor& socket) {
    socket_address address;
    if (getsockname(socket.get(), address.get(), &address.size) != 0) throw_errno("getsockname");
    return address.to_endpoint();
}

descriptor accept_now(const descriptor& listener) {
    descriptor accepted(accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    if (!accepted && (errno == EMFILE || errno == ENFILE)) throw_errno("accept");
    if (accepted) turn_on(accepted, IPPROTO_TCP, TCP_NODELAY);
    return accepted;
}

covey::task<descriptor> accept_next(const descriptor* listener) {
    for (;;) {
        descriptor accepted = accept_now(*listener);
        if (accepted) co_return accepted;
        co_await wait_until_ready(listener->get(), POLLIN);
    }
}

covey::task<void> accept_all(const descriptor* listener, std::atomic<std::size_t>* count, std::size_t max_count,
                             std::function<void(descriptor)> take) {
    for (;;) {
        try {
            while (*count < max_count) {
                descriptor client = co_await accept_next(listener);
                ++*count;
                take(std::move(client));
            }
        } catch (const std::system_error&) {
            // There may be a descriptor soon. A request to stop ends the pause.
        }
        co_await covey::schedule_after(std::chrono::milliseconds(50));
    }
}

covey::task<descriptor> connect_to(covey::endpoint other) {
    socket_address address(other);
    descriptor made(socket(address.storage.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    set_tcp_key(made.get(), replica_key_of(other.port));
    if (!made || (connect(made.get(), address.get(), address.size) != 0 && errno != EINPROGRESS)) co_return descriptor();
    turn_on(made, IPPROTO_TCP, TCP_NODELAY);
    pollfd state{made.get(), POLLOUT, 0};
    while (poll(&state, 1, 0) != 1) co_await wait_until_ready(made.get(), POLLOUT);
    if ((state.revents & POLLERR) != 0) made.reset();
    co_return made;
}

void send_datagram(const descriptor& socket, const covey::endpoint& to, std::string_view bytes) {
    socket_address address(to);
    sendto(socket.get(), bytes.data(), bytes.size(), MSG_DONTWAIT, address.get(), address.size);
}

std::optional<std::pair<covey::endpoint, std::string>> receive_datagram(const descriptor& socket) {
    std::array<char, 65536> bytes;  // NOLINT(cppcoreguidelines-pro-type-member-init): recvfrom fills it
    socket_address from;
    const ssize_t size = recvfrom(socket.get(), bytes.data(), bytes.size(), MSG_DONTWAIT, from.get(), &from.size);
    if (size < 0) return std::nullopt;
    return std::pair(from.to_endpoint(), std::string(bytes.data(), static_cast<std::size_t>(size)));
}

std::thread start_without_signals(std::function<void()> work) {
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    const std::unique_ptr<sigset_t, void (*)(sigset_t*)> restore(&before,
                                                                 [](sigset_t* mask) { pthread_sigmask(SIG_SETMASK, mask, nullptr); });
    return std::thread(std::move(work));
}

}  // namespace peerd
