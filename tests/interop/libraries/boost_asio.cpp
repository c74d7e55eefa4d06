// Both Asio libraries in one program.
#include <interop/support.hpp>

#include <covey/asio.hpp>
#include <covey/boost_asio.hpp>
#include <covey/sched/use_task.hpp>

#include <asio/steady_timer.hpp>
#include <asio/use_future.hpp>
#include <boost/asio/any_io_executor.hpp>
#include <boost/asio/as_tuple.hpp>
#include <boost/asio/co_spawn.hpp>
#include <boost/asio/io_context.hpp>
#include <boost/asio/local/connect_pair.hpp>
#include <boost/asio/local/stream_protocol.hpp>
#include <boost/asio/read.hpp>
#include <boost/asio/steady_timer.hpp>
#include <boost/asio/thread_pool.hpp>
#include <boost/asio/use_future.hpp>
#include <boost/asio/write.hpp>

#include <thread>

namespace covey_test_interop {

namespace ba = boost::asio;
using local_socket = ba::local::stream_protocol::socket;

// [boost]
boost::asio::awaitable<int> handle(covey::peer* self, int request) {
    co_return co_await covey::boost_asio::async_run(*self, covey::remote(covey::fn<twice>, request), boost::asio::use_awaitable);
}

covey::task<void> nap(boost::asio::any_io_executor io) {
    boost::asio::steady_timer timer(io, std::chrono::milliseconds(1));
    co_await timer.async_wait(covey::use_task);
}
// [/boost]

TEST_CASE("async_run completes the tokens of both libraries", "[interop][asio]") {
    two_peers mesh;
    const auto call = [&mesh](int x) { return remote(mesh.other(), fn<twice>, x); };
    CHECK(async_run(mesh.self(), call(1), asio::use_future).get() == 2);
    CHECK(boost_asio::async_run(mesh.self(), call(2), ba::use_future).get() == 4);
    CHECK_THROWS_WITH(boost_asio::async_run(mesh.self(), call(-1), ba::use_future).get(), Catch::Contains("negative"));

    ba::io_context io;
    int answer = 0;
    ba::co_spawn(io, handle(&mesh.self(), 3),
                 [&](const std::exception_ptr&, int given) { answer = io.get_executor().running_in_this_thread() ? given : -1; });
    io.run();
    CHECK(answer == 6);
}

TEST_CASE("Boost.Asio's cancellation stops the function of a call", "[interop][asio]") {
    two_peers mesh;
    ba::io_context io;
    ba::cancellation_signal signal;
    std::exception_ptr failure;
    const auto done = ba::bind_executor(io, [&failure](std::exception_ptr why) { failure = std::move(why); });
    boost_asio::async_run(mesh.self(), remote(mesh.other(), fn<stay>), ba::bind_cancellation_slot(signal.slot(), done));
    CHECK(begun.reaches(1));
    signal.emit(ba::cancellation_type::terminal);
    io.run();
    REQUIRE(failure != nullptr);
    CHECK_THROWS_AS(std::rethrow_exception(failure), boost::system::system_error);
    CHECK(was_stopped.reaches(1));
}

TEST_CASE("use_task awaits the operations of both libraries", "[interop][asio]") {
    pool workers({.threads = 2});
    ba::thread_pool io(2);
    local_socket left(io), right(io);
    ba::local::connect_pair(left, right);
    const std::string sent(1'000'000, 'x');
    std::string got(sent.size(), ' ');
    const auto [written, read] =
        sync_wait(workers, when_all(ba::async_write(left, ba::buffer(sent), use_task), ba::async_read(right, ba::buffer(got), use_task)));
    CHECK((written == sent.size() && read == written && got == sent));

    const auto wait_for_both = [](pool* home, ba::thread_pool* theirs) -> task<bool> {
        asio::steady_timer standalone(home->io(), std::chrono::milliseconds(1));
        co_await standalone.async_wait(use_task);
        co_await nap(theirs->get_executor());
        co_return home->on_worker();
    };
    CHECK(sync_wait(workers, wait_for_both(&workers, &io)));

    left.close();
    CHECK_THROWS_AS(sync_wait(workers, right.async_read_some(ba::buffer(got), use_task)), boost::system::system_error);
    CHECK(std::get<0>(sync_wait(workers, right.async_write_some(ba::buffer(got), ba::as_tuple(use_task)))) == ba::error::broken_pipe);
}

TEST_CASE("a stop cancels an operation of Boost.Asio at any of its steps", "[interop][asio]") {
    pool workers({.threads = 2});
    ba::thread_pool io(2);
    for (int i = 0; i < 300; ++i) {
        local_socket left(io), right(io);
        ba::local::connect_pair(left, right);
        std::string got(1000, ' ');
        const std::jthread writer([&left] {
            for (int byte = 0; byte < 20; ++byte) ba::write(left, ba::buffer("x", 1));
        });
        task<std::size_t> reading = timeout(ba::async_read(right, ba::buffer(got), use_task), std::chrono::microseconds(i + 1));
        REQUIRE_THROWS_WITH(sync_wait(workers, std::move(reading)), Catch::Contains("no result within"));
    }
}

TEST_CASE("an await ends when its io_context is destroyed", "[interop][asio]") {
    pool workers({.threads = 1});
    std::optional<ba::io_context> io(std::in_place);
    const auto destroy = [](std::optional<ba::io_context>* theirs) -> task<void> {
        theirs->reset();
        co_return;
    };
    CHECK_THROWS_WITH(sync_wait(workers, when_all(ba::post(io->get_executor(), use_task), destroy(&io))), Catch::Contains("dropped"));
}

}  // namespace covey_test_interop
