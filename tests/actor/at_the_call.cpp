// Each way to call, with each kind of value: the function sees its argument as it was at the call, on the caller's peer and on another.
#include <covey/actor/pool.hpp>
#include <covey/covey.hpp>
#include <covey/object/spawn_object.hpp>
#include <covey/place/team.hpp>

#include <call/support.hpp>

#include <functional>
#include <map>

namespace at_the_call {

using namespace covey;
using Catch::Contains;
using covey_test_call::group;

class hidden {
public:
    template <class Archive>
    void serialize(Archive& archive) {
        archive(cell);
    }
    std::shared_ptr<int> cell;
};

/// The kinds of value that refer to the caller's memory. The handle must survive their copy.
struct settings {
    std::shared_ptr<int> direct;
    std::shared_ptr<int> alias;
    std::map<int, std::vector<std::optional<std::shared_ptr<int>>>> nested;
    hidden in_class;
    object<int> handle;
};

/// What the caller changes after each call.
struct source {
    source(const object<int>& handle, std::size_t length) : text(length, '?'), numbers(length) {
        const auto cell = std::make_shared<int>();
        value.direct = value.alias = cell;
        value.nested[0].emplace_back(std::make_shared<int>());
        value.in_class.cell = std::make_shared<int>();
        value.handle = handle;
    }
    void set(char digit) {
        *value.direct = **value.nested[0][0] = *value.in_class.cell = numbers[0] = static_cast<unsigned char>(digit);
        text[0] = digit;
    }
    settings value;
    std::string text;
    std::vector<int> numbers;
};

/// Also changes its copy, which nobody else may see.
std::string read(const settings& s) {
    std::string seen;
    for (const int each : {*s.direct, **s.nested.at(0).at(0), *s.in_class.cell}) seen += static_cast<char>(each);
    *s.direct = **s.nested.at(0).at(0) = *s.in_class.cell = 'x';
    return s.direct == s.alias && s.handle ? seen : "broken";
}
std::string read_all(const settings& s, std::string_view text, std::span<const int> numbers) {
    return read(s) == std::string(3, text[0]) && numbers[0] == text[0] ? std::string(3, text[0]) : "mixed";
}
std::string read_shared(int /*input*/, const settings& s, std::string_view text, std::span<const int> numbers) {
    return read_all(s, text, numbers);
}
stream<std::string> read_stream(settings s) { co_yield read(s); }                  // NOLINT(performance-unnecessary-value-param)
task<std::string> read_in_team(team& /*mine*/, settings s) { co_return read(s); }  // NOLINT(performance-unnecessary-value-param)
int zero() { return 0; }

struct reader {
    reader() = default;
    explicit reader(const settings& s) : last(read(s)) {}
    std::string look(const settings& s, std::string_view text, std::span<const int> numbers) const { return read_all(s, text, numbers); }
    stream<std::string> items(settings s) const { co_yield read(s); }  // NOLINT(performance-unnecessary-value-param)
    void keep(const settings& s, std::string_view text, std::span<const int> numbers) { last = read_all(s, text, numbers); }
    std::string kept() const { return last; }
    std::string last;
};

// These turn what a call has returned into what the function saw.
using pending = task<std::string>;
pending awaited(future<std::string> call) { co_return co_await std::move(call); }
pending computed(object_future<std::string> call) { co_return co_await call.get(); }
template <class T>
pending last_of(task<std::vector<T>> calls) {
    const std::vector<T> all = co_await std::move(calls);
    if constexpr (std::is_same_v<T, std::string>) {
        co_return all.back();
    } else {
        co_return all.back().value();
    }
}
pending first_item(stream<std::string> items) {
    const std::optional<std::string> item = co_await items.next();
    co_return item.value();
}
template <class Handle>
pending kept_by(task<Handle> spawning) {
    const Handle made = co_await std::move(spawning);
    if constexpr (std::is_same_v<Handle, actor_mesh<reader>>) {
        co_return co_await made[made.size() - 1].template call<&reader::kept>();
    } else {
        co_return co_await made.template call<&reader::kept>();
    }
}
template <class T>
pending kept_after(task<T> telling, actor<reader> told) {
    static_cast<void>(co_await std::move(telling));
    co_return co_await told.call<&reader::kept>();
}
pending stored_text(task<object<std::string>> storing) {
    const object<std::string> made = co_await std::move(storing);
    const auto view = co_await made.get();
    co_return std::string(3, view->front());
}
pending stored_settings(task<object<settings>> storing) {
    const object<settings> made = co_await std::move(storing);
    const auto view = co_await made.get();
    co_return read(*view);
}

task<std::vector<std::string>> wrong_ways(peer_id there, std::size_t length) {
    const std::string name = "reader" + to_string(there);
    const std::vector<peer_id> only{there};
    const std::vector<int> inputs(2);
    const actor<reader> plain = co_await spawn_actor<reader>(on(there));
    const actor<reader> named = co_await spawn_actor<reader>({.target = there, .name = name});
    const actor_pool<reader> pool = co_await spawn_pool<reader>({});
    const actor_mesh<reader> mesh = co_await spawn_mesh<reader>({.target = there}, 2);
    const object<int> handle = co_await put(1);
    source s(handle, length);
    const settings& v = s.value;
    const map_options placed{.any_of = only};

    const std::vector<std::pair<std::string, std::function<pending()>>> ways{
        {"remote", [&] { return remote(on(there), fn<read_all>, v, s.text, s.numbers); }},
        {"retries", [&] { return remote(on(there, {.retries = 2}), fn<read_all>, v, s.text, s.numbers); }},
        {"spawn", [&] { return awaited(spawn(on(there), fn<read_all>, v, s.text, s.numbers)); }},
        {"after a future", [&] { return remote(on(there), fn<read_shared>, spawn(fn<zero>), v, s.text, s.numbers); }},
        {"spawn_object", [&] { return computed(spawn_object(on(there), fn<read_all>, v, s.text, s.numbers)); }},
        {"remote_object", [&] { return stored_text(remote_object(on(there), fn<read_all>, v, s.text, s.numbers)); }},
        {"on_every", [&] { return last_of(on_every(only, fn<read_all>, v, s.text, s.numbers)); }},
        {"stream", [&] { return first_item(remote(on(there), fn<read_stream>, v)); }},
        {"map inputs", [&] { return last_of(map(std::vector<settings>(2, v), fn<read>, placed)); }},
        {"map arguments", [&] { return last_of(map(inputs, fn<read_shared>, placed, v, s.text, s.numbers)); }},
        {"call", [&] { return plain.call<&reader::look>(v, s.text, s.numbers); }},
        {"named call", [&] { return named.call<&reader::look>(v, s.text, s.numbers); }},
        {"tell", [&] { return kept_after(plain.tell<&reader::keep>(v, s.text, s.numbers), plain); }},
        {"named tell", [&] { return kept_after(named.tell<&reader::keep>(v, s.text, s.numbers), named); }},
        {"method stream", [&] { return first_item(plain.call<&reader::items>(v)); }},
        {"pool call", [&] { return pool.call<&reader::look>(v, s.text, s.numbers); }},
        {"call_all", [&] { return last_of(mesh.call_all<&reader::look>(v, s.text, s.numbers)); }},
        {"tell_all", [&] { return kept_after(mesh.tell_all<&reader::keep>(v, s.text, s.numbers), mesh[1]); }},
        {"spawn_actor", [&] { return kept_by(spawn_actor<reader>(on(there), v)); }},
        {"restartable actor", [&] { return kept_by(spawn_actor<reader>({.target = there, .restarts = 1}, v)); }},
        {"spawn_mesh", [&] { return kept_by(spawn_mesh<reader>({.target = there}, 2, v)); }},
        {"spawn_pool", [&] { return kept_by(spawn_pool<reader>({}, v)); }},
        {"run_team", [&] { return run_team({.most = 1}, fn<read_in_team>, v); }},
        {"put", [&] { return stored_settings(put(v)); }},
        {"put of a string", [&] { return stored_text(put(s.text)); }},
    };
    std::vector<std::string> wrong;
    for (const auto& way : ways) {
        std::vector<pending> calls;
        for (const char digit : std::string_view("012")) {
            s.set(digit);
            calls.push_back(way.second());
        }
        s.set('9');
        std::string seen;
        for (pending& each : calls) seen += co_await std::move(each);
        if (seen != "000111222" || *v.direct != '9') wrong.push_back(way.first + ": " + seen);
    }
    co_return wrong;
}

TEST_CASE("a function sees its arguments as they were at the call, for each way to call", "[actor]") {
    const std::size_t length = GENERATE(1U, 100'000U);
    group peers(2);
    for (const peer_id there : {peers.id(0), peers.id(1)}) {
        const std::vector<std::string> wrong = peers[0].run(wrong_ways(there, length));
        CAPTURE(wrong, length);
        CHECK(wrong.empty());
    }
}

TEST_CASE("arguments are copied also for a call that is made outside of a peer", "[actor]") {
    group peers(2);
    source s(peers[0].run(put(1)), 100'000);
    for (const peer_id there : {peers.id(0), peers.id(1)}) {
        s.set('1');
        pending call = remote(on(there), fn<read_all>, s.value, s.text, s.numbers);
        s.set('2');
        const std::string seen = peers[0].run(std::move(call));
        CHECK(seen == "111");
    }
}

char first_of(std::string_view text) { return text.front(); }

TEST_CASE("a borrowed argument is read in place", "[actor]") {
    group peers(2);
    std::string text(100'000, 'a');
    task<char> calling = remote(on(peers.id(1)), fn<first_of>, borrowed(text));
    text.front() = 'b';
    const char seen = peers[0].run(std::move(calling));
    CHECK(seen == 'b');
    CHECK(*peers[0].run(peers[0].run(put(borrowed(text))).get()) == text);
}

class model {
public:
    int use() const { return ++m_uses; }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_weights, m_uses);
    }

private:
    std::vector<double> m_weights = std::vector<double>(1000);
    mutable int m_uses = 0;
};
int use_model(int /*input*/, const model& m) { return m.use(); }

TEST_CASE("the calls of a map share a class with hidden members only if it is borrowed", "[actor]") {
    group peers(2);
    const std::vector<int> inputs(100);
    const model m;
    for (const peer_id there : {peers.id(0), peers.id(1)}) {
        const std::vector<peer_id> only{there};
        const map_options options{.in_flight = 1, .any_of = only};
        CHECK(peers[0].run(map(inputs, fn<use_model>, options, m)) == std::vector<int>(inputs.size(), 1));
        const model shared;
        CHECK(peers[0].run(map(inputs, fn<use_model>, options, borrowed(shared))).back() == 100);
    }
}

TEST_CASE("a captured address is refused when it would be sent", "[actor]") {
    group peers(2);
    const std::string text(100, 'x');
    const auto call = [&](std::size_t to, const auto& f) { return peers[0].run(remote(on(peers.id(to)), f)); };
    const auto refusal = Contains("because it captures an address");
    const auto with_view = [view = std::string_view(text)] { return view.size(); };
    CHECK(call(0, with_view) == 100);
    CHECK_THROWS_WITH(call(1, with_view), refusal);
    CHECK_THROWS_WITH(call(1, [at = text.begin()] { return *at; }), refusal);
    CHECK(call(1, [flag = true, ratio = 0.5, count = text.size()] { return flag && ratio > 0 ? count : 0; }) == 100);
    CHECK(call(1, [number = reinterpret_cast<std::uintptr_t>(text.data())] { return number != 0; }));
}

}  // namespace at_the_call
