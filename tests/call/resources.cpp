// What calls take of their peers.
#include <call/support.hpp>

#include <covey/call/detail/resource_ledger.hpp>
#include <covey/call/detail/resource_request.hpp>
#include <covey/covey.hpp>

#include <catch2/catch.hpp>

#include <bit>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <vector>

namespace covey_test_resources {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;
using covey::detail::quantities;

counter inside;
counter may_end;
/// Stays until it may end, and says which GPUs it has.
task<std::uint64_t> stays(context& ctx) {
    inside.add();
    while (may_end.value() == 0) co_await schedule_after(1ms);
    inside.add(-1);
    co_return ctx.gpus();
}
std::uint64_t where_with(context& ctx, int) { return ctx.self().value; }
std::string label_here(const std::string& text) { return text; }

counter told;
void is_told(context& ctx) { told.add(std::popcount(ctx.gpus())); }
stream<std::uint64_t> gives_devices(context& ctx, int n) {
    while (n-- > 0) co_yield ctx.gpus();
}

struct holder {
    int n = 0;
    int get() const { return n; }
};

}  // namespace covey_test_resources

template struct covey::expose<covey_test_resources::stays>;
template struct covey::expose<covey_test_resources::where_with>;
template struct covey::expose<covey_test_resources::is_told>;
template struct covey::expose<covey_test_resources::gives_devices>;

