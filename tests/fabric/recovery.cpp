// What follows a failed, stalled, slow or cancelled transfer. tests/guest/rdma.py checks the same on verbs.
#include "fake_cards.hpp"

#include <covey/fabric/detail/tuning.hpp>
#include <covey/fabric/port.hpp>
#include <covey/object/object.hpp>
#include <covey/sched/default_pool.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>
#include <covey/task/when_any.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <csignal>
#include <future>
#include <sstream>
#include <thread>

namespace covey_test_fabric_recovery {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Contains;
using fabric::access;
using fabric::port;
using memory = std::vector<std::byte>;

constexpr std::size_t mib = std::size_t{1} << 20;

std::vector<fake_cards::card> one_card() { return {{"verbs;ofi_rxm", "mlx5_0"}}; }
void finish(task<void> transfer) { sync_wait(timeout(std::move(transfer), covey_test::limit(30s))); }

template <class Condition>
bool eventually(Condition holds, duration limit = covey_test::limit(30s)) {
    const auto end = std::chrono::steady_clock::now() + limit;
    while (!holds()) {
        if (std::chrono::steady_clock::now() > end) return false;
        std::this_thread::sleep_for(20ms);
    }
    return true;
}

struct two_ports {
    explicit two_ports(const char* provider = "verbs;ofi_rxm") : host({fake_cards::card{provider, "card"}}) {}

