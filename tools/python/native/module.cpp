// covey._native. _native.pyi describes what it defines.
#include <python/native/lanes.hpp>
#include <python/native/peers.hpp>
#include <python/native/values.hpp>

#include <covey/call/threw.hpp>
#include <covey/sched/concurrency.hpp>

#include <nanobind/stl/optional.h>
#include <nanobind/stl/pair.h>
#include <nanobind/stl/tuple.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <deque>

namespace pycovey {
namespace {

using namespace nb::literals;
using session_ptr = std::shared_ptr<session>;

// These live until the process ends.
PyObject* error_factory = nullptr;
PyObject* lane_loop = nullptr;
bool has_had_peer = false;

struct py_options {
    covey::call_options for_call;
    covey::actor_options for_actor;
};

struct py_code {
    owned<const payload> self;
    std::uint64_t key;
};

struct py_call {
    owned<call> self;
    owned<session> home;
};

struct py_group {
    owned<group> self;
    std::vector<std::weak_ptr<call>> calls{};
    std::size_t sweep_at = 0;

    void add(const call_ptr& made) {
        if (calls.size() >= sweep_at) {
            std::erase_if(calls, [](const std::weak_ptr<call>& each) { return each.expired(); });
            sweep_at = 64 + 2 * calls.size();
        }
        calls.push_back(made);
    }
};

struct py_items {
    owned<item_requests> self;
    owned<session> home;
};

struct py_session {
    owned<session> self;
    owned<main_peer> peer;

