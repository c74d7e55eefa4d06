#include <covey/call/companion.hpp>
#include <covey/python/impl/companions.hpp>
#include <covey/python/local_object.hpp>

#include <atomic>

namespace covey::python {

namespace detail {
namespace {

task<void> start_python(std::shared_ptr<companions> all, companion_ptr* started) {
    const program python;
    *started = co_await all->start(python);
}

task<void> call_locally(companion_ptr process, request what, reply* answer) {
    attempts tries(0);
    for (bool is_settled = false; !is_settled;) {
        co_await tries.prepare(&what);
        *answer = co_await process->call(what);
        is_settled = co_await tries.settle(&what, answer);
    }
}

task<void> drop_instance(companion_ptr process, std::uint64_t instance) {
    const request what{.what = action::drop, .instance = instance};
    co_await process->call(what);
}

}  // namespace
}  // namespace detail

struct local_object::state {
    state(std::shared_ptr<detail::companions> companions, detail::companion_ptr where, std::uint64_t number)
        : all(std::move(companions)), process(std::move(where)), instance(number) {}
    state(const state&) = delete;
    state& operator=(const state&) = delete;
    ~state() { all->spawn(detail::drop_instance(process, instance)); }

    std::shared_ptr<detail::companions> all;
    detail::companion_ptr process;
    std::uint64_t instance;
};

void local_object::create(detail::request what) {
    static std::atomic<std::uint64_t> instances{0};
    const std::shared_ptr<detail::companions> all = current_services().get<detail::companions>();
    detail::companion_ptr process = all->of_this_thread();
    try {
        if (process == nullptr) all->run(detail::start_python(all, &process));
    } catch (const detail::unavailable& e) {
        throw error(errc::unknown_function, "this host cannot run " + what.name + ": " + e.what());
    }
    all->set_of_this_thread(process);
    m_state = std::make_shared<const state>(all, std::move(process), ++instances);
    detail::check(exchange(std::move(what)));
}

detail::reply local_object::exchange(detail::request what) const {
    what.instance = m_state->instance;
    detail::reply answer;
    m_state->all->run(detail::call_locally(m_state->process, std::move(what), &answer));
    return answer;
}

}  // namespace covey::python
