// What a worker's process and its interpreters use.
#include <python/native/bindings.hpp>

namespace pycovey {

using namespace nb::literals;

namespace {

struct py_job {
    job_ptr self;
};

worker_peer worker;

/// Each part is a pair of bytes and handles.
void attach_to_job(const py_job& self, nb::handle handles, const nb::list& parts) {
    std::vector<payload> results;
    for (const nb::handle each : parts) results.push_back(payload_of(worker.operations, nb::object(each[0]), nb::object(each[1])));
    self.self->attach(payload_of(worker.operations, nb::bytes(""), handles).handles, std::move(results));
}

/// Returns the handles of a job's arguments, and the results of its futures.
nb::object links_of_job(const py_job& self) {
    const order& what = self.self->what;
    nb::list inputs;
    for (const payload_ptr& each : what.inputs) inputs.append(to_python(worker.operations, each, self.self->fetched));
    const auto handles = std::make_shared<const payload>(payload{{}, what.data->handles});
    return nb::make_tuple(to_python(worker.operations, handles, self.self->fetched)[1], inputs);
}

bool wait_for_slot(const py_job& self, double seconds) {
    job& work = *self.self;
    return work.wait_for_slot({}) || wait_interruptibly(seconds, [&work](covey::duration limit) { return work.wait_for_slot(limit); });
}

std::optional<py_job> find_job(std::uint64_t interpreter_number, std::uint64_t job_number) {
    const interpreter_ptr process = worker.interpreters->find(interpreter_number);
    job_ptr found = process != nullptr ? process->find(job_number) : nullptr;
    if (found == nullptr) return std::nullopt;
    return py_job{std::move(found)};
}

py_session start_worker(int forker, unsigned slots, unsigned threaded) {
    has_had_peer = true;
    worker = start_worker_peer(forker, slots, threaded);
    return {owned<session>(worker.operations), owned<main_peer>(nullptr)};
}

}  // namespace

void bind_worker(nb::module_& m) {
    nb::class_<py_job>(m, "Job")
        .def("links", &links_of_job)
        .def("attach", &attach_to_job, "handles"_a.none(), "parts"_a)
        .def("describe",
             [](const py_job& self) {
                 return std::tuple(self.self->what.attempt, self.self->what.how.resources, self.self->what.variables);
             })
        .def("adopt", [](const py_job& self, const py_call& method) { self.self->adopt(method.self.get(), method.home.get()); })
        .def("set_exception_text", [](const py_job& self, nb::handle text) { self.self->set_exception_text(text_from_python(text)); })
        .def("note_poll", [](const py_job& self, const py_call& other) { self.self->note_poll(other.self.get()); })
        .def("note_watch", [](const py_job& self, const py_call& other) { self.self->note_watch(other.self.get()); })
        .def("count_watched", [](const py_job& self, bool as_polled) { self.self->count_watched(as_polled); })
        .def("set_state", [](const py_job& self, std::uint8_t now) { self.self->set_state(static_cast<job::state>(now)); })
        .def("wait_for_slot", &wait_for_slot)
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

}  // namespace pycovey