    py_call wrap(call_ptr made) const { return {owned<call>(std::move(made)), self}; }
};

struct py_lane {
    lane_ptr self;
    session_ptr home;
    job_ptr current{};
};

session_ptr worker_session;

void translate_error(const std::exception_ptr& thrown, void* /*payload*/) {
    try {
        std::rethrow_exception(thrown);
    } catch (const covey::error& e) {
        const nb::object made = nb::handle(error_factory)(e.code().value(), text_to_python(e.what()));
        PyErr_SetObject(made.type().ptr(), made.ptr());
    }
}

py_options make_options(double cores, double gpus, std::uint32_t memory_mib, const std::string& resources, const std::string& where,
                        int retries, bool retries_exceptions, double timeout, const std::string& name, std::uint32_t restarts) {
    py_options made;
    made.for_call.cores = made.for_actor.cores = cores;
    made.for_call.gpus = made.for_actor.gpus = gpus;
    made.for_call.memory_mib = made.for_actor.memory_mib = memory_mib;
    made.for_call.resources = made.for_actor.resources = resources;
    made.for_call.where = made.for_actor.where = where;
    made.for_call.retries = retries;
    if (retries_exceptions) made.for_call.retry_if = covey::threw<pickled_exception>;
    made.for_call.deadline = covey::time_span(std::chrono::duration<double>(timeout));
    made.for_actor.name = name;
    made.for_actor.restarts = restarts;
    return made;
}

/// `links` is None, or the lists of handles, inputs and needed objects.
submission submission_of(const py_session& from, action what, const py_options& options, const py_code* function, const py_code* modules,
                         nb::handle bytes, nb::handle links) {
    submission made;
    made.options = options.for_call;
    made.what.what = what;
    if (function != nullptr) std::tie(made.function, made.what.function) = std::pair(function->self.get(), function->key);
    if (modules != nullptr) std::tie(made.modules, made.what.modules) = std::pair(modules->self.get(), modules->key);
    made.what.data =
        std::make_shared<const payload>(payload_of(from.self.get(), bytes, links.is_none() ? nb::none() : nb::object(links[0])));
    if (links.is_none()) return made;
    for (const nb::handle each : nb::object(links[1])) {
        const py_call& input = nb::cast<const py_call&>(each);
        require_same(input.home.get(), from.self.get());
        made.inputs.push_back(input.self.get());
    }
    for (const nb::handle each : nb::object(links[2])) made.needed.push_back(nb::cast<const blob&>(each).self->data);
    return made;
}

actor_link& link_of(const py_session& from, const actor_handle& actor) {
    require_same(actor.self->home, from.self.get());
    return actor.self->link;
}

py_call put_parts(const py_session& from, const nb::list& parts, std::size_t size, unsigned replicas) {
    const session_ptr home = from.self.get();
    std::deque<borrowed_bytes> sources;
    std::vector<std::size_t> offsets;
    for (const nb::handle each : parts) {
        const std::size_t length = sources.emplace_back(nb::object(each[1])).text().size();
        const std::size_t offset = offsets.emplace_back(nb::cast<std::size_t>(each[0]));
        if (offset > size || length > size - offset) throw std::out_of_range("a part is outside the object");
    }
    covey::buffer<std::uint8_t> bytes;
    {
        const without_gil unlocked;
        bytes = covey::allocate<std::uint8_t>(size);
        std::size_t end = 0;
        for (std::size_t i = 0; i < offsets.size(); ++i) {
            const std::string_view source = sources[i].text();
            std::fill(bytes.begin() + std::min(end, offsets[i]), bytes.begin() + offsets[i], 0);  // reused pages are not cleared
            if (!source.empty()) std::memcpy(bytes.data() + offsets[i], source.data(), source.size());
            end = offsets[i] + source.size();
        }
    }
    return from.wrap(home->put(std::move(bytes), replicas));
}

void bind_memory(nb::module_& m) {
    static std::array<PyType_Slot, 2> slots{{{Py_bf_getbuffer, reinterpret_cast<void*>(&memory::get_buffer)}, {0, nullptr}}};
    nb::class_<memory>(m, "Memory", nb::type_slots(slots.data()))
        .def("copy_on_write", &memory::copy_on_write)
        .def_ro("blob", &memory::whole)
        .def_prop_ro("address", [](const memory& self) { return reinterpret_cast<std::uintptr_t>(self.bytes.data()); });
    m.def("address_of", [](nb::handle buffer) { return reinterpret_cast<std::uintptr_t>(borrowed_bytes(buffer).text().data()); });
    nb::class_<blob>(m, "Blob")
        .def("memory", [](const blob& self) { return self.self->view != nullptr ? std::optional(memory::of(self)) : std::nullopt; })
        .def("fetch",
             [](const blob& self) { return py_call{owned<call>(self.self->home->get(self.self->data)), owned<session>(self.self->home)}; })
        .def("keep", [](const blob& self, const py_call& fetched) { self.self->view = fetched.self->get()->view; })
        .def_prop_ro("size", [](const blob& self) { return self.self->data.size_bytes(); });
    nb::class_<actor_handle>(m, "Actor").def_prop_ro("creation", [](const actor_handle& self) {
        return py_call{owned<call>(self.self->link.creation), owned<session>(self.self->home)};
    });
    nb::class_<outgoing_array>(m, "Array")
        .def(nb::new_([](std::string type, std::vector<std::uint64_t> shape, nb::handle elements, std::uint64_t offset) {
            auto made = std::make_shared<foreign::tensor>();
            made->type = std::move(type);
            made->shape = std::move(shape);
            made->offset = offset;
            if (nb::isinstance<blob>(elements)) {
                made->shared = nb::cast<const blob&>(elements).self->data;
                made->view = nb::cast<const blob&>(elements).self->view;
            } else {
                made->copied = borrowed_bytes(elements).text();
            }
            return outgoing_array{owned<const foreign::tensor>(std::move(made))};
        }));
}

bool wait_for_call(const py_call& self, std::optional<double> seconds, bool frees_worker) {
    call& what = *self.self.get();
    if (what.is_done()) return true;
    std::optional<waiting> note;
    if (frees_worker && worker_session != nullptr) note.emplace();
    return wait_interruptibly(seconds, [&what](covey::duration limit) { return what.wait_for(limit); });
}

nb::object result_to_python(const py_call& self) {
    const result_ptr ended = self.self->get();
    if (ended == nullptr) return nb::none();
    return nb::make_tuple(static_cast<int>(ended->is), ended->has_printed, static_cast<int>(ended->code),
                          to_python(self.home.get(), payload_ptr(ended, &ended->data)));
}

nb::object cpp_reply_to_python(const py_call& self, nb::handle make_array) {
    const std::shared_ptr<const foreign::reply> answer = self.self->get()->from_cpp;
    if (answer->is != foreign::status::returned) return nb::make_tuple(answer->type, text_to_python(answer->text));
    return nb::make_tuple(nb::none(), value_reader(self.home.get(), {answer, &answer->result}, make_array).root());
}

void bind_calls(nb::module_& m) {
    nb::class_<py_options>(m, "Options").def(nb::new_(&make_options));
    const nb::class_<py_code> code(m, "Code");
    nb::class_<py_call>(m, "Call")
        .def("wait", &wait_for_call, "seconds"_a.none(), "frees_worker"_a)
        .def("result", &result_to_python)
        .def("cpp_reply", &cpp_reply_to_python)
        .def("poll",
             [](const py_call& self) {
                 if (self.self->is_done()) return true;
                 if (worker_session != nullptr) waiting::from_now_on();
                 return false;
             })
        .def("subscribe", [](const py_call& self, std::uint64_t token) { return self.self->subscribe(self.home->news(), token); })
        .def("cancel", [](const py_call& self) { return self.self->cancel(); })
        .def("is_done", [](const py_call& self) { return self.self->is_done(); })
        .def("is_cancelled", [](const py_call& self) { return self.self->is_cancelled(); })
        .def("is_running", [](const py_call& self) { return self.self->is_running(); })
        .def("reserve", [](const py_call& self) { return self.self->reserve(); })
        .def("release", [](const py_call& self) { self.self->release(); });
    nb::class_<py_group>(m, "Group")
        .def(nb::new_([](std::size_t max_running) { return py_group{owned<group>(std::make_shared<group>(max_running))}; }))
        .def("cancel",
             [](const py_group& self, std::size_t spared) {
                 refuse_if_forked();
                 for (const std::weak_ptr<call>& each : self.calls) {
                     const call_ptr alive = each.lock();
                     if (alive == nullptr || alive->is_done()) continue;
                     if (spared == 0) alive->cancel();
                     if (spared != 0) --spared;
                 }
             })
        .def(
            "wait",
            [](const py_group& self, std::optional<double> seconds) {
                group& what = *self.self.get();
                std::optional<waiting> note;
                if (worker_session != nullptr) note.emplace();
                return wait_interruptibly(seconds, [&what](covey::duration limit) { return what.wait_for(limit); });
            },
            "seconds"_a.none());
    nb::class_<py_items>(m, "Items")
        .def("next", [](const py_items& self) { return py_call{owned<call>(session::next_item(*self.self.get())), self.home}; })
        .def_prop_ro("whole", [](const py_items& self) { return py_call{owned<call>(self.self->opening), self.home}; })
        .def("close", [](const py_items& self) {
            if (is_forked) return;
            self.self->pending.close();
            if (self.self->opening->stops_on_cancel) self.self->opening->running.request_stop();
        });
}

py_call submit_function(const py_session& self, const py_options& options, py_group* owner, const py_code* function, const py_code& modules,
                        nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, action::call, options, function, &modules, bytes, links);
    if (owner != nullptr) what.owner = owner->self.get();
    call_ptr made = self.self->call_function(std::move(what));
    if (owner != nullptr) owner->add(made);
    return self.wrap(std::move(made));
}

py_call submit_method(const py_session& self, const py_options& options, const py_group& owner, const actor_handle& actor,
                      const py_code& modules, nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, action::call_method, options, nullptr, &modules, bytes, links);
    what.owner = owner.self.get();
    return self.wrap(self.self->call_method(std::move(what), link_of(self, actor)));
}

