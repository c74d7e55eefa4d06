#include <python/native/foreign.hpp>
#include <python/native/peers.hpp>

#include <covey/run.hpp>

#include <array>
#include <future>
#include <thread>

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

namespace pycovey {

namespace {

// For `on_start`, which captures nothing.
int worker_forker = -1;
unsigned worker_slots = 0;
unsigned worker_threaded = 0;

std::promise<worker_peer>& started_worker() {
    static auto* const one = new std::promise<worker_peer>;
    return *one;
}

std::promise<void>& permission_to_join() {
    static auto* const one = new std::promise<void>;
    return *one;
}

covey::task<int> never_main(covey::peer* /*self*/) { co_return 2; }

[[noreturn]] void run_worker() {
    std::string name = "covey";
    std::array<char*, 2> arguments{name.data(), nullptr};
    covey::peer_config defaults;
    defaults.for_gpus_only = worker_slots == 0;
    defaults.on_start = [](covey::peer& self) {
        const worker_peer made{self.services().get<session>(), self.services().get<interpreter_pool>()};
        made.interpreters->open(worker_forker, worker_slots, worker_threaded);
        started_worker().set_value(made);
        permission_to_join().get_future().wait();
    };
    const int exit_code = covey::run(1, arguments.data(), [](covey::peer& self) { return never_main(&self); }, defaults);
    // The forker ends the interpreters, and then itself.
    pollfd end{worker_forker, POLLRDHUP, 0};
    if (::shutdown(worker_forker, SHUT_WR) == 0) ::poll(&end, 1, 10000);
    ::_exit(exit_code);
}

}  // namespace

main_peer::main_peer() {
    const auto scaling = extension::scaling_settings::from_environment();
    covey::peer_config config = covey::peer_config::from_environment();
    config.isolate = true;
    config.threads = 1;
    config.gpu_processes = false;
    m_peer = std::make_unique<covey::peer>(std::move(config), [&](covey::peer& made) {
        if (scaling.types) made.set_node_types(*scaling.types);
        m_session = made.services().get<session>();
        m_session->use_idle_workers();
    });
    m_peer->services().get<extension::scaling_agent>()->start(scaling, true);
}

main_peer::~main_peer() { m_peer->leave(covey::peer::farewell::give_up); }

covey::task<result> introduce_workers() {
    const covey::task_context& here = co_await covey::get_context();
    co_await here.peer->wait_for_members(1, std::chrono::seconds(1));  // it counts itself, so this only shares the members
    co_return result();
}

covey::task<result> await_own_join() {
    co_await extension::pending_join::wait();
    co_return result();
}

worker_peer start_worker_peer(int forker, unsigned slots, unsigned threaded) {
    foreign::set_interpreter(&run_for_cpp);
    std::future<worker_peer> started = started_worker().get_future();
    worker_forker = forker;
    worker_slots = slots;
    worker_threaded = threaded;
    std::thread(&run_worker).detach();
    return started.get();
}

void let_worker_join() { permission_to_join().set_value(); }

}  // namespace pycovey
