#include "expect.hpp"

#include <covey/covey.hpp>
#include <covey/serve.hpp>

#include <span>
#include <vector>

using namespace std::chrono_literals;

// [model]
class model {
public:
    explicit model(int weight) : m_weight(weight) {}

    std::vector<int> predict(std::span<const int> batch) const {
        std::vector<int> results;
        for (const int x : batch) results.push_back(m_weight * x);
        return results;
    }
    using batched = covey::methods<&model::predict>;

private:
    int m_weight;
};
// [/model]

// [stage]
struct pipeline {
    covey::serve::service<model> next;

    covey::task<int> run(int x) const { co_return 1 + co_await next.call<&model::predict>(x); }
    using runs_beside = covey::methods<&pipeline::run>;  // many requests at a time
};
// [/stage]

int negate(int x) { return -x; }

covey::task<int> examples() {
    // [deploy]
    const covey::serve::options options{.name = "model", .min_instances = 0, .max_instances = 8, .idempotent = true};
    const covey::serve::service<model> service = co_await covey::serve::deploy<model>(options, 10);
    const int y = co_await service.call<&model::predict>(4);  // 40; concurrent calls share a batch
    // [/deploy]
    expect(y == 40, "a batched call");

    // [compose]
    const auto front = co_await covey::serve::deploy<pipeline>({.name = "front"}, service);
    const auto function = co_await covey::serve::deploy<negate>({.name = "negate"});
    const int z = co_await function.call(3);
    // [/compose]
    expect(z == -3, "a function");

    co_await service.update(20);  // new constructor arguments
    const int updated = co_await front.call<&pipeline::run>(4);
    expect(updated == 81, "an update");
    co_return 0;
}

int main(int argc, char** argv) {
    return covey::run(argc, argv, [](covey::peer&) { return examples(); });
}