py_items submit_generator(const py_session& self, const py_options& options, const actor_handle* actor, const py_code& modules,
                          nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, actor != nullptr ? action::open_method : action::open, options, nullptr, &modules, bytes, links);
    return {owned<item_requests>(self.self->open_generator(std::move(what), actor != nullptr ? &link_of(self, *actor) : nullptr)),
            self.self};
}

actor_handle submit_actor(const py_session& self, const py_options& options, nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, action::create, options, nullptr, nullptr, bytes, links);
    return actor_handle::of(self.self.get(), self.self->spawn_actor(std::move(what), options.for_actor));
}

py_call submit_to_cpp(const py_session& self, const py_options& options, foreign::program which, std::string name, nb::handle arguments,
                      std::vector<std::string> keywords) {
    foreign::request what;
    what.what = foreign::action::call_export;
    what.name = std::move(name);
    what.arguments.root = value_from_python(arguments, what.arguments.arrays);
    what.keywords = std::move(keywords);
    return self.wrap(self.self->call_cpp(options.for_call, std::move(which), std::move(what)));
}

std::optional<std::vector<std::uint64_t>> wait_for_news(const py_session& self) {
    const std::shared_ptr<mailbox> news = self.self->news();
    std::vector<std::uint64_t> finished;
    const without_gil unlocked;
    if (!news->wait(finished)) return std::nullopt;
    return finished;
}

