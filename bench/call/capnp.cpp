// Cap'n Proto's RPC as the other side: generated stubs on one two-party connection, with one event loop in each process.
#include <call/sides.hpp>

#ifdef COVEY_BENCH_CAPNP

#include <support/report.hpp>

#include <capnp/common.h>
#include <kj/string.h>

#if CAPNP_VERSION_MAJOR == 0
// Its headers rely on a reversed operator==, which newer C++20 compilers no longer consider beside an operator!=.
namespace capnp {
inline bool operator==(const char* a, const kj::StringPtr& b) { return b.operator==(kj::StringPtr(a)); }
}  // namespace capnp
#endif

#include <capnp/rpc-twoparty.h>
#include <echo.capnp.h>
#include <kj/async-io.h>

#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <vector>

namespace bench {

namespace {

using clock = std::chrono::steady_clock;

/// Returns a size that fits the message into one segment. Without a hint, each message allocates and clears 8 KiB.
capnp::MessageSize size_hint(std::size_t bytes) { return {bytes / sizeof(capnp::word) + 4, 0}; }

void run(kj::Promise<void> promise, kj::WaitScope& scope, bool is_polling) {
    if (is_polling) {
        while (!promise.poll(scope)) {}
    }
    promise.wait(scope);
}

class echo_server final : public Echo::Server {
    kj::Promise<void> echo(EchoContext context) override {
        const capnp::Data::Reader body = context.getParams().getBody();
        context.initResults(size_hint(body.size())).setBody(body);
        return kj::READY_NOW;
    }
};

class caller {
public:
    caller(Echo::Client target, const work& how) : m_target(kj::mv(target)), m_body(how.bytes, 'x'), m_outstanding(how.outstanding) {}

    /// Makes `rounds` calls, and adds the time of each to `us` unless that is null.
    kj::Promise<void> call(unsigned rounds, samples* us) {
        m_remaining = rounds;
        auto chains = kj::heapArrayBuilder<kj::Promise<void>>(m_outstanding);
        for (unsigned i = 0; i < m_outstanding; ++i) chains.add(call_in_sequence(us));
        return kj::joinPromises(chains.finish());
    }

private:
    capnp::Data::Reader body() const { return {m_body.data(), m_body.size()}; }

    kj::Promise<void> call_in_sequence(samples* us) {
        if (m_remaining == 0) return kj::READY_NOW;
        --m_remaining;
        const auto begin = us != nullptr ? clock::now() : clock::time_point();
        auto request = m_target.echoRequest(size_hint(m_body.size()));
        request.setBody(body());
        return request.send().then([this, us, begin](capnp::Response<Echo::EchoResults>&& response) {
            if (us != nullptr) us->add(std::chrono::duration<double, std::micro>(clock::now() - begin).count());
            const capnp::Data::Reader echoed = response.getBody();
            require(std::equal(echoed.begin(), echoed.end(), m_body.begin(), m_body.end()), "an echo is what was sent");
            // The response is still alive, so its Finish message follows the next call instead of delaying it.
            return call_in_sequence(us);
        });
    }

    Echo::Client m_target;
    std::vector<kj::byte> m_body;
    unsigned m_outstanding;
    unsigned m_remaining = 0;
};

void serve(const work& how, int ready) {
    auto io = kj::setupAsyncIo();
    auto listener = io.provider->getNetwork().parseAddress("127.0.0.1").wait(io.waitScope)->listen();
    capnp::TwoPartyServer rpc(kj::heap<echo_server>());
    const auto port = static_cast<unsigned short>(listener->getPort());
    static_cast<void>(!write(ready, &port, sizeof port));
    run(rpc.listen(*listener), io.waitScope, how.is_polling);
}

result measure(const work& how, unsigned short port) {
    auto io = kj::setupAsyncIo();
    auto address = io.provider->getNetwork().parseAddress("127.0.0.1", port).wait(io.waitScope);
    auto connection = address->connect().wait(io.waitScope);  // KJ sets TCP_NODELAY
    capnp::TwoPartyClient rpc(*connection);
    caller calls(rpc.bootstrap().castAs<Echo>(), how);
    run(calls.call(how.rounds / 10 + how.outstanding, nullptr), io.waitScope, how.is_polling);

    samples us;
    us.reserve(how.rounds);
    const double cpu = cpu_us();
    const double elapsed =
        seconds([&] { run(calls.call(how.rounds, how.outstanding == 1 ? &us : nullptr), io.waitScope, how.is_polling); });
    result out;
    out.client_cpu_us = (cpu_us() - cpu) / how.rounds;
    out.per_second = how.rounds / elapsed;
    out.p50_us = us.quantile(0.5);
    out.p99_us = us.quantile(0.99);
    return out;
}

}  // namespace

server serve_capnp() noexcept { return serve; }
client measure_capnp() noexcept { return measure; }

}  // namespace bench

#else

namespace bench {

server serve_capnp() noexcept { return nullptr; }
client measure_capnp() noexcept { return nullptr; }

}  // namespace bench

#endif
