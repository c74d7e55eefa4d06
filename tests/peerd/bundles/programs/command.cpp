// launch_command [--image IMAGE] [--conda FILE] [--pip FILE] [--env NAME=VALUE]... PROGRAM [ARGUMENTS]
// Runs a covey::process with one GPU, passes its output on, and stops it when the file "stop" appears.
#include <covey/covey.hpp>
#include <covey/process.hpp>

#include <cstdio>
#include <filesystem>

namespace {

covey::command command_of(std::vector<std::string> words) {
    covey::image image;
    std::vector<std::string> variables;
    for (; words.at(0).starts_with("--"); words.erase(words.begin(), words.begin() + 2)) {
        const std::string path = std::filesystem::absolute(words.at(1));
        if (words[0] == "--image") image = covey::image::from(path);
        if (words[0] == "--conda") image = image.conda({"--file", path});
        if (words[0] == "--pip") image = image.pip({"--requirement", path});
        if (words[0] == "--env") variables.push_back(words[1]);
    }
    const std::string here = std::filesystem::current_path();
    covey::command made = covey::command(words).errors(covey::output_mode::merge).grace(std::chrono::minutes(1)).directory(here);
    if (!image.empty()) made = made.in(image).share(here);
    for (const std::string& each : variables) made = made.variable(each.substr(0, each.find('=')), each.substr(each.find('=') + 1));
    return made;
}

covey::task<void> print_all(covey::stream<std::string> pieces) {
    for (;;) {
        const std::optional<std::string> piece = co_await pieces.next();
        if (!piece) break;
        std::fputs(piece->c_str(), stdout);
        std::fflush(stdout);
    }
}

covey::task<void> stop_on_request(covey::process running) {
    while (!std::filesystem::remove("stop")) co_await covey::schedule_after(std::chrono::milliseconds(50));
    co_await running.stop();
}

covey::task<int> run_command(covey::peer& self) {
    const covey::command what = command_of({self.args().begin() + 1, self.args().end()});
    const covey::call_options one_gpu{.gpus = 1};
    const covey::process running = co_await covey::process::start(one_gpu, what);
    co_await covey::when_all(print_all(running.output(covey::stream_end::unchecked)), stop_on_request(running));
    co_return 0;
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, run_command); }
