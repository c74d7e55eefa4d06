#include <covey/python/detail/own_process.hpp>
#include <covey/python/impl/companions.hpp>

#include <utility>

namespace covey::python::detail {

task<void> own_process::start(request create, double cores) {
    const std::shared_ptr<companions> all = service_host::of(co_await get_context()).get<companions>();
    const program python;
    try {
        m_process = co_await all->start(python, cores);
    } catch (const unavailable& e) {
        throw error(errc::unknown_function, std::string("this host cannot run Python: ") + e.what());
    }
    check(co_await call(std::move(create)));
}

task<reply> own_process::call(request what) const {
    for (attempts tries(0);;) {
        reply answer = co_await m_process->call(what);
        if (co_await tries.settle(&what, &answer)) co_return answer;
    }
}

task<void> own_process::stop() {
    const companion_ptr process = std::exchange(m_process, nullptr);
    const request drop{.what = action::drop};
    try {
        if (process != nullptr) co_await call_serve(on(process->id, {.deadline = std::chrono::seconds(5)}), drop);
    } catch (const error&) {
        // The process ends anyway.
    }
}

}  // namespace covey::python::detail
