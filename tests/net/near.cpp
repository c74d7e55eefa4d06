// Connections between processes of one machine that do not go over the network: who may, and what is done when something is not as it should
// be. That they carry bytes as others do is tested with the others (asio_environment.cpp).
#include <covey/net/asio_environment.hpp>
#include <covey/net/impl/near.hpp>
#include <covey/sched/detail/pool_context.hpp>

#include <support/skip.hpp>
#include <task/support.hpp>

#include <asio/local/connect_pair.hpp>
#include <asio/local/stream_protocol.hpp>
#include <asio/post.hpp>

#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <csignal>
#include <cstring>
#include <memory>
#include <mutex>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_net_near {

using namespace covey;
using namespace std::chrono_literals;
using covey_test::events;
using covey_test::wait_until;
using detail::descriptor;
using detail::near_greeting;
using detail::shared_rings;

namespace {

constexpr endpoint loopback = endpoint::v4(127, 0, 0, 1, 0);

struct machine {
    explicit machine(unsigned n = 2) : threads(pool_options{.threads = n}), env(threads) {}
    pool threads;
    asio_environment env;
};

/// Sends back what it is sent.
struct echo : stream_handler {
    explicit echo(std::unique_ptr<stream_socket> s) : socket(std::move(s)) {}
    std::span<std::byte> read_buffer() override { return buffer; }
    void on_read(std::size_t n) override {
        received += n;
        static_cast<void>(socket->write_some(bytes_view(buffer).first(n)));
    }
    void on_writable() override {}
    void on_closed(std::error_code error) override {
        why = error;
        closed.add();
    }
    std::unique_ptr<stream_socket> socket;
    std::vector<std::byte> buffer = std::vector<std::byte>(4096);
    std::atomic<std::size_t> received{0};
    std::error_code why;
    events closed;
};

/// What it has accepted belongs to the callback as well, which may still run when the listener is gone.
struct server {
    struct guests {
        std::mutex mutex;
        std::vector<std::shared_ptr<echo>> all;
        events accepted;
    };
    explicit server(environment& env) {
        listener = env.listen(loopback, [to = held](std::unique_ptr<stream_socket> s) {
            const auto fresh = std::make_shared<echo>(std::move(s));
            {
                const std::lock_guard lock(to->mutex);
                to->all.push_back(fresh);
            }
            fresh->socket->start(fresh);
            to->accepted.add();
        });
    }
    const std::shared_ptr<guests> held = std::make_shared<guests>();
    std::mutex& mutex = held->mutex;
    std::vector<std::shared_ptr<echo>>& all = held->all;
    events& accepted = held->accepted;
    std::unique_ptr<stream_listener> listener;
};

std::unique_ptr<stream_socket> connect(environment& env, const endpoint& to) {
    struct answer {
        std::unique_ptr<stream_socket> socket;
        events come;
    };
    const auto a = std::make_shared<answer>();
    env.connect_closely(to, 30s, [a](std::unique_ptr<stream_socket> s, std::error_code) {
        a->socket = std::move(s);
        a->come.add();
    });
    REQUIRE(a->come.wait_for(1));
    REQUIRE(a->socket != nullptr);
    return std::move(a->socket);
}

/// Something else than covey at one end of the local socket.
struct raw_socket {
    raw_socket() : fd(::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0)) { REQUIRE(fd); }
    template <class Call>
    int at(const std::string& text, Call call) const {
        sockaddr_un address{};
        address.sun_family = AF_UNIX;
        std::memcpy(address.sun_path, text.data(), text.size());
        return call(fd.get(), reinterpret_cast<const sockaddr*>(&address),
                    static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + text.size()));
    }
    descriptor fd;
};

}  // namespace

TEST_CASE("connections that need no network are counted by what they go over", "[net]") {
    machine here;
    server s(here.env);
    const auto near = connect(here.env, s.listener->local());
    CHECK(near->way() == stream_way::memory);
    CHECK(near->remote() == s.listener->local());
    CHECK(near->local().is_loopback());
    REQUIRE(s.accepted.wait_for(1));
    CHECK(here.env.near().over_memory == 2);  // both ends are here
    here.env.set_shortest_way(stream_way::network);
    CHECK(connect(here.env, s.listener->local())->way() == stream_way::network);
    CHECK(here.env.near().over_memory == 2);
    CHECK(here.env.near().failed == 0);
}

