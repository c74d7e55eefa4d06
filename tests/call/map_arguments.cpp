// The arguments of map and its relatives: shared arguments, input ranges, and the input that an error names.
#include <covey/call/map.hpp>
#include <covey/place/reduce.hpp>
#include <covey/task/moved.hpp>

#include <call/support.hpp>

#include <filesystem>
#include <fstream>
#include <functional>
#include <numeric>
#include <ranges>
#include <sstream>
#include <thread>

#include <unistd.h>

namespace covey_test_map_arguments {

using namespace covey;
using namespace covey_test_call;
using namespace std::chrono_literals;
using Catch::Matchers::Contains;
using Catch::Matchers::EndsWith;

counter tables, received;

/// Counts its instances and its arrivals.
class table {
public:
    explicit table(int offset = 0) : m_offset(offset) { tables.add(); }
    table(const table& other) : m_offset(other.m_offset) { tables.add(); }
    table& operator=(const table&) = default;
    ~table() { tables.add(-1); }

    int offset() const { return m_offset; }
    template <class Archive>
    void serialize(Archive& archive) {
        if (Archive::is_loading::value) received.add();
        archive(m_offset);
    }

private:
    int m_offset;
};

int look_up(int n, const table& t) { return n + t.offset(); }
task<int> look_up_for_ever(int n, const table&) {
    co_await schedule_after(24h);
    co_return n;
}
task<std::string> label(context& ctx, std::size_t n, std::span<const int> all, std::string prefix) {
    co_await schedule();
    prefix += std::to_string(all[n]) + "/" + std::to_string(ctx.members().size());
    co_return prefix;
}

struct bad_name : std::runtime_error {
    using runtime_error::runtime_error;
};
int check_name(const std::string& name) {
    if (name.starts_with("exposed")) throw bad_name("no such name");
    if (name.starts_with("plain")) throw std::domain_error("no such name");
    return 0;
}
std::uintmax_t size_of(const std::filesystem::path& file) { return std::filesystem::file_size(file); }

TEST_CASE("named map options keep a temporary progress callback, or refuse it", "[call][map]") {
    group peers(1);
    const std::vector<std::string> names(3);
    std::array<std::atomic<int>, 2> calls{};
    std::vector<map_options> options;
    options.reserve(calls.size());
    for (std::atomic<int>& each : calls) options.push_back({.progress = [&each](std::size_t) { ++each; }});
    for (const map_options& each : options) peers[0].run(map(names, fn<check_name>, each));
    CHECK(calls[0] == 3);
    CHECK(calls[1] == 3);

    const map_options gone{.progress = std::function<void(std::size_t)>([&calls](std::size_t) { ++calls[0]; })};
    CHECK_THROWS_WITH(peers[0].run(map(names, fn<check_name>, gone)), Contains("name the callable first"));
    CHECK(calls[0] == 3);
}

}  // namespace covey_test_map_arguments

template struct covey::expose<covey_test_map_arguments::look_up>;
template struct covey::expose_exception<covey_test_map_arguments::bad_name>;

