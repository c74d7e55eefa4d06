// The system-call filter of a sandbox. It refuses what would widen the kernel's attack surface or reach beyond the namespaces.
#include <covey/process/impl/sandboxes/box.hpp>

#ifndef COVEY_NO_SECCOMP

#include <linux/netlink.h>
#include <sched.h>
#include <seccomp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <memory>

namespace covey::detail::processes {

namespace {

// clang-format off
constexpr int refused_calls[] = {
    SCMP_SYS(mount), SCMP_SYS(umount2), SCMP_SYS(pivot_root), SCMP_SYS(chroot), SCMP_SYS(unshare), SCMP_SYS(setns),
    SCMP_SYS(open_by_handle_at), SCMP_SYS(name_to_handle_at),
    SCMP_SYS(ptrace), SCMP_SYS(process_vm_readv), SCMP_SYS(process_vm_writev), SCMP_SYS(kcmp), SCMP_SYS(move_pages), SCMP_SYS(migrate_pages),
    SCMP_SYS(bpf), SCMP_SYS(perf_event_open), SCMP_SYS(userfaultfd), SCMP_SYS(fanotify_init), SCMP_SYS(vmsplice), SCMP_SYS(syslog),
    SCMP_SYS(lookup_dcookie), SCMP_SYS(add_key), SCMP_SYS(request_key), SCMP_SYS(keyctl),
    SCMP_SYS(init_module), SCMP_SYS(finit_module), SCMP_SYS(delete_module), SCMP_SYS(kexec_load), SCMP_SYS(kexec_file_load), SCMP_SYS(reboot),
    SCMP_SYS(swapon), SCMP_SYS(swapoff), SCMP_SYS(acct), SCMP_SYS(quotactl), SCMP_SYS(settimeofday), SCMP_SYS(clock_settime),
    SCMP_SYS(vhangup), SCMP_SYS(iopl), SCMP_SYS(ioperm), SCMP_SYS(modify_ldt), SCMP_SYS(uselib),
};
// All architectures share these numbers, and the calls are missing unless listed. That covers io_uring, clone3, the new mount
// interface and what later kernels add, at about five numbers a year. libseccomp has no rule for a range.
constexpr int first_recent_call = 424, last_recent_call = 767;
constexpr int allowed_recent_calls[] = {
    424 /* pidfd_send_signal */, 434 /* pidfd_open */, 436 /* close_range */, 437 /* openat2 */, 439 /* faccessat2 */,
    441 /* epoll_pwait2 */, 444, 445, 446 /* landlock */, 449 /* futex_waitv */, 452 /* fchmodat2 */,
};
// clang-format on

void check_seccomp(int result) {
    if (result < 0) throw std::system_error(-result, std::generic_category(), "cannot make the system-call filter");
}

/// Makes a call fail with `code` if all conditions hold.
void refuse_call(scmp_filter_ctx rules, int call, std::uint32_t code, std::initializer_list<scmp_arg_cmp> conditions = {}) {
    check_seccomp(seccomp_rule_add_array(rules, SCMP_ACT_ERRNO(code), call, static_cast<unsigned>(conditions.size()), conditions.begin()));
}

/// Other families load kernel modules, and AF_VSOCK ignores network namespaces. A family with bits in its upper half counts as large.
void refuse_socket_families(scmp_filter_ctx rules, int call) {
    for (scmp_datum_t family = 0; family < AF_NETLINK; ++family) {
        if (family != AF_UNIX && family != AF_INET && family != AF_INET6)
            refuse_call(rules, call, EAFNOSUPPORT, {{0, SCMP_CMP_EQ, family, 0}});
    }
    refuse_call(rules, call, EAFNOSUPPORT, {{0, SCMP_CMP_GT, AF_NETLINK, 0}});
    refuse_call(rules, call, EPROTONOSUPPORT, {{0, SCMP_CMP_EQ, AF_NETLINK, 0}, {2, SCMP_CMP_NE, NETLINK_ROUTE, 0}});
}

void add_call_rules(scmp_filter_ctx rules) {
    for (const int call : refused_calls) refuse_call(rules, call, EPERM);
    for (int call = first_recent_call; call <= last_recent_call; ++call) {
        if (std::ranges::count(allowed_recent_calls, call) == 0) refuse_call(rules, call, ENOSYS);
    }
    for (const int each : {CLONE_NEWUSER, CLONE_NEWNS, CLONE_NEWNET, CLONE_NEWPID, CLONE_NEWIPC, CLONE_NEWUTS, CLONE_NEWCGROUP}) {
        const auto flag = static_cast<scmp_datum_t>(each);
        refuse_call(rules, SCMP_SYS(clone), EPERM, {{0, SCMP_CMP_MASKED_EQ, flag, flag}});
    }
    refuse_socket_families(rules, SCMP_SYS(socket));
    refuse_socket_families(rules, SCMP_SYS(socketpair));
    constexpr scmp_datum_t lower_half = 0xffff'ffff;  // the kernel ignores the rest
    for (const scmp_datum_t request : {scmp_datum_t{TIOCSTI}, scmp_datum_t{TIOCLINUX}})
        refuse_call(rules, SCMP_SYS(ioctl), EPERM, {{1, SCMP_CMP_MASKED_EQ, lower_half, request}});
}

std::string compile_filter() {
    constexpr std::uint32_t binary_search = 2;
    const std::unique_ptr<void, void (*)(scmp_filter_ctx)> rules(seccomp_init(SCMP_ACT_ALLOW), seccomp_release);
    check_seccomp(rules ? 0 : -ENOMEM);
    check_seccomp(seccomp_attr_set(rules.get(), SCMP_FLTATR_ACT_BADARCH, SCMP_ACT_KILL_PROCESS));  // 32-bit calls have other numbers
    check_seccomp(seccomp_attr_set(rules.get(), SCMP_FLTATR_CTL_OPTIMIZE, binary_search));
    add_call_rules(rules.get());

    const descriptor file = empty_memory_file();
    check_seccomp(seccomp_export_bpf(rules.get(), file.get()));
    std::string program(static_cast<std::size_t>(::lseek(file.get(), 0, SEEK_END)), '\0');
    if (::pread(file.get(), program.data(), program.size(), 0) != std::ssize(program)) throw_system_failure("read");
    return program;
}

}  // namespace

std::string system_call_filter() {
    static const std::string program = compile_filter();
    return program;
}

}  // namespace covey::detail::processes

#else

namespace covey::detail::processes {

std::string system_call_filter() {
    throw sandbox_error("cannot create a sandbox: covey was built without libseccomp; install it (Debian: libseccomp-dev) and rebuild");
}

}  // namespace covey::detail::processes

#endif