    fake_cards::host host;
    memory there = memory(20 * mib, std::byte{7}), here = memory(20 * mib);
    port holder, reader;
    std::shared_ptr<const fabric::region> shared = holder.share(there, access::read), mine = reader.share(here, access::none);
};

TEST_CASE("a connection that stays broken is replaced", "[fabric]") {
    two_ports p;
    finish(p.reader.read(p.shared->where().part(0, 8), p.mine));
    for (int round = 0; round < 6; ++round) {  // more than a port has endpoints
        p.host.break_connections();
        p.here.back() = std::byte{};
        finish(p.reader.read(p.shared->where(), p.mine));
        CHECK(p.here.back() == std::byte{7});
    }
    CHECK((p.here == p.there));
    CHECK(eventually([&] { return p.host.open_endpoints == 3; }));  // two listen, and one reads
}

TEST_CASE("a read with a wrong key does not fail the read beside it", "[fabric]") {
    two_ports p;
    finish(p.reader.read(p.shared->where().part(0, 8), p.mine));
    fabric::remote_memory wrong = p.shared->where().part(0, 8);
    ++wrong.key;
    const auto is_refused = [](task<void> read) -> task<bool> {
        try {
            co_await std::move(read);
        } catch (const error& e) {
            co_return e.code() == errc::link_lost;
        }
        co_return false;
    };
    const auto both = sync_wait(when_all(is_refused(p.reader.read(wrong, p.mine)), is_refused(p.reader.read(p.shared->where(), p.mine))));
    CHECK(std::get<0>(both));
    CHECK_FALSE(std::get<1>(both));
    CHECK((p.here == p.there));
}

TEST_CASE("a stalled read times out and releases its memory, and the next one works", "[fabric]") {
    two_ports p(GENERATE("verbs;ofi_rxm", "efa"));
    finish(p.reader.read(p.shared->where().part(0, 8), p.mine));
    auto target = std::make_shared<memory>(mib);
    const std::weak_ptr<memory> watched = target;
    task<void> read =
        p.reader.read(p.shared->where().part(0, mib), p.reader.share(*target, access::none, target), 0, {.stall_timeout = 300ms});
    target = nullptr;
    p.host.loses_reads = true;
    CHECK_THROWS_WITH(finish(std::move(read)), Contains("nothing arrived for 300 ms"));
    CHECK(eventually([&] { return watched.expired(); }));
    p.host.loses_reads = false;
    finish(p.reader.read(p.shared->where(), p.mine));
    CHECK((p.here == p.there));
}

/// Starts a read of 1 MiB into new memory, which `watched` follows.
std::future<void> start_read(const port& reader, const fabric::region& from, std::weak_ptr<memory>& watched) {
    const auto target = std::make_shared<memory>(mib);
    watched = target;
    return std::async(std::launch::async, finish, reader.read(from.where().part(0, mib), reader.share(*target, access::none, target)));
}

// Sources: efa_base_ep_write_eq_error and efa_rdm_peer_destruct in libfabric.
TEST_CASE("on EFA, an unreachable holder neither aborts the reader nor keeps its memory", "[fabric]") {
    two_ports p("efa");
    p.host.fails_handshakes = true;
    std::weak_ptr<memory> watched;
    std::future<void> reading = start_read(p.reader, *p.shared, watched);
    CHECK(eventually([&] { return p.host.pending_writes() == 1 && p.host.unread_events == 0; }));
    CHECK(p.host.aborts == 0);
    p.reader.forget(p.shared->where().address);
    CHECK_THROWS_WITH(reading.get(), Contains("is gone"));
    CHECK(eventually([&] { return watched.expired(); }));
    CHECK(p.host.pending_writes() == 0);
    CHECK(p.host.removed_addresses == 0);
}

// Source: fi_av(3), fi_av_remove.
TEST_CASE("an address is not removed while a read from it is in flight", "[fabric]") {
    two_ports p("cxi");
    p.host.holds_reads = true;
    std::weak_ptr<memory> watched;
    std::future<void> reading = start_read(p.reader, *p.shared, watched);
    CHECK(eventually([&] { return p.host.in_flight == 1; }));
    p.reader.forget(p.shared->where().address);
    CHECK_THROWS_WITH(reading.get(), Contains("is gone"));
    p.host.holds_reads = false;
    CHECK(eventually([&] { return watched.expired(); }));
    CHECK(p.host.removed_addresses == 0);
}

TEST_CASE("on cxi, a port closes its regions and then its endpoint, or else keeps the memory of running reads", "[fabric]") {
    const bool is_refused = GENERATE(false, true);
    two_ports p("cxi");
    auto reader = std::make_unique<port>();
    const auto kept = reader->share(p.here, access::read);
    const std::uint64_t key = kept->where().key;
    p.host.loses_reads = true;
    std::weak_ptr<memory> watched;
    std::future<void> reading = start_read(*reader, *p.shared, watched);
    CHECK(eventually([&] { return p.host.pending_writes() == 1; }));
    p.host.refuses_to_close = is_refused;
    reader = nullptr;
    p.host.refuses_to_close = false;
    CHECK_THROWS_WITH(reading.get(), Contains("was closed"));
    CHECK(p.host.regions == 2);  // of the other ports
    CHECK(p.host.open_endpoints == (is_refused ? 3 : 2));
    CHECK(watched.expired() == !is_refused);
    CHECK(kept->where().key == key);
}

TEST_CASE("a half-received read survives being given up, and the end of its port", "[fabric]") {
    covey_test::process sharer({covey_test::program("fabric_sharer")});
    fabric::remote_memory where;
    std::istringstream numbers(sharer.expect("ready "));
    numbers >> where.first >> where.bytes >> where.key;
    for (unsigned each = 0; numbers >> each;) where.address.push_back(static_cast<std::byte>(each));

    memory here(64 * mib);
    auto self = std::make_unique<port>(fabric::port_options{.provider = "tcp;ofi_rxm", .address = "127.0.0.1"});
    const auto mine = self->share(here, access::none);
    finish(self->read(where.part(0, 8), mine));
    const auto stop_soon = [](covey_test::process& whom) -> task<void> {
        co_await schedule_after(5ms);
        whom.signal(SIGSTOP);
    };
    for (bool is_stalled = false; !is_stalled;) {  // the read may win the race; the next one then finds the process stopped
        try {
            sync_wait(when_all(self->read(where, mine, 0, {.stall_timeout = 200ms}), stop_soon(sharer)));
        } catch (const error& e) {
            is_stalled = true;
            CHECK(e.code() == errc::timed_out);
        }
    }
    std::weak_ptr<memory> watched;
    {
        const auto target = std::make_shared<memory>(mib);
        watched = target;
        CHECK_THROWS_AS(finish(self->read(where.part(0, mib), self->share(*target, access::none, target), 0, {.stall_timeout = 200ms})),
                        error);
    }
    CHECK(eventually([&] { return watched.expired(); }));
    self->forget(where.address);
    CHECK_THROWS_WITH(finish(self->read(where, mine)), Contains("given up") || Contains("is gone"));
    self = nullptr;
}

task<object<memory>> make(std::size_t bytes) { co_return co_await put(memory(bytes, std::byte{7})); }
task<bool> is_intact(object<memory> made) {
    const auto view = co_await made.get();
    co_return (*view)[0] == std::byte{7} && (*view)[view->size() - 1] == std::byte{7};
}

struct two_peers {
    static peer_config config(const peer* seed) {
        peer_config made;
        made.threads = 1;
        if (seed != nullptr) made.join = {to_string(seed->address())};
        return made;
    }
    two_peers() { reader.run(reader.wait_for_members(2, 30s)); }
    object<memory> make_at_holder(std::size_t bytes) { return reader.run(remote(on(holder.id()), fn<make>, bytes)); }

