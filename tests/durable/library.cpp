// The public API, on real directories and peers.
#include <covey/actor/spawn_actor.hpp>
#include <covey/core/random.hpp>
#include <covey/durable.hpp>
#include <covey/durable/detail/history.hpp>
#include <covey/durable/detail/manifest.hpp>
#include <covey/object/object.hpp>
#include <covey/task/timeout.hpp>

#include <call/support.hpp>
#include <cluster/process.hpp>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <numeric>
#include <set>

// The names of these functions and types are part of the frozen samples.
#include <sys/stat.h>

namespace covey_test_durable::library {

namespace durable = covey::durable;
namespace storage = covey::storage;
namespace fs = std::filesystem;
using namespace std::chrono_literals;
using Catch::Contains;
using covey::fn;
using covey::task;
using covey_test::read_file;
using covey_test::temporary_directory;
using covey_test_call::group;

std::atomic<int> runs{0};
std::atomic<int> bad_input{-1};
std::mutex keys_mutex;
std::vector<std::string> keys;

int twice(int x) {
    ++runs;
    if (x == bad_input) throw std::out_of_range("bad input");
    return 2 * x;
}
int thrice(int x) { return 3 * x; }
void count_run(int) { ++runs; }
task<void> wait_forever() { co_await covey::schedule_after(24h); }

task<std::string> flaky(const durable::step_context& step, unsigned failures) {
    const std::lock_guard lock(keys_mutex);
    keys.push_back(step.key);
    if (step.attempt < failures) throw std::runtime_error("not yet");
    co_return "done";
}

struct hidden_handle {
    covey::object<int> inner;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(inner);
    }
    explicit hidden_handle() = default;
};
void take_handle(const hidden_handle&) {}
static_assert(durable::detail::shows_handle<std::vector<std::pair<int, covey::object<int>>>>());

class account {
public:
    explicit account(std::string location) : m_location(std::move(location)) {}
    // [state]
    task<void> on_start() { m_balance = co_await durable::state<int>::open("balance", {.location = m_location}); }
    task<int> deposit(int amount) {
        *m_balance += amount;
        co_await m_balance.commit();
        co_return *m_balance;
    }
    // [/state]

private:
    std::string m_location;
    durable::state<int> m_balance;
};

using inbox = durable::queue<std::string>;
using counts = durable::dict<std::string, int>;

// [collections]
task<void> count_word(durable::queue<std::string> words, durable::dict<std::string, int> seen) {
    const auto word = co_await words.pop(1min);  // delivered again after a minute, unless acknowledged
    for (bool is_counted = co_await seen.insert(word.value, 1); !is_counted;) {
        const std::optional<int> old = co_await seen.get(word.value);
        is_counted = co_await seen.replace(word.value, old.value(), old.value() + 1);
    }
    co_await words.ack(word);
}
// [/collections]

// [volume]
task<void> save_model(std::string location, std::string weights) {
    const auto models = co_await durable::volume::mount("models", {.location = location});
    std::ofstream(models.path("weights.bin")) << weights;
    co_await models.commit();
}
// [/volume]

template <class T>
task<void> all_of(std::vector<task<T>> tasks) {
    co_await covey::when_all(std::move(tasks));
}

struct fixture {
    explicit fixture(std::size_t count = 1) : peers(count) {
        runs = 0;
        bad_input = -1;
        keys.clear();
    }
    template <class T>
    T run(task<T> work) {
        return peers[0].run(std::move(work));
    }
    durable::workflow open(std::uint64_t token = 0) { return run(durable::workflow::open({.location = location, .token = token})); }
    durable::volume mount() { return run(durable::volume::mount("models", {.location = location, .scratch = scratch})); }
    std::vector<std::string> stored(const std::string& prefix) { return run(store.list(prefix)); }

    temporary_directory folder;
    std::string location = folder.file("store"), scratch = folder.file("scratch");
    storage::store store = storage::store::open(location);
    group peers;
};

