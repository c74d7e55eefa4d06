// covey::sandbox and its processes. Each operation is a call whose result is bytes, which _sandbox.py and _sandbox_process.py read.
#include <python/native/bindings.hpp>

#include <covey/process/sandbox.hpp>

#include <nanobind/stl/map.h>

namespace pycovey {

namespace {

/// The handle is set before Python starts any other operation.
using sandbox_ptr = std::shared_ptr<covey::sandbox>;

struct py_sandbox {
    owned<session> home;
    owned<covey::sandbox> self;

    py_call start(covey::task<result> body) const { return {owned<call>(home->run(std::move(body))), home}; }
};

/// Likewise set first.
using process_ptr = std::shared_ptr<std::optional<covey::process>>;

struct py_process {
    owned<session> home;
    owned<std::optional<covey::process>> self;

    py_call start(covey::task<result> body) const { return {owned<call>(home->run(std::move(body))), home}; }
    const covey::process& started() const {
        const std::optional<covey::process>& held = *self.get();
        if (!held) throw covey::error(covey::errc::bad_argument, "the process has not started");
        return *held;
    }
};

covey::duration seconds_of(double seconds) { return covey::time_span(std::chrono::duration<double>(seconds)); }

covey::task<result> await_sandbox(covey::task<covey::sandbox> creating, sandbox_ptr to) {
    *to = co_await std::move(creating);
    co_return result();
}

covey::task<result> await_process(covey::task<covey::process> starting, process_ptr to) {
    covey::process started = co_await std::move(starting);
    to->emplace(std::move(started));
    co_return result();
}

/// The forms in which Python reads results. False and the end of a stream are empty. @{
std::string bytes_of(std::string text) { return text; }
std::string bytes_of(bool is_true) { return is_true ? "1" : ""; }
std::string bytes_of(const covey::endpoint& address) { return to_string(address); }
std::string bytes_of(const covey::exit_status& status) {
    return std::to_string(status.code) + " " + std::to_string(static_cast<int>(status.reason));
}
std::string bytes_of(const covey::command_result& ended) {
    return bytes_of(ended.status) + " " + std::to_string(ended.output.size()) + "\n" + ended.output + ended.errors;
}
/// @}

template <class T>
covey::task<result> await_bytes(covey::task<T> work) {
    co_return result(outcome_of(status::returned, bytes_of(co_await std::move(work))));
}

/// What is unread stays with the process, so each piece can have a stream of its own.
covey::task<result> await_piece(covey::stream<std::string> pieces) {
    std::optional<std::string> piece = co_await pieces.next();
    co_return result(outcome_of(status::returned, std::move(piece).value_or("")));
}

template <class T>
covey::task<result> await_end(covey::task<T> work) {
    static_cast<void>(co_await std::move(work));
    co_return result();
}

/// Keeps the handle while its operation runs.
covey::task<result> holding(sandbox_ptr /*box*/, covey::task<result> body) { co_return co_await std::move(body); }

template <class Start>
py_call use_sandbox(const py_sandbox& self, Start start) {
    return self.start(holding(self.self.get(), start(*self.self.get())));
}

py_call create_sandbox(const py_sandbox& self, const std::string& base, std::vector<std::string> packages, const py_options& needs,
                       double timeout, std::uint32_t disk_mib, bool host_network) {
    covey::image image = covey::image::from(base);
    if (!packages.empty()) image = image.pip(std::move(packages));
    const covey::call_options& given = needs.for_call;
    const covey::sandbox_options options{.cores = given.cores,
                                         .memory_mib = given.memory_mib,
                                         .resources = given.resources,
                                         .where = given.where,
                                         .timeout = seconds_of(timeout),
                                         .disk_mib = disk_mib,
                                         .host_network = host_network};
    return self.start(await_sandbox(covey::sandbox::create(std::move(image), options), self.self.get()));
}

covey::command command_of(const std::vector<std::string>& words, const std::map<std::string, std::string>& variables, double timeout) {
    covey::command what(words);
    for (const auto& [name, value] : variables) what = what.variable(name, value);
    return timeout > 0 ? what.timeout(seconds_of(timeout)) : what;
}

py_call run_in_sandbox(const py_sandbox& self, const std::vector<std::string>& words, const std::map<std::string, std::string>& variables,
                       nb::handle input, double timeout) {
    const covey::command what = command_of(words, variables, timeout).input(std::string(borrowed_bytes(input).text()));
    return use_sandbox(self, [&what](const covey::sandbox& box) { return await_bytes(box.try_run(what)); });
}

/// Without a grace period, `stop` kills.
py_call start_in_sandbox(const py_sandbox& self, const py_process& to, const std::vector<std::string>& words,
                         const std::map<std::string, std::string>& variables, double timeout) {
    const covey::command what = command_of(words, variables, timeout).grace(seconds_of(0));
    return use_sandbox(self, [&](const covey::sandbox& box) { return await_process(box.start(what), to.self.get()); });
}

void bind_processes(nb::module_& m) {
    nb::class_<py_process>(m, "Process")
        .def(nb::new_([](const py_session& home) {
            return py_process{home.self, owned<std::optional<covey::process>>(std::make_shared<std::optional<covey::process>>())};
        }))
        .def("write",
             [](const py_process& self, nb::handle bytes) {
                 return self.start(await_bytes(self.started().write(std::string(borrowed_bytes(bytes).text()))));
             })
        .def("close_input", [](const py_process& self) { return self.start(await_end(self.started().close_input())); })
        .def("read",
             [](const py_process& self, bool from_errors) {
                 constexpr covey::stream_end end = covey::stream_end::unchecked;  // Python looks at the status itself
                 return self.start(await_piece(from_errors ? self.started().errors(end) : self.started().output(end)));
             })
        .def("signal", [](const py_process& self, int number) { return self.start(await_end(self.started().signal(number))); })
        .def("wait", [](const py_process& self) { return self.start(await_bytes(self.started().wait())); })
        .def("kill", [](const py_process& self) { return self.start(await_bytes(self.started().stop())); });
}

}  // namespace

void bind_sandboxes(nb::module_& m) {
    using box = const covey::sandbox&;
    using text = const std::string&;
    bind_processes(m);
    nb::class_<py_sandbox>(m, "Sandbox")
        .def(nb::new_(
            [](const py_session& home) { return py_sandbox{home.self, owned<covey::sandbox>(std::make_shared<covey::sandbox>())}; }))
        .def("create", &create_sandbox)
        .def("run", &run_in_sandbox)
        .def("start", &start_in_sandbox)
        .def("write",
             [](const py_sandbox& self, text path, nb::handle bytes, bool is_executable) {
                 const borrowed_bytes contents(bytes);
                 return use_sandbox(self,
                                    [&](box it) { return await_end(it.write_file(path, std::string(contents.text()), is_executable)); });
             })
        .def("read",
             [](const py_sandbox& self, text path) { return use_sandbox(self, [&](box it) { return await_bytes(it.read_file(path)); }); })
        .def("upload", [](const py_sandbox& self, text source,
                          text path) { return use_sandbox(self, [&](box it) { return await_end(it.upload(source, path)); }); })
        .def("download", [](const py_sandbox& self, text path,
                            text target) { return use_sandbox(self, [&](box it) { return await_end(it.download(path, target)); }); })
        .def("publish",
             [](const py_sandbox& self, std::uint16_t port, text address) {
                 return use_sandbox(self, [&](box it) { return await_bytes(it.publish(port, covey::endpoint::parse(address))); });
             })
        .def("stop", [](const py_sandbox& self) { return use_sandbox(self, [](box it) { return await_end(it.stop()); }); });
}

}  // namespace pycovey
