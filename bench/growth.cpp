// The cost of starting a job of many one-thread peers, one all_reduce and the job's end, and how it grows with their number.
//   bench_growth [--peers 25,100] [--repeat 3] [--launcher PEERD_RUN] [--csv FILE]
#include <support/report.hpp>

#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <filesystem>
#include <iterator>
#include <string>
#include <string_view>
#include <vector>

namespace bench {
namespace {

namespace fs = std::filesystem;

// ---- the job

/// Returns the number of this process's descriptors after the reduction, while the group still exists.
covey::task<std::uint64_t> reduce_once(std::size_t ranks) {
    const covey::cpu_group group = co_await covey::cpu_group::join("growth", ranks);
    std::vector<std::size_t> values{group.rank()};
    co_await group.all_reduce(values, covey::sum);
    require(values[0] == ranks * (ranks - 1) / 2, "the sum is right");
    const auto listed = std::distance(fs::directory_iterator("/proc/self/fd"), fs::directory_iterator());
    co_return static_cast<std::uint64_t>(listed - 1);  // the listing has one itself
}

/// Prints the number of peers, and the most descriptors of a serving one.
covey::task<int> job(covey::peer& self) {
    const std::vector<covey::member> members = self.members();
    const auto results = co_await covey::on_every(members, covey::fn<reduce_once>, members.size());
    std::uint64_t descriptors = 0;
    for (const auto& each : results) {
        const std::uint64_t count = each.value();
        if (each.peer != self.id()) descriptors = std::max(descriptors, count);
    }
    std::printf("%zu %llu\n", members.size(), static_cast<unsigned long long>(descriptors));
    co_return 0;
}

// ---- measuring it

struct costs {
    samples cpu, wall, descriptors;
};

double to_seconds(const timeval& time) { return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_usec) / 1e6; }

/// The CPU time is that of the launcher and all its peers.
void measure(const std::string& launcher, const std::string& peers, costs& into) {
    const std::string self = fs::read_symlink("/proc/self/exe");
    std::array<int, 2> output{};
    require(::pipe2(output.data(), O_CLOEXEC) == 0, "a pipe opens");
    rusage used{};
    int status = 0;
    into.wall.add(seconds([&] {
        const pid_t child = ::fork();
        if (child == 0) {
            ::dup2(output[1], STDOUT_FILENO);
            ::execl(launcher.c_str(), "peerd-run", "-n", peers.c_str(), "--threads", "1", self.c_str(), "job", nullptr);
            std::perror(launcher.c_str());
            ::_exit(1);
        }
        require(child > 0 && ::wait4(child, &status, 0, &used) == child && status == 0, "the job succeeds");
    }));
    into.cpu.add(to_seconds(used.ru_utime) + to_seconds(used.ru_stime));
    ::close(output[1]);
    std::array<char, 64> line{};
    require(::read(output[0], line.data(), line.size() - 1) > 0, "the job reports");
    ::close(output[0]);
    const std::string text = line.data();
    require(text.starts_with(peers + " "), "all peers take part");
    into.descriptors.add(std::stod(text.substr(peers.size())));
}

int run(const arguments& given) {
    report out("growth", given);
    const std::string launcher = given.text("--launcher", fs::read_symlink("/proc/self/exe").parent_path() / "peerd-run");
    const std::vector<std::string> sizes = given.list("--peers", "25,100");
    std::vector<costs> all(sizes.size());
    for (unsigned round = 0; round < given.number("--repeat", 3); ++round) {
        for (std::size_t i = 0; i < sizes.size(); ++i) measure(launcher, sizes[i], all[i]);
    }
    const auto print = [&out](const std::string& name, const char* unit, double value, goal target) {
        const figure& f = out.add({.benchmark = name, .unit = unit, .ours = value, .goal = target});
        std::printf("%-52s %8.2f %-2s %s %s\n", name.c_str(), value, unit, f.goal_text().c_str(), f.verdict());
    };
    for (std::size_t i = 0; i < sizes.size(); ++i) {
        const std::string at = " at " + sizes[i] + " peers";
        print("CPU time" + at, "s", all[i].cpu.median(), {});
        print("elapsed time" + at, "s", all[i].wall.median(), {});
        print("most descriptors of a serving peer" + at, "", all[i].descriptors.quantile(1), {goal::kind::at_most, 64});
        if (i == 0) continue;
        // Four times the peers may take six times as long.
        const goal target{goal::kind::at_most, 1.5 * std::stod(sizes[i]) / std::stod(sizes[0])};
        print("CPU time of " + sizes[i] + " peers against " + sizes[0], "x", all[i].cpu.median() / all[0].cpu.median(), target);
    }
    return out.write();
}

}  // namespace
}  // namespace bench

int main(int argc, char** argv) {
    if (argc == 2 && std::string_view(argv[1]) == "job") return covey::run(argc, argv, bench::job);
    return bench::run(bench::arguments(argc, argv, {"--peers", "--repeat", "--launcher", "--csv"}));
}
