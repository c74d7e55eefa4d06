// The latency of commands, and of a new sandbox's first command, beside posix_spawn and bubblewrap alone. Needs busybox-static.
//   bench_process [--directory build] [--repeat 100] [--csv FILE]
#include <support/report.hpp>

#include <covey/peer.hpp>
#include <covey/process.hpp>

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <string>
#include <vector>

namespace bench {

namespace fs = std::filesystem;

void spawn_and_wait(std::vector<std::string> words) {
    std::vector<char*> argv(words.size() + 1);
    for (std::size_t i = 0; i < words.size(); ++i) argv[i] = words[i].data();
    pid_t pid = 0;
    int status = -1;
    require(::posix_spawnp(&pid, argv[0], nullptr, nullptr, argv.data(), environ) == 0 && ::waitpid(pid, &status, 0) == pid && status == 0,
            "the baseline runs");
}

/// Each top-level folder is a mount, so it has those of a distribution.
void make_root(const std::string& root) {
    for (const char* const each : {"bin", "boot", "dev", "etc", "home", "lib", "lib64", "media", "mnt", "opt", "proc", "root", "run",
                                   "sbin", "srv", "sys", "tmp", "usr", "var"})
        fs::create_directories(root + "/" + each);
    fs::copy_file("/bin/busybox", root + "/bin/true");
}

}  // namespace bench

int main(int argc, char** argv) {
    const bench::arguments given(argc, argv, {"--directory", "--repeat", "--csv"});
    if (!bench::fs::exists("/bin/busybox") || !bench::fs::exists("/usr/bin/bwrap")) {
        std::puts("nothing to measure: it needs busybox-static and bubblewrap");
        return 77;
    }
    const std::string folder = bench::fs::absolute(given.text("--directory", "build") + "/bench-process-" + std::to_string(::getpid()));
    const std::string root = folder + "/root";
    bench::make_root(root);
    ::setenv("XDG_CACHE_HOME", folder.c_str(), 1);
    const covey::image image = covey::image::from(root);
    covey::prepare_image(image);

    bench::report out("process", given);
    covey::peer self(covey::peer_config{});
    bench::samples command, spawned, first, isolated, further;
    for (unsigned i = 0; i < given.number("--repeat", 100); ++i) {
        const auto ms = [](auto work) { return 1000 * bench::seconds(work); };
        command.add(ms([&] { self.run(covey::process::run(covey::command(root + "/bin/true"))); }));
        spawned.add(ms([&] { bench::spawn_and_wait({root + "/bin/true"}); }));
        covey::sandbox box;
        first.add(ms([&] {
            box = self.run(covey::sandbox::create(image));
            self.run(box.run(covey::command("true")));
        }));
        further.add(ms([&] { self.run(box.run(covey::command("true"))); }));
        self.run(box.stop());
        isolated.add(ms([&] {
            bench::spawn_and_wait({"bwrap", "--unshare-all", "--ro-bind", root, "/", "--proc", "/proc", "--dev", "/dev", "/bin/true"});
        }));
    }
    const auto add = [&](const char* name, const bench::samples& ours, const bench::samples& rival, const char* rival_name,
                         bench::goal goal) {
        const bench::figure& line = out.add(bench::compare(name, self.threads(), "ms", ours, rival, rival_name, goal));
        std::printf("%-30s %6.2f ms  p99 %6.2f ms  %-12s %6.2f ms  %s %s\n", name, ours.median(), ours.quantile(0.99), rival_name,
                    rival.median(), line.goal_text().c_str(), line.verdict());
    };
    add("a command", command, spawned, "posix_spawn", {});
    add("a new sandbox's first command", first, isolated, "bubblewrap", {bench::goal::kind::at_most, 50});
    add("a further command there", further, spawned, "posix_spawn", {});
    bench::fs::remove_all(folder);
    return out.write();
}
