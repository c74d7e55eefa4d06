// all_reduce of 64 MiB of floats over 4 processes of this machine, beside its bound: a ring sends 2 (n - 1) / n of the elements over each of its
// links, and here that rate is what a link has while plain Asio sends over all n of them at once, in the same processes and in turn.
//   group_all_reduce [--links network|memory] [--ranks 4] [--mib 64] [--repeat 15] [--csv FILE]
#include <support/report.hpp>

#include <covey/covey.hpp>
#include <covey/group/cpu_group.hpp>

#include <asio/buffer.hpp>
#include <asio/io_context.hpp>
#include <asio/ip/tcp.hpp>
#include <asio/write.hpp>

#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>
#include <cstdint>
#include <cstdlib>
#include <string>
#include <vector>

namespace bench {

using asio::ip::tcp;
using namespace std::chrono_literals;

constexpr std::size_t piece = std::size_t{1} << 20;

/// Sends to the next process while the one before sends here, both as fast as one thread can.
class plain_ring {
public:
    plain_ring() : m_acceptor(m_io, {asio::ip::address_v4::loopback(), 0}), m_out(m_io), m_in(m_io), m_buffer(piece) {}
    unsigned short port() const { return m_acceptor.local_endpoint().port(); }
    void connect(unsigned short next) {
        m_out.connect({asio::ip::address_v4::loopback(), next});
        m_acceptor.accept(m_in);
        m_out.set_option(tcp::no_delay(true));
    }
    void exchange(const std::vector<float>& all) {
        m_from = reinterpret_cast<const char*>(all.data());
        m_to_send = m_to_read = all.size() * sizeof(float);
        m_io.restart();
        send();
        read();
        m_io.run();
    }

private:
    void send() {
        if (m_to_send == 0) return;
        const std::size_t n = std::min(piece, m_to_send);
        asio::async_write(m_out, asio::buffer(m_from, n), [this, n](std::error_code why, std::size_t) {
            require(!why, "the next process reads");
            m_from += n;
            m_to_send -= n;
            send();
        });
    }
    void read() {
        if (m_to_read == 0) return;
        m_in.async_read_some(asio::buffer(m_buffer.data(), std::min(piece, m_to_read)), [this](std::error_code why, std::size_t n) {
            require(!why, "the process before writes");
            m_to_read -= n;
            read();
        });
    }

    asio::io_context m_io{1};
    tcp::acceptor m_acceptor;
    tcp::socket m_out, m_in;
    std::vector<char> m_buffer;
    const char* m_from = nullptr;
    std::size_t m_to_send = 0, m_to_read = 0;
};

struct times {
    double plain = 0, ours = 0;
};

/// The slowest rank's time.
covey::task<double> slowest(const covey::cpu_group& g, double took) {
    std::vector<double> all{took};
    co_await g.all_reduce(all, covey::maximum);
    co_return all[0];
}

covey::task<void> rank(unsigned ranks, std::size_t count, unsigned repeat, int results) {
    const covey::cpu_group g = co_await covey::cpu_group::join("bench", ranks);
    plain_ring plain;
    std::vector<unsigned short> ports(ranks);
    ports[g.rank()] = plain.port();
    co_await g.all_gather(ports);
    co_await covey::blocking([&] { plain.connect(ports[(g.rank() + 1) % ranks]); });
    std::vector<float> all(count);
    for (unsigned i = 0; i <= repeat; ++i) {
        times t;
        co_await g.barrier();
        t.plain = co_await covey::blocking([&] { return seconds([&] { plain.exchange(all); }); });
        t.plain = co_await slowest(g, t.plain);
        std::fill(all.begin(), all.end(), static_cast<float>(g.rank() + 1));
        co_await g.barrier();
        const auto begin = std::chrono::steady_clock::now();
        co_await g.all_reduce(all, covey::sum);
        t.ours = co_await slowest(g, std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count());
        const auto sum = static_cast<float>(ranks * (ranks + 1) / 2);
        for (const float each : all) require(each == sum, "the sum is right");
        if (g.rank() == 0 && i != 0) require(write(results, &t, sizeof t) == sizeof t, "the results are taken");
    }
}

void run_rank(unsigned ranks, std::size_t count, unsigned repeat, int results, unsigned short first, int ready) {
    covey::peer_config c;
    c.threads = 1;
    if (first != 0) c.join = {"127.0.0.1:" + std::to_string(first)};
    covey::peer self(std::move(c));
    const unsigned short port = self.address().port;
    if (first == 0) require(write(ready, &port, sizeof port) == sizeof port, "the others are told");
    self.run(rank(ranks, count, repeat, results));
    self.drain(5s);  // the others' last words have been read, but not answered yet
    self.close();
}

}  // namespace bench

int main(int argc, char** argv) {
    const bench::arguments given(argc, argv, {"--links", "--ranks", "--mib", "--repeat", "--csv"});
    setenv("COVEY_LINKS", given.text("--links", "memory").c_str(), 1);
    bench::report out("group_all_reduce", given);
    const unsigned ranks = given.number("--ranks", 4), mib = given.number("--mib", 64), repeat = given.number("--repeat", 15);
    int ready[2], results[2];
    if (pipe(ready) != 0 || pipe(results) != 0) return 1;
    std::vector<pid_t> children;
    unsigned short first = 0;
    for (unsigned i = 0; i < ranks; ++i) {
        const pid_t child = fork();
        if (child == 0) {
            prctl(PR_SET_PDEATHSIG, SIGKILL);
            bench::run_rank(ranks, (std::size_t{mib} << 20) / sizeof(float), repeat, results[1], first, ready[1]);
            _exit(0);
        }
        children.push_back(child);
        if (i == 0) bench::require(read(ready[0], &first, sizeof first) == sizeof first, "the first process starts");
    }
    close(results[1]);  // so that reading ends if they do
    bench::samples bound, ours;
    const double passes = 2.0 * (ranks - 1) / ranks;
    for (unsigned i = 0; i < repeat; ++i) {
        bench::times t;
        bench::require(read(results[0], &t, sizeof t) == sizeof t, "all ranks are well");
        bound.add(1e3 * t.plain * passes);
        ours.add(1e3 * t.ours);
    }
    for (const pid_t child : children) waitpid(child, nullptr, 0);
    const bench::figure& f =
        out.add(bench::compare("all_reduce", ranks, "ms", ours, bound, "bound", {bench::goal::kind::ratio_at_most, 1.2}));
    std::printf(
        "%s, %u MiB of floats over %u processes, median of %u runs\n\n| all_reduce | bound | ratio | goal | met |\n"
        "| --- | --- | --- | --- | --- |\n| %.1f ms | %.1f ms | %.2f | %s | %s |\n",
        bench::compiler().c_str(), mib, ranks, repeat, f.ours, f.peer, f.ratio(), f.goal_text().c_str(), f.verdict());
    return out.write();
}
