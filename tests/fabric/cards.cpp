// Ports and objects on providers that behave as RDMA hardware does.
#include "fake_cards.hpp"

#include <covey/fabric/detail/card_choice.hpp>
#include <covey/fabric/port.hpp>
#include <covey/fabric/provider.hpp>
#include <covey/object/object.hpp>
#include <covey/sched/default_pool.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cstdlib>
#include <deque>
#include <future>
#include <optional>
#include <set>
#include <string>

namespace covey_test_fabric_cards {

using namespace covey;
using namespace std::chrono_literals;
using Catch::Contains;
using fabric::access;
using fabric::port;
using memory = std::vector<std::byte>;

constexpr std::size_t mib = std::size_t{1} << 20;
const fake_cards::card verbs{"verbs;ofi_rxm", "mlx5_0"};

void finish(task<void> transfer) { sync_wait(timeout(std::move(transfer), covey_test::limit(30s))); }

TEST_CASE("ports poll a provider that has no wait descriptor", "[fabric]") {
    const std::string provider = GENERATE("efa", "opx");
    const fake_cards::host host({{"efa", "direct", "efa-direct"}, {provider, "card"}});
    const port a, b;
    CHECK_THAT(a.description(), Contains(provider + " on card"));
    memory there(3 * mib, std::byte{7}), here(3 * mib);
    const auto shared = a.share(there, access::write), mine = b.share(here, access::none);
    finish(b.read(shared->where(), mine));
    CHECK((here == there));
    finish(b.write_with_immediate(mine, shared->where().part(0, 8), 42));
    CHECK(sync_wait(timeout(a.next_immediate(), 30s)) == 42);
}

// Source: fi_cxi(7), "Wait Objects".
TEST_CASE("a port finds a completion that does not wake its descriptor", "[fabric]") {
    fake_cards::host host({fake_cards::card{"cxi", "cxi0"}});
    const port a, b;
    memory there(64, std::byte{7}), here(64);
    const auto shared = a.share(there, access::read), mine = b.share(here, access::none);
    host.holds_reads = true;
    std::future<void> reading = std::async(std::launch::async, [&] { finish(b.read(shared->where(), mine)); });
    while (host.in_flight == 0 && reading.wait_for(5ms) == std::future_status::timeout) continue;
    CHECK(reading.wait_for(300ms) == std::future_status::timeout);  // meanwhile the port's thread goes to sleep
    host.holds_reads = false;
    reading.get();
    CHECK((here == there));
}

// Source: fi_efa(7), FI_OPT_EFA_USE_DEVICE_RDMA.
TEST_CASE("a port on EFA asks for the API that uses the card's RDMA, if libfabric has it", "[fabric]") {
    fake_cards::host host({fake_cards::card{"efa", "card"}});
    host.has_efa_driver = true;
    host.newest_api = GENERATE(17U, 18U);
    CHECK_THAT(port().description(), Contains("efa on card"));
    CHECK(host.asked_api == host.newest_api);
}

TEST_CASE("a port takes the named card, or the best one that opens", "[fabric]") {
    const fake_cards::host host({verbs, {"verbs;ofi_rxm", "mlx5_1"}, {"cxi", "cxi0", "fabric", true}});
    const port best;
    CHECK_THAT(best.description(), Contains("mlx5_0"));
    CHECK_THAT(best.open_errors(), Contains("cxi0"));
    const auto on = [](const char* device) { return port({.provider = {}, .address = {}, .device = device}).description(); };
    CHECK_THAT(on("mlx5_1"), Contains("mlx5_1"));
    CHECK_THROWS_WITH(on("cxi0"), Contains("No such device"));
    CHECK_THROWS_WITH(on("mlx5_9"), Contains("on mlx5_9"));
}

TEST_CASE("the peers of a host take the cards of one network in turn", "[fabric][serial]") {
    const fake_cards::host host({verbs, {"verbs;ofi_rxm", "mlx5_1"}, {"verbs;ofi_rxm", "storage", "another fabric"}, {"opx", "hfi1_0"}});
    const fabric::port_options automatic{.provider = {}, .address = {}, .device = {}, .hardware_only = true};
    std::deque<port> ports;
    std::multiset<std::string> taken;
    for (int i = 0; i < 4; ++i) taken.insert(ports.emplace_back(automatic).description());
    CHECK(taken.count("verbs;ofi_rxm on mlx5_0, 127.0.0.1") == 2);
    CHECK(taken.count("verbs;ofi_rxm on mlx5_1, 127.0.0.1") == 2);
    CHECK(detail::subnet("127.0.0.1").contains("127.0.9.9"));
    CHECK_FALSE(detail::subnet("127.0.0.1").contains("128.0.0.1"));
    CHECK_FALSE(detail::subnet("127.0.0.1").contains(""));
}

TEST_CASE("two ports share a cxi card, which refuses immediates by name", "[fabric]") {
    const fake_cards::host host({fake_cards::card{"cxi", "cxi0"}});
    const port a({.provider = "cxi", .address = "cxi0"}), b({.provider = "cxi", .address = "cxi0"});
    memory bytes(8);
    const auto shared = a.share(bytes, access::write), mine = b.share(bytes, access::none);
    CHECK_THROWS_WITH(finish(b.write_with_immediate(mine, shared->where(), 1)), Contains("cxi has no write_with_immediate"));
}

TEST_CASE("a card shares read-only memory and enforces access rights", "[fabric]") {
    fake_cards::host host({verbs});
    memory there(100, std::byte{7}), here(100);
    const port a, b;
    host.read_only = there.data();
    const auto shared = a.share(there, access::read), mine = b.share(here, access::none);
    finish(b.read(shared->where(), mine));
    CHECK((here == there));
    CHECK_THROWS_WITH(finish(a.read(mine->where(), shared)), Contains("read-only region"));
    CHECK_THROWS_AS(finish(b.write(mine, shared->where())), error);
}

/// Sets a variable for its lifetime, or removes it if the value is null. Only covey and the fake cards see the change.
class fabric_setting {
public:
    fabric_setting(const char* name, const char* value) : m_name(name) {
        static_cast<void>(fabric::providers());  // libfabric reads its settings once
        if (const char* const before = std::getenv(name); before != nullptr) m_before = before;
        assign(value);
    }
    fabric_setting(const fabric_setting&) = delete;
    fabric_setting& operator=(const fabric_setting&) = delete;
    ~fabric_setting() { assign(m_before ? m_before->c_str() : nullptr); }

private:
    void assign(const char* value) const {
        if (value != nullptr) {
            ::setenv(m_name, value, 1);
        } else {
            ::unsetenv(m_name);
        }
    }