void write_file(const std::string& path, const std::string& text) {
    fs::create_directories(fs::path(path).parent_path());
    std::ofstream(path, std::ios::binary) << text;
}

TEST_CASE_METHOD(fixture, "recorded steps are replayed in any order") {
    const auto first = open();
    std::vector<task<int>> steps;
    steps.reserve(50);
    for (int i = 0; i < 50; ++i) steps.push_back(first.step("step " + std::to_string(i), fn<twice>, i));
    run(all_of(std::move(steps)));
    run(first.step("void", fn<count_run>, 0));
    CHECK_THROWS_WITH(run(first.step("void", fn<count_run>, 0)), Contains("used twice"));
    CHECK_THROWS_WITH(run(first.step("", fn<count_run>, 0)), Contains("invalid step name"));

    const auto second = open();
    run(second.step("void", fn<count_run>, 0));
    for (int i = 50; i-- > 0;) CHECK(run(second.step("step " + std::to_string(i), fn<twice>, i)) == 2 * i);
    CHECK(runs == 51);
}

TEST_CASE_METHOD(fixture, "a changed step suspends the workflow and keeps its record") {
    run(open().step("price", fn<twice>, 1));
    const std::vector<int> inputs{1};
    CHECK_THROWS_WITH(run(open().step("price", fn<twice>, 2)), Contains("\"price\"") && Contains("other arguments"));
    CHECK_THROWS_WITH(run(open().step("price", {.version = 2}, fn<twice>, 1)), Contains("another function"));
    CHECK_THROWS_WITH(run(open().map("price", inputs, fn<twice>)), Contains("another kind"));
    const auto changed = open();
    CHECK_THROWS_WITH(run(changed.step("price", fn<thrice>, 1)), Contains("\"price\"") && Contains("another function"));
    CHECK_THROWS_AS(run(changed.step("later", fn<twice>, 1)), durable::suspended);
    CHECK(run(open().step("price", fn<twice>, 1)) == 2);
    CHECK(runs == 1);
}

TEST_CASE_METHOD(fixture, "attempts and restarts share an idempotency key") {
    CHECK_THROWS_WITH(run(open().step("pay", {.retries = 1, .backoff = 1ms}, fn<flaky>, 2U)), Contains("\"pay\" failed in attempt 2"));
    const auto w = open();
    CHECK(run(w.step("pay", {.retries = 2, .backoff = 1ms}, fn<flaky>, 2U)) == "done");
    CHECK(keys == std::vector<std::string>(5, keys.at(0)));

    const auto never = [](const std::exception&) { return false; };
    CHECK_THROWS_WITH(run(w.step("other", {.retries = 9, .retry_if = never}, fn<flaky>, 1U)), Contains("attempt 1"));
    run(w.map("each", std::vector<unsigned>{0, 0}, fn<flaky>));
    run(run(durable::workflow::open({.location = scratch})).step("pay", fn<flaky>, 0U));
    CHECK(std::set<std::string>(keys.begin(), keys.end()).size() == 5);
    CHECK_THROWS_AS(run(w.step("slow", {.timeout = 1ms}, fn<wait_forever>)), durable::step_failed);
}

TEST_CASE_METHOD(fixture, "a recorded failure is thrown again without running") {
    for (int i = 0; i < 2; ++i) CHECK_THROWS_WITH(run(open().step("try", {.record_failure = true}, fn<flaky>, 1U)), Contains("not yet"));
    CHECK(keys.size() == 1);
}

