// Meshes of actors over several peers: where the members are, and how their calls end.
#include <covey/actor/actor_mesh.hpp>

#include <covey/task/event.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_any.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <chrono>
#include <exception>
#include <map>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>
#include <thread>
#include <utility>
#include <vector>

namespace covey_test_actor_mesh {

using namespace covey;
using namespace std::chrono_literals;
using covey_test_call::counter;
using covey_test_call::group;
using covey_test_call::outcome_of;

/// A parameter that counts how often it was written for another peer.
struct counted {
    int n = 0;
    static inline counter written;
    template <class Archive>
    void save(Archive& to) const {
        written.add();
        to(n);
    }
    template <class Archive>
    void load(Archive& from) {
        from(n);
    }
};

class worker {
public:
    static inline counter there, waiting;

    explicit worker(int base = 0, std::string = {}) : m_sum(base) { there.add(); }
    worker(const worker&) = delete;
    worker& operator=(const worker&) = delete;
    ~worker() { there.add(-1); }

    void number(int n) { m_number = n; }
    int add(int n) { return m_sum += n; }
    int sum() const { return m_sum; }
    int add_counted(counted c) { return m_sum += c.n; }
    int times(int n) const {
        if (n == m_number) throw std::out_of_range("not " + std::to_string(n));
        return n * m_number;
    }
    float dot(const std::vector<float>& a, std::span<const float> b, const std::string& text, std::string_view more) const {
        float sum = 0;
        for (std::size_t i = 0; i < a.size(); ++i) sum += a[i] * b[i];
        return sum + static_cast<float>(text.size() + more.size());
    }
    /// Those of this number wait until they are stopped.
    task<int> wait_if(int number) {
        if (number != m_number) co_return m_number;
        waiting.add();
        event never_set;
        co_await never_set.wait();
        co_return -1;
    }
    peer_id where(context& about) const { return about.self(); }
    task<int> ask(actor_mesh<worker> others) {
        int sum = 0;
        auto results = co_await others.call_all<&worker::sum>();
        for (auto& each : results) sum += each.value();
        co_return sum;
    }

private:
    int m_sum;
    int m_number = 0;
};

actor_mesh<worker> make(group& peers, std::size_t n, actor_options options = {}) {
    actor_mesh<worker> mesh = peers[0].run(spawn_mesh<worker>(options, n, 100, "two"));
    for (std::size_t i = 0; i < n; ++i) peers[0].run(mesh[i].call<&worker::number>(static_cast<int>(i)));
    return mesh;
}
std::error_code code_of(const std::exception_ptr& why) {
    try {
        std::rethrow_exception(why);
    } catch (const error& e) {
        return e.code();
    }
}
template <class T>
std::vector<T> values(std::vector<member_result<T>> all) {
    std::vector<T> result;
    for (auto& each : all) result.push_back(std::move(each).value());
    return result;
}

TEST_CASE("a mesh is spread over the peers, and answers in order", "[actor_mesh]") {
    group peers(4);
    const actor_mesh<worker> mesh = make(peers, 10);
    REQUIRE(mesh.size() == 10);
    std::map<peer_id, int> at;
    for (const actor<worker>& each : mesh) ++at[each.where()];
    REQUIRE(at.size() == 4);
    for (const auto& [who, n] : at) CHECK((n == 2 || n == 3));
    const std::vector<peer_id> where = values(peers[0].run(mesh.call_all<&worker::where>()));
    for (std::size_t i = 0; i < 10; ++i) CHECK(where[i] == mesh[i].where());

    const std::vector<float> a{1, 2, 3}, b{1, 10, 100};
    CHECK(values(peers[0].run(mesh.call_all<&worker::dot>(a, b, "four", "me"))) == std::vector<float>(10, 327));

    const auto results = peers[0].run(mesh.call_all<&worker::times>(3));
    for (std::size_t i = 0; i < 10; ++i) {
        if (i != 3) {
            CHECK(results[i].value() == static_cast<int>(3 * i));
            continue;
        }
        try {
            static_cast<void>(results[i].value());
            FAIL("it throws");
        } catch (const remote_error& e) {
            CHECK(e.type_name() == "std::out_of_range");
            CHECK(e.message() == "not 3");
            CHECK(e.peer() == mesh[3].where());
        }
    }

    CHECK(values(peers[0].run(mesh.slice(4, 3).call_all<&worker::times>(100))) == std::vector<int>{400, 500, 600});
    CHECK(values(peers[0].run(mesh.every(4, 1).call_all<&worker::times>(100))) == std::vector<int>{100, 500, 900});
    CHECK(mesh.slice(10, 0).empty());
    CHECK(peers[0].run(mesh.slice(10, 0).call_all<&worker::sum>()).empty());
    CHECK_THROWS_AS(mesh.slice(8, 3), error);
    CHECK_THROWS_AS(mesh.every(0), error);
}

TEST_CASE("arguments are sent once to each peer, and what is told comes before later calls", "[actor_mesh]") {
    group peers(4);
    const actor_mesh<worker> mesh = make(peers, 12);
    counted::written.reset();
    CHECK(values(peers[0].run(mesh.call_all<&worker::add_counted>(counted{5}))) == std::vector<int>(12, 105));
    CHECK(counted::written.value() == 3);
    for (const auto& each : peers[0].run(mesh.tell_all<&worker::add_counted>(counted{7}))) CHECK(each.has_value());
    CHECK(counted::written.value() == 6);
    CHECK(values(peers[0].run(mesh.call_all<&worker::sum>())) == std::vector<int>(12, 112));
    // It travels, and is called from there.
    const actor<worker> asks = peers[0].run(spawn_actor<worker>(on(peers.id(2))));
    CHECK(peers[0].run(asks.call<&worker::ask>(mesh)) == 12 * 112);
}

TEST_CASE("a peer that leaves, and a member that is late, hurt nobody else", "[actor_mesh][waits]") {
    group peers(4);
    const actor_mesh<worker> mesh = make(peers, 8);
    std::size_t late = 0;
    while (mesh[late].where() != peers.id(3)) ++late;
    {
        const auto results = peers[0].run(mesh.call_all_with<&worker::wait_if>({.deadline = 1s}, static_cast<int>(late)));
        for (std::size_t i = 0; i < 8; ++i) {
            CHECK(results[i].has_value() == (i != late));
            if (i == late) CHECK(code_of(results[i].error()) == errc::timed_out);
        }
    }
    worker::waiting.reset();
    std::vector<member_result<int>> results;
    std::thread caller([&] { results = peers[0].run(mesh.call_all<&worker::wait_if>(static_cast<int>(late))); });
    CHECK(worker::waiting.reaches(1));
    peers[3].leave(covey::peer::farewell::give_up);
    caller.join();
    for (const int again : {0, 1}) {
        REQUIRE(results.size() == 8);
        for (std::size_t i = 0; i < 8; ++i) {
            const bool is_lost = mesh[i].where() == peers.id(3);
            CHECK(results[i].has_value() == !is_lost);
            if (is_lost && again == 0) CHECK(code_of(results[i].error()) == errc::peer_lost);
            if (!is_lost) CHECK(results[i].value() == static_cast<int>(i));
        }
        if (again == 0) results = peers[0].run(mesh.call_all<&worker::wait_if>(-1));
    }
}

TEST_CASE("who is asked to stop stops all members", "[actor_mesh]") {
    group peers(3);
    const actor_mesh<worker> mesh = make(peers, 3);
    const auto gives_up = [](actor_mesh<worker> all) -> task<std::size_t> {
        const auto soon = []() -> task<void> { co_await schedule_after(2ms); };
        std::size_t first = 0;
        for (int i = 0; i < 3; ++i) {
            const auto ended = co_await when_any(all.call_all<&worker::wait_if>(i), soon());
            first += ended.index();
        }
        co_return first;
    };
    CHECK(peers[0].run(gives_up(mesh)) == 3);
    CHECK(values(peers[0].run(mesh.call_all<&worker::sum>())) == std::vector<int>(3, 100));  // nobody has his turn any more
}

TEST_CASE("where there are many peers they pass a call on", "[actor_mesh]") {
    constexpr std::size_t n = 13;
    group peers(n);
    const actor_mesh<worker> mesh = make(peers, 2 * n);
    counted::written.reset();
    CHECK(values(peers[0].run(mesh.call_all<&worker::add_counted>(counted{1}))) == std::vector<int>(2 * n, 101));
    CHECK(counted::written.value() == n - 1);

    // 12 others in 8 branches: the first four have two peers each.
    std::vector<peer_id> order;
    for (const actor<worker>& each : mesh) {
        if (each.where() != peers.id(0) && std::find(order.begin(), order.end(), each.where()) == order.end())
            order.push_back(each.where());
    }
    REQUIRE(order.size() == n - 1);
    const auto number_of = [&](peer_id who) {
        std::size_t i = 0;
        while (peers.id(i) != who) ++i;
        return i;
    };
    const auto first_at = [&](peer_id who) {
        std::size_t i = 0;
        while (mesh[i].where() != who) ++i;
        return static_cast<int>(i);
    };
    // Who passes a call on leaves when it has done so: it may have run behind it.
    worker::waiting.reset();
    std::vector<member_result<int>> results;
    std::thread caller([&] { results = peers[0].run(mesh.call_all<&worker::wait_if>(first_at(order[1]))); });
    CHECK(worker::waiting.reaches(1));
    peers[number_of(order[0])].leave(covey::peer::farewell::give_up);
    caller.join();
    for (std::size_t i = 0; i < mesh.size(); ++i) {
        const bool is_lost = mesh[i].where() == order[0] || mesh[i].where() == order[1];
        CHECK(results[i].has_value() == !is_lost);
        if (is_lost) CHECK(code_of(results[i].error()) == errc::peer_lost);
    }
    // Next time those behind it are called from here.
    results = peers[0].run(mesh.call_all<&worker::add>(1));
    for (std::size_t i = 0; i < mesh.size(); ++i) {
        CHECK(results[i].has_value() == (mesh[i].where() != order[0]));
        if (results[i]) CHECK(results[i].value() == 102);
    }
}

class picky {
public:
    static inline counter there;
    explicit picky(int fails_at) {
        if (fails_at == there.value()) throw std::invalid_argument("no more");
        there.add();
    }
    ~picky() { there.add(-1); }
    picky(const picky&) = delete;
    picky& operator=(const picky&) = delete;
};

TEST_CASE("a mesh has all of its actors or none", "[actor_mesh][waits]") {
    group peers(2);
    const auto failed = outcome_of(peers[0], spawn_mesh<picky>({.target = peers.id(1)}, 5, 3));
    CHECK(failed.type == "std::invalid_argument");
    CHECK(failed.message == "actor 3 of 5 of a mesh could not be constructed: no more");
    CHECK(picky::there.sinks_to(0));
    const auto named = outcome_of(peers[0], spawn_mesh<picky>({.target = peers.id(1), .restarts = 1}, 3, 1));
    CHECK(named.text.find("of 3 of a mesh could not be constructed: no more") != std::string::npos);
    CHECK(picky::there.sinks_to(0));
    CHECK(outcome_of(peers[0], spawn_mesh<picky>({.target = peer_id{1}}, 5, 3)).code == errc::unknown_peer);
    CHECK(outcome_of(peers[0], spawn_mesh<picky>({.name = "one"}, 5, 3)).code == errc::bad_argument);
    CHECK(outcome_of(peers[0], spawn_mesh<picky>(-1, 3)).code == errc::bad_argument);
    CHECK(peers[0].run(spawn_mesh<picky>(0, 3)).empty());
}

TEST_CASE("members that begin anew are called where they are", "[actor_mesh]") {
    group peers(3);
    const actor_mesh<worker> mesh = make(peers, 3, {.restarts = 3});
    CHECK(values(peers[0].run(mesh.call_all<&worker::add>(1))) == std::vector<int>(3, 101));
    peers[2].leave();
    for (const int sum : values(peers[0].run(mesh.call_all<&worker::add>(1)))) CHECK((sum == 101 || sum == 102));
}

TEST_CASE("an actor that calls its own mesh learns that it waits for itself", "[actor_mesh][waits]") {
    group peers(2);
    const actor_mesh<worker> mesh = make(peers, 2);
    for (std::size_t i = 0; i < 2; ++i) {
        const auto ended = outcome_of(peers[0], mesh[i].call<&worker::ask>(mesh));
        CHECK(ended.text.find("deadlock suspected") != std::string::npos);
    }
    CHECK(values(peers[0].run(mesh.call_all<&worker::sum>())) == std::vector<int>(2, 100));
}

}  // namespace covey_test_actor_mesh
