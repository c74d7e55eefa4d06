// What all of peerd's commands have in common: exit codes, --json, what the Tab key completes; and peerd top in a terminal of its own.
#include <cluster/agent.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdint>
#include <cstdlib>
#include <string>
#include <utility>
#include <vector>

#include <poll.h>
#include <pty.h>
#include <sys/ioctl.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#if __has_include(<nlohmann/json.hpp>)
#include <nlohmann/json.hpp>
#define COVEY_TEST_JSON 1
#else
#include <support/skip.hpp>
#endif

namespace covey_test_cluster_commands {  // so that test files can be compiled together

using namespace covey_test;
using namespace std::chrono_literals;

namespace {

using words = std::vector<std::string>;

struct ended {
    int code;
    std::string out, err;
};

ended run_peerd(words arguments, words environment = {}) {
    process p = peerd(std::move(arguments), std::move(environment));
    const int code = p.wait();
    return {code, p.out(), p.err()};
}

/// A command under a terminal: what it shows there, and what becomes of the terminal.
class in_terminal {
public:
    in_terminal(words argv, unsigned short rows, unsigned short columns) {
        const winsize size{rows, columns, 0, 0};
        std::vector<char*> pointers;
        for (std::string& each : argv) pointers.push_back(each.data());
        pointers.push_back(nullptr);
        const std::string cluster = own_cluster();
        m_pid = forkpty(&m_terminal, nullptr, nullptr, &size);
        if (m_pid == 0) {
            setenv("TERM", "xterm", 1);
            setenv("COVEY_CLUSTER", cluster.c_str(), 1);
            unsetenv("NO_COLOR");
            setenv("HISTFILE", "/dev/null", 1);  // a shell would shorten that of whoever runs the test
            for (const char* const name : {"COVEY_KEY_FILE", "COVEY_CERTIFICATE_FILE", "COVEY_PRIVATE_KEY_FILE", "COVEY_AUTHORITY_FILE",
                                           "COVEY_MEMBERSHIP", "COVEY_PROFILE"}) {
                unsetenv(name);
            }
            execv(pointers[0], pointers.data());
            _exit(127);
        }
        REQUIRE(m_pid > 0);
    }
    ~in_terminal() {
        if (m_pid > 0) {
            kill(m_pid, SIGKILL);
            waitpid(m_pid, nullptr, 0);
        }
        close(m_terminal);
    }
    in_terminal(const in_terminal&) = delete;
    in_terminal& operator=(const in_terminal&) = delete;

    /// Whether that is shown in time, behind what was found before.
    bool shows(const std::string& text, std::chrono::milliseconds at_most = 20s) {
        const auto end = std::chrono::steady_clock::now() + limit(at_most);
        for (;;) {
            const std::size_t at = shown.find(text, m_seen);
            if (at != std::string::npos) {
                m_seen = at + text.size();
                return true;
            }
            if (std::chrono::steady_clock::now() > end || !read_some()) return false;
        }
    }
    void type(const std::string& keys) { REQUIRE(write(m_terminal, keys.data(), keys.size()) == static_cast<ssize_t>(keys.size())); }
    void resize(unsigned short rows, unsigned short columns) {
        const winsize size{rows, columns, 0, 0};
        REQUIRE(ioctl(m_terminal, TIOCSWINSZ, &size) == 0);
    }
    bool echoes() const {
        termios now{};
        tcgetattr(m_terminal, &now);
        return (now.c_lflag & ECHO) != 0;
    }
    void signal(int number) const { kill(m_pid, number); }
    /// Its exit code, or 128 + the signal; -1: it did not end in time.
    int wait() {
        const auto end = std::chrono::steady_clock::now() + limit(20s);
        int status = 0;
        while (waitpid(m_pid, &status, WNOHANG) == 0) {
            if (std::chrono::steady_clock::now() > end) return -1;
            read_some();
        }
        while (read_some()) {}
        m_pid = -1;
        return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    }

    std::string shown;

private:
    /// Waits for a tenth of a second at most. False: there is no more.
    bool read_some() {
        pollfd of{m_terminal, POLLIN, 0};
        if (poll(&of, 1, 100) == 0) return true;
        char bytes[4096];
        const ssize_t n = read(m_terminal, bytes, sizeof bytes);
        if (n > 0) shown.append(bytes, static_cast<std::size_t>(n));
        return n > 0;
    }

