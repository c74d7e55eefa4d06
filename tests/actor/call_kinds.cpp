// Exceptions, futures and shared_ptrs behave the same in every kind of call, wherever it runs.
#include <covey/actor/pool.hpp>
#include <covey/covey.hpp>
#include <covey/flow.hpp>

#include <call/support.hpp>

namespace call_kinds {

struct rejected : std::runtime_error {
    explicit rejected(int number = 0) : runtime_error("rejected"), value(number) {}
    template <class Archive>
    void serialize(Archive& archive) {
        archive(value);
    }
    int value;
};

}  // namespace call_kinds

template struct covey::expose_exception<call_kinds::rejected>;

namespace call_kinds {

using covey::fn;
using covey::on;
using covey::remote;
using covey::spawn;
using covey::stream;
using covey::task;
using covey_test_call::group;
using cell = std::shared_ptr<int>;

int lower(int value) {
    if (value < 0) throw rejected(value);
    return value - 10;
}
stream<int> descend(int value) {
    for (;;) {
        value = lower(value);
        co_yield value;
    }
}

struct words {
    std::string text;
};

class worker {
public:
    explicit worker(cell start) : m_cell(std::move(start)) { *m_cell = lower(*m_cell); }
    int step(int value) const { return lower(value); }
    stream<int> steps(int value) const { return descend(value); }
    void set(int value, const words& more) { *m_cell = value + static_cast<int>(more.text.size()); }
    task<cell> keep(cell next) {
        m_cell = std::move(next);
        ++*m_cell;
        co_return m_cell;
    }
    const cell& kept() const { return m_cell; }
    stream<cell> watch(cell other) const {
        ++*other;
        co_yield m_cell;
    }

private:
    cell m_cell;
};

std::vector<covey::actor<worker>> workers_of(group& peers, const cell& start) {
    std::vector<covey::actor<worker>> all;
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        const std::string name = "worker" + to_string(there);
        all.push_back(peers[0].run(covey::spawn_actor<worker>(on(there), start)));
        all.push_back(peers[0].run(covey::spawn_actor<worker>({.target = there, .name = name}, start)));
    }
    return all;
}

template <class T>
task<T> last_of(stream<T> items) {
    T last{};
    while (std::optional<T> each = co_await items.next()) last = std::move(*each);
    co_return last;
}

/// Returns the value of the exception that `call` throws, or 0.
template <class T>
task<int> rejection(task<T> call) {
    try {
        static_cast<void>(co_await std::move(call));
    } catch (const rejected& e) {
        co_return covey::as_remote_error(e) != nullptr ? e.value : 0;
    }
    co_return 0;
}

task<int> through_dataflow(covey::peer_id there) {
    const auto failed = covey::spawn_object(on(there), fn<lower>, -4);
    const auto next = covey::spawn_object(fn<lower>, failed);
    co_return co_await remote(fn<lower>, next);
}

TEST_CASE("exposed exceptions cross streams, pools, graphs and dataflow edges", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const auto all = workers_of(peers, std::make_shared<int>(0));
    const auto first = covey::flow::call<&worker::step>(all[2], covey::flow::input<int>());
    for (const auto& each : all) {
        CHECK(self.run(rejection(last_of(each.call<&worker::steps>(19)))) == -1);
        const auto graph = self.run(covey::flow::connect(covey::flow::call<&worker::step>(each, first)));
        CHECK(self.run(rejection(graph.call(8))) == -2);
        CHECK(self.run(rejection(through_dataflow(each.where()))) == -4);
    }
    const auto pool = self.run(covey::spawn_pool<worker>({}, std::make_shared<int>(0)));
    CHECK(self.run(rejection(pool.call<&worker::step>(-5))) == -5);
    CHECK(self.run(rejection(last_of(pool.call<&worker::steps>(4)))) == -6);
    CHECK(self.run(rejection(covey::spawn_pool<worker>({}, std::make_shared<int>(-7)))) == -7);
}

struct editor {
    std::string join(const std::string& a, const std::string& b) const {
        if (a.front() == '!') throw rejected(-1);
        return a + b;
    }
};

TEST_CASE("a graph passes large values between the peers of a host", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const auto in = covey::flow::input<std::string>();
    const auto other = self.run(covey::spawn_actor<editor>(on(peers.id(1))));
    const auto twice = covey::flow::call<&editor::join>(other, in, in);
    const auto graph = self.run(covey::flow::connect(covey::flow::call<&editor::join>(other, twice, in)));
    for (const std::size_t size : {std::size_t{1}, covey::flow::detail::min_mapped_bytes}) {
        const std::string text = std::string(size, 'a') + 'b';
        CHECK(self.run(rejection(graph.call('!' + text))) == -1);
        CHECK((self.run(graph.call(text)) == std::string(text).append(text).append(text)));
    }
}

