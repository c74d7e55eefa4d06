// What must hold for objects that another process reads, on whichever way their bytes come: by memory that both map, over the network, over a
// fabric, over one that fails again and again, and from the GPU of one process to that of the other.
//
// COVEY_TEST_TRIES=1000 repeats more often; COVEY_TEST_BYTES=4294967296 is the size of the largest object; COVEY_TEST_WAY=devices leaves out the other ways.
#include <cluster/stores.hpp>
#include <transfer/ways.hpp>

#include <covey/task/timeout.hpp>

#include <catch2/catch.hpp>

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_transfer {

using namespace covey;
using namespace covey_test_storage;
using namespace std::chrono_literals;

std::size_t setting(const char* name, std::size_t otherwise) {
    const char* const text = std::getenv(name);
    return text != nullptr ? std::strtoull(text, nullptr, 10) : otherwise;
}

class transfers : public storage {
public:
    transfers(const std::string& way, std::size_t others)
        : storage(others, way == "memory", {"COVEY_TEST_WAY=" + way}, "transfer_storage"), m_way(way) {}
    ~transfers() { carrier::set(nullptr); }
    transfers(const transfers&) = delete;
    transfers& operator=(const transfers&) = delete;

    /// A new object of the i-th process, which the test's own has a handle of.
    object<words> made(std::size_t i, std::size_t n, std::uint64_t seed) {
        call((*this)[i], fn<make>, n, seed);
        object<words> o = call((*this)[i], fn<kept>);
        call((*this)[i], fn<drop>);
        return o;
    }

private:
    struct carried {
        explicit carried(const std::string& way) { set_way(way); }
    };
    const carried m_way;
};

/// `all_of_them`: also those that hold if others do.
std::string each_way(bool all_of_them = false) {
    std::vector<std::string> ways{"memory", "network"};
    if (COVEY_HAVE_FABRIC != 0) ways.insert(ways.end(), {"fabric", "faulty"});
    if (COVEY_HAVE_CUDA != 0) ways.push_back("devices");
    if (COVEY_HAVE_CUDA != 0 && all_of_them) ways.push_back("to host");
    const char* const only = std::getenv("COVEY_TEST_WAY");
    if (only != nullptr) std::erase_if(ways, [only](const std::string& each) { return each != only; });
    return GENERATE_REF(from_range(ways));
}

bool is(std::uint64_t code, errc what) { return code == static_cast<std::uint64_t>(what); }

TEST_CASE("objects of every size come whole", "[transfer]") {
    const std::string way = each_way(true);
    INFO(way);
    transfers all(way, 1);
    std::uint64_t seed = 100;
    const std::size_t largest = setting("COVEY_TEST_BYTES", std::size_t{COVEY_SANITIZED ? 32 : 256} << 20) / sizeof(std::uint64_t);
    for (const std::size_t n : {std::size_t{1}, std::size_t{8191}, std::size_t{8192}, std::size_t{8193}, mib_of_words - 1, mib_of_words,
                                3 * mib_of_words + 5, largest}) {
        INFO(n << " words");
        ++seed;
        CHECK(all.self().run(check(all.made(0, n, seed))) == seed);
    }
    CHECK(all.self().run(all.made(0, 0, seed).get())->empty());
    CHECK(all.comes_to(all[0], 0));
}

TEST_CASE("many read an object at a time", "[transfer]") {
    const std::string way = each_way();
    INFO(way);
    transfers all(way, 4);
    const object<words> o = all.made(0, 24 * mib_of_words + 3, 1007);
    std::vector<task<std::uint64_t>> readers;
    for (int twice = 0; twice < 2; ++twice) {
        readers.push_back(check(o));
        for (std::size_t i = 0; i < 4; ++i) readers.push_back(remote(on(all[i], {.deadline = limit(60s)}), fn<check>, o));
    }
    CHECK(all.self().run(all_of(std::move(readers))) == std::vector<std::uint64_t>(10, 1007));
}

TEST_CASE("an object is read whole or not at all when its owner is killed meanwhile", "[transfer]") {
    const std::string way = each_way();
    INFO(way);
    const std::size_t tries = setting("COVEY_TEST_TRIES", COVEY_SANITIZED ? 2 : 6);
    transfers all(way, 0);
    for (std::size_t i = 0; i < tries; ++i) {
        const std::size_t owner = all.add();
        const object<words> o = all.made(owner, 32 * mib_of_words, 1008);
        std::vector<task<std::uint64_t>> both;
        both.push_back(seed_or_failure(o));
        both.push_back(kill_after(all.of(owner), std::chrono::milliseconds(i * i * 60 / (tries * tries))));
        const std::uint64_t seed = all.self().run(all_of(std::move(both))).front();
        INFO("after " << i * i * 60 / (tries * tries) << " ms: " << seed);
        CHECK((seed == 1008 || is(seed, errc::object_lost)));
    }
}

TEST_CASE("a reader that is killed costs nobody else anything", "[transfer]") {
    const std::string way = each_way();
    INFO(way);
    const std::size_t tries = setting("COVEY_TEST_TRIES", COVEY_SANITIZED ? 2 : 4);
    transfers all(way, 1);
    const object<words> o = all.made(0, 32 * mib_of_words, 1009);
    for (std::size_t i = 0; i < tries; ++i) {
        const std::size_t reader = all.add();
        struct body {
            static task<std::uint64_t> ignore(peer_id at, object<words> o) {
                try {
                    co_return co_await remote(on(at), fn<check>, std::move(o));
                } catch (const error&) {
                    co_return std::uint64_t{1009};  // as it was to be
                }
            }
        };
        std::vector<task<std::uint64_t>> both;
        both.push_back(body::ignore(all[reader], o));
        both.push_back(kill_after(all.of(reader), std::chrono::milliseconds(5 * i)));
        CHECK(all.self().run(all_of(std::move(both))).front() == 1009);
    }
    CHECK(all.self().run(check(o)) == 1009);
}

TEST_CASE("who gives up reading can read again", "[transfer]") {
    const std::string way = each_way();
    INFO(way);
    const std::size_t tries = setting("COVEY_TEST_TRIES", COVEY_SANITIZED ? 4 : 10);
    transfers all(way, 1);
    struct body {
        static task<std::uint64_t> for_a_while(object<words> o, duration limit) {
            try {
                co_return (co_await timeout(o.get(), limit))->front();
            } catch (const error& e) {
                if (e.code() != errc::timed_out) throw;
                co_return std::uint64_t{0};
            }
        }
    };
    for (std::size_t i = 0; i < tries; ++i) {
        const object<words> o = all.made(0, 16 * mib_of_words, 1010 + i);
        const std::uint64_t seed = all.self().run(body::for_a_while(o, std::chrono::microseconds(20'000 * i / tries)));
        CHECK((seed == 0 || seed == 1010 + i));
        CHECK(all.self().run(check(o)) == 1010 + i);
    }
}

TEST_CASE("an owner that stands still for a while is waited for", "[transfer]") {
    const std::string way = each_way();
    INFO(way);
    transfers all(way, 1);
    const object<words> o = all.made(0, 32 * mib_of_words, 1011);
    struct body {
        static task<std::uint64_t> stop_for_a_while(const process& p) {
            co_await schedule_after(5ms);
            p.signal(SIGSTOP);
            co_await schedule_after(300ms);
            p.signal(SIGCONT);
            co_return std::uint64_t{0};
        }
    };
    std::vector<task<std::uint64_t>> both;
    both.push_back(check(o));
    both.push_back(body::stop_for_a_while(all.of(0)));
    CHECK(all.self().run(all_of(std::move(both))).front() == 1011);
}

TEST_CASE("memory that is used again while it is read gives the right bytes or an error", "[transfer]") {
    const std::string way = each_way();
    INFO(way);
    const std::size_t tries = setting("COVEY_TEST_TRIES", COVEY_SANITIZED ? 8 : 20);
    transfers all(way, 1);
    struct body {
        /// Reads an object that its owner drops at once, and puts another into memory that was used.
        static task<bool> once(peer_id owner, std::uint64_t word) {
            constexpr std::uint64_t n = 64 * mib_of_words;
            co_await remote(on(owner), fn<make_equal>, n, word);
            const object<words> first = co_await remote(on(owner), fn<kept>);
            task<std::uint64_t> reads = check_equal(first);
            task<void> makes = remote(on(owner), fn<make_equal>, n, word + 1);
            const auto [read, made] = co_await when_all(std::move(reads), std::move(makes));
            const object<words> second = co_await remote(on(owner), fn<kept>);
            const std::uint64_t last = co_await check_equal(second);
            co_return read == word&& last == word + 1;  // there are handles, so neither may be an error
        }
    };
    std::size_t right = 0;
    for (std::uint64_t i = 0; i < tries; ++i) right += all.self().run(body::once(all[0], 1000 + 2 * i));
    CHECK(right == tries);
}

#if COVEY_HAVE_CUDA

using copies = std::vector<fake_cuda::copy>;

copies call_limit(transfers& of, double bytes_per_s) { return of.call(of[0], fn<limit_copies>, bytes_per_s); }

/// What of the time from `begin` to `end` is within one of these, which are drawn as a line.
double busy(const char* what, copies all, std::int64_t begin, std::int64_t end) {
    std::sort(all.begin(), all.end(), [](const auto& a, const auto& b) { return a.begin_ns < b.begin_ns; });
    constexpr std::size_t columns = 100;
    std::string line(columns, '.');
    std::int64_t covered = 0, until = begin;
    for (const fake_cuda::copy& each : all) {
        covered += std::max<std::int64_t>(0, std::min(each.end_ns, end) - std::max(each.begin_ns, until));
        until = std::max(until, each.end_ns);
        const auto column = [&](std::int64_t at) {
            return static_cast<std::size_t>(std::clamp<std::int64_t>((at - begin) * std::int64_t{columns} / (end - begin), 0, columns - 1));
        };
        for (std::size_t i = column(each.begin_ns); i <= column(each.end_ns); ++i) line[i] = '#';
    }
    const double part = static_cast<double>(covered) / static_cast<double>(end - begin);
    std::printf("%-16s %s %3.0f%%\n", what, line.c_str(), 100 * part);
    return part;
}

TEST_CASE("an object leaves one device, travels, and enters another one at the same time", "[transfer]") {
    constexpr std::size_t n = (COVEY_SANITIZED ? 32 : 128) * mib_of_words;
    const auto now = [] { return std::chrono::steady_clock::now(); };
    const auto seconds = [](auto d) { return std::chrono::duration<double>(d).count(); };
    double by_network = 1e9;
    {
        transfers all("network", 1);
        for (int i = 0; i < 3; ++i) {
            const object<words> o = all.made(0, n, 1);
            const auto begun = now();
            static_cast<void>(all.self().run(o.get()));
            by_network = std::min(by_network, seconds(now() - begun));
        }
    }
    transfers all("devices", 1);
    const object<words> o = all.made(0, n, 1);
    // Copies that take longer than the network, so that the processors of this machine, which make them, are not what is waited for.
    const double each_copy = 6 * by_network, rate = n * sizeof(std::uint64_t) / each_copy;
    fake_cuda::set_copy_rate(rate);
    call_limit(all, rate);
    const auto begun = now();
    {
        const gpu::constant_buffer<std::uint64_t> there = all.self().run(gpu::get(o));
        const double took = seconds(now() - begun);
        const copies in = fake_cuda::copies(), out = call_limit(all, 0);
        fake_cuda::set_copy_rate(0);
        REQUIRE(in.size() == out.size());
        copies between;  // the n-th part has left, and has not begun to enter
        for (std::size_t i = 0; i < in.size(); ++i) between.push_back({out[i].end_ns, std::max(out[i].end_ns, in[i].begin_ns)});
        const std::int64_t first = out.front().begin_ns, last = in.back().end_ns;
        std::printf("%zu MiB from device to device: %.0f ms; each copy takes %.0f ms, and the network %.0f ms\n", n / mib_of_words,
                    1e3 * took, 1e3 * each_copy, 1e3 * by_network);
        busy("leaves a device", out, first, last);
        CHECK(busy("travels", between, first, last) > 0);
        busy("enters another", in, first, last);
        CHECK(in.front().begin_ns < out.back().end_ns);  // the first chunk enters before the last one has left
    }
    CHECK(all.self().run(check(o)) == 1);
}

#endif

}  // namespace covey_test_transfer