    const char* m_name;
    std::optional<std::string> m_before;
};

/// Collects standard error for its lifetime.
class captured_errors {
public:
    captured_errors() { ::dup2(m_file.get(), STDERR_FILENO); }
    captured_errors(const captured_errors&) = delete;
    captured_errors& operator=(const captured_errors&) = delete;
    ~captured_errors() { ::dup2(m_original.get(), STDERR_FILENO); }

    std::string text() const {
        std::string all(4096, '\0');
        const ssize_t size = ::pread(m_file.get(), all.data(), all.size(), 0);
        all.resize(size > 0 ? static_cast<std::size_t>(size) : 0);
        return all;
    }

private:
    detail::descriptor m_original{::dup(STDERR_FILENO)};
    detail::descriptor m_file{::memfd_create("errors", MFD_CLOEXEC)};
};

// Source: vrb_mr_cache_add_region in libfabric's prov/verbs/src/verbs_mr.c.
TEST_CASE("a host that needs the registration cache prefers another provider to verbs, and says why", "[fabric]") {
    fake_cards::host host({verbs, {"opx", "hfi1_0"}});
    const fabric_setting monitor("FI_MR_CACHE_MONITOR", nullptr);
    host.has_hfi1_driver = true;
    CHECK(port({.provider = {}, .address = {}, .allow_unenforced_access = GENERATE(false, true)}).provider() == "opx");
    const std::vector<fabric::provider> listed = fabric::providers();
    CHECK_THAT(listed.at(0).refused, Contains("registration cache"));
}

TEST_CASE("a provider that lets others write to read-only regions opens only with the flag", "[fabric]") {
    const bool is_efa = GENERATE(false, true);
    fake_cards::host host({is_efa ? fake_cards::card{"efa", "card", "fabric", false, 204} : verbs, {"tcp;ofi_rxm", "lo"}});
    const fabric_setting monitor("FI_MR_CACHE_MONITOR", is_efa ? "disabled" : "userfaultfd");
    for (const std::string& device : {std::string(), host.cards[0].device}) {
        CHECK_THROWS_WITH(port({.provider = {}, .address = {}, .device = device}).provider(),
                          Contains(is_efa ? "before libfabric 2.5" : "registration cache") && Contains("--covey-allow-unencrypted-rdma"));
    }
    const fabric_setting flag("COVEY_ALLOW_UNENCRYPTED_RDMA", "1");
    CHECK_THROWS_AS(port({.provider = {}, .address = {}, .allow_unenforced_access = false}).provider(), error);
    const port a, b;
    memory there(8), here(8, std::byte{7}), mapped(8);
    const auto shared = a.share_read_only(there), mine = b.share(here, access::none);
    finish(b.write(mine, shared->where()));  // what the flag accepts
    host.read_only = mapped.data();
    if (is_efa) CHECK_THROWS_WITH(a.share_read_only(mapped), Contains("pins all memory for writing"));
}

TEST_CASE("either setting that turns the registration cache off keeps verbs", "[fabric]") {
    const std::string value = GENERATE("disabled", "0");
    fake_cards::host host({verbs, {"opx", "hfi1_0"}});
    const fabric_setting monitor("FI_MR_CACHE_MONITOR", nullptr);
    host.has_hfi1_driver = true;
    const fabric_setting chosen(value == "0" ? "FI_MR_CACHE_MAX_COUNT" : "FI_MR_CACHE_MONITOR", value.c_str());
    CHECK(port().provider() == "verbs;ofi_rxm");
}

// Source: fi_rxm(7), "Known issues".
TEST_CASE("a verbs port warns once when it has more peers than its completion queue is sized for", "[fabric]") {
    const fake_cards::host host({verbs});
    const fabric_setting universe("FI_UNIVERSE_SIZE", "1");
    memory there(8), here(8);
    const port reader, first, second;
    const auto one = first.share(there, access::read), two = second.share(there, access::read), mine = reader.share(here, access::none);
    const captured_errors errors;
    finish(reader.read(one->where(), mine));
    CHECK_THAT(errors.text(), !Contains("FI_UNIVERSE_SIZE"));
    finish(reader.read(two->where(), mine));
    const std::string warning = errors.text();
    CHECK_THAT(warning, Contains("more than 1 peers"));
    finish(reader.read(two->where(), mine));
    CHECK(errors.text() == warning);
}

TEST_CASE("a card that does not reach GPUs refuses their read-only memory with the reason", "[fabric]") {
    const fake_cards::host host({verbs});
    const port opened;
    const device_memory nothing{};
    REQUIRE_FALSE(opened.why_no_gpus().empty());
    CHECK_THROWS_WITH(opened.share_device_read_only(nothing), Contains(opened.why_no_gpus()));
}

TEST_CASE("transfers take turns in a full queue and do not time out there", "[fabric]") {
    fake_cards::host host({fake_cards::card{"efa", "card"}});
    memory there(32 * mib), large(32 * mib), small(8);
    const port a, b;
    const auto shared = a.share(there, access::read), to_large = b.share(large, access::none), to_small = b.share(small, access::none);
    finish(b.read(shared->where().part(0, 8), to_small));  // connects
    host.queue_size = 1;
    host.is_stalled = true;
    auto first = std::async(std::launch::async, [&] { finish(b.read(shared->where(), to_large)); });
    while (host.in_flight == 0 && first.wait_for(1ms) == std::future_status::timeout) {}
    auto second = std::async(std::launch::async, [&] { finish(b.read(shared->where().part(0, 8), to_small)); });
    CHECK(second.wait_for(3300ms) == std::future_status::timeout);
    host.is_stalled = false;
    CHECK_NOTHROW(first.get());
    CHECK_NOTHROW(second.get());
    CHECK(host.last_read_bytes == mib);  // the small read did not wait for all of the large one
}

task<object<memory>> make(std::size_t bytes) { co_return co_await put(memory(bytes, std::byte{7})); }
task<bool> fetch(peer_id from, std::size_t bytes) {
    const object<memory> made = co_await remote(on(from), fn<make>, bytes);
    const auto view = co_await made.get();
    co_return view->size() == bytes && (*view)[0] == std::byte{7} && (*view)[bytes - 1] == std::byte{7};
}

/// Fetches one object that is too small for RDMA and two large ones.
rdma_statistics transfer(peer_config config, const std::string& holder_device = {}) {
    config.threads = 1;
    peer reader(config);
    config.join = {to_string(reader.address())};
    config.rdma_device = holder_device;
    peer holder(config);
    reader.run(reader.wait_for_members(2, 30s));
    for (const std::size_t bytes : {mib / 2, 2 * mib, 16 * mib}) CHECK(reader.run(fetch(holder.id(), bytes)));
    return reader.rdma_statistics();
}

void check_fallback(const rdma_statistics& counted, const char* reason, const char* message) {
    CHECK(counted.reads == 0);
    CHECK(counted.fallback_count(reason) == 2);
    REQUIRE(counted.fallbacks.size() == 1);
    CHECK_THAT(counted.fallbacks[0].message, Contains(message));
}

TEST_CASE("large objects use a card by default, and with a key only if that is allowed", "[fabric][object]") {
    const fake_cards::host host({verbs});
    const rdma_statistics plain = transfer({});
    CHECK(plain.reads == 2);
    CHECK(plain.fallbacks.empty());

    const covey_test::temporary_directory folder;
    peer_config keyed{.key_file = folder.write("key", "8d1f3a5c7e9b0d2f4a6c8e0b1d3f5a7c9e2b4d6f8a0c1e3b5d7f9a2c4e6b8d0f")};
    REQUIRE(::chmod(keyed.key_file.c_str(), 0600) == 0);
    check_fallback(transfer(keyed), "not_allowed", "--covey-allow-unencrypted-rdma");
    keyed.allow_unencrypted_rdma = true;
    CHECK(transfer(keyed).reads == 2);
}

TEST_CASE("objects use EFA before libfabric 2.5 only with the flag, even without a key", "[fabric][object]") {
    const fake_cards::host host({fake_cards::card{"efa", "card", "fabric", false, 204}});
    check_fallback(transfer({}), "open_failed", "--covey-allow-unencrypted-rdma");
    CHECK(transfer({.allow_unencrypted_rdma = true}).reads == 2);
}

TEST_CASE("objects arrive without RDMA, and the statistics say why", "[fabric][object]") {
    SECTION("no card") {
        const fake_cards::host host(std::vector<fake_cards::card>{});
        check_fallback(transfer({}), "no_hardware", "no RDMA card");
    }
    SECTION("a broken card is not replaced by libfabric's TCP") {
        const fake_cards::host host({{"efa", "card", "fabric", true}, {"tcp;ofi_rxm", "lo"}});
        check_fallback(transfer({}), "open_failed", "efa on card");
    }
    SECTION("turned off at the holder") {
        const fake_cards::host host({verbs});
        check_fallback(transfer({}, "none"), "holder_without_rdma", "verbs");
    }
    SECTION("a low limit of locked memory") {
        fake_cards::host host({verbs});
        host.max_registration = mib;
        check_fallback(transfer({}), "share_failed", "locked memory");
    }
    SECTION("no connection between the cards") {
        fake_cards::host host({verbs});
        host.queue_size = 0;
        check_fallback(transfer({}), "read_failed", "no connection");
    }
}

TEST_CASE("linking is enough to look for a card, and a fallback is logged once", "[fabric][object]") {
    covey_test::process linked({covey_test::program("fabric_linked")});
    linked.close_input();
    CHECK(linked.wait() == 0);
    CHECK_THAT(linked.err(), Contains("not using RDMA (open_failed"));
    CHECK(linked.err().find("not using RDMA") == linked.err().rfind("not using RDMA"));
}

}  // namespace covey_test_fabric_cards
