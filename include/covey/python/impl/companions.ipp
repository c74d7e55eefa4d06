#include <covey/call/companion.hpp>
#include <covey/mesh/view.hpp>
#include <covey/python/impl/companions.hpp>
#include <covey/task/sync_wait.hpp>
#include <covey/task/timeout.hpp>

#include <cmath>
#include <cstdlib>

namespace covey::python::detail {

namespace {

constexpr duration join_timeout = std::chrono::seconds(60);
constexpr duration failure_memory = std::chrono::seconds(5);  // so that a batch of calls does not start a broken program for each

task<std::optional<exit_status>> end_within(process child, duration limit) {
    try {
        co_return co_await timeout(child.wait(), limit);
    } catch (const error& e) {
        if (e.code() != errc::timed_out) throw;
    }
    co_return std::nullopt;
}

program python_program() {
    const char* const chosen = std::getenv("COVEY_PYTHON");
    return {chosen != nullptr && *chosen != '\0' ? chosen : "python3", "-c", "import covey"};
}

/// The value of the label differs for each process, so that its parent recognizes it.
command command_of(const program& words, service_host& host, const std::string& label, const std::string& name) {
    command what = command(words).output(output_mode::inherit).errors(output_mode::inherit);
    const std::shared_ptr<companion_settings> settings = host.get<companion_settings>();
    for (const auto& [variable, setting] : settings->variables) what = what.variable(variable, setting);
    return what.variable("COVEY_LABELS", std::string(companion_label) + "=" + label)
        .variable("COVEY_NAME", name)
        .variable("COVEY_THREADS", "1")
        .variable("COVEY_GPUS", "0");
}

command limited_to_holder(command what, call_service& calls, const task_context& here, double cores) {
    if (here.ancestry.holder() == 0 || calls.gpus_held_by(here) == 0) what = what.variable("CUDA_VISIBLE_DEVICES", "");
    if (cores <= 0) return what;
    return what.variable("OMP_NUM_THREADS", std::to_string(std::lround(std::ceil(cores)))).variable("COVEY_OPENMP_SHARE", "");
}

}  // namespace

task<reply> companion::call(request what) const {
    task<reply> calling = call_serve(on(id), std::move(what));
    std::string why;
    try {
        co_return co_await std::move(calling);
    } catch (const error& e) {
        if (!is_out_of_reach(e)) throw;
        why = e.what();
    }
    const std::optional<exit_status> end = co_await end_within(child, std::chrono::seconds(1));
    co_return reply_of(status::process_lost, "the process " + name + " was lost: " + (end ? end->describe() : why), id);
}

void companions::on_close() {
    const std::lock_guard lock(m_mutex);
    m_host = nullptr;
    m_idle.clear();
    m_of_threads.clear();
}

task<companion_ptr> companions::launch(program which, std::optional<double> actor_cores) {
    call_service& calls = m_host->calls();
    const bool is_python = which.empty();
    if (is_python) which = python_program();
    const std::string number = [this] {
        const std::lock_guard lock(m_mutex);
        return std::to_string(++m_started);
    }();
    const std::string label = to_string(calls.self()) + "-" + number;
    const std::string name = calls.members()->members.front().name().substr(0, 40) + (is_python ? "/python-" : "/program-") + number;
    const std::string advice = is_python ? "; install the package covey for it, or name another Python in COVEY_PYTHON"
                                         : "; its main function must call covey::run";
    command what = command_of(which, *m_host, label, name);
    const task_context& here = co_await get_context();
    if (actor_cores) what = limited_to_holder(what, calls, here, *actor_cores);
    task<process> starting = process::start(what);
    std::optional<process> child;
    try {
        child = co_await std::move(starting);
    } catch (const process_error& e) {
        throw unavailable(e.what() + std::string(is_python ? "; install Python, or name it in COVEY_PYTHON" : ""));
    }
    std::optional<exit_status> end;
    for (const time_point limit = calls.env().now() + join_timeout; !end && calls.env().now() < limit;) {
        end = co_await end_within(*child, std::chrono::milliseconds(5));
        const std::shared_ptr<const mesh::view> view = calls.members();
        for (const member& each : view->members) {
            if (each.label(companion_label) == label) co_return std::make_shared<const companion>(companion{*child, each.id(), name});
        }
    }
    throw unavailable(which.front() + (end ? " ended before it joined, with " + end->describe() : " did not join within 60 s") + advice);
}

task<companion_ptr> companions::start(program which, std::optional<double> actor_cores) {
    constexpr std::size_t max_failures = 64;
    const environment& env = m_host->calls().env();
    {
        const std::lock_guard lock(m_mutex);
        const auto known = m_failures.find(which);
        if (known != m_failures.end() && env.now() < known->second.at + failure_memory) throw unavailable(known->second.why);
    }
    try {
        co_return co_await launch(which, actor_cores);
    } catch (const unavailable& e) {
        const std::lock_guard lock(m_mutex);
        if (m_failures.size() == max_failures) m_failures.clear();
        m_failures[which] = {env.now(), e.what()};
        throw;
    }
}

companion_ptr companions::take_idle(const program& which, std::uint64_t gpus) {
    const std::lock_guard lock(m_mutex);
    const std::shared_ptr<const mesh::view> view = m_host->calls().members();
    std::erase_if(m_idle, [&view](const auto& each) { return view->find(each.second->id) == nullptr; });
    auto found = m_idle.extract({which, gpus});
    return found ? std::move(found.mapped()) : nullptr;
}

void companions::put_idle(const program& which, std::uint64_t gpus, companion_ptr idle) {
    constexpr std::size_t max_spare = 16;
    const std::lock_guard lock(m_mutex);
    if (m_idle.size() >= m_host->calls().env().concurrency() + max_spare) m_idle.erase(m_idle.begin());
    m_idle.emplace(std::pair(which, gpus), std::move(idle));
}

companion_ptr companions::of_this_thread() {
    const std::lock_guard lock(m_mutex);
    const auto found = m_of_threads.find(std::this_thread::get_id());
    return found != m_of_threads.end() && m_host->calls().members()->find(found->second->id) != nullptr ? found->second : nullptr;
}

void companions::set_of_this_thread(companion_ptr process) {
    const std::lock_guard lock(m_mutex);
    m_of_threads[std::this_thread::get_id()] = std::move(process);
}

void companions::spawn(task<void> work) {
    const std::lock_guard lock(m_mutex);
    if (m_host == nullptr) return;
    if (const service_host::shutdown_guard guard(*m_host); guard) m_host->spawn_control(std::move(work));
}

void companions::run(task<void> work) {
    std::unique_lock lock(m_mutex);
    std::optional<service_host::shutdown_guard> guard;
    if (m_host != nullptr) guard.emplace(*m_host);
    if (!guard || !*guard) throw error(errc::shut_down, "cannot call a python::local_object: its peer has closed");
    const task_context& context = m_host->control_context();
    lock.unlock();
    sync_wait(context, std::move(work));
}

}  // namespace covey::python::detail
