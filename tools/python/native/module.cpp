// covey._native. _native.pyi describes what it defines.
#include <python/native/peers.hpp>
#include <python/native/values.hpp>

#include <covey/call/threw.hpp>
#include <covey/object/detail/segment.hpp>
#include <covey/object/detail/segment_files.hpp>
#include <covey/sched/concurrency.hpp>

#include <nanobind/stl/optional.h>
#include <nanobind/stl/pair.h>
#include <nanobind/stl/tuple.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <deque>

#include <sys/socket.h>

namespace pycovey {
namespace {

using namespace nb::literals;
using session_ptr = std::shared_ptr<session>;

// These live until the process ends.
PyObject* error_factory = nullptr;
bool has_had_peer = false;

struct py_options {
    covey::call_options for_call;
    covey::actor_options for_actor;
    terms how;
    std::string needs;
    bool may_share = false;
    nb::object given;  ///< the arguments, with which the worker's peer makes the same
};

struct py_code {
    owned<const payload> self;
    std::uint64_t key;

    /// Returns the key.
    std::uint64_t keep_for(submission& user) const {
        user.code.push_back(self.get());
        return key;
    }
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

struct py_job {
    job_ptr self;
};

worker_peer worker;

void translate_error(const std::exception_ptr& thrown, void* /*payload*/) {
    try {
        std::rethrow_exception(thrown);
    } catch (const covey::error& e) {
        const nb::object made = nb::handle(error_factory)(e.code().value(), text_to_python(e.what()));
        PyErr_SetObject(made.type().ptr(), made.ptr());
    }
}

py_options make_options(const nb::dict& given) {
    const auto number = [&given](const char* name) { return nb::cast<double>(given[name]); };
    const auto count = [&given](const char* name) { return nb::cast<std::uint32_t>(given[name]); };
    const auto text = [&given](const char* name) { return text_from_python(nb::object(given[name])); };
    py_options made;
    made.given = given;
    made.for_call.cores = made.for_actor.cores = number("cores");
    made.for_call.gpus = made.for_actor.gpus = number("gpus");
    made.for_call.memory_mib = made.for_actor.memory_mib = count("memory_mib");
    made.for_call.resources = made.for_actor.resources = text("resources");
    made.for_call.where = made.for_actor.where = text("where");
    made.for_call.retries = nb::cast<int>(given["call_retries"]);
    if (count("retries_exceptions") != 0) made.for_call.retry_if = covey::threw<pickled_exception>;
    made.for_call.deadline = covey::time_span(std::chrono::duration<double>(number("timeout")));
    made.for_actor.name = text("name");
    made.for_actor.restarts = count("restarts");
    made.how = {text("title"), count("threads"), count("retries"), number("time_limit"), 0, nb::cast<std::uint64_t>(given["holder"])};
    made.needs = text("needs");
    made.how.is_shared = count("shared") != 0;
    made.may_share = count("may_share") != 0;
    return made;
}

/// `links` is None, or the lists of handles, inputs and needed objects.
submission submission_of(const py_session& from, action what, const py_options& options, const py_code* modules, nb::handle bytes,
                         nb::handle links) {
    submission made;
    made.options = options.for_call;
    made.needs = options.needs;
    made.what.what = what;
    made.what.how = options.how;
    if (modules != nullptr) made.what.modules = modules->keep_for(made);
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

/// Each part is an offset and a buffer. With a socket, it is an offset and the number of bytes to read from that.
py_call put_parts(const py_session& from, const nb::list& parts, std::size_t size, unsigned replicas, int socket) {
    const session_ptr home = from.self.get();
    std::deque<borrowed_bytes> sources;
    std::vector<std::pair<std::size_t, std::size_t>> ranges;
    for (const nb::handle each : parts) {
        const auto offset = nb::cast<std::size_t>(each[0]);
        const std::size_t length = socket >= 0 ? nb::cast<std::size_t>(each[1]) : sources.emplace_back(nb::object(each[1])).text().size();
        if (offset > size || length > size - offset) throw std::out_of_range("a part is outside the object");
        ranges.emplace_back(offset, length);
    }
    covey::buffer<std::uint8_t> bytes;
    {
        const without_gil unlocked;
        bytes = covey::allocate<std::uint8_t>(size);
        std::size_t end = 0;
        for (std::size_t i = 0; i < ranges.size(); ++i) {
            const auto [offset, length] = ranges[i];
            std::fill(bytes.begin() + std::min(end, offset), bytes.begin() + offset, 0);  // reused pages are not cleared
            if (socket < 0 && length != 0) std::memcpy(bytes.data() + offset, sources[i].text().data(), length);
            for (std::size_t done = 0; socket >= 0 && done < length;) {
                const ssize_t count = ::recv(socket, bytes.data() + offset + done, length - done, MSG_WAITALL);
                if (count == 0 || (count < 0 && errno != EINTR)) throw std::runtime_error("the interpreter has ended during put");
                done += static_cast<std::size_t>(std::max<ssize_t>(count, 0));
            }
            end = offset + length;
        }
    }
    return from.wrap(home->put(std::move(bytes), replicas));
}

/// Returns the descriptor of the segment that the memory is in, and its offset there.
std::optional<std::pair<int, std::size_t>> locate(const memory& self) {
    const auto at = covey::detail::segment_files::of_process().locate(std::as_bytes(self.bytes));
    if (!at) return std::nullopt;
    return std::pair(at->descriptor, at->offset);
}

memory map_segment(int descriptor, std::size_t size) {
    const auto made = std::make_shared<const covey::detail::mapped_segment>(descriptor, size);
    return memory::of(made, {reinterpret_cast<const char*>(made->data()), size});
}

void bind_memory(nb::module_& m) {
    static std::array<PyType_Slot, 2> slots{{{Py_bf_getbuffer, reinterpret_cast<void*>(&memory::get_buffer)}, {0, nullptr}}};
    nb::class_<memory>(m, "Memory", nb::type_slots(slots.data()))
        .def("copy_on_write", &memory::copy_on_write)
        .def("of_object", &memory::of_object)
        .def("locate", &locate)
        .def_ro("blob", &memory::whole)
        .def_prop_ro("address", [](const memory& self) { return reinterpret_cast<std::uintptr_t>(self.bytes.data()); });
    m.def("map_segment", &map_segment);
    m.def("address_of", [](nb::handle buffer) { return reinterpret_cast<std::uintptr_t>(borrowed_bytes(buffer).text().data()); });
    nb::class_<blob>(m, "Blob")
        .def("memory", [](const blob& self) { return self.self->view != nullptr ? std::optional(memory::of(self)) : std::nullopt; })
        .def("fetch",
             [](const blob& self) { return py_call{owned<call>(self.self->home->get(self.self->data)), owned<session>(self.self->home)}; })
        .def("keep", [](const blob& self, const py_call& fetched) { self.self->view = fetched.self->get()->fetched.at(0).second; })
        .def_prop_ro("size", [](const blob& self) { return self.self->data.size_bytes(); });
    nb::class_<actor_handle>(m, "Actor").def_prop_ro("creation", [](const actor_handle& self) {
        return py_call{owned<call>(self.self->link.creation), owned<session>(self.self->home)};
    });
}

nb::object encode_message(nb::handle value, std::uint8_t kind, const nb::list& texts) {
    flat_message flat;
    flat.kind = kind;
    for (const nb::handle each : texts) flat.texts.push_back(text_from_python(each));
    std::vector<outgoing_array> arrays;
    flat.root = value_from_python(value, arrays);
    nb::list handles;
    for (outgoing_array& each : arrays) {
        if (each.self.is_shared) handles.append(each.shared);
        flat.arrays.push_back(std::move(each.self));
    }
    const std::string bytes = encode(flat);
    return nb::make_tuple(nb::bytes(bytes.data(), bytes.size()), handles);
}

nb::object decode_message(nb::handle bytes, nb::handle handles, nb::handle make_array) {
    const flat_message flat = decode(borrowed_bytes(bytes).text());
    nb::list arrays, texts;
    std::size_t used = 0;
    for (const flat_message::array& each : flat.arrays) {
        const nb::object elements = each.is_shared ? nb::object(handles[used++]) : nb::bytes(each.copied.data(), each.copied.size());
        arrays.append(make_array(each.type, each.shape, elements, each.offset));
    }
    for (const std::string& each : flat.texts) texts.append(text_to_python(each));
    return nb::make_tuple(flat.kind, flat.instance, texts, value_reader(arrays).root(flat));
}

void bind_messages(nb::module_& m) {
    nb::class_<outgoing_array>(m, "Array")
        .def(nb::new_([](std::string type, std::vector<std::uint64_t> shape, nb::handle elements, std::uint64_t offset) {
            outgoing_array made{{std::move(type), std::move(shape), {}, offset, PyObject_CheckBuffer(elements.ptr()) == 0}, nb::none()};
            if (made.self.is_shared) made.shared = nb::borrow(elements);
            if (!made.self.is_shared) made.self.copied = borrowed_bytes(elements).text();
            return made;
        }));
    m.def("encode_message", &encode_message, "value"_a.none(), "kind"_a, "texts"_a);
    m.def("decode_message", &decode_message, "data"_a, "handles"_a.none(), "make_array"_a);
}

bool wait_for_call(const py_call& self, std::optional<double> seconds, bool /*frees_worker*/) {
    call& what = *self.self.get();
    return what.is_done() || wait_interruptibly(seconds, [&what](covey::duration limit) { return what.wait_for(limit); });
}

nb::object result_to_python(const py_call& self) {
    const result_ptr ended = self.self->get();
    if (ended == nullptr) return nb::none();
    return nb::make_tuple(static_cast<int>(ended->is), ended->has_printed, static_cast<int>(ended->code),
                          to_python(self.home.get(), payload_ptr(ended, &ended->data), ended->fetched));
}

/// Cancels the unfinished calls of a group, except among the `spared` oldest. With `interrupts`, also those that run.
void cancel_group(const py_group& self, const py_session& home, std::size_t spared, bool interrupts) {
    std::vector<call_ptr> chosen;
    for (const std::weak_ptr<call>& each : self.calls) {
        call_ptr alive = each.lock();
        if (alive != nullptr && interrupts) alive->dismiss_failure();
        if (alive == nullptr || alive->is_done()) continue;
        if (spared == 0) chosen.push_back(std::move(alive));
        if (spared != 0) --spared;
    }
    for (const call_ptr& each : chosen) each->cancel();
    if (!interrupts) return;
    for (const call_ptr& each : chosen) home.self->interrupt(each);  // last, so that no other takes the worker
}

void bind_calls(nb::module_& m) {
    nb::class_<py_options>(m, "Options").def(nb::new_(&make_options)).def_ro("given", &py_options::given);
    nb::class_<py_code>(m, "Code").def_ro("key", &py_code::key);
    nb::class_<py_call>(m, "Call")
        .def("wait", &wait_for_call, "seconds"_a.none(), "frees_worker"_a)
        .def("result", &result_to_python)
        .def("poll", [](const py_call& self) { return self.self->is_done(); })
        .def("subscribe", [](const py_call& self, std::uint64_t token) { return self.self->subscribe(self.home->news(), token); })
        .def("cancel", [](const py_call& self) { return self.self->cancel(); })
        .def("interrupt", [](const py_call& self) { return self.home->interrupt(self.self.get()); })
        .def("dismiss_failure", [](const py_call& self) { self.self->dismiss_failure(); })
        .def("is_done", [](const py_call& self) { return self.self->is_done(); })
        .def("is_cancelled", [](const py_call& self) { return self.self->is_cancelled(); })
        .def("is_running", [](const py_call& self) { return self.self->is_running(); })
        .def("reserve", [](const py_call& self) { return self.self->reserve(); })
        .def("release", [](const py_call& self) { self.self->release(); });
    nb::class_<py_group>(m, "Group")
        .def("cancel", &cancel_group)
        .def("unfinished", [](const py_group& self) { return self.self->unfinished(); })
        .def(
            "wait",
            [](const py_group& self, std::optional<double> seconds) {
                group& what = *self.self.get();
                return wait_interruptibly(seconds, [&what](covey::duration limit) { return what.wait_for(limit); });
            },
            "seconds"_a.none());
    nb::class_<py_items>(m, "Items")
        .def("next", [](const py_items& self) { return py_call{owned<call>(session::next_item(*self.self.get())), self.home}; })
        .def_prop_ro("whole", [](const py_items& self) { return py_call{owned<call>(self.self->opening), self.home}; })
        .def("close", [](const py_items& self) {
            if (is_forked) return;
            self.self->pending.close();
            self.self->opening->dismiss_failure();
            if (self.self->opening->stops_on_cancel) self.self->opening->running.request_stop();
        });
}

py_call submit_function(const py_session& self, const py_options& options, py_group& owner, const py_code* function, const py_code& modules,
                        const py_code* initializer, nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, action::call, options, &modules, bytes, links);
    if (function != nullptr) what.what.function = function->keep_for(what);
    if (initializer != nullptr) what.what.how.initializer = initializer->keep_for(what);
    what.owner = owner.self.get();
    call_ptr made = self.self->call_function(std::move(what));
    owner.add(made);
    return self.wrap(std::move(made));
}

py_call submit_method(const py_session& self, const py_options& options, const py_group& owner, const actor_handle& actor,
                      bool is_concurrent, const py_code& modules, nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, action::call_method, options, &modules, bytes, links);
    what.owner = owner.self.get();
    return self.wrap(self.self->call_method(std::move(what), link_of(self, actor), is_concurrent));
}

py_items submit_generator(const py_session& self, const py_options& options, const actor_handle* actor, bool is_concurrent,
                          const py_code& modules, nb::handle bytes, nb::handle links) {
    submission what = submission_of(self, actor != nullptr ? action::open_method : action::open, options, &modules, bytes, links);
    actor_link* const link = actor != nullptr ? &link_of(self, *actor) : nullptr;
    return {owned<item_requests>(self.self->open_generator(std::move(what), link, is_concurrent)), self.self};
}

actor_handle submit_actor(const py_session& self, const py_options& options, std::string identity, nb::handle description, nb::handle bytes,
                          nb::handle links) {
    submission what = submission_of(self, action::create, options, nullptr, bytes, links);
    actor_plan plan{std::move(identity), std::string(options.for_actor.name), std::string(borrowed_bytes(description).text()),
                    options.for_actor.restarts, options.may_share};
    return actor_handle::of(self.self.get(), self.self->spawn_actor(std::move(what), options.for_actor, std::move(plan)));
}

py_call submit_to_cpp(const py_session& self, const py_options& options, const py_group& owner, foreign::program which, nb::handle bytes,
                      nb::handle links) {
    submission what = submission_of(self, action::foreign, options, nullptr, bytes, links);
    what.owner = owner.self.get();
    return self.wrap(self.self->call_cpp(std::move(what), std::move(which)));
}

/// Returns the status, the error code and the bytes of each.
nb::list take_unseen_failures(const py_session& self, bool is_last) {
    nb::list all;
    for (const result_ptr& each : self.self->news()->take_unseen_failures(is_last)) {
        const std::string& bytes = each->data.bytes;
        all.append(nb::make_tuple(static_cast<int>(each->is), static_cast<int>(each->code), nb::bytes(bytes.data(), bytes.size())));
    }
    return all;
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
        .def("make_group", [](const py_session&, std::size_t limit) { return py_group{owned<group>(std::make_shared<group>(limit))}; })
        .def("call", &submit_function, "options"_a, "group"_a, "function"_a.none(), "modules"_a, "initializer"_a.none(), "data"_a,
             "links"_a.none())
        .def("call_method", &submit_method, "options"_a, "group"_a, "actor"_a, "is_concurrent"_a, "modules"_a, "data"_a, "links"_a.none())
        .def("generate", &submit_generator, "options"_a, "actor"_a.none(), "is_concurrent"_a, "modules"_a, "data"_a, "links"_a.none())
        .def("spawn", &submit_actor, "options"_a, "identity"_a, "description"_a, "data"_a, "links"_a.none())
        .def("call_cpp", &submit_to_cpp)
        .def("kill", [](const py_session& self, const actor_handle& actor,
                        std::string identity) { return self.wrap(self.self->kill_actor(link_of(self, actor), std::move(identity))); })
        .def("take_unseen_failures", &take_unseen_failures)
        .def("take_long_waits", [](const py_session& self) { return self.self->news()->take_long_waits(); })
        .def("find", [](const py_session& self, std::string name) { return self.wrap(self.self->find_actor(std::move(name))); })
        .def("stop",
             [](const py_session& self, const actor_handle& actor) { return self.wrap(self.self->stop_actor(link_of(self, actor))); })
        .def("put", &put_parts, "parts"_a, "size"_a, "replicas"_a, "socket"_a = -1)
        .def(
            "publish",
            [](const py_session& self, std::uint64_t key, nb::handle bytes, nb::handle handles) {
                return py_code{owned<const payload>(self.self->publish(key, payload_of(self.self.get(), bytes, handles))), key};
            },
            "key"_a, "data"_a, "handles"_a.none())
        .def("wait_for_news", &wait_for_news)
        .def("take_output", [](const py_session& self) {
            nb::list all;
            for (const auto& [file, text] : self.self->news()->take_output())
                all.append(nb::make_tuple(file, nb::bytes(text.data(), text.size())));
            return all;
        });
}

/// Returns the handles of a job's arguments, and the results of its futures.
nb::object links_of_job(const py_job& self) {
    const order& what = self.self->what;
    nb::list inputs;
    for (const payload_ptr& each : what.inputs) inputs.append(to_python(worker.operations, each));
    const auto handles = std::make_shared<const payload>(payload{{}, what.data->handles});
    return nb::make_tuple(to_python(worker.operations, handles, self.self->fetched)[1], inputs);
}

std::optional<py_job> find_job(std::uint64_t interpreter_number, std::uint64_t job_number) {
    const interpreter_ptr process = worker.interpreters->find(interpreter_number);
    job_ptr found = process != nullptr ? process->find(job_number) : nullptr;
    if (found == nullptr) return std::nullopt;
    return py_job{std::move(found)};
}

py_session start_worker(int forker, unsigned slots) {
    has_had_peer = true;
    worker = start_worker_peer(forker, slots);
    return {owned<session>(worker.operations), owned<main_peer>(nullptr)};
}

void bind_worker(nb::module_& m) {
    nb::class_<py_job>(m, "Job")
        .def("links", &links_of_job)
        .def("attach", [](const py_job& self,
                          nb::handle handles) { self.self->attach(payload_of(worker.operations, nb::bytes(""), handles).handles); })
        .def("count_waits", [](const py_job& self, int change) { self.self->count_waits(change); })
        .def(
            "set_awaited",
            [](const py_job& self, const py_call* other) { self.self->set_awaited(other != nullptr ? other->self.get() : nullptr); },
            "call"_a.none())
        .def("fetch_code", [](const py_job& self, std::uint64_t key) {
            return py_call{owned<call>(worker.operations->fetch_code(self.self->what.origin, key)), owned<session>(worker.operations)};
        });
    m.def("find_job", &find_job);
    m.def("set_parent_job", [](const py_job* parent) { parent_job() = parent != nullptr ? parent->self : nullptr; }, "job"_a.none());
    m.def("start_worker", &start_worker);
    m.def("let_worker_join", &let_worker_join);
    m.def("share_claims", [] { claims::of(0); });
    m.def("claim", [](std::uint64_t number, std::uint32_t ticket) { return claims::of(number).start(ticket); });
    m.def("end_batch", [](std::uint64_t number, std::uint32_t ticket) { claims::of(number).end_batch(ticket); });
    m.def("become_interpreter", [] { has_had_peer = true; });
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
    bind_messages(m);
    bind_calls(m);
    bind_session(m);
    bind_worker(m);
}
