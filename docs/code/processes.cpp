// The code of docs/how-to/processes.md and docs/how-to/sandboxes.md.
// Takes a folder with a root file system that has BusyBox, and one for files.
#include "expect.hpp"

#include <covey/covey.hpp>
#include <covey/process.hpp>

#include <filesystem>
#include <string>

using namespace std::chrono_literals;

covey::task<void> commands(covey::image image, std::string folder) {
    // [streams]
    const covey::process sort = co_await covey::process::start(covey::command("sort", "-n"));
    co_await sort.write("30\n4\n200\n");
    co_await sort.close_input();
    covey::stream<std::string> lines = sort.lines();
    std::string all;
    while (const std::optional<std::string> line = co_await lines.next()) all += *line + " ";
    const covey::exit_status status = co_await sort.wait();
    // [/streams]
    expect(all == "4 30 200 " && status.ok(), "streams");

    // [image]
    const auto pack = covey::command("tar", "cf", "/data/etc.tar", "/etc").in(image).share(folder, "/data");
    co_await covey::process::run({.cores = 1}, pack);
    // [/image]
    expect(std::filesystem::exists(folder + "/etc.tar"), "images");
}

covey::task<void> server(covey::image image) {
    const covey::sandbox box = co_await covey::sandbox::create(image);
    // [publish]
    co_await box.write_file("site/index.html", "hello");
    const covey::process httpd = co_await box.start(covey::command("httpd", "-f", "-p", "8080", "-h", "site"));
    const covey::endpoint address = co_await box.publish(8080);
    // [/publish]
    const covey::command fetch("busybox", "wget", "-Y", "off", "-qO-", "http://" + to_string(address));
    covey::command_result page;
    for (int i = 0; i < 600 && page.output.empty(); ++i) {
        co_await covey::schedule_after(50ms);
        page = co_await covey::process::try_run(fetch);
    }
    expect(page.output == "hello", "published ports");
}

covey::task<int> all(covey::image image, std::string folder) {
    co_await commands(image, folder);
    co_await server(image);
    co_return 0;
}

int main(int argc, char** argv) {
    return covey::run(
        argc, argv, [](covey::peer& self) { return all(covey::image::from(std::filesystem::canonical(self.args()[1])), self.args()[2]); });
}
