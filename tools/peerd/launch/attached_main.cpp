#include <peerd/launch/attached_main.hpp>

#include <covey/impl/launcher_proxy.hpp>

#include <array>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <set>

namespace peerd {

pid_t attached_main::introduce(program what) {
    constexpr std::string_view own_files = "/proc/self/fd/";
    pipe_ends ready = make_pipe();
    fcntl(ready.read.get(), F_SETFL, O_NONBLOCK);
    m_ready = std::move(ready.read);
    m_awaits_address = true;
    auto [own_end, other_end] = make_message_pair();
    m_reports = covey::detail::launcher_socket(std::move(own_end));
    what.environment.push_back("COVEY_READY_FD=" + std::to_string(ready.write.get()));
    what.environment.push_back(covey::detail::launcher_socket::variable + ("=" + std::to_string(other_end.get())));
    std::string text;
    std::vector<int> files;
    std::set<std::string> names;  // the first of two settings counts, as for getenv
    for (const std::string& each : covey::detail::changed_environment(what.environment)) {
        if (!each.starts_with("COVEY_")) continue;
        const std::string name = each.substr(0, each.find('=')), value = each.substr(name.size() + 1);
        if (!names.insert(name).second) continue;
        if (name.ends_with("_FD") || value.starts_with(own_files)) files.push_back(std::atoi(value.c_str() + (value.rfind('/') + 1)));
        text.append(text.empty() ? 0 : 1, '\0').append(each);
    }
    // A process that has gone meanwhile is noticed by `update`.
    if (!covey::detail::send_with_files(m_socket, text, files) && errno != EPIPE) throw_errno("attaching the main process");
    ucred other{};
    socklen_t size = sizeof other;
    return getsockopt(m_socket, SOL_SOCKET, SO_PEERCRED, &other, &size) == 0 ? other.pid : 0;
}

attached_main::~attached_main() { shutdown(m_socket, SHUT_RDWR); }

void attached_main::watch(std::vector<pollfd>& fds) const {
    fds.push_back({m_socket, POLLIN, 0});
    if (m_awaits_address) fds.push_back({m_ready.get(), POLLIN, 0});
}

std::optional<happening> attached_main::update() {
    using what = happening::what;
    if (const auto address = m_awaits_address ? read_reported_address(m_ready, m_awaits_address) : std::nullopt)
        return happening{what::listening, 0, 0, *address};
    std::array<char, 1024> bytes{};
    const ssize_t size = recv(m_socket, bytes.data(), bytes.size(), MSG_DONTWAIT);
    // ECONNRESET is reported once, before the last messages.
    if (size < 0 && (errno == EAGAIN || errno == EINTR || errno == ECONNRESET)) return std::nullopt;
    if (size <= 0) return happening{what::ended, 0, W_EXITCODE(0, SIGHUP), "its main process has gone without ending the job"};
    const std::string message(bytes.data(), static_cast<std::size_t>(size)), rest = message.substr(message.find(' ') + 1);
    if (message.starts_with("listening ")) return happening{what::listening, 0, 0, rest};
    if (message.starts_with("ended ")) return happening{what::ended, 0, std::atoi(rest.c_str()), rest.substr(rest.find(' ') + 1)};
    return std::nullopt;
}

}  // namespace peerd