TEST_CASE("where a pool watches as much memory as it can, a local socket or the network carry the bytes", "[net]") {
    machine there;
    machine here;
    server s(there.env);
    std::vector<memory_watch*> taken;
    const bool is_listener_full = GENERATE(true, false);
    pool& full = is_listener_full ? there.threads : here.threads;
    while (memory_watch* const place = full.reserve_memory()) taken.push_back(place);
    CHECK(taken.size() == pool::memories_max);
    const auto other = connect(here.env, s.listener->local());
    CHECK(other->way() == (is_listener_full ? stream_way::local_socket : stream_way::network));
    for (memory_watch* const place : taken) pool::free_memory(*place);
    CHECK(connect(here.env, s.listener->local())->way() == stream_way::memory);
}

TEST_CASE("who has taken the local name and greets wrongly, or not at all, is left for the network", "[net]") {
    machine here;
    endpoint where;
    {
        server before(here.env);
        where = before.listener->local();
    }
    raw_socket stranger;
    REQUIRE(stranger.at(detail::near_name(where), ::bind) == 0);
    REQUIRE(::listen(stranger.fd.get(), 8) == 0);
    const auto accepted = std::make_shared<events>();
    const auto listener = here.env.listen(where, [accepted](std::unique_ptr<stream_socket>) { accepted->add(); });
    std::atomic<bool> waited{false};
    std::thread greeter([&] {
        for (int i = 0; i < 3; ++i) {
            const descriptor fd(::accept(stranger.fd.get(), nullptr, nullptr));
            near_greeting greeting;
            if (i == 0) static_cast<void>(::send(fd.get(), "hello", 5, MSG_NOSIGNAL));
            if (i == 1) greeting.ring_bytes = shared_rings::ring_bytes;  // and no memory with it
            if (i == 1) greeting.send(fd.get(), descriptor());
            if (i == 2) waited = accepted->wait_for(3);
        }
    });
    for (int i = 0; i < 3; ++i) CHECK(connect(here.env, where)->way() == stream_way::network);
    greeter.join();
    CHECK(waited);
    CHECK(here.env.near().failed == 3);
}

TEST_CASE("an event of a socket that was just closed is not mistaken for the greeting", "[net]") {
    // Asio reuses the record of a closed socket, and reports the events that it had already fetched to the next owner.
    machine here(1);
    server s(here.env);
    using socket = asio::local::stream_protocol::socket;
    std::array<socket, 2> readers{socket(here.threads.io()), socket(here.threads.io())};
    std::array<socket, 2> writers{socket(here.threads.io()), socket(here.threads.io())};
    std::unique_ptr<stream_socket> made;
    events done;
    const auto replace = [&](socket& other) {
        other.close();
        here.env.connect_closely(s.listener->local(), 30s, [&](std::unique_ptr<stream_socket> stream, std::error_code) {
            made = std::move(stream);
            done.add();
        });
    };
    asio::post(here.threads.io(), [&] {
        for (std::size_t i = 0; i < 2; ++i) {
            asio::local::connect_pair(readers[i], writers[i]);
            readers[i].async_wait(socket::wait_read, [&, i](const std::error_code& why) {
                if (!why) replace(readers[1 - i]);
                done.add();
            });
            writers[i].send(asio::buffer("x", 1));
        }
    });
    REQUIRE(done.wait_for(3));
    REQUIRE(made != nullptr);
    CHECK(made->way() == stream_way::memory);
    CHECK(here.env.near().failed == 0);
}

