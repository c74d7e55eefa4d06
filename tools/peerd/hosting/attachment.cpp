#include <peerd/hosting/attachment.hpp>

#include <array>
#include <cstdlib>

#include <fcntl.h>
#include <sys/ioctl.h>

namespace peerd {

job_attachment::job_attachment(attached kind) : what(kind) {
    if (kind == attached::main) {
        std::tie(inner, outer) = make_message_pair();
    } else if (kind == attached::input) {
        pipe_ends ends = make_pipe();
        inner = std::move(ends.read);
        outer = std::move(ends.write);
    } else {
        terminal_ends ends = open_terminal();
        inner = std::move(ends.slave);
        outer = std::move(ends.master);
    }
    fcntl(outer.get(), F_SETFL, O_NONBLOCK);
}

terminal_ends open_terminal() {
    terminal_ends ends{descriptor(posix_openpt(O_RDWR | O_NOCTTY | O_CLOEXEC | O_NONBLOCK)), descriptor()};
    std::array<char, 64> name{};
    if (!ends.master || unlockpt(ends.master.get()) != 0 || ptsname_r(ends.master.get(), name.data(), name.size()) != 0)
        throw_errno("opening a terminal");
    ends.slave = descriptor(open(name.data(), O_RDWR | O_NOCTTY | O_CLOEXEC));
    const winsize size{24, 80, 0, 0};
    if (!ends.slave || ioctl(ends.master.get(), TIOCSWINSZ, &size) != 0) throw_errno("opening a terminal");
    return ends;
}

}  // namespace peerd
