#include <process/fixtures.hpp>

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>

namespace command_cases {

using namespace process_fixtures;
using covey::output_mode;
using covey::process;
using covey::sync_wait;

covey::command_result attempt(const command& what) { return sync_wait(process::try_run(what)); }
std::string output_of(const command& what) { return sync_wait(process::run(what)).output; }

TEST_CASE("arguments reach a command as they are") {
    const std::vector<std::string> words{"two words", "", "$HOME; `id` * 'x\"", "line\nbreak", "\xff\xfe", std::string(100'000, 'x')};
    std::string expected = "path|view|";
    for (const std::string& each : words) expected += each + "|";
    CHECK(output_of(command("printf", "%s|", fs::path("path"), std::string_view("view"), words).arguments("last")) == expected + "last|");
    const std::vector<std::string> many(50'000, "0123456789");
    CHECK(output_of(shell("echo $#").arguments("sh", many)) == "50000\n");
}

TEST_CASE("a command's status, output and errors are reported") {
    const covey::command_result failed = attempt(shell("echo out; echo err >/dev/stderr; exit 3"));
    CHECK((failed.status.code == 3 && failed.status.signal == 0 && failed.status.reason == end_reason::finished && !failed.status.ok()));
    CHECK((failed.output == "out\n" && failed.errors == "err\n"));
    const covey::exit_status killed = attempt(shell("kill -USR1 $$")).status;
    CHECK((killed.signal == SIGUSR1 && killed.code == 128 + SIGUSR1));
    CHECK(output_of(shell("echo a; echo b >&2; echo c").errors(output_mode::merge)) == "a\nb\nc\n");
    CHECK(output_of(shell("echo a").output(output_mode::discard)).empty());
    CHECK(output_of(command("cat")).empty());
    const std::string bytes = random_bytes(3'000'001, 1);
    CHECK((output_of(command("cat").input(bytes)) == bytes));
    CHECK(output_of(command("head", "-c", "1").input(bytes)).size() == 1);
    try {
        output_of(shell("seq 9999 >&2; printf 'why\\033[2J' >&2; exit 4"));
        FAIL("it succeeded");
    } catch (const covey::command_failed& e) {
        CHECK(e.status().code == 4);
        CHECK_THAT(e.what(), Catch::Matchers::StartsWith("sh failed: exit code 4\n...") && Catch::Matchers::EndsWith("9999\nwhy?[2J"));
    }
}

TEST_CASE("a command gets its variables and directory, and nothing else of its owner") {
    const covey_test::temporary_directory folder;
    ::setenv("PLAIN", "1", 1);
    ::setenv("COVEY_NOT_FOR_CHILDREN", "1", 1);
    const command show = shell("echo $PLAIN-$COVEY_NOT_FOR_CHILDREN-$NEW");
    CHECK(output_of(show) == "1--\n");
    CHECK(output_of(show.variable("NEW", "a=b").variable("PLAIN", std::nullopt)) == "--a=b\n");
    CHECK(output_of(command("env").without_inherited_variables().variable("A", "")) == "A=\n");
    ::unsetenv("COVEY_NOT_FOR_CHILDREN");
    CHECK(output_of(command("pwd").directory(folder.path())) == fs::canonical(folder.path()).string() + "\n");
    const int leaked = ::open("/dev/null", O_RDONLY);
    CHECK(output_of(command("ls", "/proc/self/fd")) == "0\n1\n2\n3\n");
    ::close(leaked);
    const auto before = std::signal(SIGCHLD, SIG_IGN);
    CHECK(output_of(command("grep", "-E", "^Sig(Blk|Ign)", "/proc/self/status")) ==
          "SigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\n");
    std::signal(SIGCHLD, before);
}

TEST_CASE("a command that cannot start says why") {
    const covey_test::temporary_directory folder;
    const auto script = [&](const char* name, const char* text) {
        fs::permissions(folder.write(name, text), fs::perms::owner_all);
        return command(folder.file(name));
    };
    CHECK_THROWS_AS(attempt(command("covey-no-such-program")), covey::process_error);
    CHECK_THROWS_WITH(attempt(command("covey-no-such-program")), Contains("covey-no-such-program: no such program in PATH"));
    CHECK_THROWS_WITH(attempt(command(folder.write("plain", "x"))), Contains("chmod +x"));
    CHECK_THROWS_WITH(attempt(script("bare", "echo a shell ran this")), Contains("needs a #! line"));
    CHECK_THROWS_WITH(attempt(script("crlf", "#!/bin/sh\r\n")), Contains("interpreter"));
    CHECK_THROWS_WITH(attempt(command("true").directory(folder.file("none"))), Contains("cannot enter"));
    CHECK_THROWS_WITH(attempt(command("true", std::string(1 << 22, 'x'))), Contains("Argument list too long"));
    for (const command& bad : {command(), command(""), command("echo", std::string(1, '\0')), command("true").variable("A=B", "c"),
                               command("true").output(output_mode::merge), command("true").grace(-1s), command("true").share("/a", "/b")})
        CHECK_THROWS_AS(attempt(bad), covey::error);
    CHECK(eventually([] { return ::waitid(P_ALL, 0, std::make_unique<siginfo_t>().get(), WEXITED | WNOHANG | WNOWAIT) != 0; }));
}

covey::task<std::optional<std::string>> next_of(covey::stream<std::string>* items) { co_return co_await items->next(); }

TEST_CASE("captured output is bounded") {
    const covey::command_result flood = attempt(command("yes").max_output(100'000));
    CHECK((flood.status.reason == end_reason::too_much_output && flood.output.size() == 100'000));
    CHECK(attempt(command("printf", "12345").max_output(5)).status.ok());
    CHECK_THROWS_WITH(output_of(command("printf", "123456").max_output(5)), Contains("max_output"));
    CHECK(attempt(shell("yes >&2")).errors.size() == 16 << 20);
    const process endless = sync_wait(process::start(shell("echo first; read go; cat /dev/zero").max_output(1 << 20)));
    covey::stream<std::string> lines = endless.lines();
    CHECK(sync_wait(next_of(&lines)) == "first");
    sync_wait(endless.write("\n"));
    CHECK_THROWS_WITH(sync_wait(next_of(&lines)), Contains("max_output"));
}

covey::task<void> feed(process to, std::string bytes) {
    for (std::size_t at = 0; at < bytes.size(); at += 77'777) {
        covey::task<bool> writing = to.write(bytes.substr(at, 77'777));
        const bool is_written = co_await std::move(writing);
        if (!is_written) throw std::runtime_error("the input is closed");
    }
    co_await to.close_input();
}

/// Returns the bytes that came back from `cat`, which are more than `max_output`.
covey::task<std::string> echo_through(covey::task<process> starting, std::string bytes) {
    const process running = co_await std::move(starting);
    covey::task<void> feeding = feed(running, std::move(bytes));
    const auto both = co_await covey::when_all(collect(running.output()), std::move(feeding));
    std::string all;
    for (const std::string& each : std::get<0>(both)) all += each;
    const covey::exit_status status = co_await running.wait();
    co_return status.ok() ? all : status.describe();
}

TEST_CASE("streams carry any amount") {
    const std::string bytes = random_bytes(5'000'000, 2);
    CHECK((sync_wait(echo_through(process::start(command("cat").max_output(4 << 20)), bytes)) == bytes));
    const process talker = sync_wait(process::start(shell("printf 'a\\n\\nb'; head -c 300000 /dev/zero >&2")));
    CHECK(sync_wait(collect(talker.lines())) == std::vector<std::string>{"a", "", "b"});
    CHECK(sync_wait(talker.finish()).errors.size() == 300'000);
    CHECK(!sync_wait(talker.write("too late")));
}

TEST_CASE("a command's descendants end with it", "[waits]") {
    const sleeper marked;
    const command family = shell(marked.family()).grace(100ms);
    SECTION("at its timeout") {
        const covey::command_result late = attempt(shell("echo begun; " + marked.family()).timeout(1s).grace(100ms));
        CHECK(late.status.reason == end_reason::timed_out);
    }
    SECTION("when its caller is cancelled") { sync_wait(cancel_when_running(process::run(family), &marked, 3)); }
    SECTION("when it is stopped") {
        const process running = sync_wait(process::start(family));
        REQUIRE(marked.reaches(3));
        const covey::exit_status status = sync_wait(running.stop());
        CHECK((status.reason == end_reason::stopped && status.signal == SIGTERM));
    }
    SECTION("when the program ends") {
        const process running = sync_wait(process::start(family));
        REQUIRE(marked.reaches(3));
        sync_wait(running.signal(SIGUSR2));
        CHECK(sync_wait(running.wait()).describe() == "signal 12 (User defined signal 2)");
    }
    SECTION("when its handle is destroyed") {
        {
            const process running = sync_wait(process::start(family));
            REQUIRE(marked.reaches(3));
        }
        CHECK(marked.reaches(0));
    }
    CHECK(marked.count() == 0);
}

TEST_CASE("a stopped command can clean up, and still has failed") {
    const sleeper marked;
    const process running = sync_wait(process::start(shell("trap 'echo clean; exit 0' TERM; " + marked.line() + " & wait").grace(60s)));
    REQUIRE(marked.reaches(1));
    const covey::exit_status status = sync_wait(running.stop());
    CHECK((status.code == 0 && !status.ok() && sync_wait(running.finish()).output == "clean\n"));
}

covey::task<std::vector<covey::command_result>> run_all(std::vector<command> commands) {
    std::vector<covey::task<covey::command_result>> all;
    all.reserve(commands.size());
    for (const command& each : commands) all.push_back(process::run(each));
    co_return co_await covey::when_all(std::move(all));
}

TEST_CASE("commands hold no worker, and wait for descriptors") {
    rlimit files{};
    ::getrlimit(RLIMIT_NOFILE, &files);
    const rlimit before = std::exchange(files, {std::min<rlim_t>(files.rlim_cur, 256), files.rlim_max});
    ::setrlimit(RLIMIT_NOFILE, &files);
    covey::peer self(two_peers::config({}));
    const covey_test::temporary_directory folder;
    REQUIRE(::mkfifo(folder.file("pipe").c_str(), 0600) == 0);
    // Neither ends unless both run.
    CHECK(self.run(run_all({command("cat", folder.file("pipe")), shell("echo met > " + folder.file("pipe"))})).at(0).output == "met\n");
    std::vector<command> many;
    many.reserve(300);
    for (int i = 0; i < 300; ++i) many.emplace_back("echo", std::to_string(i));
    const std::vector<covey::command_result> results = self.run(run_all(many));
    for (std::size_t i = 0; i < 300; ++i) REQUIRE(results.at(i).output == std::to_string(i) + "\n");
    ::setrlimit(RLIMIT_NOFILE, &before);
}

TEST_CASE("a command runs on another peer") {
    two_peers peers;
    covey::peer& self = peers.near;
    const covey::call_options licensed{.resources = "licences=1"};
    CHECK(self.run(process::run(licensed, command("sort").input("b\na\n"))).output == "a\nb\n");
    CHECK_THROWS_AS(self.run(process::run(licensed, command("false"))), covey::command_failed);
    CHECK_THROWS_AS(self.run(process::run(licensed, command("covey-no-such-program"))), covey::process_error);
    const std::string bytes = random_bytes(3'000'000, 3);
    CHECK((self.run(echo_through(process::start(licensed, command("cat")), bytes)) == bytes));

    const process ended = self.run(process::start(licensed, command("true")));  // gives the licence back, although it has a handle
    const sleeper marked;
    self.run(cancel_when_running(process::run(licensed, shell(marked.family()).grace(0s)), &marked, 3));
    CHECK(marked.reaches(0));
    {
        const process running = self.run(process::start(licensed, shell(marked.family())));
        REQUIRE(marked.reaches(3));
        CHECK_THROWS_AS(self.run(process::run({.deadline = 200ms, .resources = "licences=1"}, command("true"))), covey::error);
    }
    CHECK(marked.reaches(0));
}

TEST_CASE("a command runs in an image") {
    const busybox_image busybox;
    if (!busybox) return;
    const auto inside = [&](const std::string& script) { return shell(script).in(busybox.image()); };
    CHECK(output_of(inside("cat /etc/greeting; test ! -e /usr/bin/env")) == "from the image\n");
    CHECK(output_of(inside("pwd")) == fs::current_path().string() + "\n");
    CHECK(output_of(shell("echo $A $B").in(busybox.image().variable("A", "1")).variable("B", "2")) == "1 2\n");
    CHECK(output_of(shell("pwd").in(busybox.image().working_directory("/app"))) == "/app\n");
    busybox.folder().write("data/in", "shared");
    output_of(inside("cp in out").share(busybox.folder().file("data"), "/etc/new/data").directory("/etc/new/data"));
    CHECK(covey_test::read_file(busybox.folder().file("data/out")) == "shared");
    const bool has_layer = attempt(shell("bwrap --ro-bind / / --overlay-src /etc --tmp-overlay /etc touch /etc/covey-layer")).status.ok();
    CHECK(attempt(inside("touch /lost")).status.ok() == has_layer);
    CHECK(attempt(inside("test ! -e /lost && touch $HOME/file $TMPDIR/file && whoami")).status.ok());
    CHECK(attempt(inside("kill -USR1 $$")).status.signal == SIGUSR1);
    CHECK_THROWS_WITH(attempt(command("cmake").in(busybox.image())), Contains("no such program"));
    CHECK_THROWS_WITH(attempt(inside("true").share("/covey-missing")), Contains("cannot share"));
    CHECK(output_of(shell("echo $A; test -e /usr/bin/env").in(covey::image().variable("A", "no base"))) == "no base\n");

    const sleeper marked;
    sync_wait(cancel_when_running(process::run(inside(marked.family()).grace(0s)), &marked, 3));
    CHECK(marked.count() == 0);
    two_peers peers;
    CHECK(peers.near.run(process::run(covey::on(peers.far.id()), inside("cat /etc/greeting"))).output == "from the image\n");
}

}  // namespace command_cases
