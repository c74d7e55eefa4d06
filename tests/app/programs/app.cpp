// app_program serve PORT LOCATION [LEASE_MS [RETENTION_MS]] is the app "demo". Any other command calls it, without a peer.
#include <covey/app.hpp>
#include <covey/covey.hpp>

#include <csignal>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <thread>

namespace {

namespace app = covey::app;
using namespace std::chrono_literals;
using covey::sync_wait;
using std::chrono::milliseconds;
using words = std::vector<std::string>;

enum class side : unsigned char { buying, giving };
struct order {
    side direction = side::buying;
};

void note_start(const std::string& path) { std::ofstream(path + ".runs", std::ios::app) << ::getpid() << std::endl; }

/// Waits until the file exists.
covey::task<std::string> gate(std::string path) {
    note_start(path);
    while (!std::filesystem::exists(path)) co_await covey::schedule_after(20ms);
    co_return path;
}

std::string blocking_gate(const std::string& path) {
    note_start(path);
    while (!std::filesystem::exists(path)) std::this_thread::sleep_for(20ms);
    return path;
}

covey::task<std::string> crash(std::string path) {
    note_start(path);
    co_await covey::schedule_after(500ms);
    ::raise(SIGKILL);
    co_return path;
}

/// Fails with status 503 until it has started `run` times, and then waits until the file exists.
covey::task<std::string> unavailable_before(int run, std::string path) {
    std::ifstream runs(path + ".runs");
    if (std::count(std::istreambuf_iterator<char>(runs), {}, '\n') + 1 >= run) return gate(std::move(path));
    note_start(path);
    throw covey::http::status_error(503, "not yet");
}

/// Runs `first`, and then spawns a call of this app and waits for it.
covey::task<std::string> nest(covey::task<std::string> first, const char* child) {
    const std::string path = co_await std::move(first);
    const char* const addresses = std::getenv("ADDRESSES");
    const app::client_options options{.addresses = addresses != nullptr ? addresses : ""};
    const app::function<std::string(const std::string&)> target("demo", child, options);
    const app::spawned_call<std::string> call = co_await target.spawn_once(path, path + ".child");
    co_return co_await call.get();
}

std::string fail(const std::string& how) {
    if (how == "invalid") throw std::invalid_argument("too small");
    if (how == "status") throw covey::http::status_error(404, "no such order");
    if (how == "bytes") return "\xff";
    throw std::runtime_error("internal detail");
}

covey::task<void> serve(covey::peer& self) {
    const auto args = self.args();
    app::spawn_options options{.location = args[3], .max_running = 4, .max_pending = 100};
    if (args.size() > 4) options.lease_timeout = milliseconds(std::stoll(args[4]));
    if (args.size() > 5) options.retention = milliseconds(std::stoll(args[5]));
    if (args[3].ends_with("many-attempts")) options.max_attempts = 1000;
    app::functions functions(options);
    functions.add("echo", [](std::string text) { return text; });
    functions.add("scale", [](milliseconds time, int factor) { return time * factor; });
    functions.add("trade", [](order given) { return given; });
    functions.add("nothing", [] {});
    functions.add("gate", gate);
    functions.add("block", blocking_gate);
    functions.add("crash", crash);
    functions.add("fail", fail);
    functions.add("last", [](std::string path) { return unavailable_before(4, std::move(path)); });
    functions.add("parent", [](std::string path) { return nest(gate(std::move(path)), "echo"); });
    functions.add("last-parent", [](std::string path) { return nest(unavailable_before(4, std::move(path)), "echo"); });
    functions.add("parent-of-last", [](std::string path) { return nest(gate(std::move(path)), "last"); });
    return functions.listen({.bind = "127.0.0.1:" + args[2]});
}

std::string run(const words& args) {
    const char* const addresses = std::getenv("ADDRESSES");
    const char* const authority = std::getenv("CA_FILE");
    const std::string &command = args.at(1), &name = args.at(2);
    const app::client_options options{.addresses = addresses != nullptr ? addresses : "",
                                      .idempotent = command == "idempotent",
                                      .retry_timeout = std::getenv("IMPATIENT") != nullptr ? 0s : 200s,
                                      .ca_file = authority != nullptr ? authority : ""};
    if (command == "get") return sync_wait(app::spawned_call<std::string>(name, options).get());
    if (command == "get-int") return std::to_string(sync_wait(app::spawned_call<int>(name, options).get()));
    if (command == "done") return sync_wait(app::spawned_call<void>(name, options).is_done()) ? "yes" : "no";
    if (command == "cancel") return sync_wait(app::spawned_call<void>(name, options).cancel()), "";
    if (command == "order") return sync_wait(app::function<order(order)>("demo", name, options).spawn({side::giving})).id();
    if (command == "get-order")
        return sync_wait(app::spawned_call<order>(name, options).get()).direction == side::giving ? "same" : "other";
    if (command == "void") return sync_wait(app::function<void()>("demo", name, options).call()), "";
    if (command == "milliseconds")
        return std::to_string(sync_wait(app::function<milliseconds(milliseconds, int)>("demo", name, options).call(2s, 3)).count());
    if (command == "seconds")
        return sync_wait(app::function<milliseconds(std::chrono::seconds, int)>("demo", name, options).spawn(2s, 3)).id();

    const app::function<std::string(const std::string&)> target("demo", name, options);
    if (command == "spawn") return sync_wait(target.spawn(args.at(3))).id();
    if (command == "once") return sync_wait(target.spawn_once(args.at(4), args.at(3))).id();
    if (command == "timeout") return sync_wait(covey::timeout(target.call(args.at(3)), 300ms));
    if (command != "many") return sync_wait(target.call(args.at(3)));
    words texts(std::stoul(args.at(3)), std::string(std::stoul(args.at(4)), 'x'));
    for (int round = 0; round < 3; ++round) {
        std::vector<covey::task<std::string>> calls;
        for (std::string& text : texts) calls.push_back(target.call(text += std::to_string(calls.size())));
        if (sync_wait(covey::when_all(std::move(calls))) != texts) return "different";
    }
    return "equal";
}

}  // namespace

int main(int argc, char** argv) {
    const words args(argv, argv + argc);
    if (args.at(1) == "serve") return covey::run(argc, argv, &serve);
    try {
        std::cout << run(args);
        return 0;
    } catch (const covey::http::status_error& e) {
        std::cout << e.status() << ' ' << e.what();
    } catch (const covey::error& e) {
        std::cout << e.what();
    }
    return 1;
}
