// An app with a function that other programs call by name, and such a program. See docs/how-to/app-calls.md.
#include <covey/app.hpp>
#include <covey/covey.hpp>

#include <iostream>

namespace app = covey::app;

// [function]
struct summary {
    std::size_t lines = 0;
    std::size_t bytes = 0;
};

summary summarize(const std::string& text) { return {static_cast<std::size_t>(std::count(text.begin(), text.end(), '\n')), text.size()}; }

covey::task<void> run_app(std::string address) {
    app::functions functions;
    functions.add("summarize", summarize);
    co_await functions.listen({.bind = address});
}
// [/function]

// [call]
covey::task<void> call_app(std::string text) {
    const app::function<summary(std::string)> remote_summarize("texts", "summarize");
    const summary now = co_await remote_summarize.call(text);
    const app::spawned_call<summary> later = co_await remote_summarize.spawn(text);
    std::cout << now.bytes << " bytes; spawned " << later.id() << '\n';
}

covey::task<void> fetch_result(std::string id) {  // in any program, days later
    const app::spawned_call<summary> call(id);
    const summary result = co_await call.get();
    std::cout << result.bytes << " bytes\n";
}
// [/call]

covey::task<void> app_calls(covey::peer& self) {
    const auto args = self.args();
    if (args.size() == 3 && args[1] == "serve") return run_app("127.0.0.1:" + args[2]);
    if (args.size() == 3 && args[1] == "call") return call_app(args[2]);
    if (args.size() == 3 && args[1] == "fetch") return fetch_result(args[2]);
    throw std::invalid_argument("usage: app_calls serve PORT | call TEXT | fetch ID");
}

int main(int argc, char** argv) { return covey::run(argc, argv, &app_calls); }
