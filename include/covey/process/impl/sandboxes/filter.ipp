// The system-call filter of a sandbox. It refuses what would widen the kernel's attack surface or reach beyond the namespaces.
#include <covey/process/impl/sandboxes/box.hpp>

#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/netlink.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>

#include <cstddef>

namespace covey::detail::processes {

#if defined(__x86_64__) || defined(__AARCH64EL__)

namespace {

#ifdef __x86_64__
constexpr std::uint32_t own_architecture = AUDIT_ARCH_X86_64;
#else
constexpr std::uint32_t own_architecture = AUDIT_ARCH_AARCH64;
#endif

// clang-format off
constexpr std::uint32_t refused_calls[] = {
    SYS_mount, SYS_umount2, SYS_pivot_root, SYS_chroot, SYS_unshare, SYS_setns, SYS_open_by_handle_at, SYS_name_to_handle_at,
    SYS_ptrace, SYS_process_vm_readv, SYS_process_vm_writev, SYS_kcmp, SYS_move_pages, SYS_migrate_pages,
    SYS_bpf, SYS_perf_event_open, SYS_userfaultfd, SYS_fanotify_init, SYS_vmsplice, SYS_syslog, SYS_lookup_dcookie,
    SYS_add_key, SYS_request_key, SYS_keyctl,
    SYS_init_module, SYS_finit_module, SYS_delete_module, SYS_kexec_load, SYS_kexec_file_load, SYS_reboot,
    SYS_swapon, SYS_swapoff, SYS_acct, SYS_quotactl, SYS_settimeofday, SYS_clock_settime, SYS_vhangup,
#ifdef __x86_64__
    SYS_iopl, SYS_ioperm, SYS_modify_ldt, SYS_uselib,
#endif
};
// From this number on, which all architectures share, calls are missing unless listed. That covers io_uring, clone3, the new mount
// interface, x32 and whatever a later kernel adds.
constexpr std::uint32_t first_recent_call = 424;
constexpr std::uint32_t allowed_recent_calls[] = {
    424 /* pidfd_send_signal */, 434 /* pidfd_open */, 436 /* close_range */, 437 /* openat2 */, 439 /* faccessat2 */,
    441 /* epoll_pwait2 */, 444, 445, 446 /* landlock */, 449 /* futex_waitv */, 452 /* fchmodat2 */,
};
// clang-format on

class filter_builder {
public:
    static constexpr std::uint32_t allow = SECCOMP_RET_ALLOW;
    static constexpr std::uint32_t fail(std::uint32_t code) noexcept { return SECCOMP_RET_ERRNO | code; }

    void load(std::size_t offset) { add(BPF_LD | BPF_W | BPF_ABS, static_cast<std::uint32_t>(offset)); }
    /// Loads its low half.
    void load_argument(std::size_t index) { load(offsetof(seccomp_data, args) + 8 * index); }
    void decide(std::uint32_t verdict) { add(BPF_RET | BPF_K, verdict); }
    void decide_if(unsigned test, std::uint32_t value, std::uint32_t verdict) {
        add(BPF_JMP | test | BPF_K, value, 1);
        decide(verdict);
    }
    /// `rules` must end with a decision.
    template <class Rules>
    void if_equal(std::uint32_t value, Rules rules) {
        const std::size_t jump = m_program.size();
        add(BPF_JMP | BPF_JEQ | BPF_K, value);
        rules();
        m_program[jump].jf = static_cast<std::uint8_t>(m_program.size() - jump - 1);
    }
    std::string bytes() const { return {reinterpret_cast<const char*>(m_program.data()), m_program.size() * sizeof(sock_filter)}; }

private:
    void add(unsigned code, std::uint32_t value, std::uint8_t skip_if_false = 0) {
        m_program.push_back({static_cast<std::uint16_t>(code), 0, skip_if_false, value});
    }

    std::vector<sock_filter> m_program;
};

void add_call_rules(filter_builder& rules) {
    constexpr std::uint32_t allow = filter_builder::allow, refuse = filter_builder::fail(EPERM);
    rules.load(offsetof(seccomp_data, nr));
    for (const std::uint32_t each : allowed_recent_calls) rules.decide_if(BPF_JEQ, each, allow);
    rules.decide_if(BPF_JGE, first_recent_call, filter_builder::fail(ENOSYS));
    for (const std::uint32_t each : refused_calls) rules.decide_if(BPF_JEQ, each, refuse);
    rules.if_equal(SYS_clone, [&] {
        rules.load_argument(0);
        rules.decide_if(BPF_JSET, CLONE_NEWUSER | CLONE_NEWNS | CLONE_NEWNET | CLONE_NEWPID | CLONE_NEWIPC | CLONE_NEWUTS | CLONE_NEWCGROUP,
                        refuse);
        rules.decide(allow);
    });
    // Other families load kernel modules, and AF_VSOCK ignores network namespaces.
    for (const int call : {SYS_socket, SYS_socketpair}) {
        rules.if_equal(static_cast<std::uint32_t>(call), [&] {
            rules.load_argument(0);
            for (const int family : {AF_UNIX, AF_INET, AF_INET6}) rules.decide_if(BPF_JEQ, static_cast<std::uint32_t>(family), allow);
            rules.if_equal(AF_NETLINK, [&] {
                rules.load_argument(2);
                rules.decide_if(BPF_JEQ, NETLINK_ROUTE, allow);
                rules.decide(filter_builder::fail(EPROTONOSUPPORT));
            });
            rules.decide(filter_builder::fail(EAFNOSUPPORT));
        });
    }
    rules.if_equal(SYS_ioctl, [&] {
        rules.load_argument(1);
        rules.decide_if(BPF_JEQ, TIOCSTI, refuse);
        rules.decide_if(BPF_JEQ, TIOCLINUX, refuse);
        rules.decide(allow);
    });
    rules.decide(allow);
}

}  // namespace

std::string system_call_filter() {
    filter_builder rules;
    rules.load(offsetof(seccomp_data, arch));
    rules.if_equal(own_architecture, [&] { add_call_rules(rules); });
    rules.decide(SECCOMP_RET_KILL_PROCESS);  // 32-bit calls have other numbers
    return rules.bytes();
}

#else

std::string system_call_filter() {
    throw sandbox_error("cannot create a sandbox: its system-call filter needs x86-64 or AArch64; set another runtime");
}

#endif

}  // namespace covey::detail::processes