TEST_CASE("a map repeats only its unfinished inputs") {
    fixture f(2);
    std::vector<int> inputs(100);
    std::iota(inputs.begin(), inputs.end(), 0);
    bad_input = 99;
    CHECK_THROWS_WITH(f.run(f.open().map("all", inputs, fn<twice>, {.in_flight = 1})), Contains("input 99 of the step \"all\""));
    const int finished = runs.exchange(0) - 1;
    bad_input = -1;
    const std::vector<int> results = f.run(f.open().map("all", inputs, fn<twice>));
    for (const int x : inputs) CHECK(results.at(static_cast<std::size_t>(x)) == 2 * x);
    CHECK(runs <= 100 - finished + 1);  // one call may have been cancelled
    inputs.back() = 7;
    CHECK_THROWS_WITH(f.run(f.open().map("all", inputs, fn<twice>)), Contains("other arguments"));
    CHECK(f.run(f.open().map("none", std::vector<int>(), fn<twice>)).empty());
}

TEST_CASE_METHOD(fixture, "a replaced writer cannot commit, even after compaction") {
    const auto old = open(1);
    run(old.step("first", fn<twice>, 1));
    const auto next = run(durable::workflow::open({.location = location, .token = 2, .compact_bytes = 0}));
    for (int i = 0; i < 40; ++i) run(next.step(std::to_string(i), fn<twice>, i));
    CHECK(stored("steps/").size() <= 5);
    CHECK_THROWS_AS(run(old.step("second", fn<twice>, 1)), durable::fenced);
    CHECK_THROWS_WITH(open(1), Contains("has seen token 2"));
    CHECK(run(next.step("second", fn<twice>, 5)) == 10);

    runs = 0;
    const auto by_hand = open();
    for (int i = 0; i < 40; ++i) CHECK(run(by_hand.step(std::to_string(i), fn<twice>, i)) == 2 * i);
    CHECK(runs == 0);
    CHECK_THROWS_AS(open(1), durable::fenced);
}

TEST_CASE_METHOD(fixture, "damage is reported, and discarded only on request") {
    const auto w = open();
    for (int i = 0; i < 3; ++i) run(w.step(std::to_string(i), fn<twice>, i));
    const std::vector<std::string> log = stored("steps/");
    REQUIRE(log.size() == 4);
    const durable::open_options discard{.location = location, .discard_damaged_tail = true};
    SECTION("at the end") {
        fs::resize_file(location + "/" + log[3], 50);
        CHECK_THROWS_WITH(open(), Contains(log[3]) && Contains("discard_damaged_tail"));
        run(durable::workflow::open(discard));
        const auto repaired = open();
        for (int i = 0; i < 3; ++i) run(repaired.step(std::to_string(i), fn<twice>, i));
        CHECK(runs == 4);
    }
    SECTION("in the middle") {
        fs::resize_file(location + "/" + log[2], 50);
        CHECK_THROWS_AS(run(durable::workflow::open(discard)), storage::corrupt);
        fs::remove(location + "/" + log[2]);
        CHECK_THROWS_WITH(run(durable::workflow::open(discard)), Contains(log[2] + " is missing"));
    }
}

TEST_CASE_METHOD(fixture, "handles, bad names and a missing location are refused") {
    hidden_handle handle;
    handle.inner = run(covey::put(1));
    CHECK_THROWS_WITH(open().step("handle", fn<take_handle>, handle), Contains("does not survive a restart"));
    for (const char* name : {"", "..", "a/b", "../x", "a\n"}) {
        CHECK_THROWS_WITH(counts::open(name, {.location = location}), Contains("invalid name"));
        CHECK_THROWS_WITH(durable::volume::mount(name, {.location = location}), Contains("invalid name"));
    }
    CHECK_THROWS_WITH(durable::workflow::open(), Contains("no durable location"));
    CHECK_THROWS_WITH(run(counts().size()), Contains("empty handle"));
}

TEST_CASE("an actor keeps its durable state when its peer dies") {
    fixture f(2);
    const auto a = f.run(covey::spawn_actor<account>({.target = f.peers.id(1), .name = "account", .restarts = 3}, f.location));
    CHECK(f.run(a.call<&account::deposit>(5)) == 5);
    f.peers[1].close();
    CHECK(f.run(a.call<&account::deposit>(2)) == 7);
    CHECK(*f.run(durable::state<int>::open("balance", {.location = f.location})) == 7);
    CHECK_THROWS_AS(f.run(a.call<&account::deposit>(1)), durable::fenced);
    CHECK_THROWS_AS(f.run(durable::state<std::string>::open("balance", {.location = f.location})), durable::suspended);
}

