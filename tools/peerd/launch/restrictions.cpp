#include <peerd/launch/restrictions.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <cstddef>
#include <cstring>

#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace peerd {

namespace {

#if defined(__x86_64__)
constexpr std::uint32_t own_system_calls = AUDIT_ARCH_X86_64;
#elif defined(__aarch64__)
constexpr std::uint32_t own_system_calls = AUDIT_ARCH_AARCH64;
#else
constexpr std::uint32_t own_system_calls = 0;
#endif

bool mount_on_itself(const std::string& folder) noexcept {
    return mount(folder.c_str(), folder.c_str(), nullptr, MS_BIND | MS_REC, nullptr) == 0;
}

bool mount_read_only(const std::string& folder) noexcept {
    struct statvfs disk{};
    if (!mount_on_itself(folder) || statvfs(folder.c_str(), &disk) != 0) return false;
    const unsigned long locked = disk.f_flag & (MS_NOSUID | MS_NODEV | MS_NOEXEC);  // a user namespace must keep these
    return mount(nullptr, folder.c_str(), nullptr, MS_BIND | MS_REMOUNT | MS_RDONLY | locked, nullptr) == 0;
}

bool protect_folders(const restrictions& wanted) noexcept {
    if (unshare(CLONE_NEWNS) != 0 || mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) != 0) {
        prctl(PR_CAPBSET_DROP, CAP_DAC_OVERRIDE);  // fails for other users, who lack it
        return true;
    }
    return std::ranges::all_of(wanted.kept_writable, mount_on_itself) && std::ranges::all_of(wanted.read_only, mount_read_only);
}

/// Returns the seccomp listener, or a negative number. Programs fall back from Multipath TCP, whose sockets take no filter or key.
int intercept_sockets(bool with_connect) noexcept {
    constexpr std::uint16_t load = BPF_LD | BPF_W | BPF_ABS, if_equal = BPF_JMP | BPF_JEQ | BPF_K, result = BPF_RET | BPF_K;
    constexpr std::uint32_t third_argument = offsetof(seccomp_data, args) + (2 * sizeof(std::uint64_t));
    std::array<sock_filter, 11> code{{{load, 0, 0, offsetof(seccomp_data, arch)},
                                      {if_equal, 0, 7, own_system_calls},
                                      {load, 0, 0, offsetof(seccomp_data, nr)},
                                      {if_equal, 6, 0, SYS_listen},
                                      {if_equal, 5, 0, static_cast<std::uint32_t>(with_connect ? SYS_connect : SYS_listen)},
                                      {if_equal, 0, 3, SYS_socket},
                                      {load, 0, 0, third_argument},
                                      {if_equal, 0, 1, IPPROTO_MPTCP},
                                      {result, 0, 0, SECCOMP_RET_ERRNO | EPROTONOSUPPORT},
                                      {result, 0, 0, SECCOMP_RET_ALLOW},
                                      {result, 0, 0, SECCOMP_RET_USER_NOTIF}}};
    const sock_fprog filter{static_cast<unsigned short>(code.size()), code.data()};
    // The last flag only rules out kernels before 5.7, which cannot let a call continue or copy its socket.
    constexpr unsigned long flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_SPEC_ALLOW | SECCOMP_FILTER_FLAG_TSYNC_ESRCH;
    const auto install = [&filter] { return static_cast<int>(syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter)); };
    const int listener = own_system_calls != 0 ? install() : -1;
    const bool lacks_privilege = own_system_calls != 0 && listener < 0 && errno == EACCES;
    return lacks_privilege && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 ? install() : listener;
}

/// Unlike send_with_files, it allocates nothing.
bool report_to_guard(int guard, int listener) noexcept {
    std::array<char, 16> pid{};
    iovec data{pid.data(), static_cast<std::size_t>(std::to_chars(pid.data(), &pid.back(), getpid()).ptr - pid.data())};
    alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof listener)> control{};
    cmsghdr rights{};
    rights.cmsg_len = CMSG_LEN(sizeof listener);
    rights.cmsg_level = SOL_SOCKET;
    rights.cmsg_type = SCM_RIGHTS;
    std::memcpy(control.data(), &rights, sizeof rights);
    std::memcpy(control.data() + CMSG_LEN(0), &listener, sizeof listener);
    msghdr message{};
    message.msg_iov = &data;
    message.msg_iovlen = 1;
    message.msg_control = control.data();
    message.msg_controllen = listener >= 0 ? control.size() : 0;
    return sendmsg(guard, &message, MSG_NOSIGNAL) >= 0;
}

}  // namespace

bool restrict_process(const restrictions& wanted) noexcept {
    if (!wanted.read_only.empty() && !protect_folders(wanted)) return false;
    return wanted.socket_guard < 0 || report_to_guard(wanted.socket_guard, intercept_sockets(wanted.guards_connect));
}

}  // namespace peerd
