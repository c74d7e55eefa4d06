// Runs an untrusted shell script in a sandbox, on any peer.
//   sandbox IMAGE SCRIPT    IMAGE is a registry reference, an archive, or a folder with a root file system
#include <covey/covey.hpp>
#include <covey/process.hpp>

#include <cstdio>
#include <stdexcept>
#include <string>

using namespace std::chrono_literals;

covey::task<int> run_untrusted(std::string reference, std::string script) {
    // [sandbox]
    const covey::image image = covey::image::from(reference);  // such as "python:3.12-slim"
    const covey::sandbox box = co_await covey::sandbox::create(image, {.timeout = 1min});
    co_await box.write_file("task.sh", script);
    const covey::command_result result = co_await box.try_run(covey::command("sh", "task.sh").timeout(10s));
    // [/sandbox]
    std::printf("%s%s%s\n", result.output.c_str(), result.errors.c_str(), result.status.describe().c_str());
    co_return result.status.ok() ? 0 : 1;
}

int main(int argc, char** argv) {
    return covey::run(argc, argv, [](covey::peer& self) {
        if (self.args().size() != 3) throw std::invalid_argument("usage: sandbox IMAGE SCRIPT");
        return run_untrusted(self.args()[1], self.args()[2]);
    });
}
