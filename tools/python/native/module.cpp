// covey._native.
#include <python/native/bindings.hpp>

#include <covey/sched/concurrency.hpp>

#include <cstdio>
#include <cstdlib>

namespace pycovey {
namespace {

PyObject* error_factory = nullptr;  // lives until the process ends

void translate_error(const std::exception_ptr& thrown, void* /*payload*/) {
    try {
        std::rethrow_exception(thrown);
    } catch (const covey::error& e) {
        const nb::object made = nb::handle(error_factory)(e.code().value(), text_to_python(e.what()));
        PyErr_SetObject(made.type().ptr(), made.ptr());
    }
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
    nb::list variables;
    for (const char* const each : extension::peer_variables) variables.append(each);
    m.attr("peer_variables") = variables;
    m.def("set_error_factory", [](nb::object factory) { error_factory = factory.release().ptr(); });
    m.def("after_fork", &after_fork);
    m.def("is_forked", [] { return is_forked; });
    m.def("refuse_if_forked", &refuse_if_forked);
    m.def("available_cpus", [] { return covey::available_cpus(); });
    bind_memory(m);
    bind_messages(m);
    bind_calls(m);
    bind_session(m);
    bind_sandboxes(m);
    bind_worker(m);
}