TEST_CASE_METHOD(fixture, "dictionary operations", "[waits]") {
    const auto d = run(counts::open("seen", {.location = location}));
    CHECK(run(d.get("a")) == std::nullopt);
    CHECK(run(d.insert("a", 1)));
    CHECK_FALSE(run(d.insert("a", 2)));
    CHECK_FALSE(run(d.replace("a", 2, 3)));
    CHECK_FALSE(run(d.replace("b", 1, 3)));
    CHECK(run(d.replace("a", 1, 3)));
    for (const char c : {'x', 'y', 'z'}) run(d.put(std::string(600'000, c), c));  // more than a page
    CHECK(run(d.items()).size() == 4);
    CHECK(run(d.erase(std::string(600'000, 'x'))));
    CHECK_FALSE(run(d.erase("b")));
    CHECK_THROWS_AS(run(durable::dict<int, int>::open("seen", {.location = location})), durable::suspended);

    group other(1);  // another job
    const auto shared = other[0].run(counts::open("seen", {.location = location}));
    CHECK(other[0].run(shared.size()) == 3);
    other[0].run(shared.put("a", 4));
    CHECK(run(d.get("a")) == 4);
}

TEST_CASE_METHOD(fixture, "a queue delivers again until an item is acknowledged", "[waits]") {
    const auto q = run(inbox::open("inbox", {.location = location, .token = 1}, 2));
    CHECK_FALSE(run(q.try_pop()).has_value());
    run(q.push("a"));
    run(q.push("b"));
    CHECK_THROWS_WITH(run(q.push("c")), Contains("full"));
    const auto a = run(q.pop(24h));
    const auto b = run(q.pop(50ms));
    const auto again = run(q.pop(24h));
    CHECK(a.value + b.value + again.value == "abb");
    CHECK((again.id == b.id && again.delivery == 2));
    CHECK_FALSE(run(q.postpone(b, 0s)));
    CHECK(run(q.ack(again)));
    CHECK_FALSE(run(q.ack(b)));
    CHECK_THROWS_AS(run(covey::timeout(q.pop(), 20ms)), covey::error);

    const auto next = run(inbox::open("inbox", {.location = location, .token = 2}));
    CHECK_THROWS_AS(run(q.push("zombie")), durable::fenced);
    CHECK(run(next.size()) == 1);
    CHECK_FALSE(run(next.try_pop()).has_value());
    CHECK(run(next.postpone(a, 0s)));
    CHECK(run(next.pop()).value == "a");
}

TEST_CASE("collections work from every peer, and survive the peer that serves them", "[waits]") {
    fixture f(3);
    const durable::open_options options{.location = f.location};
    f.peers[2].run(inbox::open("inbox", options));
    f.peers[2].run(counts::open("seen", options));
    const auto words = f.run(inbox::open("inbox", options));
    const auto seen = f.run(counts::open("seen", options));
    for (int i = 0; i < 4; ++i) f.run(words.push("word"));
    f.run(covey::remote(covey::on(f.peers.id(1)), fn<count_word>, words, seen));
    f.peers[2].close();

    std::vector<task<void>> work;
    work.reserve(13);
    for (std::size_t i = 0; i < 8; ++i) work.push_back(covey::remote(covey::on(f.peers.id(i % 2)), fn<count_word>, words, seen));
    for (int i = 0; i < 5; ++i) work.push_back(words.push("word"));
    f.run(all_of(std::move(work)));
    CHECK(f.run(seen.get("word")) == 9);
    CHECK(f.run(words.size()) == 0);
}

TEST_CASE_METHOD(fixture, "a volume shows commits after a reload, and merges them by file") {
    run(save_model(location, "first"));
    const auto a = mount(), b = mount();
    CHECK(read_file(a.path("weights.bin")) == "first");
    const std::string large(durable::detail::chunk_bytes + 5, 'x');
    write_file(a.path("deep/er/large"), large);
    write_file(a.path("copy"), large);
    write_file(a.path("empty"), "");
    fs::permissions(a.path("empty"), fs::perms::owner_exec, fs::perm_options::add);
    fs::remove(a.path("weights.bin"));
    CHECK(run(a.commit()) == 2);
    CHECK(run(a.commit()) == 2);
    CHECK(stored("volumes/models/chunks/").size() == 3);

    CHECK(fs::exists(b.path("weights.bin")));
    write_file(b.path("own"), "mine");
    CHECK(run(b.reload()) == 2);
    CHECK_FALSE(fs::exists(b.path("weights.bin")));
    CHECK((read_file(b.path("deep/er/large")) == large));
    CHECK((fs::status(b.path("empty")).permissions() & fs::perms::owner_exec) != fs::perms::none);
    CHECK(read_file(b.path("own")) == "mine");

    fs::remove_all(a.path("deep"));
    write_file(a.path("deep"), "now a file");
    std::vector<task<std::uint64_t>> commits;
    commits.push_back(a.commit());
    commits.push_back(b.commit());
    run(all_of(std::move(commits)));
    for (const durable::volume& each : {a, b, mount()}) {
        CHECK(run(each.reload()) == 4);
        CHECK(read_file(each.path("deep")) + read_file(each.path("own")) == "now a filemine");
    }
    write_file(a.path("own"), "first");
    write_file(b.path("own"), "second");
    CHECK(run(a.commit()) == 5);
    CHECK_THROWS_AS(run(b.commit()), durable::fenced);
    const std::string unmounted = mount().path();
    CHECK_FALSE(fs::exists(unmounted));
}

TEST_CASE_METHOD(fixture, "paths cannot leave a volume") {
    const auto a = mount(), b = mount();
    for (const char* path : {"", "/etc", "..", "a/../../b", "a//b"}) CHECK_THROWS_AS(a.path(path), covey::error);
    const std::string outside = fs::path(folder.write("outside/file", "private")).parent_path();
    fs::create_directory_symlink(outside, a.path("link"));
    write_file(b.path("link/file"), "changed");
    run(b.commit());
    CHECK_THROWS_AS(run(a.reload()), storage::storage_error);
    REQUIRE(mkfifo(a.path("pipe").c_str(), 0600) == 0);
    CHECK_THROWS_WITH(run(a.commit()), Contains("cannot commit pipe"));
    CHECK(read_file(outside + "/file") == "private");

    durable::detail::manifest escaping;
    escaping.files["../escaped"] = {};
    run(store.put("volumes/models/versions/00000000000000000002", escaping.encode().view()));
    CHECK_THROWS_WITH(mount(), Contains("leaves the folder"));
}

TEST_CASE("a volume refuses an earlier start of the same job") {
    durable::detail::manifest m;
    CHECK(m.admit("job", 5));
    CHECK(m.admit("other", 1));
    m = durable::detail::manifest::decode(m.encode(), "manifest");
    CHECK_FALSE(m.admit("job", 4));
    CHECK(m.admit("job", 5));
}

/// What the frozen sample holds. On the sample, the steps are replayed.
void use_sample(fixture& f) {
    const auto w = f.run(durable::workflow::open({.location = f.location, .token = 7, .compact_bytes = 20'000}));
    CHECK(f.run(w.step("step", fn<twice>, 21)) == 42);
    CHECK(f.run(w.map("map", std::vector<int>{1, 2}, fn<twice>)) == std::vector<int>{2, 4});
    f.run(w.sleep("sleep", 1ms));
    CHECK_THROWS_AS(f.run(w.step("failure", {.record_failure = true}, fn<flaky>, 1U)), durable::step_failed);
    CHECK(f.run(w.step("last", fn<twice>, 3)) == 6);
}

TEST_CASE_METHOD(fixture, "write a sample of the current formats to COVEY_DURABLE_SAMPLE", "[.]") {
    const char* const to = std::getenv("COVEY_DURABLE_SAMPLE");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(to != nullptr);
    location = to;
    use_sample(*this);
    run(run(durable::state<int>::open("balance", {.location = location}, 12)).commit());
    run(run(counts::open("seen", {.location = location})).put("a", 1));
    const auto q = run(inbox::open("inbox", {.location = location}));
    run(q.push("delivered"));
    run(q.push("waiting"));
    run(q.pop(1ms));
    run(save_model(location, "weights"));
}

void copy_sample(const fixture& to) {
    const char* const tests = std::getenv("COVEY_TEST_DURABLE_DIR");  // NOLINT(concurrency-mt-unsafe)
    REQUIRE(tests != nullptr);
    fs::copy(fs::path(tests) / "samples/v1", to.location, fs::copy_options::recursive);
}

TEST_CASE_METHOD(fixture, "the frozen sample of version 1 opens") {
    copy_sample(*this);
    CHECK(stored("steps/snapshot-").size() == 1);
    CHECK_THROWS_AS(open(6), durable::fenced);
    use_sample(*this);
    CHECK((runs == 0 && keys.empty()));
    CHECK(*run(durable::state<int>::open("balance", {.location = location})) == 12);
    CHECK(run(run(counts::open("seen", {.location = location})).get("a")) == 1);
    const auto q = run(inbox::open("inbox", {.location = location}));
    const auto first = run(q.pop()), second = run(q.pop());
    CHECK(first.delivery + second.delivery == 3);
    CHECK(std::set<std::string>{first.value, second.value} == std::set<std::string>{"delivered", "waiting"});
    CHECK(read_file(mount().path("weights.bin")) == "weights");
}

TEST_CASE_METHOD(fixture, "newer formats are refused") {
    copy_sample(*this);
    for (const std::string& key : stored("")) {
        storage::bytes blob = run(store.get(key)).value();
        blob.at(4) = std::byte{2};
        run(store.put(key, std::move(blob)));
    }
    CHECK_THROWS_AS(open(), storage::unsupported_version);
    CHECK_THROWS_AS(run(durable::state<int>::open("balance", {.location = location})), storage::unsupported_version);
    CHECK_THROWS_AS(run(inbox::open("inbox", {.location = location})), storage::unsupported_version);
    CHECK_THROWS_WITH(mount(), Contains("version 2") && Contains("upgrade"));
}

TEST_CASE_METHOD(fixture, "mutated records are decoded or refused as damaged") {
    copy_sample(*this);
    covey::random_source dice(1);
    int refused = 0;
    for (const std::string& key : stored("")) {
        const storage::bytes original = run(store.get(key)).value();
        const auto slot = static_cast<std::uint64_t>(original.size() > 9 ? original[9] : std::byte{1});
        for (int round = 0; round < 300; ++round) {
            storage::bytes blob = original;
            blob[dice.below(blob.size())] = static_cast<std::byte>(dice.next());
            if (dice.chance(0.3)) blob.resize(dice.below(blob.size()));
            durable::detail::history log;
            log.last = slot - 1;
            if (original.size() >= 25) std::memcpy(&log.writer, &original[17], sizeof log.writer);
            try {
                if (key.find("snapshot-") != key.npos) log.read_snapshot(blob, slot, key);
                if (key.find("log-") != key.npos) log.read_next(blob, key);
                if (key.find("versions/") != key.npos) durable::detail::manifest::decode(blob, key);
            } catch (const storage::storage_error&) {
                ++refused;
            }
        }
    }
    CHECK(refused > 1000);
}

}  // namespace covey_test_durable::library