py_session start_main() {
    refuse_if_forked();
    has_had_peer = true;
    auto peer = std::make_shared<main_peer>();  // with the GIL, because it reads the environment
    return {owned<session>(peer->operations()), owned<main_peer>(peer)};
}

void close_main(py_session& self) {
    std::shared_ptr<main_peer> peer = self.peer.get();
    self.peer = owned<main_peer>(nullptr);
    const without_gil unlocked;
    peer = nullptr;
}

void bind_session(nb::module_& m) {
    nb::class_<py_session>(m, "Session")
        .def_static("start_main", &start_main)
        .def("close", &close_main)
        .def("members", [](const py_session& self) { return self.self->members(); })
        .def("call", &submit_function, "options"_a, "group"_a.none(), "function"_a.none(), "modules"_a, "data"_a, "links"_a.none())
        .def("call_method", &submit_method, "options"_a, "group"_a, "actor"_a, "modules"_a, "data"_a, "links"_a.none())
        .def("generate", &submit_generator, "options"_a, "actor"_a.none(), "modules"_a, "data"_a, "links"_a.none())
        .def("spawn", &submit_actor, "options"_a, "data"_a, "links"_a.none())
        .def("call_cpp", &submit_to_cpp)
        .def("find", [](const py_session& self, std::string name) { return self.wrap(self.self->find_actor(std::move(name))); })
        .def("stop",
             [](const py_session& self, const actor_handle& actor) { return self.wrap(self.self->stop_actor(link_of(self, actor))); })
        .def("put", &put_parts)
        .def(
            "publish",
            [](const py_session& self, std::uint64_t key, nb::handle bytes, nb::handle handles) {
                return py_code{owned<const payload>(self.self->publish(key, payload_of(self.self.get(), bytes, handles))), key};
            },
            "key"_a, "data"_a, "handles"_a.none())
        .def("wait_for_news", &wait_for_news)
        .def("take_output", [](const py_session& self) {
            nb::list all;
            for (const auto& [file, text] : self.self->news()->take_output()) all.append(nb::make_tuple(file, text_to_python(text)));
            return all;
        });
}

/// The thread keeps one thread state, and with it its thread-local variables.
void serve_lane(const lane_ptr& own) {
    const nb::gil_scoped_acquire locked;
    try {
        const nb::handle loop(lane_loop);
        loop(py_lane{own, worker_session});
    } catch (nb::python_error& e) {
        e.discard_as_unraisable("a thread of covey");
        std::_Exit(1);  // its job would never finish
    }
}

nb::object next_job(py_lane& self) {
    refuse_if_forked();
    {
        const without_gil unlocked;
        self.current = nullptr;
        self.current = self.self->advance();
    }
    if (self.current == nullptr) return nb::none();
    const job& work = *self.current;
    nb::object inputs = nb::none();
    if (!work.what.inputs.empty()) {
        nb::list all;
        for (const payload_ptr& each : work.what.inputs) all.append(to_python(self.home, each));
        inputs = all;
    }
    return nb::make_tuple(static_cast<int>(work.what.what), work.target, work.what.function, work.what.modules,
                          work.what.data != nullptr ? to_python(self.home, work.what.data, work.fetched) : nb::none(), inputs);
}

void answer_job(const py_lane& self, int is, nb::handle bytes, nb::handle handles) {
    self.current->answer.data = payload_of(self.home, bytes, handles);
    self.current->answer.is = static_cast<status>(is);
}