namespace covey_test_resources {

mesh::member_info info_of(std::uint64_t id, std::uint16_t gpus) {
    mesh::member_info info;
    info.id = peer_id{id};
    info.name = "node" + std::to_string(id);
    info.address = endpoint::v4(10, 0, 0, 1, 1);
    info.threads = 4;
    info.gpus = gpus;
    info.resources = {{"licences", 2}};
    info.labels = {{"zone", "a"}};
    return info;
}

TEST_CASE("what a call asks of a peer is read once, and said in words", "[call][resources]") {
    CHECK(covey::detail::request_of({}) == nullptr);
    const auto all = covey::detail::request_of(
        {.gpus = 0.5, .cores = 2, .memory_mib = 100, .resources = "licences=2, seats", .where = "zone=a,disk!=slow"});
    REQUIRE(all != nullptr);
    CHECK(all->needs.text() == "0.5 gpus, 2 cores, 100 MiB of memory, 2 licences and 1 seats");
    REQUIRE(all->labels.size() == 2);
    CHECK_FALSE(all->labels[1].is_wanted);
    CHECK(all->has_labels(member(info_of(1, 0))));
    CHECK_FALSE(all->suits(member(info_of(1, 1))));  // no seats

    byte_buffer bytes;
    all->needs.append_to(bytes);
    bytes.append("rest", 4);
    bytes_view in = bytes.view();
    const quantities again = quantities::take(in);
    CHECK(again.text() == all->needs.text());
    CHECK(as_text(in) == "rest");
    for (std::size_t n = 0; n + 4 < bytes.size(); ++n) {
        bytes_view shorter = bytes.view().first(n);
        CHECK_THROWS_AS(quantities::take(shorter), error);
    }

    const auto refused = [](const call_options& options) {
        try {
            static_cast<void>(covey::detail::request_of(options));
        } catch (const error& e) {
            return e.code() == errc::bad_argument;
        }
        return false;
    };
    CHECK(refused({.gpus = 1.5}));
    CHECK(refused({.gpus = -1}));
    CHECK(refused({.resources = "licences=many"}));
    CHECK(refused({.resources = "=2"}));
    CHECK(refused({.resources = "licences=5,licences=5"}));
    CHECK(refused({.resources = "licences=0,licences=5,licences=5"}));

    quantities twice;
    twice.named = {{"licences", 0}, {"licences", 3}, {"licences", 3}};
    byte_buffer wrong;
    twice.append_to(wrong);
    bytes_view from = wrong.view();
    CHECK_THROWS_AS(quantities::take(from), error);
    CHECK(refused({.where = "zone"}));
}

TEST_CASE("GPUs are given whole, or in parts of one", "[call][resources]") {
    const auto shared = std::make_shared<covey::detail::resource_ledger>();
    covey::detail::resource_ledger& ledger = *shared;
    ledger.set_total(quantities::of_member(member(info_of(1, 3))));
    const function_entry& f = expose<stays>::entry;
    const auto take = [&](std::uint32_t gpus) {
        quantities what;
        what.gpus = gpus;
        return std::make_unique<covey::detail::resource_place>(ledger, what, f, peer_id{1}, priority::normal);
    };
    auto half = take(500), other_half = take(500), most = take(600), two = take(2000), one = take(1000);
    REQUIRE(half->take_now());
    REQUIRE(most->take_now());
    REQUIRE(other_half->take_now());
    CHECK(half->devices() == other_half->devices());
    CHECK(half->devices() != most->devices());
    CHECK_FALSE(two->take_now());
    CHECK(ledger.shortage({.gpus = 2000}) == "1.6 of 3 gpus in use");
    CHECK(one->take_now());
    CHECK((half->devices() | most->devices() | one->devices()) == 7);
    half.reset();
    other_half.reset();
    one.reset();
    CHECK(two->take_now());
    CHECK(std::popcount(two->devices()) == 2);
    CHECK(ledger.entries().size() == 2);
}

TEST_CASE("a call waits until its peer has what it takes", "[call][resources]") {
    peer_config config;
    config.gpus = 1;
    group peers(3, config);
    inside.reset();
    may_end.reset();
    std::vector<std::uint64_t> devices;
    std::thread caller([&] {
        devices = peers[0].run([]() -> task<std::vector<std::uint64_t>> {
            std::vector<task<std::uint64_t>> calls;
            for (int i = 0; i < 7; ++i) calls.push_back(remote({.gpus = 1}, stays));
            co_return co_await when_all(std::move(calls));
        }());
    });
    CHECK(inside.reaches(3));  // one on each, wherever they went first
    // Somebody looks after 100 ms: were there more, they would be inside by now. That they are not is certain only at the end.
    peers[1].run([]() -> task<void> { co_await schedule_after(100ms); }());
    CHECK(inside.value() == 3);
    may_end.add();
    caller.join();
    CHECK(devices == std::vector<std::uint64_t>(7, 1));
    CHECK(inside.most() == 3);
}

TEST_CASE("what no member can run fails at once, and says what is missing", "[call][resources]") {
    peer_config config;
    config.gpus = 1;
    config.resources = {{"licences", 2}};
    config.labels = {{"zone", "a"}};
    group peers(2, config);
    const auto text_of = [&](const call_options& options) {
        const outcome o = outcome_of(peers[0], remote(options, where_with, 1));
        CHECK(o.code == errc::no_such_resources);
        return o.text;
    };
    CHECK_THAT(text_of({.gpus = 2}), Catch::Contains("needs 2 gpus; the mesh has 2 in total, and 1 at most on one peer (p"));
    CHECK_THAT(text_of({.resources = "licences=5"}), Catch::Contains("needs 5 licences; the mesh has 4 in total, and 2 at most"));
    CHECK_THAT(text_of({.resources = "seats"}), Catch::Contains("needs 1 seats; the mesh has none"));
    CHECK_THAT(text_of({.where = "zone=b"}), Catch::Contains("requires the labels zone=b, which no member matches"));
    CHECK_THAT(text_of({.target = peers.id(1), .gpus = 2}), Catch::Contains("needs 2 gpus, more than this peer has in total"));
    CHECK_THAT(text_of({.target = peers.id(0), .gpus = 2}), Catch::Contains("needs 2 gpus, more than this peer has in total"));
    CHECK(peers[0].run(remote({.gpus = 1, .resources = "licences=2", .where = "zone=a,zone!=b"}, where_with, 1)) != 0);
}

TEST_CASE("who is there for its GPUs only is left alone by all that takes none", "[call][resources]") {
    peer_config config;
    config.name = "all-round";
    config.threads = 1;
    config.memory_mib = 100;
    peer all_round(config);
    config.name = "with a GPU";
    config.join = {to_string(all_round.address())};
    config.gpus = 1;
    config.for_gpus_only = true;
    peer with_gpu(config);
    for (peer* const each : {&all_round, &with_gpu}) each->run(each->wait_for_members(2, patience));
    CHECK(all_round.find(with_gpu.id())->threads() == 0);

    const std::vector<int> inputs(20);
    for (peer* const from : {&all_round, &with_gpu}) {
        const auto runs_at = [&](const call_options& what) { return peer_id{from->run(remote(what, where_with, 1))}; };
        CHECK(runs_at({.gpus = 1}) == with_gpu.id());
        CHECK(runs_at({.gpus = 0.5, .cores = 3}) == with_gpu.id());  // whose cores nobody counts
        CHECK(runs_at(on(with_gpu.id())) == with_gpu.id());
        CHECK(runs_at({.cores = 1}) == all_round.id());
        CHECK(runs_at({.memory_mib = 10}) == all_round.id());
        const actor<holder> a = from->run(spawn_actor<holder>({.name = "a", .replicas = 1}));
        CHECK(a.where() == all_round.id());
        CHECK(from->run(a.call<&holder::get>()) == 0);
        from->run(a.stop());
    }
    for (const std::uint64_t id : all_round.run(map(inputs, where_with))) CHECK(peer_id{id} == all_round.id());
}

TEST_CASE("a call waits for a GPU whose process is about to come", "[call][resources]") {
    const auto may_come = [](const call_options& options, std::vector<mesh::member_info> infos) {
        std::vector<member> members(infos.begin(), infos.end());
        std::vector<const member*> all;
        for (const member& m : members) all.push_back(&m);
        return detail::request_of(options)->may_come(all);
    };
    mesh::member_info with_processes = info_of(1, 0);
    with_processes.memory_mib = 100;
    with_processes.labels = {{"zone", "a"}, {std::string(detail::gpu_processes_label), "2"}};
    CHECK(may_come({.gpus = 1}, {with_processes, info_of(2, 0)}));
    CHECK(may_come({.gpus = 0.5, .memory_mib = 100, .where = "zone=a"}, {with_processes}));
    CHECK_FALSE(may_come({.gpus = 1}, {with_processes, info_of(2, 1)}));  // it is there
    CHECK_FALSE(may_come({.gpus = 1}, {info_of(2, 0)}));
    // What none of them will have.
    CHECK_FALSE(may_come({.gpus = 2}, {with_processes}));
    CHECK_FALSE(may_come({.gpus = 1, .memory_mib = 101}, {with_processes}));
    CHECK_FALSE(may_come({.gpus = 1, .resources = "licences"}, {with_processes}));
    CHECK_FALSE(may_come({.gpus = 1, .where = "zone=b"}, {with_processes}));
    CHECK_FALSE(may_come({.cores = 1000}, {with_processes}));
}

TEST_CASE("labels say where a call runs", "[call][resources]") {
    peer_config here, there;
    here.labels = {{"zone", "a"}};
    there.labels = {{"zone", "b"}};
    there.threads = here.threads = 1;
    peer a(here);
    there.join = {to_string(a.address())};
    peer b(there);
    a.run(a.wait_for_members(2, patience));
    for (int i = 0; i < 5; ++i) {
        CHECK(a.run(remote({.where = "zone=b"}, where_with, i)) == b.id().value);
        CHECK(a.run(remote({.where = "zone!=b"}, where_with, i)) == a.id().value);
    }
    b.close();
    a.close();
}

TEST_CASE("an actor has its resources as long as it lives", "[call][resources][actor]") {
    peer_config config;
    config.gpus = 1;
    group peers(2, config);
    peers[0].run([]() -> task<void> {
        actor<holder> first = co_await spawn_actor<holder>({.gpus = 1}, 1);
        actor<holder> second = co_await spawn_actor<holder>({.gpus = 1}, 2);
        const int sum = co_await first.call<&holder::get>() + co_await second.call<&holder::get>();
        CHECK(sum == 3);
        bool is_late = false;
        const call_options soon{.deadline = 50ms, .gpus = 1};
        try {
            static_cast<void>(co_await remote(soon, where_with, 1));
        } catch (const error& e) {
            is_late = e.code() == errc::timed_out;
        }
        CHECK(is_late);
        first = {};
        const std::uint64_t there = co_await remote({.gpus = 1}, where_with, 1);
        CHECK(there != 0);
    }());
}

TEST_CASE("calls of all kinds go where something is free, while others keep what they have", "[call][resources][actor]") {
    peer_config config;
    config.gpus = 1;
    group peers(3, config);
    told.reset();
    constexpr int rounds = 20;
    peers[0].run([]() -> task<void> {
        const actor<holder> keeps = co_await spawn_actor<holder>({.gpus = 1}, 1);
        std::vector<task<std::uint64_t>> calls;
        for (int i = 0; i < rounds; ++i) {
            calls.push_back(remote({.gpus = 1}, where_with, i));
            calls.push_back(remote({.at_most_once = true, .gpus = 1}, where_with, i));
        }
        const std::vector<std::uint64_t> where = co_await when_all(std::move(calls));
        CHECK(std::set<std::uint64_t>(where.begin(), where.end()).size() <= 2);
        for (int i = 0; i < rounds; ++i) {
            co_await tell({.gpus = 1}, is_told);
            stream<std::uint64_t> devices = remote_stream({.gpus = 1}, gives_devices, 3);
            std::uint64_t sum = 0;
            while (const std::optional<std::uint64_t> each = co_await devices.next()) sum += *each;
            CHECK(sum == 3);
        }
        const int still = co_await keeps.call<&holder::get>();
        CHECK(still == 1);
    }());
    CHECK(told.reaches(rounds));
}

TEST_CASE("places that are waited for leave room on the link for the calls", "[call][resources]") {
    // Each asks for something else, so all search at a time; the one peer with memory takes four calls at a time.
    peer_config here, there;
    there.memory_mib = 1000;
    there.call_credit = 4;
    peer a(here);
    there.join = {to_string(a.address())};
    peer b(there);
    a.run(a.wait_for_members(2, patience));
    const int done = a.run([]() -> task<int> {
        std::vector<task<std::uint64_t>> calls;
        for (std::uint32_t i = 0; i < 40; ++i) {
            call_options takes;
            takes.memory_mib = 600 + i;
            calls.push_back(remote(takes, where_with, 1));
        }
        const std::vector<std::uint64_t> where = co_await when_all(std::move(calls));
        co_return static_cast<int>(where.size());
    }());
    CHECK(done == 40);
    b.close();
    a.close();
}

}  // namespace covey_test_resources
