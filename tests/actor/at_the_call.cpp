// Each way to call, with each kind of value: the function sees its argument as it was at the call, on the caller's peer and on another.
#include <covey/actor/pool.hpp>
#include <covey/covey.hpp>
#include <covey/object/spawn_object.hpp>
#include <covey/place/team.hpp>

#include <call/support.hpp>
#include <support/stderr.hpp>

#include <functional>
#include <map>
#include <numeric>

namespace at_the_call {

using namespace covey;
using Catch::Contains;
using covey_test::stderr_of;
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
    explicit source(const object<int>& handle) {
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
    std::string text = "?";
    std::vector<int> numbers = std::vector<int>(1);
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

task<std::vector<std::string>> wrong_ways(peer_id there) {
    const std::string name = "reader" + to_string(there);
    const std::vector<peer_id> only{there};
    const std::vector<int> inputs(2);
    const actor<reader> plain = co_await spawn_actor<reader>(on(there));
    const actor<reader> named = co_await spawn_actor<reader>({.target = there, .name = name});
    const actor_pool<reader> pool = co_await spawn_pool<reader>({});
    const actor_mesh<reader> mesh = co_await spawn_mesh<reader>({.target = there}, 2);
    const object<int> handle = co_await put(1);
    source s(handle);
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
    group peers(2);
    for (const peer_id there : {peers.id(0), peers.id(1)}) {
        const std::vector<std::string> wrong = peers[0].run(wrong_ways(there));
        CAPTURE(wrong);
        CHECK(wrong.empty());
    }
}

TEST_CASE("arguments are copied also for a call that is made outside of a peer", "[actor]") {
    group peers(2);
    source s(peers[0].run(put(1)));
    for (const peer_id there : {peers.id(0), peers.id(1)}) {
        s.set('1');
        pending call = remote(on(there), fn<read_all>, s.value, s.text, s.numbers);
        s.set('2');
        const std::string seen = peers[0].run(std::move(call));
        CHECK(seen == "111");
    }
}

std::size_t length_of(std::string_view text) { return text.size(); }

TEST_CASE("a large view that changes before its call starts causes a warning", "[actor]") {
    group peers(2);
    std::string text(100'000, 'a');
    const auto call = [&](char later) {
        task<std::size_t> running = remote(on(peers.id(1)), fn<length_of>, text);
        std::fill(text.begin(), text.end(), later);
        peers[0].run(std::move(running));
    };
    CHECK(stderr_of([&] { call('a'); }).empty());
    CHECK_THAT(stderr_of([&] { call('b'); }), Contains("was changed between a call and its start"));
}

class model {
public:
    int use(bool counts) const { return counts ? ++m_uses : 1; }
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_weights, m_uses);
    }

private:
    std::vector<double> m_weights = std::vector<double>(1000);
    mutable int m_uses = 0;
};
int use_from(int input, const model& m, int first) { return m.use(input >= first); }

TEST_CASE("the calls of a map do not share the mutable members of a large class without a warning", "[actor]") {
    group peers(2);
    std::vector<int> inputs(100);
    std::iota(inputs.begin(), inputs.end(), 0);
    const model m;
    for (const peer_id there : {peers.id(0), peers.id(1)}) {
        const std::vector<peer_id> only{there};
        CHECK(peers[0].run(map(inputs, fn<use_from>, {.any_of = only}, m, 0)) == std::vector<int>(inputs.size(), 1));
    }
    const auto warnings_if_changed_from = [&](int first) {
        return stderr_of([&] {
            group alone(1);
            alone[0].run(map(inputs, fn<use_from>, {.in_flight = 1}, m, first));
        });
    };
    CHECK_THAT(warnings_if_changed_from(100), !Contains("mutable member"));
    CHECK_THAT(warnings_if_changed_from(50), Contains("changed a mutable member of a large shared argument"));
}

TEST_CASE("a captured address causes a warning when it is sent", "[actor]") {
    group peers(2);
    const std::string text(100, 'x');
    const auto warnings_of = [&](std::size_t to, const auto& f) { return stderr_of([&] { peers[0].run(remote(on(peers.id(to)), f)); }); };
    const auto warning = Contains("seems to capture an address");
    const auto with_view = [view = std::string_view(text)] { return view.size(); };
    CHECK(warnings_of(0, with_view).empty());
    CHECK_THAT(warnings_of(1, with_view), warning);
    CHECK(warnings_of(1, with_view).empty());
    CHECK_THAT(warnings_of(1, [at = text.begin()] { return at == std::string::const_iterator() ? std::size_t{0} : 1; }), warning);
    CHECK(warnings_of(1, [flag = true, ratio = 0.5, count = text.size()] { return flag && ratio > 0 ? count : 0; }).empty());
}

}  // namespace at_the_call
