#include <python/native/peers.hpp>
#include <python/native/serving.hpp>

#include <covey/impl/scaling_agent.hpp>
#include <covey/run.hpp>

#include <array>
#include <future>
#include <thread>

#include <unistd.h>

namespace pycovey {

namespace {

std::atomic<int> exit_code{0};

std::promise<std::shared_ptr<session>>& started_session() {
    static auto* const one = new std::promise<std::shared_ptr<session>>;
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
    defaults.on_start = [](covey::peer& self) {
        started_session().set_value(self.services().get<session>());
        permission_to_join().get_future().wait();
    };
    exit_code = covey::run(1, arguments.data(), [](covey::peer& self) { return never_main(&self); }, defaults);
    lanes::of_process().close();
    std::this_thread::sleep_for(std::chrono::seconds(2));
    ::_exit(exit_code);
}

}  // namespace

main_peer::main_peer() {
    const auto scaling = covey::detail::scaling_settings::from_environment();
    covey::peer_config config = covey::peer_config::from_environment();
    config.isolate = true;
    config.threads = 1;
    config.gpu_processes = false;
    m_peer = std::make_unique<covey::peer>(std::move(config), [&](covey::peer& made) {
        if (scaling.types) made.set_node_types(*scaling.types);
        m_session = made.services().get<session>();
        m_session->use_idle_workers();
    });
    m_peer->services().get<covey::detail::scaling_agent>()->start(scaling, true);
}

main_peer::~main_peer() { m_peer->leave(covey::peer::farewell::give_up); }

std::shared_ptr<session> start_worker_peer() {
    foreign::set_interpreter(&run_for_cpp);
    std::future<std::shared_ptr<session>> started = started_session().get_future();
    std::thread(&run_worker).detach();
    return started.get();
}

void let_worker_join() { permission_to_join().set_value(); }

int worker_exit_code() noexcept { return exit_code; }

}  // namespace pycovey