namespace covey_test_map_arguments {

template <class T>
task<std::vector<T>> in_order(stream<std::pair<std::size_t, T>> results) {
    std::vector<T> all;
    while (auto each = co_await results.next()) {
        all.resize(std::max(all.size(), each->first + 1));
        all[each->first] = each->second;
    }
    co_return all;
}

TEST_CASE("shared arguments reach each peer once, and are dropped after the map", "[call][map]") {
    group peers(3);
    peer& self = peers[0];
    std::vector<int> inputs(200), expected(200);
    std::iota(inputs.begin(), inputs.end(), 0);
    std::iota(expected.begin(), expected.end(), 1000);
    const std::vector<peer_id> others{peers.id(1), peers.id(2)};
    const map_options elsewhere{.any_of = others};
    const table shared(1000);
    const auto arrived_once = [] {
        const int arrivals = received.value();
        received.reset();
        return tables.sinks_to(1) && arrivals >= 1 && arrivals <= 2;
    };
    received.reset();

    CHECK(self.run(map(inputs, look_up, elsewhere, shared)) == expected);
    CHECK(arrived_once());
    CHECK(self.run(try_map(inputs, look_up, elsewhere, shared)).at(7).value() == 1007);
    CHECK(arrived_once());
    CHECK(self.run(in_order(map_as_completed(inputs, look_up, elsewhere, shared))) == expected);
    CHECK(arrived_once());
    CHECK(self.run(map_reduce(inputs, look_up, 0, std::plus{}, elsewhere, shared)) == std::accumulate(expected.begin(), expected.end(), 0));
    CHECK(arrived_once());
    self.run(for_each(inputs, look_up, elsewhere, shared));
    CHECK(arrived_once());
    CHECK(self.run(map(inputs, look_up, shared)) == expected);
}

TEST_CASE("a peer drops shared arguments whose owner is gone", "[call][map][waits]") {
    group peers(2);
    const std::vector<peer_id> other{peers.id(1)};
    received.reset();
    std::thread caller([&] { outcome_of(peers[0], for_each(std::vector<int>(1), fn<look_up_for_ever>, {.any_of = other}, table(1))); });
    CHECK(received.reaches(1));
    peers[0].close();
    caller.join();
    CHECK(tables.sinks_to(0));
}

TEST_CASE("shared arguments convert to views, values and generic parameters", "[call][map]") {
    group peers(2);
    const std::vector<peer_id> where{peers.id(GENERATE(0U, 1U))};
    const std::vector<std::size_t> inputs{0, 99'999};
    std::vector<int> large(100'000, 4);
    large.back() = 5;
    task<std::vector<std::string>> labels = map(inputs, fn<label>, {.any_of = where}, large, "n=");
    large.assign(1, 0);  // the map has its own copy
    const std::vector<std::string> results = peers[0].run(std::move(labels));
    CHECK(results == std::vector<std::string>{"n=4/2", "n=5/2"});

    const auto scaled = [factor = 2U](std::size_t n, const auto& text) { return factor * (n + text.size()); };
    CHECK(peers[0].run(map(inputs, scaled, {.any_of = where}, std::string("abc"))) == std::vector<std::size_t>{6, 200'004});
}

TEST_CASE("the error of a map names its input and keeps its type", "[call][map]") {
    group peers(2);
    peer& self = peers[0];
    std::vector<std::string> names{"a", "b", "plain\n"};
    const auto f = fn<check_name>;
    const std::string note = " (map input at index 2: \"plain?\")";
    for (const outcome& each :
         {outcome_of(self, map(names, f)), outcome_of(self, for_each(names, f)), outcome_of(self, map_reduce(names, f, 0, std::plus{})),
          outcome_of(self, in_order(map_as_completed(names, f)))}) {
        CHECK_THAT(each.text, EndsWith("std::domain_error: no such name" + note));
        CHECK(each.type == "std::domain_error");
        CHECK(each.message == "no such name");
    }

    names.back() = "exposed" + std::string(1000, 'x');
    try {
        self.run(map(names, f));
        FAIL("it did not throw");
    } catch (const bad_name& e) {
        CHECK(e.what() == "no such name (map input at index 2: \"" + names.back().substr(0, 200) + "\"...)");
        CHECK(as_remote_error(e)->message() == "no such name");
    }

    const outcome impossible = outcome_of(self, map(std::vector<int>(1, -5), look_up, {.resources = "none=1"}, table()));
    CHECK(impossible.code == errc::no_such_resources);
    CHECK_THAT(impossible.text, EndsWith("(map input at index 0: -5)"));
}

TEST_CASE("map reads single-pass ranges and views as it makes calls", "[call][map]") {
    group peers(2);
    peer& self = peers[0];
    const std::filesystem::path folder = std::filesystem::temp_directory_path() / ("covey-map-inputs-" + std::to_string(::getpid()));
    std::filesystem::create_directories(folder);
    for (const char* name : {"a", "bb", "ccc"}) std::ofstream(folder / name) << name;
    std::vector<std::uintmax_t> sizes = self.run(map(std::filesystem::directory_iterator(folder), fn<size_of>));
    std::sort(sizes.begin(), sizes.end());
    CHECK(sizes == std::vector<std::uintmax_t>{1, 2, 3});
    std::filesystem::create_directory(folder / "folder");
    CHECK_THAT(outcome_of(self, for_each(std::filesystem::recursive_directory_iterator(folder), fn<size_of>)).text,
               Contains("map input at index") && EndsWith("/folder\")"));
    std::filesystem::remove_all(folder);

    std::istringstream text("a b plain c d e");
    const auto is_not_b = [](const std::string& word) { return word != "b"; };
    const outcome failed =
        outcome_of(self, map(std::views::istream<std::string>(text) | std::views::filter(is_not_b), fn<check_name>, {.in_flight = 1}));
    CHECK_THAT(failed.text, EndsWith("index 1: \"plain\")"));
    CHECK(text.tellg() == 9);
}

TEST_CASE("a function gets the members of its peer", "[call][context]") {
    group peers(3);
    const auto ids = [](context& ctx) {
        std::vector<peer_id> all;
        for (const member& each : ctx.members()) all.push_back(each.id());
        return std::pair(all, ctx.mesh_members().size());
    };
    for (const std::size_t at : {0U, 2U}) {
        const auto seen = peers[0].run(remote(on(peers.id(at)), ids));
        CHECK_THAT(seen.first, Catch::UnorderedEquals(std::vector{peers.id(0), peers.id(1), peers.id(2)}));
        CHECK(seen.first.front() == peers.id(at));
        CHECK(seen.second == 3);
    }
}

struct tally {
    std::shared_ptr<int> kept;
    int sum = 0;
};

task<int> with_safe_temporaries(std::shared_ptr<int> kept) {
    const std::vector<std::string> names(3);
    const auto add = [kept](tally& all, int one) { all.sum += one + *kept; };
    std::function<void(std::size_t)> report = [kept](std::size_t) {};
    tally start{kept, 1};
    const tally first = co_await map_reduce(names, fn<check_name>, start, add, {.progress = std::move(report)});
    const tally second =
        co_await map_reduce(std::vector<std::string>(3), fn<check_name>, moved(start), add, {.progress = [&](std::size_t) {}});
    co_return first.sum + second.sum;
}

TEST_CASE("the arguments of a map that GCC 12 handles correctly still compile", "[call][map]") {
    group peers(1);
    const auto kept = std::make_shared<int>(2);
    CHECK(peers[0].run(with_safe_temporaries(kept)) == 14);
    CHECK(kept.use_count() == 1);
}

}  // namespace covey_test_map_arguments
