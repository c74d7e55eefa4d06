// The start hook, and tasks as Asio operations.
#include <covey/asio.hpp>
#include <covey/covey.hpp>

#include <asio/bind_cancellation_slot.hpp>
#include <asio/bind_executor.hpp>
#include <asio/io_context.hpp>
#include <asio/use_future.hpp>
#include <call/support.hpp>

#include <thread>

namespace embedding {

using covey::async_run;
using covey::fn;
using covey_test_call::counter;
using covey_test_call::group;
using covey_test_call::stay;

struct model {
    int weight = 0;
};
struct without_default {
    explicit without_default(int from) : value(from) {}
    int value;
};

int parse(const std::string& text) { return std::stoi(text); }
covey::task<without_default> seven() { co_return without_default(7); }
covey::task<int> weight() {
    const covey::task_context& here = co_await covey::get_context();
    co_return covey::service_host::of(here).get<model>()->weight;
}

bool is_aborted(const std::exception_ptr& failure) {
    try {
        if (failure != nullptr) std::rethrow_exception(failure);
    } catch (const std::system_error& e) {
        return e.code() == asio::error::operation_aborted;
    }
    return false;
}

TEST_CASE("the start hook can use its peer, which has not joined yet", "[peer]") {
    covey::peer_config config;
    config.on_start = [](covey::peer& self) {
        self.services().get<model>()->weight = self.run(covey::remote(fn<parse>, "21"));
        CHECK(self.members().size() == 1);
    };
    group peers(2, config);
    CHECK(peers[0].run(covey::remote(covey::on(peers.id(1)), fn<weight>)) == 21);
}

TEST_CASE("a start hook that throws fails the constructor and ends its tasks", "[peer]") {
    static counter begun, stopped;
    covey::peer_config config{.threads = 1};
    config.on_start = [](covey::peer& self) {
        self.services().spawn(stay(begun, stopped));
        throw std::runtime_error("no model");
    };
    CHECK_THROWS_WITH(covey::peer(config), "no model");
    CHECK(stopped.value() == 1);
}

TEST_CASE("async_run completes on the handler's executor, and keeps it running", "[peer]") {
    asio::io_context io;
    group peers(2);
    int result = 0;
    std::thread::id thread;
    const auto handler = [&](const std::exception_ptr&, int value) {
        result = value;
        thread = std::this_thread::get_id();
    };
    async_run(peers[0], covey::remote(covey::on(peers.id(1)), fn<parse>, "42"), asio::bind_executor(io, handler));
    io.run();
    CHECK(result == 42);
    CHECK(thread == std::this_thread::get_id());
}

TEST_CASE("async_run passes values and errors to a future", "[peer]") {
    group peers(1);
    CHECK(async_run(peers[0], seven(), asio::use_future).get()->value == 7);
    const auto failed = async_run(peers[0], covey::remote(fn<parse>, "x"), asio::use_future).share();
    CHECK_THROWS_AS(failed.get(), covey::remote_error);
    peers[0].close();

    asio::io_context io;
    const auto rethrow = [](const std::exception_ptr& failure, int) { std::rethrow_exception(failure); };
    async_run(peers[0], weight(), asio::bind_executor(io, rethrow));
    CHECK_THROWS_WITH(io.run(), Catch::StartsWith("shut down"));
}

TEST_CASE("cancellation and shutdown abort async_run", "[peer]") {
    asio::io_context io;
    asio::cancellation_signal signal;
    counter begun, stopped;
    group peers(1);
    int aborted = 0;
    const auto handler = asio::bind_executor(io, [&](const std::exception_ptr& failure) { aborted += is_aborted(failure) ? 1 : 0; });
    async_run(peers[0], stay(begun, stopped), asio::bind_cancellation_slot(signal.slot(), handler));
    async_run(peers[0], stay(begun, stopped), handler);
    REQUIRE(begun.reaches(2));
    signal.emit(asio::cancellation_type::terminal);
    io.run_one();
    CHECK((aborted == 1 && stopped.value() == 1));
    peers.destroy(0);
    signal.emit(asio::cancellation_type::terminal);
    io.run();
    CHECK(aborted == 2);
}

}  // namespace embedding