nb::object cpp_request_to_python(const py_lane& self, nb::handle make_array) {
    const foreign::request& what = self.current->from_cpp.value();
    return value_reader(self.home, {self.current, &what.arguments}, make_array).root();
}

void answer_cpp(const py_lane& self, int is, nb::handle returned, const std::array<nb::handle, 4>& texts) {
    foreign::reply made;
    made.is = static_cast<foreign::status>(is);
    made.result.root = value_from_python(returned, made.result.arrays);
    made.type = text_from_python(texts[0]);
    made.text = text_from_python(texts[1]);
    made.traceback = text_from_python(texts[2]);
    made.version = text_from_python(texts[3]);
    self.current->answer_to_cpp = std::move(made);
}

/// Returns nothing if this thread runs no job for a Python caller.
std::optional<py_call> print_for_job(int file, nb::handle text) {
    job* const work = is_forked ? nullptr : lane::of_this_thread();
    if (work == nullptr || !work->what.printer) return std::nullopt;
    work->answer.has_printed = true;
    return py_call{owned<call>(worker_session->print(work->what.printer, file, text_from_python(text))), owned<session>(worker_session)};
}

std::pair<py_session, py_lane> start_worker(nb::object loop) {
    has_had_peer = true;
    lane_loop = loop.release().ptr();
    lane_ptr own = lanes::of_process().open(&serve_lane);
    worker_session = start_worker_peer();  // with the GIL, so that no lane starts before it is set
    return {{owned<session>(worker_session), owned<main_peer>(nullptr)}, {std::move(own), worker_session}};
}

void bind_worker(nb::module_& m) {
    nb::class_<py_lane>(m, "Lane")
        .def("next", &next_job)
        .def("answer", &answer_job, "status"_a, "data"_a, "handles"_a.none())
        .def("fetch_code",
             [](const py_lane& self, std::uint64_t key) {
                 return py_call{owned<call>(self.home->fetch_code(self.current->what.origin, key)), owned<session>(self.home)};
             })
        .def("cpp_request",
             [](const py_lane& self) {
                 const foreign::request& what = self.current->from_cpp.value();
                 return nb::make_tuple(static_cast<int>(what.what), text_to_python(what.name), what.instance);
             })
        .def("cpp_arguments", &cpp_request_to_python)
        .def(
            "answer_cpp",
            [](const py_lane& self, int is, nb::handle returned, nb::handle type, nb::handle text, nb::handle traceback,
               nb::handle version) { answer_cpp(self, is, returned, {type, text, traceback, version}); },
            "status"_a, "value"_a.none(), "type"_a, "text"_a, "traceback"_a, "version"_a);
    m.def("start_worker", &start_worker);
    m.def("let_worker_join", &let_worker_join);
    m.def("worker_exit_code", &worker_exit_code);
    m.def("print_for_job", &print_for_job);
    m.def("is_job_for_python", [] { return !is_forked && lane::of_this_thread() != nullptr && lane::of_this_thread()->what.printer; });
    m.def("gpus_of_job", [] { return lane::of_this_thread() != nullptr ? lane::of_this_thread()->gpus : 0; });
}

/// The runtime's static objects would wait at exit for threads that a forked child does not have.
void after_fork() {
    if (!has_had_peer || std::exchange(is_forked, true)) return;
    const auto end_at_once = [](int code, void* /*argument*/) {
        std::fflush(nullptr);
        std::_Exit(code);
    };
    ::on_exit(end_at_once, nullptr);
}

}  // namespace
}  // namespace pycovey

NB_MODULE(_native, m) {  // NOLINT(performance-unnecessary-value-param, readability-identifier-naming)
    using namespace pycovey;
    nb::set_leak_warnings(false);  // daemon threads may hold objects at exit
    nb::register_exception_translator(&translate_error);
    m.attr("version") = COVEY_VERSION;
    m.def("set_error_factory", [](nb::object factory) { error_factory = factory.release().ptr(); });
    m.def("after_fork", &after_fork);
    m.def("is_forked", [] { return is_forked; });
    m.def("refuse_if_forked", &refuse_if_forked);
    m.def("available_cpus", [] { return covey::available_cpus(); });
    bind_memory(m);
    bind_calls(m);
    bind_session(m);
    bind_worker(m);
}
