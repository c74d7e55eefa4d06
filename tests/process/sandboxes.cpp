// Each guard is tested on a file, process or server that the case has set up itself.
#include <process/fixtures.hpp>

#include <covey/net/certificate.hpp>
#include <covey/process/impl/remote/handles.hpp>

#include <linux/filter.h>
#include <linux/seccomp.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

namespace sandbox_cases {

using namespace process_fixtures;
using covey::sandbox;
using covey::sandbox_error;
using covey::util::descriptor;

/// A peer with sandboxes on another.
struct hosts : two_peers {
    explicit hosts(const busybox_image& busybox) : image(busybox.image()) {}
    sandbox create(covey::sandbox_options options = {}) {
        options.target = far.id();
        return near.run(sandbox::create(image, options));
    }
    covey::command_result attempt(const sandbox& box, const std::string& script) { return near.run(box.try_run(shell(script))); }
    std::string output_of(const sandbox& box, const std::string& script) { return near.run(box.run(shell(script))).output; }

    covey::image image;
};

sockaddr_in loopback(std::uint16_t port) {
    return {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}, .sin_zero = {}};
}

/// Sends bytes to a port of this host, and returns all that comes back.
std::string exchange(std::uint16_t port, const std::string& bytes) {
    const descriptor client(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const sockaddr_in address = loopback(port);
    if (::connect(client.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) return "refused";
    std::thread sender([&] {
        ::send(client.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
        ::shutdown(client.get(), SHUT_WR);
    });
    std::string answer(bytes.size() + 1, '\0');
    const ssize_t size = ::recv(client.get(), answer.data(), answer.size(), MSG_WAITALL);
    sender.join();
    return answer.substr(0, static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
}

TEST_CASE("a sandbox runs commands and keeps its files") {
    const busybox_image busybox;
    if (!busybox) return;
    hosts on(busybox);
    covey::peer& self = on.near;
    const sandbox box = on.create();
    CHECK(box.where() == on.far.id());
    CHECK(on.output_of(box, "cat /etc/greeting; pwd; echo kept > note; echo x > /tmp/a; echo x > /dev/shm/b; echo x > /dev/stderr") ==
          "from the image\n/sandbox\n");
    CHECK(on.output_of(box, "cat ~/note; hostname -i") == "kept\n127.0.0.1\n");
    CHECK_THAT(on.attempt(box, "echo x > /etc/greeting").errors, Contains("Read-only") || Contains("denied"));
    CHECK(!on.attempt(on.create(), "cat note").status.ok());
    CHECK(on.attempt(box, "exit 7").status.code == 7);
    CHECK_THROWS_WITH(self.run(box.run(command("missing"))), Contains("no such program"));
    CHECK_THROWS_AS(self.run(box.run(command("true").output(covey::output_mode::inherit))), covey::error);

    CHECK(on.output_of(box, "whoami") == "sandbox\n");
    on.output_of(box, "(until [ -e go ]; do sleep 0.1; done; seq 100000 && touch printed) &");
    CHECK(eventually([&] { return on.attempt(box, "touch go; test -e printed").status.ok(); }));
    fs::create_directories(busybox.folder().file("project/empty"));
    self.run(box.upload(busybox.folder().file("project"), "project"));
    CHECK(on.attempt(box, "touch project/empty/file").status.ok());

    const sleeper background, marked;
    on.output_of(box, background.line() + " &");
    self.run(cancel_when_running(box.run(shell(marked.family()).grace(0s)), &marked, 3));
    CHECK((marked.count() == 0 && background.reaches(1)));
    CHECK(self.run(box.stop()) == end_reason::stopped);
    CHECK(background.count() == 0);
    CHECK_THROWS_WITH(on.attempt(box, "true"), Contains("the sandbox has ended: it was stopped"));
    CHECK_THROWS_AS(self.run(sandbox::create(covey::image())), covey::error);
    CHECK_THROWS_AS(on.create({.max_processes = 0}), covey::error);
    CHECK_THROWS_AS(self.run(sandbox().run(command("true"))), covey::error);
}

TEST_CASE("files move into and out of a sandbox") {
    const busybox_image busybox;
    if (!busybox) return;
    hosts on(busybox);
    covey::peer& self = on.near;
    const covey_test::temporary_directory& local = busybox.folder();
    const sandbox box = on.create();
    self.run(box.write_file("new/folder/run it", "#!/bin/sh\necho ran\n", true));
    CHECK(self.run(box.run(command("new/folder/run it"))).output == "ran\n");
    self.run(box.write_file("/tmp/empty", ""));
    CHECK(self.run(box.read_file("/tmp/empty")).empty());

    const std::string bytes = random_bytes(3'000'000, 4);
    local.write("tree/a/big", bytes);
    local.write("tree/small", "1");
    self.run(box.upload(local.file("tree/"), "copy"));
    CHECK(on.output_of(box, "find copy -type f | sort") == "copy/a/big\ncopy/small\n");
    CHECK((self.run(box.read_file("copy/a/big")) == bytes));
    self.run(box.download("copy/a/big", local.file("back")));
    CHECK((covey_test::read_file(local.file("back")) == bytes));

    CHECK_THROWS_WITH(self.run(box.read_file("copy/a/big", 1000)), Contains("larger than max_bytes"));
    CHECK_THROWS_WITH(self.run(box.download("copy/a/big", local.file("back"), 1000)), Contains("larger than max_bytes"));
    CHECK_THROWS_WITH(self.run(box.download("none", local.file("back"))), Contains("cannot read none: No such file"));
    CHECK((covey_test::read_file(local.file("back")) == bytes));
    CHECK_THROWS_AS(self.run(box.download("copy/small", local.file("no/folder"))), sandbox_error);
    CHECK_THROWS_AS(self.run(box.upload(local.file("none"), "x")), sandbox_error);
    CHECK_THROWS_AS(self.run(box.write_file("/etc/greeting", bytes)), sandbox_error);
    on.output_of(box, "mkfifo pipe");
    for (const char* const each : {"pipe", "copy", "/dev/zero"})
        CHECK_THROWS_WITH(self.run(box.read_file(each)), Contains("not a regular"));
}

TEST_CASE("a sandbox sees none of the host's files and processes") {
    const busybox_image busybox;
    if (!busybox) return;
    hosts on(busybox);
    const std::string file = busybox.folder().write("private", "host text");
    fs::permissions(busybox.folder().path(), fs::perms::all);
    fs::permissions(file, fs::perms::all);
    const sleeper marked;
    const covey::process outside = covey::sync_wait(covey::process::start(shell("exec " + marked.line())));
    const sandbox box = on.create();
    CHECK_THAT(on.attempt(box, "cat " + file).errors, Contains("No such file"));
    on.output_of(box, "ln -s " + file + " link");
    CHECK_THROWS_WITH(on.near.run(box.read_file("link")), Contains("No such file"));
    CHECK_THROWS_AS(on.near.run(box.write_file("link", "changed")), sandbox_error);
    CHECK(covey_test::read_file(file) == "host text");
    CHECK(on.output_of(box, "ps -o comm > list; grep -v covey-agent list") == "COMMAND\nsh\nps\n");
    CHECK(on.output_of(box, "exec ls /proc/self/fd") == "0\n1\n2\n3\n");
    CHECK(!on.attempt(box, "ls /proc/1/fd").status.ok());
    CHECK(on.output_of(box, "grep -E '^(CapPrm|CapEff|CapAmb|NoNewPrivs|Seccomp):' /proc/self/status | cut -f2 | xargs") ==
          "0000000000000000 0000000000000000 0000000000000000 1 2\n");
    CHECK_THAT(on.attempt(box, "unshare -U true").errors, Contains("not permitted"));
}

TEST_CASE("a sandbox cannot read the cluster key or a secret") {
    const busybox_image busybox;
    if (!busybox) return;
    const std::string key = "5eac7e75eac7e75eac7e75eac7e75eac7e75eac7e75eac7e75eac7e75eac7e70";
    const std::string file = busybox.folder().write("cluster.key", key + "\n");
    fs::permissions(file, fs::perms::owner_read);
    const std::string script = "cat " + file + "; env; cat /proc/[0-9]*/environ /proc/[0-9]*/cmdline | tr '\\0' ' '; id";
    std::vector<std::string> argv{covey_test::program("process_owner"), "run", busybox.root(), script};
    if (::geteuid() == 0 && GENERATE(false, true)) {  // bubblewrap needs a user namespace for others
        fs::copy_file(argv[0], busybox.folder().file("owner"));
        argv[0] = busybox.folder().file("owner");
        covey::sync_wait(covey::process::run(command("chown", "-R", "65534:65534", busybox.folder().path())));
        argv.insert(argv.begin(), {"/usr/bin/setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--pdeathsig=KILL"});
    }
    covey_test::process owner(argv, {.environment = {"COVEY_KEY_FILE=" + file, "API_TOKEN=5eac7e7"}});
    const int code = owner.wait(60s);
    INFO(owner.out() + owner.err());
    CHECK(code == 0);
    CHECK_THAT(owner.out(), Contains("No such file") && Contains("HOME=/sandbox") && !Contains("5eac7e7") && !Contains("COVEY_KEY") &&
                                Contains("uid=") && !Contains("uid=0"));
}

TEST_CASE("a sandbox reaches no loopback port, and can publish its own") {
    const busybox_image busybox;
    if (!busybox) return;
    hosts on(busybox);
    const std::uint16_t port = covey_test::free_port();
    const descriptor server(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    const sockaddr_in address = loopback(port);
    REQUIRE((::bind(server.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0 && ::listen(server.get(), 4) == 0));
    const auto was_reached = [&] { return static_cast<bool>(descriptor(::accept(server.get(), nullptr, nullptr))); };
    const std::string knock = "nc 127.0.0.1 " + std::to_string(port) + " -e true";
    const sandbox box = on.create();
    CHECK_THAT(on.attempt(box, knock).errors, Contains("refused"));
    CHECK(!was_reached());
    CHECK(on.output_of(box, "ip -o link show up | cut -d: -f2") == " lo\n");
    on.output_of(on.create({.host_network = true}), knock);
    CHECK(eventually(was_reached));

    // The sandbox's port of this number is its own.
    const covey::endpoint published = on.near.run(box.publish(port));
    CHECK(published.is_loopback());
    CHECK(exchange(published.port, "nobody listens yet").empty());
    const covey::process echo = on.near.run(box.start(command("nc", "-ll", "-p", std::to_string(port), "-e", "cat")));
    REQUIRE(eventually([&] { return exchange(published.port, "ping") == "ping"; }));
    const std::string bytes = random_bytes(4'000'000, 5);
    CHECK((exchange(published.port, bytes) == bytes));
    CHECK(!was_reached());
    CHECK_THROWS_WITH(on.near.run(box.publish(80, covey::endpoint::v4(127, 0, 0, 1, port))), Contains("in use"));
    on.near.run(box.stop());
    CHECK(eventually([&] { return exchange(published.port, "ping") == "refused"; }));
}

TEST_CASE("a published port is on loopback wherever its peer listens, and the end of a sandbox cuts a stream off") {
    const busybox_image busybox;
    if (!busybox) return;
    covey::peer_config config = two_peers::config({});
    config.bind = "127.0.0.2:0";
    covey::peer self(config);
    const sandbox box = self.run(sandbox::create(busybox.image()));
    const covey::endpoint published = self.run(box.publish(80));
    CHECK(published == covey::endpoint::v4(127, 0, 0, 1, published.port));
    CHECK(self.run(box.publish(80, covey::endpoint::v4(127, 0, 0, 2, 0))).address == self.address().address);
    const covey::process endless = self.run(box.start(command("sleep", "600")));
    self.run(box.stop());
    CHECK_THROWS_AS(self.run(collect(endless.output())), covey::command_failed);
}

TEST_CASE("exceeding a bound affects only that sandbox") {
    const busybox_image busybox;
    if (!busybox) return;
    hosts on(busybox);
    covey::peer& self = on.near;
    const sandbox bystander = on.create();
    const covey::process waiting = self.run(bystander.start(command("cat")));
    const sleeper marked;

    const sandbox greedy = on.create({.memory_mib = 32, .allow_sampled_memory = true});
    on.output_of(greedy, "dd if=/dev/zero bs=8M count=1 | sleep 0.3");
    CHECK(on.attempt(greedy, "dd if=/dev/zero bs=64M count=1 | " + marked.line()).status.reason == end_reason::out_of_memory);
    CHECK((self.run(greedy.wait()) == end_reason::out_of_memory && marked.count() == 0));

    const sandbox small = on.create({.max_processes = 10, .disk_mib = 2});
    on.output_of(small, "head -c 1500000 /dev/zero > /tmp/a");
    for (const std::string each : {"b", "/b"}) CHECK_THAT(on.attempt(small, "cp /tmp/a " + each).errors, Contains("No space"));
    CHECK(!on.attempt(small, "head -c 3000000 /dev/zero > /dev/shm/c").status.ok());
    CHECK(!on.attempt(small, "touch /dev/c").status.ok());
    CHECK_THROWS_WITH(self.run(small.write_file("d", std::string(1 << 20, 'x'))), Contains("raise disk_mib"));
    CHECK(self.run(small.try_run(command("yes").max_output(1000))).status.reason == end_reason::too_much_output);
    CHECK(self.run(small.try_run(shell(marked.line()).timeout(100ms))).status.reason == end_reason::timed_out);
    CHECK_THAT(on.attempt(small, "for i in $(seq 30); do " + marked.line() + " & done").errors, Contains("can't fork"));
    CHECK((eventually([&] { return marked.count() >= 5; }) && marked.count() <= 9));  // earlier keepers may have counted
    CHECK(on.attempt(small, "kill -9 $PPID").status.reason == end_reason::stopped);   // its keeper
    CHECK(marked.count() == 0);

    // A slow host may use up the time before the command starts.
    sandbox brief;
    covey::exit_status late;
    for (covey::duration limit = 1s; late.ok() && limit < 60s; limit *= 3) {
        try {
            brief = on.create({.resources = "licences=1", .timeout = limit});
            late = on.attempt(brief, marked.family()).status;
        } catch (const sandbox_error&) {}
    }
    CHECK((late.reason == end_reason::timed_out && marked.count() == 0));
    CHECK_THROWS_WITH(on.attempt(brief, "true"), Contains("time limit"));
    on.create({.resources = "licences=1"});  // it has given the licence back

    CHECK(self.run(waiting.write("alive")));
    CHECK(self.run(waiting.finish()).output == "alive");
}

TEST_CASE("a bound that the host cannot enforce is refused") {
    const busybox_image busybox;
    if (!busybox) return;
    ::setenv("COVEY_SANDBOX_CGROUP", busybox.root().c_str(), 1);
    {
        hosts on(busybox);
        CHECK_THROWS_AS(on.create({.memory_mib = 64}), sandbox_error);
        CHECK_THROWS_WITH(on.create({.memory_mib = 64}), Contains("memory_mib cannot be enforced") && Contains("not cgroup version 2"));
        CHECK_THROWS_WITH(on.create({.cores = 0.5, .allow_sampled_memory = true}), Contains("cores cannot be enforced"));
        CHECK(on.create().is_memory_sampled());
    }
    ::unsetenv("COVEY_SANDBOX_CGROUP");
}

TEST_CASE("another runtime can isolate a sandbox, and is checked") {
    const busybox_image busybox;
    if (!busybox) return;
    hosts on(busybox);
    const auto with = [&](const std::string& script) {
        const std::string path = busybox.folder().write("runtime", "#!/bin/sh\n" + script + "\n");
        fs::permissions(path, fs::perms::owner_all);
        return on.create({.runtime = path});
    };
    const std::string bwrap =
        std::string("exec bwrap --unshare-pid --unshare-net --unshare-uts --hostname other-$4 --as-pid-1 --proc /proc ") +
        "--ro-bind \"$2/bin\" /bin --perms 1777 --size $(($3 << 20)) --tmpfs /tmp ";
    CHECK(on.output_of(with(bwrap + "--perms 777 --size $(($3 << 20)) --tmpfs /sandbox \"$1\" serve"), "hostname") == "other-none\n");
    CHECK_THROWS_WITH(with(bwrap + "--perms 777 --size $(($3 << 21)) --tmpfs /sandbox \"$1\" serve"),
                      Contains("disk_mib cannot be enforced"));
    CHECK_THROWS_WITH(with("exec \"$1\" serve"), Contains("process 1"));
    CHECK_THROWS_WITH(with("echo no licence >&2; exit 5"), Contains("exit code 5\nno licence"));
    CHECK_THROWS_AS(on.create({.runtime = "covey-no-such-runtime"}), sandbox_error);
}

TEST_CASE("gVisor can isolate a sandbox", "[long]") {
    const busybox_image busybox;
    if (!busybox) return;
    if (::geteuid() != 0 || !covey::sync_wait(covey::process::try_run(shell("runsc --version"))).status.ok())
        return covey_test::skip("it needs root and runsc");
    hosts on(busybox);
    const sandbox box = on.create({.max_processes = 20, .disk_mib = 2, .runtime = covey_test::program("gvisor-runtime")});
    CHECK_THAT(on.output_of(box, "dmesg"), Contains("gVisor"));
    on.near.run(box.write_file("note", "kept\n"));
    CHECK(on.output_of(box, "cat note /etc/greeting") == "kept\nfrom the image\n");
    CHECK(!on.attempt(box, "head -c 3000000 /dev/zero > big").status.ok());
    CHECK(on.near.run(box.try_run(command("sleep", "600").timeout(100ms))).status.reason == end_reason::timed_out);
    const covey::process echo = on.near.run(box.start(command("nc", "-ll", "-p", "8080", "-e", "cat")));
    const covey::endpoint published = on.near.run(box.publish(8080));
    CHECK(eventually([&] { return exchange(published.port, "ping") == "ping"; }));
    CHECK_THAT(on.attempt(box, "for i in $(seq 30); do sleep 600 & done").errors, Contains("can't fork"));
    CHECK(on.near.run(box.stop()) == end_reason::stopped);
}

TEST_CASE("commands and sandboxes do not outlive their owner", "[waits]") {
    const busybox_image busybox;
    if (!busybox) return;
    const sleeper marked;
    {
        hosts on(busybox);
        on.output_of(on.create(), marked.line() + " &");
        CHECK(marked.reaches(0));
    }
    const std::string program = covey_test::program("process_owner");
    const std::string address = "127.0.0.1:" + std::to_string(covey_test::free_port());
    covey_test::process host({program, "--covey-serve", "--covey-bind", address});
    covey_test::process owner({program, "--covey-join", address, "hold", busybox.root(), marked.family()},
                              {.environment = {"COVEY_PEERS=2"}});
    owner.expect("holding", std::chrono::minutes(1));  // a host that dies during a start would end the owner
    REQUIRE(marked.reaches(9));
    if (GENERATE(false, true)) {
        host.signal(SIGKILL);
        CHECK(marked.reaches(3));
    }
    owner.signal(SIGKILL);
    CHECK(marked.reaches(0));
}

TEST_CASE("the examples and the manual's code for commands and sandboxes run") {
    const busybox_image busybox;
    if (!busybox) return;
    if (!fs::exists(covey_test::program("docs_processes")) || !fs::exists(covey_test::program("sandbox")))
        return covey_test::skip("this build has no examples, or has sanitizers");
    const auto run = [](const std::string& name, const std::vector<std::string>& arguments) {
        return covey::sync_wait(covey::process::run(command(covey_test::program(name), arguments))).output;
    };
    const std::string file = busybox.folder().write("text", std::string(100'000, 'a'));
    const std::size_t size = covey::sync_wait(covey::process::run(command("gzip", "-c", file))).output.size();
    CHECK(run("commands", {file}) == file + ": " + std::to_string(size) + " bytes\n");
    CHECK(run("sandbox", {busybox.root(), "hostname"}) == "sandbox\nexit code 0\n");
    run("docs_processes", {busybox.root(), busybox.folder().path()});
}

TEST_CASE("a client that is no member can start no command and no sandbox") {
    namespace processes = covey::detail::processes;
    const two_peers peers;
    const covey::task_context task;
    covey::context client(peers.far.id(), peers.near.id(), task, GENERATE(covey::net::link_role::call, covey::net::link_role::deploy));
    CHECK_THROWS_WITH(covey::sync_wait(processes::run_for_caller(client, command("true"))), Contains("only a member"));
    CHECK_THROWS_WITH(covey::sync_wait(processes::start_for_caller(client, command("true"))), Contains("only a member"));
    CHECK_THROWS_WITH(covey::sync_wait(processes::create_for_caller(client, {}, {})), Contains("only a member"));
}

TEST_CASE("the system-call filter refuses by number and by argument") {
    std::string rules = covey::detail::processes::system_call_filter();
    // The kernel would refuse these arguments too, but with other errors.
    struct call {
        long number, first, second, third;
        int error;
    };
    std::vector<call> calls{{SYS_getpid, 0, 0, 0, 0},
                            {SYS_unshare, -1, 0, 0, EPERM},
                            {SYS_setns, -1, 0, 0, EPERM},
                            {SYS_keyctl, -1, 0, 0, EPERM},
                            {SYS_bpf, -1, 0, 0, EPERM},
                            {SYS_clone, CLONE_NEWUSER | CLONE_FS, 0, 0, EPERM},
                            {SYS_clone, CLONE_THREAD, 0, 0, EINVAL},
                            {SYS_clone3, 0, 0, 0, ENOSYS},
                            {SYS_io_uring_setup, 0, 0, 0, ENOSYS},
                            {SYS_pidfd_open, -1, 0, 0, EINVAL},
                            {SYS_socket, AF_VSOCK, -1, 0, EAFNOSUPPORT},
                            {SYS_socket, AF_INET, -1, 0, EINVAL},
                            {SYS_socket, AF_NETLINK, -1, 12, EPROTONOSUPPORT},
                            {SYS_socket, AF_NETLINK, -1, 0, EINVAL},
                            {SYS_ioctl, -1, TIOCSTI | (1L << 32), 0, EPERM},
                            {SYS_ioctl, -1, FIONREAD, 0, EBADF}};
    for (const long number : {SYS_socket, SYS_socketpair}) {
        for (long family = 0; family < 64; ++family) {
            if (family == AF_UNIX || family == AF_INET || family == AF_INET6 || family == AF_NETLINK) continue;
            calls.push_back({number, family, -1, 0, EAFNOSUPPORT});
            calls.push_back({number, family | (1L << 32), -1, 0, EAFNOSUPPORT});
        }
    }
    for (const long flag : {CLONE_NEWNS, CLONE_NEWNET, CLONE_NEWPID, CLONE_NEWIPC, CLONE_NEWUTS, CLONE_NEWCGROUP})
        calls.push_back({SYS_clone, flag | CLONE_THREAD, 0, 0, EPERM});
    for (const long number : {SYS_fsopen, SYS_open_tree, SYS_pidfd_getfd, SYS_mount_setattr}) calls.push_back({number, -1, 0, 0, ENOSYS});
    const pid_t child = ::fork();
    if (child == 0) {
        const sock_fprog filter{static_cast<unsigned short>(rules.size() / sizeof(sock_filter)),
                                reinterpret_cast<sock_filter*>(rules.data())};
        if (::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 || ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) != 0) ::_exit(100);
        for (std::size_t i = 0; i < calls.size(); ++i) {
            const call& each = calls[i];
            if ((::syscall(each.number, each.first, each.second, each.third, 0L) < 0 ? errno : 0) != each.error)
                ::_exit(static_cast<int>(i % 99) + 1);
        }
        ::_exit(0);
    }
    int status = -1;
    REQUIRE(::waitpid(child, &status, 0) == child);
    CHECK(status == 0);
}

}  // namespace sandbox_cases
