// expect: covey: name this struct first
// Each type whose name starts with to_ must cause an error.
#include <covey/covey.hpp>
#include <covey/durable.hpp>
#include <covey/train.hpp>

#include <string>

#define OWNING(name)      \
    struct name {         \
        std::string text; \
    }
OWNING(to_on_every);
OWNING(to_gang);
OWNING(to_broadcast);
OWNING(to_spawn);
OWNING(to_channel);
OWNING(to_co_invoke);
OWNING(to_parallel_reduce);
OWNING(to_get_or_spawn);
OWNING(to_spawn_mesh);
OWNING(to_call_all);
OWNING(to_run_team);
OWNING(to_commit);
OWNING(to_train);
OWNING(to_push);
OWNING(to_put);
OWNING(to_state);
OWNING(to_step);

template <class T>
covey::task<int> take(T) {
    co_return 0;
}
template <class Context, class T>
covey::task<int> take_after(Context&, T) {
    co_return 0;
}
struct holder {
    explicit holder(const to_get_or_spawn&) {}
    explicit holder(const to_spawn_mesh&) {}
    void set(const to_call_all&) {}
};

covey::task<void> calls(std::vector<covey::member> all, covey::gang places, covey::actor_mesh<holder> mesh, covey::team& team) {
    using covey::fn;
    co_await covey::on_every(all, fn<take<to_on_every>>, to_on_every{"a"});
    co_await covey::on_every(places, fn<take<to_gang>>, to_gang{"a"});
    co_await covey::broadcast(fn<take<to_broadcast>>, to_broadcast{"a"});
    co_await covey::spawn(fn<take<to_spawn>>, to_spawn{"a"});
    covey::channel<to_channel> queue(1);
    co_await queue.send({"a"});
    co_await covey::co_invoke(&take<to_co_invoke>, to_co_invoke{"a"});
    const std::vector<to_parallel_reduce> items;
    co_await covey::parallel_reduce(items, to_parallel_reduce{"a"}, [](auto a, const auto&) { return a; });
    co_await covey::get_or_spawn<holder>("name", to_get_or_spawn{"a"});
    co_await covey::spawn_mesh<holder>(2, to_spawn_mesh{"a"});
    co_await mesh.call_all<&holder::set>(to_call_all{"a"});
    co_await covey::run_team({}, fn<take_after<covey::team, to_run_team>>, to_run_team{"a"});
    const covey::cpu_group group = co_await team.join();
    co_await team.commit(group, to_commit{"a"});
    co_await covey::train::run({}, fn<take_after<covey::train::session, to_train>>, to_train{"a"});
}

covey::task<void> stores(covey::durable::queue<to_push> queue, covey::durable::dict<int, to_put> dict, covey::durable::workflow flow) {
    co_await queue.push(to_push{"a"});
    co_await dict.put(1, to_put{"a"});
    co_await covey::durable::state<to_state>::open("name", {}, {"a"});
    co_await flow.step("name", covey::fn<take<to_step>>, to_step{"a"});
}
