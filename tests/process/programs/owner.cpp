// Owns commands and sandboxes, for tests that need a process of their own.
//   process_owner hold ROOT SCRIPT                    runs the script here, on the last peer and in a sandbox there, until it is killed
//   process_owner run ROOT SCRIPT [OPTION VALUE]...   runs the script in a sandbox, beside another that must survive
#include <covey/covey.hpp>
#include <covey/process.hpp>

#include <cstdio>
#include <filesystem>
#include <string>
#include <vector>

namespace {

using namespace std::chrono_literals;

covey::task<int> hold(covey::peer_id last, covey::image root, covey::command script) {
    const covey::process here = co_await covey::process::start(script);
    const covey::process there = co_await covey::process::start(covey::on(last), script);
    const covey::sandbox box = co_await covey::sandbox::create(root, {.target = last});
    const covey::process inside = co_await box.start(script);
    std::puts("holding");
    std::fflush(stdout);
    co_await covey::schedule_after(10min);
    co_return 1;
}

covey::task<int> run(covey::image root, covey::command script, covey::sandbox_options options) {
    const covey::sandbox bystander = co_await covey::sandbox::create(root, {.timeout = 1h});
    const covey::process waiting = co_await bystander.start(covey::command("cat"));
    const covey::sandbox box = co_await covey::sandbox::create(root, options);
    const covey::command_result result = co_await box.try_run(script);
    std::printf("%s%sstatus: %s\nsampled: %d\n", result.output.c_str(), result.errors.c_str(), result.status.describe().c_str(),
                box.is_memory_sampled() ? 1 : 0);
    const covey::command_result other = co_await waiting.finish();
    std::printf("bystander: %s\n", other.status.describe().c_str());
    co_await box.stop();
    co_await bystander.stop();
    co_return result.status.ok() ? 0 : 3;
}

}  // namespace

int main(int argc, char** argv) {
    return covey::run(argc, argv, [](covey::peer& self) {
        const std::vector<std::string> args(self.args().begin() + 1, self.args().end());
        const covey::image root = covey::image::from(std::filesystem::canonical(args.at(1)));  // never a registry
        const covey::command script("sh", "-c", args.at(2));
        if (args[0] == "hold") return hold(self.members().back().id(), root, script);
        covey::sandbox_options options{.timeout = 1h};
        for (std::size_t i = 3; i + 1 < args.size(); i += 2) {
            if (args[i] == "memory_mib") options.memory_mib = static_cast<std::uint32_t>(std::stoul(args[i + 1]));
            if (args[i] == "max_processes") options.max_processes = static_cast<std::uint32_t>(std::stoul(args[i + 1]));
            if (args[i] == "cores") options.cores = std::stod(args[i + 1]);
        }
        return run(root, script, options);
    });
}
