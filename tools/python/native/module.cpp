// covey._native.
#include <python/native/bindings.hpp>

#include <covey/sched/concurrency.hpp>

#include <cstdio>
#include <cstdlib>
#include <vector>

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

/// Makes the exit code 1 unless the program chooses another than 0. Python has finished its own exit by then.
void fail_at_exit() {
    const auto replace_success = [](int code, void* /*argument*/) {
        if (code != 0) return;
        std::fflush(nullptr);
        std::_Exit(1);
    };
    ::on_exit(replace_success, nullptr);
}

/// Returns the addresses of what some dictionaries and lists hold. They change with each assignment while the old objects are alive.
nb::bytes addresses_in(const nb::list& containers) {
    static std::vector<const void*> found;  // the GIL guards it
    found.clear();
    for (const nb::handle each : containers) {
        PyObject* const container = each.ptr();
        if (PyDict_Check(container) != 0) {
            PyObject* key = nullptr;
            PyObject* value = nullptr;
            for (Py_ssize_t position = 0; PyDict_Next(container, &position, &key, &value) != 0;) {
                found.push_back(key);
                found.push_back(value);
            }
        } else if (PyList_Check(container) != 0) {
            for (Py_ssize_t i = 0; i < PyList_Size(container); ++i) found.push_back(PyList_GetItem(container, i));
        }
        found.push_back(nullptr);
    }
    return nb::bytes(static_cast<const void*>(found.data()), found.size() * sizeof(const void*));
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
    m.def("fail_at_exit", &fail_at_exit);
    m.def("addresses_in", &addresses_in);
    m.def("is_forked", [] { return is_forked; });
    m.def("refuse_if_forked", &refuse_if_forked);
    m.def("available_cpus", [] { return covey::available_cpus(); });
    bind_memory(m);
    bind_calls(m);
    bind_session(m);
    bind_sandboxes(m);
    bind_worker(m);
}
