// What the cases of commands and sandboxes share.
#pragma once

#include <cluster/process.hpp>
#include <support/skip.hpp>

#include <covey/covey.hpp>
#include <covey/process.hpp>

#include <catch2/catch.hpp>

#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <random>
#include <sstream>
#include <thread>

namespace process_fixtures {

namespace fs = std::filesystem;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;
using covey::command;
using covey::end_reason;

inline command shell(const std::string& script) { return command("sh", "-c", script); }

template <class Condition>
bool eventually(Condition holds) {
    const auto end = std::chrono::steady_clock::now() + covey_test::limit(60s);
    while (!holds()) {
        if (std::chrono::steady_clock::now() > end) return false;
        std::this_thread::sleep_for(10ms);
    }
    return true;
}

inline std::string random_bytes(std::size_t size, unsigned seed) {
    std::mt19937 random(seed);
    std::string bytes(size, '\0');
    for (char& each : bytes) each = static_cast<char>(random());
    return bytes;
}

/// A `sleep` command that no other test has, by which the host finds processes in any namespace.
class sleeper {
public:
    std::string line() const { return "sleep " + m_seconds; }
    std::size_t count() const {
        std::size_t found = 0;
        const std::string wanted = std::string("sleep") + '\0' + m_seconds + '\0';
        for (const fs::directory_entry& each : fs::directory_iterator("/proc")) {
            std::ostringstream text;
            text << std::ifstream(each.path() / "cmdline").rdbuf();
            if (text.str() == wanted) ++found;
        }
        return found;
    }
    bool reaches(std::size_t wanted) const {
        return eventually([&] { return count() == wanted; });
    }
    /// Starts three: a child, an orphan in a new session that ignores SIGTERM, and the program itself.
    std::string family() const { return line() + " & (setsid sh -c 'trap \"\" TERM; exec " + line() + "' &); exec " + line(); }

private:
    std::string m_seconds = "600." + std::to_string(std::random_device()());
};

/// A root file system with only BusyBox, and an image cache of its own.
class busybox_image {
public:
    busybox_image() {
        const covey::command_result linked = covey::sync_wait(covey::process::try_run(shell("ldd /bin/busybox")));
        const covey::command_result isolated =
            covey::sync_wait(covey::process::try_run(shell("bwrap --unshare-all --size 4096 --tmpfs /x --version && "
                                                           "bwrap --unshare-all --ro-bind / / --proc /proc true")));
        m_is_usable = fs::exists("/bin/busybox") && !linked.status.ok() && isolated.status.ok();
        if (!m_is_usable) {
            covey_test::skip("it needs busybox-static, and bubblewrap with namespaces");
            return;
        }
        ::setenv("XDG_CACHE_HOME", m_folder.file("cache").c_str(), 1);
        m_folder.write("root/etc/greeting", "from the image\n");
        fs::create_directory(root() + "/bin");
        fs::copy_file("/bin/busybox", root() + "/bin/busybox");
        std::istringstream names(covey::sync_wait(covey::process::run(command("/bin/busybox", "--list"))).output);
        for (std::string name; names >> name;) {
            if (name != "busybox") fs::create_symlink("busybox", root() + "/bin/" + name);
        }
    }
    ~busybox_image() { ::unsetenv("XDG_CACHE_HOME"); }

    explicit operator bool() const noexcept { return m_is_usable; }
    std::string root() const { return m_folder.file("root"); }
    covey::image image() const { return covey::image::from(root()); }
    const covey_test::temporary_directory& folder() const noexcept { return m_folder; }

private:
    covey_test::temporary_directory m_folder;
    bool m_is_usable = false;
};

/// Two peers in this process, of which `far` has one licence.
struct two_peers {
    two_peers() { near.run(near.wait_for_members(2, 60s)); }

    static covey::peer_config config(std::vector<std::string> seeds) {
        covey::peer_config made;
        made.threads = 1;
        made.memory_mib = 1024;
        made.profile = "lan";
        if (!seeds.empty()) made.resources = {{"licences", 1}};
        made.join = std::move(seeds);
        return made;
    }
    covey::peer near{config({})};
    covey::peer far{config({to_string(near.address())})};
};

inline covey::task<std::vector<std::string>> collect(covey::stream<std::string> items) {
    std::vector<std::string> all;
    for (;;) {
        std::optional<std::string> item = co_await items.next();
        if (!item) co_return all;
        all.push_back(std::move(*item));
    }
}

/// Cancels a task once all its sleepers run.
inline covey::task<void> cancel_when_running(covey::task<covey::command_result> work, const sleeper* marked, std::size_t count) {
    const auto are_running = [marked, count] { return marked->reaches(count); };
    const auto first = co_await covey::when_any(std::move(work), covey::blocking(are_running));
    if (first.index() != 1 || !std::get<1>(first)) throw std::runtime_error("the command did not keep running");
}

}  // namespace process_fixtures
