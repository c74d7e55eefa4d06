// Options, and calls that have been started.
#include <python/native/bindings.hpp>

namespace pycovey {

using namespace nb::literals;

namespace {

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
    made.for_call.target = covey::peer_id{nb::cast<std::uint64_t>(given["slot_peer"])};
    made.for_call.reservation = nb::cast<std::uint64_t>(given["slot_number"]);
    made.for_call.retries = nb::cast<int>(given["call_retries"]);
    made.for_call.idempotent = count("idempotent") != 0;
    made.for_call.deadline = covey::time_span(std::chrono::duration<double>(number("timeout")));
    made.for_actor.name = text("name");
    made.for_actor.restarts = count("restarts");
    made.how = {text("title"), count("threads"), count("retries"), number("time_limit"), 0, nb::cast<std::uint64_t>(given["holder"])};
    made.needs = text("needs");
    made.how.is_shared = count("shared") != 0;
    made.how.returns = nb::cast<std::uint16_t>(given["returns"]);
    made.how.resources = text("held");
    made.how.max_calls = count("max_calls");
    made.may_share = count("may_share") != 0;
    return made;
}

/// Returns the same code. Whatever keeps that available also keeps the others.
py_code code_keeping(const py_code& self, const nb::list& others) {
    const auto all = std::make_shared<std::vector<payload_ptr>>(1, self.self.get());
    for (const nb::handle each : others) all->push_back(nb::cast<const py_code&>(each).self.get());
    return py_code{owned<const payload>(payload_ptr(all, all->front().get())), self.key};
}

bool poll_call(const py_call& self) {
    if (self.self->is_done()) return true;
    self.self->want();
    return false;
}

std::optional<py_input> input_of(const py_call& self) {
    flow_output output = self.self->output(self.index);
    if (output.demand == nullptr) return std::nullopt;
    return py_input{owned<const flow_output>(std::make_shared<const flow_output>(std::move(output))), self.home};
}

bool wait_for_call(const py_call& self, std::optional<double> seconds, bool /*frees_worker*/) {
    call& what = *self.self.get();
    return what.is_done() || wait_interruptibly(seconds, [&what](covey::duration limit) { return what.wait_for(limit); });
}

nb::object result_to_python(const py_call& self) {
    const result_ptr ended = self.self->get();
    if (ended == nullptr) return nb::none();
    return nb::make_tuple(static_cast<int>(ended->is), ended->has_printed, static_cast<int>(ended->code),
                          to_python(self.home.get(), payload_ptr(ended, &ended->part(self.index)), ended->fetched));
}

/// Cancels the unfinished calls of a group, except among the `spared` oldest. With `interrupts`, also those that run.
void cancel_group(const py_group& self, const py_session& home, std::size_t spared, bool interrupts) {
    std::vector<call_ptr> chosen;
    for (const std::weak_ptr<call>& each : self.calls.all()) {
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

py_call next_item(const py_items& self) {
    call_ptr made = std::make_shared<call>();
    made->start_claim().start();
    if (!self.self->pending.try_send(made)) made->finish(with_status(status::ended));
    return {owned<call>(std::move(made)), self.home};
}

}  // namespace

void bind_calls(nb::module_& m) {
    nb::class_<py_options>(m, "Options").def(nb::new_(&make_options)).def_ro("given", &py_options::given);
    nb::class_<py_code>(m, "Code").def_ro("key", &py_code::key).def("keeping", &code_keeping);
    nb::class_<py_call>(m, "Call")
        .def("wait", &wait_for_call, "seconds"_a.none(), "frees_worker"_a)
        .def("result", &result_to_python)
        .def("poll", &poll_call)
        .def("part", [](const py_call& self, std::size_t index) { return py_call{self.self, self.home, index}; })
        .def("as_actor", [](const py_call& self) { return actor_handle::of(self.home.get(), self.self.get()); })
        .def("input", &input_of)
        .def("subscribe", [](const py_call& self, std::uint64_t token) { return self.self->subscribe(self.home->news(), token); })
        .def("cancel", [](const py_call& self) { return self.self->cancel(); })
        .def("interrupt", [](const py_call& self) { return self.home->interrupt(self.self.get()); })
        .def("dismiss_failure", [](const py_call& self) { self.self->dismiss_failure(); })
        .def("is_done", [](const py_call& self) { return self.self->is_done(); })
        .def("is_cancelled", [](const py_call& self) { return self.self->is_cancelled(); })
        .def("is_running", [](const py_call& self) { return self.self->is_running(); })
        .def("release", [](const py_call& self) { self.self->release(); });
    nb::class_<py_input>(m, "Input")
        .def("read", [](const py_input& self) { return py_call{owned<call>(self.home->run(read_output(*self.self.get()))), self.home}; })
        .def("share",
             [](const py_input& self) { return actor_handle::of(self.home.get(), self.home->run(share_future(*self.self.get()))); });
    nb::class_<py_group>(m, "Group")
        .def("cancel", &cancel_group)
        .def("unfinished", [](const py_group& self) { return self.self->unfinished(); })
        .def(
            "wait",
            [](const py_group& self, std::optional<double> seconds) {
                group& what = *self.self.get();
                for (const std::weak_ptr<call>& each : self.calls.all()) {
                    if (const call_ptr alive = each.lock()) alive->want();
                }
                return wait_interruptibly(seconds, [&what](covey::duration limit) { return what.wait_for(limit); });
            },
            "seconds"_a.none());
    nb::class_<py_items>(m, "Items")
        .def("next", &next_item)
        .def_prop_ro("whole", [](const py_items& self) { return py_call{owned<call>(self.self->opening), self.home}; })
        .def("close", [](const py_items& self) {
            if (is_forked) return;
            self.self->pending.close();
            self.self->opening->dismiss_failure();
            if (self.self->opening->stops_on_cancel) self.self->opening->running.request_stop();
        });
}

}  // namespace pycovey
