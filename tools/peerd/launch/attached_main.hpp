// A job's main process that runs already, such as a script or a notebook. It holds the job through a socket, and ends it with an
// end message. If the socket closes without one, the job fails.
//
// On the launcher's host, it gets one message: its COVEY_ variables, separated by zero bytes, with a descriptor for each that names one.
// A daemon that stands for a main process elsewhere gets none, and sends the messages below.
#pragma once

#include <peerd/launch/happening.hpp>
#include <peerd/launch/supervisor.hpp>

namespace peerd {

class attached_main {
public:
    /// `socket` is of the type SOCK_SEQPACKET, and is shut down with this object.
    explicit attached_main(int socket) noexcept : m_socket(socket) {}
    attached_main(const attached_main&) = delete;
    attached_main& operator=(const attached_main&) = delete;
    ~attached_main();

    static std::string listening_message(const std::string& address) { return "listening " + address; }
    /// `status`: as waitpid gives it.
    static std::string end_message(int status, const std::string& how) { return "ended " + std::to_string(status) + " " + how; }

    /// Sends the variables, and returns the process that has made the socket. Throws std::system_error.
    pid_t introduce(program what);
    void watch(std::vector<pollfd>& fds) const;
    /// Returns `listening` or `ended`, if either has happened.
    std::optional<happening> update();
    void notify(const crash_report& report) const { m_reports.send({covey::detail::launcher_message::type::crashed, report}); }

private:
    const int m_socket;
    descriptor m_ready;
    bool m_awaits_address = false;
    covey::detail::launcher_socket m_reports;
};

}  // namespace peerd