task<std::vector<int>> with_futures(covey::actor<worker> one, covey::actor_pool<worker> pool) {
    std::vector<int> seen;
    seen.push_back(co_await one.call<&worker::step>(spawn(fn<lower>, 21)));
    seen.push_back(co_await pool.call<&worker::step>(spawn(fn<lower>, 22)));
    const words more{"ab"};
    co_await one.tell<&worker::set>(spawn(fn<lower>, 11), more);
    const cell after_tell = co_await one.call<&worker::kept>();
    seen.push_back(*after_tell);
    seen.push_back(co_await rejection(one.call<&worker::step>(spawn(fn<lower>, -1))));
    seen.push_back(co_await rejection(last_of(one.call<&worker::steps>(spawn(fn<lower>, 28)))));
    seen.push_back(co_await rejection(last_of(remote(on(one.where()), fn<descend>, spawn(fn<lower>, 27)))));
    co_return seen;
}

TEST_CASE("methods, pools and streams take futures", "[actor]") {
    group peers(2);
    const auto pool = peers[0].run(covey::spawn_pool<worker>({}, std::make_shared<int>(0)));
    const std::vector<int> expected{1, 2, 3, -1, -2, -3};
    for (const auto& each : workers_of(peers, std::make_shared<int>(0))) CHECK(peers[0].run(with_futures(each, pool)) == expected);
}

struct opaque {
    cell inner;
    covey::object<int> handle;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(inner, handle);
    }
};
struct ring {
    std::shared_ptr<ring> next;
};

int bump_both(const cell& a, const std::vector<cell>& b) {
    ++*a;
    return ++*b.at(0);
}
opaque bump_opaque(opaque value) {
    ++*value.inner;
    return value;
}
cell global_cell(const ring& /*unused*/) {
    static const cell value = std::make_shared<int>(1);
    return value;
}
stream<cell> only(cell value) { co_yield value; }
stream<cell> bump_items(stream<cell> items, cell other) {
    ++*other;
    while (const std::optional<cell> each = co_await items.next()) ++**each;
    const ring none;
    co_yield global_cell(none);
}

static_assert(!covey::wire::detail::may_share<std::vector<std::shared_ptr<const std::string>>>);
static_assert(!covey::wire::detail::may_share<covey::detail::actor_call>);
static_assert(covey::wire::detail::shares<std::shared_ptr<const ring>>);

TEST_CASE("a function shares no mutable object with its caller", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const cell mine = std::make_shared<int>(0);
    const opaque hidden{mine, self.run(covey::put(7))};
    const ring none, cycle{std::make_shared<ring>()};
    cycle.next->next = cycle.next;
    for (const covey::peer_id there : {peers.id(0), peers.id(1)}) {
        CHECK(self.run(remote(on(there), fn<bump_both>, mine, std::vector{mine})) == 2);
        const opaque back = self.run(remote(on(there, {.deadline = covey_test_call::patience}), fn<bump_opaque>, hidden));
        CHECK((*back.inner == 1 && back.handle == hidden.handle));
        CHECK(self.run(remote(on(there), fn<global_cell>, none)) != global_cell(none));
        CHECK(self.run(last_of(remote(on(there), fn<bump_items>, only(mine), mine))) != global_cell(none));
        CHECK(*mine == 0);
        CHECK(covey_test_call::outcome_of(self, remote(on(there), fn<global_cell>, cycle)).code == covey::errc::bad_argument);
    }
    cycle.next->next = nullptr;
}

TEST_CASE("an actor shares no mutable object with its caller", "[actor]") {
    group peers(2);
    covey::peer& self = peers[0];
    const cell mine = std::make_shared<int>(0);
    for (const auto& each : workers_of(peers, mine)) {
        self.run(each.tell<&worker::keep>(mine));
        ++*self.run(each.call<&worker::keep>(mine));
        ++*self.run(each.call<&worker::kept>());
        ++*self.run(last_of(each.call<&worker::watch>(mine)));
        CHECK(*self.run(each.call<&worker::kept>()) == 1);
        CHECK(*mine == 0);
    }
}

}  // namespace call_kinds
