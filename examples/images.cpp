// Describes an image in code, and runs Python in it on every peer: `peerd run -n 2 images python:3.12-slim`.
#include <covey/covey.hpp>
#include <covey/process.hpp>

#include <cstdio>
#include <string>

covey::task<int> images(covey::peer& self) {
    if (self.args().size() != 2 || self.args()[1].starts_with('-')) {
        std::fputs("usage: images BASE, where BASE is an image with Python and pip, such as python:3.12-slim\n", stderr);
        co_return 2;
    }
    const std::string& base = self.args()[1];
    // [describe]
    const covey::image python = covey::image::from(base)  // such as "python:3.12-slim"
                                    .pip({"humanize"})
                                    .file("/app/size.py", "import humanize; print(humanize.naturalsize(3e9))")
                                    .working_directory("/app");
    const covey::command script = covey::command("python", "size.py").in(python);
    for (const covey::member& each : self.members()) {
        const covey::command_result result = co_await covey::process::run(covey::on(each.id()), script);
        std::printf("%s: %s", each.name().c_str(), result.output.c_str());
    }
    // [/describe]
    co_return 0;
}

int main(int argc, char** argv) { return covey::run(argc, argv, images); }
