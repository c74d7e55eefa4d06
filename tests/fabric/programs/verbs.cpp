// Cases for two Soft-RoCE cards, which tests/guest/rdma.py runs: `fabric_verbs CASE...`. The main peer mostly uses rxe0, and the others rxe1.
#include <covey/covey.hpp>
#include <covey/fabric/port.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/object/range.hpp>

#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <fstream>
#include <map>
#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

namespace {

using namespace covey;
using namespace std::chrono_literals;
using bytes = std::vector<std::byte>;
using blob = object<bytes>;
using steady = std::chrono::steady_clock;
constexpr std::size_t mib = std::size_t{1} << 20;

void require(bool holds, const std::string& what) {
    if (!holds) throw std::runtime_error("expected: " + what);
}
void note(const std::string& what) {
    std::printf("  %s\n", what.c_str());
    static_cast<void>(std::fflush(stdout));
}
std::string text(const rdma_statistics& counted) {
    std::string all = std::to_string(counted.reads) + " reads";
    for (const rdma_fallback& each : counted.fallbacks)
        all += "; " + std::to_string(each.count) + " " + each.reason + " (" + each.message + ")";
    return all;
}
std::string seconds_since(steady::time_point start) { return std::to_string((steady::now() - start) / 1.0s) + " s"; }

/// Each page differs from all others, also of other seeds. Filling whole pages is quick under emulation.
bytes pattern(std::size_t size, std::uint64_t seed) {
    constexpr std::size_t page = 4096;
    bytes all(size);
    for (std::size_t at = 0; at < size; at += page) {
        const std::uint64_t mark = seed << 32 | at;
        std::memset(&all[at], static_cast<int>(1 + (seed + at / page) % 251), std::min(page, size - at));
        std::memcpy(&all[at], &mark, std::min(sizeof mark, size - at));
    }
    return all;
}
bool has_pattern(const std::byte* data, std::size_t size, std::uint64_t seed) {
    return std::memcmp(data, pattern(size, seed).data(), size) == 0;
}

/// Applies a netem rule to both ends of the wire for its lifetime. The peers' links use loopback.
class network_fault {
public:
    explicit network_fault(const std::string& rule) { require(on_both_cards("replace", "netem limit 100000 " + rule), "tc works"); }
    network_fault(const network_fault&) = delete;
    network_fault& operator=(const network_fault&) = delete;
    ~network_fault() { on_both_cards("del", ""); }

private:
    static bool on_both_cards(const std::string& verb, const std::string& rule) {
        const std::string command = "for n in 0 1; do tc qdisc " + verb + " dev card$n root " + rule + " || exit; done";
        return std::system(command.c_str()) == 0;  // NOLINT(cert-env33-c,concurrency-mt-unsafe)
    }
};

std::size_t pinned_bytes() {
    std::ifstream status("/proc/self/status");
    for (std::string line; std::getline(status, line);) {
        if (line.starts_with("VmPin:")) return std::stoul(line.substr(6)) << 10;
    }
    throw std::runtime_error("the kernel reports no pinned memory");
}

/// Waits until the destination of a read has been pinned, and its first bytes are on the wire.
task<void> wait_for_read(std::size_t pinned) {
    for (const auto start = steady::now(); pinned_bytes() < pinned;) {
        require(steady::now() - start < 30s, "a read begins");
        co_await schedule_after(20ms);
    }
    co_await schedule_after(300ms);
}

// ---- objects

task<blob> make(std::size_t size, std::uint64_t seed, unsigned replicas) {
    bytes content = pattern(size, seed);
    const put_options options{.replicas = replicas};
    co_return co_await put(std::move(content), options);
}
task<void> verify(blob made, std::size_t size, std::uint64_t seed) {
    const auto view = co_await made.get();
    require(view->size() == size && has_pattern(view->data(), size, seed), "the object is intact");
}

struct cluster {
    peer& self;
    peer_id me, other;
    std::vector<peer_id> all;
};

/// Moves a new object, and returns whether that used RDMA.
task<bool> transfer(const cluster& c, peer_id holder, peer_id reader, std::size_t size) {
    static std::atomic<std::uint64_t> seeds{0};
    const std::uint64_t seed = ++seeds;
    const blob made = co_await remote(on(holder), fn<make>, size, seed, 0U);
    const rdma_statistics before = co_await c.self.rdma_statistics_of(reader);
    co_await remote(on(reader), fn<verify>, made, size, seed);
    const rdma_statistics after = co_await c.self.rdma_statistics_of(reader);
    co_return after.reads > before.reads;
}
task<void> require_rdma(const cluster& c, std::size_t size) {
    const bool inward = co_await transfer(c, c.other, c.me, size);
    const bool outward = co_await transfer(c, c.me, c.other, size);
    const rdma_statistics theirs = co_await c.self.rdma_statistics_of(c.other);
    require(inward && outward, "RDMA both ways; here " + text(c.self.rdma_statistics()) + ", there " + text(theirs));
}

task<void> objects_case(const cluster& c) {
    std::vector<task<bool>> crossing;  // before any cards are connected
    for (const peer_id holder : c.all) {
        for (const peer_id reader : c.all) {
            if (holder != reader) crossing.push_back(transfer(c, holder, reader, mib));
        }
    }
    co_await when_all(std::move(crossing));
    for (const peer_id each : c.all) {
        const rdma_statistics counted = co_await c.self.rdma_statistics_of(each);
        require(counted.reads == c.all.size() - 1, "a read from every other peer: " + text(counted));
    }
    co_await require_rdma(c, mib + 1);
    const bool used_rdma = co_await transfer(c, c.other, c.me, 17 * mib + 3);
    require(used_rdma, "RDMA for more than 16 pieces");
}

task<void> cancel_case(const cluster& c) {
    constexpr std::size_t size = 20 * mib;
    co_await require_rdma(c, mib);
    const std::size_t here = pinned_bytes(), there = co_await remote(on(c.other), fn<pinned_bytes>);
    const std::uint64_t reads = c.self.rdma_statistics().reads;
    const blob made = co_await remote(on(c.other), fn<make>, size, std::uint64_t{1}, 0U);
    {
        const network_fault slow("rate 40mbit");
        const auto first = co_await when_any(verify(made, size, 1), wait_for_read(here + size / 2));
        require(first.index() == 1 && c.self.rdma_statistics().reads == reads, "the fetch is cancelled in flight");
        co_await require_rdma(c, mib);  // behind its remaining pieces
    }
    for (const auto start = steady::now();;) {
        const std::size_t still_there = co_await remote(on(c.other), fn<pinned_bytes>);
        if (pinned_bytes() < here + size / 2 && still_there < there + size / 2) break;
        require(steady::now() - start < 5s, "both sides unpin the object before its loan expires");
        co_await schedule_after(100ms);
    }
    co_await verify(made, size, 1);
    require(c.self.rdma_statistics().reads == reads + 2, "the cancelled object then comes over RDMA");
}

task<void> loss_case(const cluster& c) {
    co_await require_rdma(c, mib);
    const network_fault bad("delay 5ms loss 0.3%");
    co_await require_rdma(c, 2 * mib);
}

task<void> slow_case(const cluster& c) {
    co_await require_rdma(c, mib);
    const network_fault slow("rate 3mbit");
    const auto start = steady::now();
    const bool used_rdma = co_await transfer(c, c.other, c.me, 6 * mib);
    require(steady::now() - start > 14s, "the read outlasts the first term of its loan");
    require(used_rdma, "a slow read keeps its region: " + text(c.self.rdma_statistics()));
}

task<void> outage_case(const cluster& c) {
    co_await require_rdma(c, mib);
    {
        const network_fault down("loss 100%");
        for (int i = 0; i < 2; ++i) {  // first a connection breaks, then a new one fails
            const bool used_rdma = co_await transfer(c, c.other, c.me, mib);
            require(!used_rdma, "the object comes over the link");
            co_await schedule_after(6s);
        }
    }
    const auto restored = steady::now();
    for (;;) {
        const bool used_rdma = co_await transfer(c, c.other, c.me, mib);
        require(steady::now() - restored < 60s, "RDMA within a minute: " + text(c.self.rdma_statistics()));
        if (used_rdma) break;
        co_await schedule_after(2s);
    }
    note("RDMA is back after " + seconds_since(restored) + ": " + text(c.self.rdma_statistics()));
    co_await require_rdma(c, mib);
}

peer_id third_of(const cluster& c) {
    return *std::find_if(c.all.begin(), c.all.end(), [&](peer_id each) { return each != c.me && each != c.other; });
}

/// libfabric's own buffers stay, so `before` is from after the first connections.
task<void> require_unpinned(peer_id who, std::size_t before) {
    for (const auto start = steady::now();;) {
        const std::size_t now = co_await remote(on(who), fn<pinned_bytes>);
        if (now < before + mib) co_return;
        require(steady::now() - start < 30s, "nothing stays pinned, but " + std::to_string((now - before) >> 10) + " KiB do");
        co_await schedule_after(200ms);
    }
}

int process_id() { return ::getpid(); }
task<void> kill_midway(int victim, std::size_t pinned) {
    co_await wait_for_read(pinned);
    ::kill(victim, SIGKILL);
}
task<void> keep(blob made) {
    static blob kept;
    kept = made;
    co_await made.get();
}

/// Ends the other peer, so it must be the last case.
task<void> killed_case(const cluster& c) {
    constexpr std::size_t size = 4 * mib;
    co_await require_rdma(c, mib);
    const int process = co_await remote(on(c.other), fn<process_id>);
    blob made;
    for (int tries = 0;; ++tries) {
        require(tries < 30, "a replica on the third peer");
        const std::uint64_t reads = c.self.rdma_statistics().reads;
        made = co_await remote(on(c.other), fn<make>, size, std::uint64_t{1}, 1U);
        if (c.self.rdma_statistics().reads == reads) break;  // or else this peer has fetched the replica
    }
    const std::uint64_t failures = c.self.rdma_statistics().fallback_count("read_failed");
    const network_fault slow("rate 15mbit");
    const std::size_t here = pinned_bytes();
    task<void> killing = kill_midway(process, here + size / 2);
    co_await when_all(verify(made, size, 1), std::move(killing));
    require(c.self.rdma_statistics().fallback_count("read_failed") > failures, "the holder died during the read");
    const bool used_rdma = co_await transfer(c, third_of(c), c.me, mib);
    require(used_rdma, "RDMA from the surviving peer: " + text(c.self.rdma_statistics()));
    co_await require_unpinned(c.me, here);
}

/// Large enough for a chain of two readers.
constexpr std::size_t chained_size = 32 * mib + 1;

task<void> broadcast_case(const cluster& c) {
    const blob made = co_await remote(on(c.other), fn<make>, chained_size, std::uint64_t{2}, 0U);
    co_await when_all(verify(made, chained_size, 2), remote(on(third_of(c)), fn<verify>, made, chained_size, std::uint64_t{2}));
    for (const peer_id each : {c.me, third_of(c)}) {
        const rdma_statistics counted = co_await c.self.rdma_statistics_of(each);
        require(counted.reads != 0 && counted.fallbacks.empty(), "no fallback: " + text(counted));
    }
}

task<void> ranges_case(const cluster& c) {
    constexpr std::size_t size = 8 * mib, count = 60, each = 50'001;
    co_await require_rdma(c, mib);
    const std::size_t here = pinned_bytes(), there = co_await remote(on(c.other), fn<pinned_bytes>);
    const std::uint64_t reads = c.self.rdma_statistics().reads;
    const blob made = co_await remote(on(c.other), fn<make>, size, std::uint64_t{3}, 0U);
    std::vector<bytes> buffers(count, bytes(each));
    std::vector<object_range> ranges;
    ranges.reserve(count);
    for (std::size_t i = 0; i < count; ++i) ranges.push_back({i * 7 % count * (size / count), buffers[i]});
    co_await read_ranges(made, ranges);
    const bytes all = pattern(size, 3);
    for (const object_range& range : ranges) require(std::memcmp(range.to.data(), &all[range.offset], each) == 0, "a range is intact");
    require(c.self.rdma_statistics().reads == reads + 1, "the ranges use RDMA: " + text(c.self.rdma_statistics()));
    co_await require_unpinned(c.me, here);
    co_await require_unpinned(c.other, there);
}

/// Ends the other peer, so it must be the last case.
task<void> killed_relay_case(const cluster& c) {
    const peer_id holder = third_of(c);
    for (const peer_id reader : {c.me, c.other}) co_await transfer(c, holder, reader, mib);
    co_await require_rdma(c, mib);
    const std::size_t here = pinned_bytes(), there = co_await remote(on(holder), fn<pinned_bytes>);
    const int process = co_await remote(on(c.other), fn<process_id>);
    const blob made = co_await remote(on(holder), fn<make>, chained_size, std::uint64_t{4}, 0U);
    co_await remote(on(c.other), fn<keep>, made);
    const rdma_statistics before = c.self.rdma_statistics();
    {
        const network_fault slow("rate 100mbit");
        task<void> killing = kill_midway(process, here + 8 * mib);
        co_await when_all(verify(made, chained_size, 4), std::move(killing));
    }
    const rdma_statistics after = c.self.rdma_statistics();
    note(text(after));
    require(after.reads == before.reads + 1, "the holder delivers the rest over RDMA");
    co_await require_unpinned(c.me, here);
    co_await require_unpinned(holder, there);
}

std::uint64_t sent_packets(const std::string& card) {
    std::uint64_t count = 0;
    std::ifstream("/sys/class/infiniband/" + card + "/ports/1/hw_counters/sent_pkts") >> count;
    return count;
}

/// Both peers have both cards. It takes one down under its open connections, for good, so it must be the last case.
task<void> card_down_case(const cluster& c) {
    constexpr std::size_t size = 20 * mib;
    const std::uint64_t first = sent_packets("rxe0"), second = sent_packets("rxe1");
    co_await require_rdma(c, 4 * mib);
    require(sent_packets("rxe0") > first + 1000 && sent_packets("rxe1") > second + 1000, "each card carries a half");
    const std::size_t here = pinned_bytes(), there = co_await remote(on(c.other), fn<pinned_bytes>);
    const std::uint64_t reads = c.self.rdma_statistics().reads;
    const blob made = co_await remote(on(c.other), fn<make>, size, std::uint64_t{5}, 0U);
    require(std::system("ip link set card0 down") == 0, "ip works");  // NOLINT(cert-env33-c,concurrency-mt-unsafe)
    const std::uint64_t survivor = sent_packets("rxe1");
    co_await verify(made, size, 5);
    const rdma_statistics counted = c.self.rdma_statistics();
    require(counted.reads == reads + 1 && counted.fallbacks.empty(), "the other card finishes: " + text(counted));
    require(sent_packets("rxe1") - survivor >= size / 4096, "it carries everything");
    co_await require_unpinned(c.me, here);
    co_await require_unpinned(c.other, there);
}

/// For a limit of 8 MiB.
task<void> locked_memory_case(const cluster& c) {
    co_await require_rdma(c, 2 * mib);
    const bool used_rdma = co_await transfer(c, c.other, c.me, 9 * mib);
    const std::string counted = text(c.self.rdma_statistics());
    require(!used_rdma && counted.find("locked memory: 8192 KiB") != std::string::npos, "the limit is named: " + counted);
    note(std::to_string(pinned_bytes() >> 10) + " KiB stay pinned");
}

// ---- collectives

task<void> rank_main(std::size_t ranks) {
    const cpu_group group = co_await cpu_group::join("verbs", ranks);
    std::vector<std::uint64_t> values(3 * mib / 2 + 1, group.rank() + 1);
    values.back() = 7;
    co_await group.all_reduce(values, sum);
    const auto equal = static_cast<std::size_t>(std::count(values.begin(), values.end(), ranks * (ranks + 1) / 2));
    require(equal == values.size() - 1 && values.back() == 7 * ranks, "the sums are right");
    bytes data = pattern(4 * mib + 1, group.rank());
    co_await group.broadcast(data, 1);
    require(has_pattern(data.data(), data.size(), 1), "the broadcast is intact");
}

task<void> collectives_case(const cluster& c) {
    const std::uint64_t before = c.self.rdma_statistics().reads;
    std::vector<task<void>> ranks;
    ranks.reserve(c.all.size());
    for (const peer_id each : c.all) ranks.push_back(remote(on(each), fn<rank_main>, c.all.size()));
    co_await when_all(std::move(ranks));
    const rdma_statistics counted = c.self.rdma_statistics();
    require(counted.reads > before, "large payloads use RDMA: " + text(counted));
    note(std::to_string(counted.reads - before) + " reads");
}

// ---- direct access

const fabric::port& own_port() {
    const char* const device = std::getenv("COVEY_RDMA_DEVICE");  // NOLINT(concurrency-mt-unsafe)
    static const fabric::port port({.provider = "verbs;ofi_rxm", .address = {}, .device = device != nullptr ? device : ""});
    return port;
}
std::shared_ptr<const fabric::region> share(std::size_t size, std::uint64_t seed, fabric::access others) {
    const auto memory = std::make_shared<bytes>(pattern(size, seed));
    return own_port().share(*memory, others, memory);
}
std::vector<std::shared_ptr<const fabric::region>>& offered() {
    static std::vector<std::shared_ptr<const fabric::region>> all;
    return all;
}
fabric::remote_memory offer(std::size_t size, std::uint64_t seed, fabric::access others) {
    return offered().emplace_back(share(size, seed, others))->where();
}
bool offer_holds(std::size_t index, std::size_t size, std::uint64_t seed) {
    return has_pattern(offered()[index]->bytes().data(), size, seed);
}
void withdraw(std::size_t index) { offered()[index] = nullptr; }
task<std::uint32_t> next_immediate() { return own_port().next_immediate(); }

task<void> read_pattern(fabric::remote_memory from, std::uint64_t seed) {
    const auto to = share(from.bytes, 0, fabric::access::none);
    co_await own_port().read(from, to);
    require(has_pattern(to->bytes().data(), from.bytes, seed), "the read is intact");
}
task<void> require_refusal(task<void> access, const char* what) {
    try {
        co_await std::move(access);
    } catch (const error& e) {
        require(e.code() == errc::link_lost, std::string("link_lost for ") + what + ", not " + e.what());
        co_return;
    }
    require(false, std::string("an error for ") + what);
}

task<void> direct_case(const cluster& c) {
    constexpr std::size_t size = 3 * mib + 3;
    const fabric::port& port = own_port();
    const fabric::remote_memory writable = co_await remote(on(c.other), fn<offer>, size, std::uint64_t{1}, fabric::access::write);
    const fabric::remote_memory readable = co_await remote(on(c.other), fn<offer>, mib, std::uint64_t{2}, fabric::access::read);
    const fabric::remote_memory closed = co_await remote(on(c.other), fn<offer>, mib, std::uint64_t{2}, fabric::access::read);
    const fabric::remote_memory ours = offer(mib, 3, fabric::access::read);
    co_await remote(on(c.other), fn<withdraw>, std::size_t{2});
    co_await read_pattern(writable, 1);
    co_await remote(on(c.other), fn<read_pattern>, ours, std::uint64_t{3});

    const auto mine = share(size, 4, fabric::access::none);
    fabric::remote_memory wrong_key = readable, beyond = readable;
    wrong_key.key ^= 1;
    beyond.first += 1;
    co_await require_refusal(port.read(wrong_key, mine), "a wrong key");
    co_await read_pattern(readable, 2);
    co_await remote(on(c.other), fn<read_pattern>, ours, std::uint64_t{3});
    co_await require_refusal(port.read(beyond, mine), "a read beyond the region");
    co_await require_refusal(port.read(closed, mine), "a closed region");
    co_await require_refusal(port.write(mine, readable), "a write to a read-only region");
    co_await read_pattern(readable, 2);
    task<void> culprit = require_refusal(port.read(wrong_key, mine), "a wrong key beside a good read");
    task<void> bystander = read_pattern(writable, 1);
    co_await when_all(std::move(culprit), std::move(bystander));

    co_await port.write(share(size, 5, fabric::access::none), writable);
    const bool is_written = co_await remote(on(c.other), fn<offer_holds>, std::size_t{0}, size, std::uint64_t{5});
    require(is_written, "the write is intact");
    co_await port.write_with_immediate(share(mib, 6, fabric::access::none), writable.part(0, mib), 0xdeadbeef);
    const std::uint32_t number = co_await remote(on(c.other), fn<next_immediate>);
    const bool has_arrived = co_await remote(on(c.other), fn<offer_holds>, std::size_t{0}, mib, std::uint64_t{6});
    require(number == 0xdeadbeef && has_arrived, "the immediate follows its bytes");
}

task<int> run_cases(peer& self) {
    const std::map<std::string, task<void> (*)(const cluster&)> cases{
        {"objects", objects_case},     {"direct", direct_case}, {"collectives", collectives_case},
        {"cancel", cancel_case},       {"loss", loss_case},     {"slow", slow_case},
        {"outage", outage_case},       {"killed", killed_case}, {"locked_memory", locked_memory_case},
        {"broadcast", broadcast_case}, {"ranges", ranges_case}, {"killed_relay", killed_relay_case},
        {"card_down", card_down_case}};
    const char* const peers = std::getenv("COVEY_PEERS");  // NOLINT(concurrency-mt-unsafe)
    require(peers != nullptr, "peerd run starts this program");
    co_await self.wait_for_members(std::stoul(peers), 120s);
    cluster c{self, self.id(), {}, {}};
    for (const member& each : self.members()) {
        c.all.push_back(each.id());
        if (each.id() != c.me) c.other = each.id();
    }
    int code = 0;
    for (std::size_t i = 1; i < self.args().size(); ++i) {
        const std::string name(self.args()[i]);
        const auto start = steady::now();
        try {
            co_await timeout(cases.at(name)(c), 180s);
            note("ok " + name + " in " + seconds_since(start));
        } catch (const std::exception& e) {
            note("FAILED " + name + ": " + e.what());
            code = 1;
        }
    }
    co_return code;
}

}  // namespace

int main(int argc, char** argv) { return covey::run(argc, argv, run_cases); }
