// What holds with stdexec and with its stand-in.
#include "support.hpp"

#include <covey/task/senders.hpp>

#include <atomic>
#include <future>
#include <numeric>

namespace covey_test_interop {

namespace ex = stdexec;

enum class completion : std::uint8_t { value, error, stopped };

/// Starts a sender on a scheduler, as starts_on does.
template <class Value>
struct promising_receiver {
    using receiver_concept = ex::receiver_tag;
    struct env {
        detail::sender_stop_token query(ex::get_stop_token_t) const noexcept { return {stop}; }
        sender_scheduler query(ex::get_start_scheduler_t) const noexcept { return on; }
        sender_scheduler on;
        stop_token stop;
    };

    template <class... Values>
    void set_value(Values&&... values) && noexcept {
        auto kept = std::move(to);
        kept->set_value(std::forward<Values>(values)...);
    }
    void set_error(std::exception_ptr cause) && noexcept { std::exchange(to, nullptr)->set_exception(std::move(cause)); }
    void set_stopped() && noexcept { std::move(*this).set_error(std::make_exception_ptr(completion::stopped)); }
    env get_env() const noexcept { return around; }

    std::shared_ptr<std::promise<Value>> to;
    env around;
};

template <class Value, class Sender>
Value run_sender(sender_scheduler on, Sender sender, stop_token stop = {}, const std::function<void()>& meanwhile = [] {}) {
    const auto promise = std::make_shared<std::promise<Value>>();
    auto operation = ex::connect(std::move(sender), promising_receiver<Value>{promise, {on, stop}});
    ex::start(operation);
    meanwhile();
    return promise->get_future().get();
}

struct tally {
    int add(int n) { return total += n; }
    int total = 0;
};

TEST_CASE("calls and actors' calls are senders of their values and errors", "[interop][senders]") {
    two_peers mesh;
    const sender_scheduler here(mesh.self());
    CHECK(run_sender<int>(here, remote(mesh.other(), fn<twice>, 21)) == 42);
    CHECK_THROWS_WITH(run_sender<int>(here, remote(mesh.other(), fn<twice>, -1)), Catch::Contains("negative"));
    const auto sum = mesh.self().run(spawn_actor<tally>({.target = mesh.id(1)}));
    CHECK(run_sender<int>(here, sum.call<&tally::add>(3)) == 3);

    pool workers({.threads = 1});
    CHECK(run_sender<int>(sender_scheduler(workers), mesh.self().remote(mesh.other(), fn<twice>, 2)) == 4);
    CHECK_THROWS_AS(run_sender<int>(sender_scheduler(workers), remote(mesh.other(), fn<twice>, 2)), error);
}

TEST_CASE("the receiver's token and the peer's stop request cancel a call that is a sender", "[interop][senders]") {
    two_peers mesh;
    stop_source stop;
    const bool is_by_peer = GENERATE(false, true);
    const auto cancel = [&] {
        CHECK(begun.reaches(1));
        is_by_peer ? mesh.self().request_stop() : static_cast<void>(stop.request_stop());
    };
    CHECK_THROWS_AS(run_sender<void>(sender_scheduler(mesh.self()), remote(mesh.other(), fn<stay>), stop.get_token(), cancel), completion);
    CHECK(was_stopped.reaches(1));
}

TEST_CASE("a task awaits a sender, whose calls get its peer and its cancellation", "[interop][senders]") {
    two_peers mesh;
    const auto call = [&mesh](int x) { return remote(mesh.other(), fn<twice>, x); };
    CHECK(mesh.self().run(from_sender(ex::let_value(ex::just(4), call))) == 8);
    CHECK(mesh.self().run(from_sender(ex::just(1, std::string("two")))) == std::tuple(1, std::string("two")));
    CHECK(outcome_of(mesh.self(), from_sender(ex::let_value(ex::just(-1), call))).message == "negative");

    const auto cancel = [](task<void> waiting) -> task<void> {
        const auto until_begun = []() -> task<void> {
            while (begun.value() == 0) co_await schedule_after(std::chrono::milliseconds(1));
        };
        co_await when_any(std::move(waiting), until_begun());
    };
    mesh.self().run(cancel(from_sender(ex::let_value(ex::just(), [&mesh] { return remote(mesh.other(), fn<stay>); }))));
    CHECK(was_stopped.reaches(1));
}

TEST_CASE("a task returns to its own pool from a sender that completes on another", "[interop][senders]") {
    pool own({.threads = 2}), other({.threads = 2});
    const auto visits = [](pool* home, pool* away) -> task<int> {
        int right = 0;
        for (int i = 0; i < 1000; ++i) {
            auto visit = ex::let_value(sender_scheduler(*away).schedule(), [away] { return ex::just(away->on_worker()); });
            const bool was_away = co_await from_sender(visit);
            right += was_away && home->on_worker() ? 1 : 0;
        }
        co_return right;
    };
    CHECK(sync_wait(own, visits(&own, &other)) == 1000);
}

template <class Value, class Sender>
Value run_bulk(pool& workers, Sender sender) {
    const sender_scheduler on(workers);
    const auto domain = sender_scheduler::query(ex::get_completion_domain_t<ex::set_value_t>());
    return run_sender<Value>(on, domain.transform_sender(ex::set_value, std::move(sender), 0));
}

TEST_CASE("bulk visits each index once, and passes on values and errors", "[interop][senders]") {
    pool workers({.threads = 3});
    const int size = GENERATE(0, 1, 2, 4095, 4097, 100'003);
    const std::vector<int> zeros(static_cast<std::size_t>(size)), ones(zeros.size(), 1);
    const auto one = [](int i, std::vector<int>& all) { ++all.at(static_cast<std::size_t>(i)); };
    const auto chunk = [one](int first, int last, std::vector<int>& all) {
        for (int i = first; i < last; ++i) one(i, all);
    };
    CHECK(run_bulk<std::vector<int>>(workers, ex::bulk_chunked(ex::just(zeros), ex::par, size, chunk)) == ones);
    CHECK(run_bulk<std::vector<int>>(workers, ex::bulk_unchunked(ex::just(zeros), ex::par_unseq, size, one)) == ones);
    CHECK_THROWS_AS(run_bulk<std::vector<int>>(workers, ex::bulk_unchunked(ex::just(zeros), ex::par, size + 1, one)), std::out_of_range);

    std::vector<int> order, ascending(zeros.size());
    std::iota(ascending.begin(), ascending.end(), 0);
    run_bulk<void>(workers, ex::bulk_unchunked(ex::just(), ex::seq, size, [&order](int i) { order.push_back(i); }));
    CHECK(order == ascending);
}

}  // namespace covey_test_interop