    fake_cards::host host{one_card()};
    peer reader{config(nullptr)}, holder{config(&reader)};
};

TEST_CASE("a slow fetch keeps its region beyond the first term of the loan", "[fabric][object][waits]") {
    two_peers p;
    p.host.read_interval = 1s;
    CHECK(p.reader.run(is_intact(p.make_at_holder(15 * mib))));
    CHECK(p.reader.rdma_statistics().reads == 1);
    CHECK(p.reader.rdma_statistics().fallbacks.empty());
}

TEST_CASE("a cancelled fetch returns its loan after its last piece", "[fabric][object]") {
    two_peers p;
    const object<memory> made = p.make_at_holder(2 * mib);
    p.host.holds_reads = true;
    const auto cancel = [](object<memory> what, const fake_cards::host& host) -> task<void> {
        const auto in_flight = [](const fake_cards::host& of) -> task<void> {
            while (of.in_flight == 0) co_await schedule_after(5ms);
        };
        co_await when_any(is_intact(what), in_flight(host));
    };
    p.reader.run(cancel(made, p.host));
    CHECK_FALSE(eventually([&] { return p.host.regions != 2; }, 300ms));
    p.host.holds_reads = false;
    CHECK(eventually([&] { return p.host.regions == 0; }, 8s));  // before the loan expires
    CHECK(p.reader.run(is_intact(made)));
    CHECK(p.reader.rdma_statistics().reads == 1);
}

TEST_CASE("objects use RDMA again soon after an outage", "[fabric][object][waits]") {
    two_peers p;
    p.host.queue_size = 0;
    CHECK(p.reader.run(is_intact(p.make_at_holder(mib))));
    CHECK(p.reader.rdma_statistics().fallback_count("read_failed") == 1);
    p.host.queue_size = SIZE_MAX;
    const auto uses_rdma = [&] {
        std::this_thread::sleep_for(500ms);
        return p.reader.run(is_intact(p.make_at_holder(mib))) && p.reader.rdma_statistics().reads != 0;
    };
    CHECK(eventually(uses_rdma, 45s));
}

TEST_CASE("libfabric's buffers shrink only where locked memory is short", "[fabric]") {
    CHECK(detail::tune_verbs(std::nullopt, false).buffer_size == nullptr);
    CHECK(detail::tune_verbs(std::nullopt, false).universe_size == nullptr);
    CHECK(detail::tune_verbs(std::nullopt, true).universe_size != nullptr);
    for (std::uint64_t limit = 8 * mib; limit <= 1024 * mib; limit *= 2) {
        const char* const size = detail::tune_verbs(limit, false).buffer_size;
        CHECK(detail::verbs_connection_bytes(size != nullptr ? std::stoul(size) : detail::rxm_default_buffer_bytes) < limit / 2);
    }
}

}  // namespace covey_test_fabric_recovery