    pid_t m_pid = -1;
    int m_terminal = -1;
    std::size_t m_seen = 0;
};

const std::string page_begins = "\x1b[?1049h", page_ends = "\x1b[?1049l";

}  // namespace

TEST_CASE("peerd's exit codes are the same in all commands", "[waits]") {
    temporary_directory directory;
    const std::string nobody = "127.0.0.1:" + std::to_string(free_port());
    const std::vector<words> looking{{"members"}, {"top", "--once"}, {"top"},   {"calls"},       {"why"},
                                     {"stack"},   {"names"},         {"trace"}, {"keys", "list"}};
    SECTION("3: nobody answers, and the line says what to do") {
        for (words command : looking) {
            command.insert(command.end(), {"--address", nobody});
            const ended p = run_peerd(command);
            INFO(command[0] << ": " << p.err);
            CHECK(p.code == 3);
            CHECK(has(p.err, nobody));
            CHECK(has(p.err, "start one there first, or check the address"));
            CHECK(p.out.empty());
        }
        CHECK(run_peerd({"members", "--address", "nowhere..invalid:7400"}).code == 3);
    }
    SECTION("2: the command line cannot be meant") {
        for (words command : looking) {
            command.insert(command.end(), {"--address", "non/sense"});
            const ended p = run_peerd(command);
            INFO(command[0] << ": " << p.err);
            CHECK(p.code == 2);
            CHECK(has(p.err, "HOST:PORT"));
            CHECK(has(p.err, "peerd " + command[0]));
        }
        for (const words& command : std::vector<words>{{"members", "--nonsense"},
                                                       {"up", "--bind", "7400"},
                                                       {"dashboard", "--listen", "here:there"},
                                                       {"keys", "use", "nonsense"},
                                                       {"keys", "dance"},
                                                       {"certs", "issue", "ca"},
                                                       {"completion", "cmd"}}) {
            const ended p = run_peerd(command);
            INFO(command[0] << ": " << p.err);
            CHECK(p.code == 2);
            CHECK(has(p.err, " --help"));
        }
    }
    SECTION("1: it did not work, and another time it will not either") {
        REQUIRE(run_peerd({"keygen", directory.file("key")}).code == 0);
        CHECK(run_peerd({"keygen", directory.file("key")}).code == 1);
        agent member({.environment = {"COVEY_KEY_FILE=" + directory.file("key")}});
        for (words command : looking) {
            command.insert(command.end(), {"--address", member.address()});
            const ended p = run_peerd(command);
            INFO(command[0] << ": " << p.err);
            CHECK(p.code == 1);
            CHECK(has(p.err, "key"));
        }
    }
}

#ifdef COVEY_TEST_JSON

TEST_CASE("every command of peerd that prints something does so as JSON, too") {
    using nlohmann::json;
    temporary_directory directory;
    const std::string key = directory.file("key"), ca = directory.file("ca");
    const auto ask = [](const words& command, const words& environment = {}) {
        words all = command;
        all.push_back("--json");
        const ended p = run_peerd(all, environment);
        INFO(command[0] << ": " << p.err);
        CHECK(p.code == 0);
        return json::parse(p.out);
    };
    const json made = ask({"keygen", key});
    CHECK(made.at("file") == key);
    CHECK(made.at("fingerprint").get<std::string>().size() == 8);
    CHECK(ask({"certs", "authority", ca}).at("certificate") == ca + "/authority.crt");
    const json issued = ask({"certs", "issue", ca, "node-1"});
    CHECK(issued.at("private_key") == ca + "/node-1.key");
    CHECK(issued.at("sha256").get<std::string>().size() == 64);
    CHECK(ask({"settings"}).at(0).at("setting") == "probe_interval");

    process up = peerd({"up", "--bind", "127.0.0.1:0", "--name", "machine", "--key-file", key, "--json"});
    const json begin = json::parse("{" + up.expect("{"));
    CHECK(begin.at("event") == "up");
    // Who looks at a mesh often says only once where it is, and with which key.
    const words environment{"COVEY_ADDRESS=" + begin.at("address").get<std::string>(), "COVEY_KEY_FILE=" + key};
    CHECK(ask({"members"}, environment).at(0).at("name") == "machine");
    CHECK(ask({"calls"}, environment).at("refused").empty());
    CHECK(ask({"why"}, environment).empty());
    CHECK(ask({"names"}, environment).empty());
    CHECK(ask({"trace"}, environment).is_array());
    CHECK(ask({"keys", "list"}, environment).at(0).at("keys").at(0) == made.at("fingerprint"));
    CHECK(ask({"top"}, environment).at("members").at(0).at("name") == "machine");
    agent one({.join = {begin.at("address")}, .environment = {"COVEY_NAME=one", "COVEY_KEY_FILE=" + key}});
    const json joined = json::parse("{" + up.expect("{"));
    CHECK(joined.at("event") == "joined");
    CHECK(joined.at("id") == one.id());
    CHECK(joined.at("members") == 2);

    const ended doctor = run_peerd({"doctor", "--bind", begin.at("address"), "--key-file", key, "--json"});
    const json findings = json::parse(doctor.out);
    CHECK(findings.at(0).at("about") == "port");
    CHECK(findings.at(0).at("is") == "note");  // in use
    CHECK(findings.at(1).at("is") == "good");
}

#else

TEST_CASE("every command of peerd that prints something does so as JSON, too") { skip("no JSON parser here"); }

#endif

TEST_CASE("peerd doctor says what is in the way, and what to do") {
    temporary_directory directory;
    const ended fine = run_peerd({"doctor", "--bind", "127.0.0.1:" + std::to_string(free_port())});
    INFO(fine.out);
    CHECK(fine.code == 0);
    CHECK(has(fine.out, "is free, for TCP and UDP"));
    const ended open = run_peerd({"doctor", "--bind", "0.0.0.0:0"});
    CHECK(open.code == 1);
    CHECK(has(open.out, "-> peerd keygen cluster.key"));
    const ended elsewhere = run_peerd({"doctor", "--bind", "192.0.2.1:7400", "--key-file", directory.write("key", "roses are red\n")});
    CHECK(elsewhere.code == 1);
    CHECK(has(elsewhere.out, "-> use an address of this machine"));
    CHECK(has(elsewhere.out, directory.file("key")));
}

TEST_CASE("the Tab key completes what peerd says is possible") {
    const auto complete = [](words line) {
        line.insert(line.begin(), "__complete");
        const ended p = run_peerd(std::move(line));
        CHECK(p.code == 0);
        return "\n" + p.out;
    };
    CHECK(has(complete({""}), "\nmembers\tList the members"));
    CHECK(complete({"memb"}).starts_with("\nmembers\t"));
    CHECK_FALSE(has(complete({"memb"}), "\ntop"));
    CHECK(has(complete({"keys", "in"}), "\ninstall\t"));
    CHECK(has(complete({"members", "--j"}), "\n--json\t"));
    CHECK(complete({"members", "--key-file", ""}) == "\n:files\n");
    CHECK(complete({"members", "--key-file=clu"}) == "\n:files\n");
    CHECK(complete({"keys", "install", ""}) == "\n:files\n");
    CHECK(complete({"certs", "issue", ""}) == "\n:directories\n");
    CHECK(complete({"certs", "issue", "ca", "node", "--role", ""}) == "\npeer\ncall\ndeploy\nuser\n");
    CHECK(complete({"certs", "issue", "--role=c"}) == "\n--role=call\n");
    CHECK(complete({"up", "--profile", "l"}) == "\nlocal\nlan\n");
    CHECK(has(complete({"completion", ""}), "\nbash\n"));
    CHECK(complete({"run", "-n", "4", ""}) == "\n:programs\n");
    CHECK(complete({"run", "-n4", "--", "./app", "--its"}) == "\n:command 3\n");
}

TEST_CASE("bash, zsh and fish complete command lines of peerd") {
    temporary_directory directory;
    directory.write("cluster.key", "");
    const std::string peerd_path = program("peerd");
    const auto run = [&](words argv) {
        argv.insert(argv.begin(),
                    {"/usr/bin/env", "PATH=" + peerd_path.substr(0, peerd_path.rfind('/')) + ":/usr/bin:/bin", "HOME=" + directory.path()});
        process p(std::move(argv));
        const int code = p.wait();
        INFO(p.err());
        CHECK(code == 0);
        return "\n" + p.out();
    };
    const auto has_shell = [](const char* name) { return access(("/usr/bin/" + std::string(name)).c_str(), X_OK) == 0; };
    if (has_shell("bash")) {
        // As bash cuts them: at = and :, too.
        const auto complete = [&](const std::string& cut_line) {
            return run({"/usr/bin/bash", "-c",
                        "cd && source <(peerd completion bash) && complete -p peerd >/dev/null && COMP_WORDS=(" + cut_line +
                            ") && COMP_CWORD=$((${#COMP_WORDS[@]} - 1)) && _peerd && printf '%s\\n' \"${COMPREPLY[@]}\""});
        };
        CHECK(complete("peerd mem") == "\nmembers\n");
        CHECK(complete("peerd members --address 10.0.0.1 : 7400 --js") == "\n--json\n");
        CHECK(complete("peerd members --key-file clu") == "\ncluster.key\n");
        CHECK(complete("peerd members --key-file = clu") == "\ncluster.key\n");
        CHECK(complete("peerd certs issue ca node --role = c") == "\ncall\n");
        CHECK(has(complete("peerd run -n 4 /usr/bin/bas"), "\n/usr/bin/bash\n"));
        CHECK(complete("peerd run -n 4 cat clu") == "\ncluster.key\n");
    }
    if (has_shell("zsh"))
        CHECK(run({"/usr/bin/zsh", "-fc",
                   "autoload compinit && compinit -u -D && source <(peerd completion zsh) && echo ${_comps[peerd]}"}) == "\n_peerd\n");
    if (has_shell("fish")) {
        const auto complete = [&](const std::string& line) {
            return run({"/usr/bin/fish", "--no-config", "-c", "cd; peerd completion fish | source; complete -C '" + line + "'"});
        };
        CHECK(complete("peerd memb").starts_with("\nmembers\tList the members"));
        CHECK(has(complete("peerd members --key-file clu"), "\ncluster.key"));
        CHECK(has(complete("peerd members --key-file=clu"), "\n--key-file=cluster.key"));
        CHECK(has(complete("peerd run -n 4 cat clu"), "\ncluster.key"));
    }
}

TEST_CASE("peerd top shows a mesh once where there is no terminal") {
    std::vector<agent> agents = start_agents(2, {.environment = {"COVEY_NAME=one of two"}});
    const ended once = run_peerd({"top", "--address", agents[0].address()});
    INFO(once.out << once.err);
    CHECK(once.code == 0);
    CHECK(has(once.out, "2 members"));
    CHECK(has(once.out, "WORKERS"));
    CHECK(has(once.out, "one of two"));
    CHECK_FALSE(has(once.out, "\x1b"));
}

TEST_CASE("peerd top in a terminal is live, fits, and leaves the terminal as it was", "[waits]") {
    agent one({.environment = {"COVEY_NAME=one"}});
    in_terminal top({program("peerd"), "top", "--address", one.address()}, 24, 80);
    REQUIRE(top.shows(page_begins));
    CHECK(top.shows("1 member,"));
    CHECK_FALSE(top.echoes());
    SECTION("q ends it") {
        {
            agent two({.join = {one.address()}, .environment = {"COVEY_NAME=two"}});
            CHECK(top.shows("2 members,"));
            CHECK(top.shows("two joined"));
            two.signal(SIGKILL);
        }
        CHECK(top.shows("two is gone (declared dead)", 40s));
        top.resize(5, 20);
        CHECK(top.shows("\x1b[H"));
        CHECK(top.shows("\x1b[H"));
        const std::size_t page = top.shown.rfind("\x1b[H", top.shown.size() - 3);
        REQUIRE(top.shows("\x1b[J"));
        const std::string text = top.shown.substr(page, top.shown.rfind("\x1b[J") - page);
        CHECK(std::count(text.begin(), text.end(), '\n') <= 4);
        top.type("q");
        CHECK(top.wait() == 0);
    }
    SECTION("a signal ends it") {
        top.signal(SIGTERM);
        CHECK(top.wait() == 0);
    }
    SECTION("Ctrl-C ends it") {
        top.type("\x03");
        CHECK(top.wait() == 0);
    }
    SECTION("it crashes") {
        top.signal(SIGSEGV);
        CHECK(top.wait() == 128 + SIGSEGV);
    }
    CHECK(top.shown.rfind(page_ends) != std::string::npos);
    CHECK(top.shown.rfind(page_ends) > top.shown.rfind(page_begins));
}

TEST_CASE("peerd top gives the terminal back while it is suspended") {
    agent one({.environment = {"COVEY_NAME=one"}});
    in_terminal shell({"/bin/bash", "--norc", "--noprofile", "-i"}, 24, 80);
    shell.type("stty -echo; PS1='ready '\n");
    REQUIRE(shell.shows("ready "));
    shell.type(program("peerd") + " top --address " + one.address() + "\n");
    REQUIRE(shell.shows(page_begins));
    CHECK(shell.shows("1 member,"));
    shell.type("\x1a");
    CHECK(shell.shows(page_ends));
    CHECK(shell.shows("ready "));
    shell.type("fg\n");
    CHECK(shell.shows(page_begins));
    CHECK(shell.shows("1 member,"));
    shell.type("\x1a");
    CHECK(shell.shows("ready "));
    // In the background it must not touch the terminal, and still heeds signals.
    shell.type("p=$(jobs -p); kill %1; while kill -0 $p 2>/dev/null; do sleep 0.1; done; echo gone=$((1 + 1))\n");
    CHECK(shell.shows("gone=2"));
    shell.type("exit\n");
    CHECK(shell.wait() == 0);
}

}  // namespace covey_test_cluster_commands