TEST_CASE("another user who has taken the local name is not talked to, nor is one who comes", "[net]") {
    if (::geteuid() != 0) return covey_test::skip("only root may start another user's process");
    machine here;
    server s(here.env);
    const endpoint where = s.listener->local();
    const endpoint taken = endpoint::v4(127, 0, 0, 1, where.port ^ 1);  // nobody need listen there
    raw_socket guest;
    raw_socket squatter;
    int ends[2];
    REQUIRE(::pipe(ends) == 0);
    // Names that a child makes are those of this user, but the kernel knows better.
    const std::string own = detail::near_name(where);
    const std::string name = detail::near_name(taken);
    const pid_t child = ::fork();
    REQUIRE(child >= 0);
    if (child == 0) {
        const bool is_other = ::syscall(SYS_setresuid, 65534, 65534, 65534) == 0;
        const bool is_bound = is_other && squatter.at(name, ::bind) == 0 && ::listen(squatter.fd.get(), 8) == 0;
        char byte = is_bound && guest.at(own, ::connect) == 0 ? 'y' : 'n';
        static_cast<void>(!::write(ends[1], &byte, 1));
        // Refused without a word.
        byte = ::recv(guest.fd.get(), &byte, 1, 0) <= 0 ? 'y' : 'n';
        static_cast<void>(!::write(ends[1], &byte, 1));
        ::pause();
        ::_exit(0);
    }
    char answer[2]{};
    for (char& byte : answer) CHECK(::read(ends[0], &byte, 1) == 1);
    CHECK(answer[0] == 'y');
    CHECK(answer[1] == 'y');
    CHECK(here.env.near().other_user == 1);
    events answered;
    here.env.connect_closely(taken, 30s, [&](std::unique_ptr<stream_socket>, std::error_code) { answered.add(); });
    CHECK(answered.wait_for(1));
    CHECK(here.env.near().other_user == 2);
    ::kill(child, SIGKILL);
    ::waitpid(child, nullptr, 0);
    ::close(ends[0]);
    ::close(ends[1]);
}

TEST_CASE("a process that writes nonsense into shared memory loses its own connection only", "[net]") {
    machine here;
    server s(here.env);
    const auto good = connect(here.env, s.listener->local());
    const auto client = std::make_shared<echo>(nullptr);
    raw_socket hostile;
    REQUIRE(hostile.at(detail::near_name(s.listener->local()), ::connect) == 0);
    REQUIRE(s.accepted.wait_for(2));
    near_greeting greeting;
    descriptor memory;
    REQUIRE(greeting.receive(hostile.fd.get(), memory));
    REQUIRE(greeting.ring_bytes == shared_rings::ring_bytes);
    CHECK(::ftruncate(memory.get(), 0) != 0);  // it cannot be taken away from under the other side
    const shared_rings rings = shared_rings::map(memory);
    REQUIRE(rings);
    // The words that it writes, through what it reads: the other side's are in the same page.
    auto* const words = const_cast<net::ring_words*>(reinterpret_cast<const net::ring_words*>(rings.watched().changes)) + 1;
    words->written.store(std::uint64_t{1} << 40);
    static_cast<void>(::send(hostile.fd.get(), "", 1, MSG_NOSIGNAL));
    const std::shared_ptr<echo> victim = [&] {
        const std::lock_guard lock(s.mutex);
        return s.all[1];
    }();
    REQUIRE(victim->closed.wait_for(1));
    CHECK(victim->why == std::errc::protocol_error);
    CHECK(victim->received == 0);
    static_cast<void>(good->write_some(as_bytes_view("still there?")));
    CHECK(wait_until([&] { return s.all[0]->received == 12; }));
}

TEST_CASE("what was written before the end is read, and then the end is told", "[net]") {
    machine there;
    machine here;
    const std::size_t tries = covey_test::repeats(200, 50);
    std::size_t over_memory = 0;
    for (std::size_t i = 0; i < tries; ++i) {
        server s(there.env);
        auto socket = connect(here.env, s.listener->local());
        // On a busy machine the other side may not answer in time for that.
        if (socket->way() != stream_way::memory) continue;
        ++over_memory;
        static_cast<void>(socket->write_some(std::vector<std::byte>(10'000)));
        socket.reset();
        REQUIRE(s.accepted.wait_for(1));
        const std::lock_guard lock(s.mutex);
        REQUIRE(s.all[0]->closed.wait_for(1));
        REQUIRE(s.all[0]->received == 10'000);
        REQUIRE_FALSE(s.all[0]->why);
        s.all[0]->socket.reset();
    }
    CHECK(over_memory > tries / 2);
}

}  // namespace covey_test_net_near
