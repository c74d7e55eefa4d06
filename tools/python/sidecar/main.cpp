// covey-sidecar runs covey::durable and the spawned calls of covey::app for one Python process, whose environment needs no native code.
//
// Without arguments, its standard input is the socket to that process. Otherwise it is the program of a replica, which peerd sends with
// its libraries: it forks the sidecar, and becomes Python with these arguments.
#include <python/sidecar/operations.hpp>

#include <covey/durable/error.hpp>
#include <covey/http/message.hpp>
#include <covey/net/key.hpp>
#include <covey/peer.hpp>
#include <covey/task/scope.hpp>
#include <covey/task/when_any.hpp>
#include <covey/util/files.hpp>

#include <array>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <system_error>

#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

namespace sidecar {

namespace {

open_objects<std::shared_ptr<covey::event>> cancellations;

/// Returns the kind and the text of the current exception.
fields describe_failure() {
    try {
        throw;
    } catch (const covey::durable::suspended& e) {
        return {"suspended", e.what()};
    } catch (const covey::durable::fenced& e) {
        return {"fenced", e.what()};
    } catch (const covey::durable::step_failed& e) {
        return {"step_failed", e.what()};
    } catch (const covey::http::status_error& e) {
        return {std::to_string(e.status()), e.what()};
    } catch (const covey::error& e) {
        const bool is_full = e.code() == covey::errc::overloaded;
        return {is_full ? "overloaded" : e.code() == covey::errc::bad_argument ? "bad_argument" : "failed", e.what()};
    } catch (const std::exception& e) {
        return {"failed", e.what()};
    }
}

struct reply {
    const char* verb = "cancelled";
    fields values;
};

covey::task<void> work_on(operation asked, covey::environment* env, reply* ended) {
    try {
        covey::task<fields> work =
            asked.verb.starts_with("calls.") ? use_spawned_calls(std::move(asked), env) : use_durable(std::move(asked));
        ended->values = co_await std::move(work);
        ended->verb = "done";
    } catch (const std::exception&) {
        *ended = {"failed", describe_failure()};
    }
}

/// Each operation gets one reply, once nothing of it runs.
covey::task<void> perform(operation asked, covey::environment* env, std::shared_ptr<covey::event> cancelled) {
    const std::string id = asked.id;
    reply ended;
    covey::task<void> work = work_on(std::move(asked), env, &ended);
    co_await covey::when_any(std::move(work), cancelled->wait());
    cancellations.remove(id);
    python_link::get().send(id, ended.verb, ended.values);
}

void cancel(const std::string& id) {
    try {
        cancellations.find(id)->set();
    } catch (const covey::error&) {
        // It has just ended.
    }
}

/// The peer listens on loopback, so it has a key that nobody else knows.
covey::peer_config private_config() {
    const int file = memfd_create("covey-key", MFD_CLOEXEC);
    const std::string key = covey::net::cluster_key::generate().to_text();
    if (file < 0 || fchmod(file, S_IRUSR) != 0 || !covey::util::write_all(file, covey::as_bytes_view(key)))
        throw std::system_error(errno, std::generic_category(), "cannot make a key");
    covey::peer_config config;
    config.key_file = "/proc/self/fd/" + std::to_string(file);
    config.threads = 1;
    return config;
}

/// Ends as abruptly as Python has, so that a call which has crashed it uses up an attempt.
[[noreturn]] void serve(int socket) {
    for (const int each : {SIGTERM, SIGINT, SIGHUP, SIGPIPE}) std::signal(each, SIG_IGN);
    python_link& python = python_link::get();
    python.open(socket);
    operation next;
    for (;;) {  // the secrets of a run come first, before there is a second thread
        if (!python.receive(next)) std::_Exit(0);
        if (next.verb != "setenv") break;
        setenv(next.arguments.at(0).c_str(), next.arguments.at(1).c_str(), 1);
        next = {};
    }
    covey::peer self(private_config());
    covey::scope running(self.root_context());
    do {
        if (next.verb == "answer") {
            python.take_answer(std::exchange(next, {}));
        } else if (next.verb == "cancel") {
            cancel(next.id);
        } else {
            const auto cancelled = std::make_shared<covey::event>();
            cancellations.add(next.id, cancelled);
            running.spawn(perform(std::exchange(next, {}), &self.env(), cancelled));
        }
    } while (python.receive(next));
    std::_Exit(0);
}

/// Prefers the interpreter of COVEY_SIDECAR_PYTHON, which the host may lack.
[[noreturn]] void become_python(char** words) {
    std::array<int, 2> ends{};
    const pid_t child = socketpair(AF_UNIX, SOCK_STREAM, 0, ends.data()) == 0 ? fork() : -1;
    if (child < 0) throw std::system_error(errno, std::generic_category(), "cannot start the sidecar");
    close(ends[child == 0 ? 0 : 1]);
    if (child == 0) serve(ends[1]);
    const char* const preferred = std::getenv("COVEY_SIDECAR_PYTHON");
    std::string python = preferred != nullptr && access(preferred, X_OK) == 0 ? preferred : "python3";
    unsetenv("COVEY_SIDECAR_PYTHON");
    setenv("COVEY_SIDECAR_SOCKET", std::to_string(ends[0]).c_str(), 1);
    words[0] = python.data();
    execvp(words[0], words);
    throw std::system_error(errno, std::generic_category(), "cannot start " + python + "; give the function an image that has Python");
}

}  // namespace

}  // namespace sidecar

int main(int argc, char** argv) {
    try {
        if (argc > 1) sidecar::become_python(argv);
        sidecar::serve(STDIN_FILENO);
    } catch (const std::exception& e) {
        std::fprintf(stderr, "covey: %s\n", e.what());
    }
    return 1;
}
