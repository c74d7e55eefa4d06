// The code of the pages on streaming methods, actor pools, compiled graphs and recordings.
#include "expect.hpp"

#include <covey/actor/pool.hpp>
#include <covey/covey.hpp>
#include <covey/flow.hpp>

#include <cmath>
#include <optional>
#include <string>
#include <vector>

// [model]
class model {
public:
    explicit model(int weight) : m_weight(weight) {}
    int scale(int x) const { return m_weight * x; }
    int combine(int a, int b) const { return m_weight + a + b; }
    covey::stream<int> multiples(int count) const {
        for (int i = 1; i <= count; ++i) co_yield scale(i);
    }

private:
    int m_weight;
};
// [/model]

covey::task<void> streams() {
    // [stream]
    const covey::actor<model> a = co_await covey::spawn_actor<model>(10);
    covey::stream<int> items = a.call<&model::multiples>(3);
    int sum = 0;
    while (const std::optional<int> item = co_await items.next()) sum += *item;  // 60
    // [/stream]
    expect(sum == 60, "streaming methods");
}

covey::task<void> pools() {
    // [pool]
    const auto pool = co_await covey::spawn_pool<model>({.min_instances = 0, .max_instances = 8}, 10);
    const int y = co_await pool.call<&model::scale>(4);  // starts an instance
    co_await pool.stop();
    // [/pool]
    expect(y == 40, "actor pools");
}

covey::task<void> graphs() {
    // [graph]
    const covey::actor<model> first = co_await covey::spawn_actor<model>(2);
    const covey::actor<model> second = co_await covey::spawn_actor<model>(100);

    const auto in = covey::flow::input<int>();
    const auto doubled = covey::flow::call<&model::scale>(first, in);
    const auto out = covey::flow::call<&model::combine>(second, doubled, in);
    const auto graph = co_await covey::flow::connect({.in_flight = 8}, out);

    const int y = co_await graph.call(3);  // 109
    const std::string dot = graph.to_dot();
    // [/graph]
    expect(y == 109 && dot.find("model::combine") != std::string::npos, "compiled graphs");
}

// [recording]
double average(double left, double right) { return (left + right) / 2; }

covey::task<std::vector<double>> diffuse(std::size_t width) {
    covey::flow::recording graph;
    std::vector<covey::flow::value<double>> cells(width, graph.constant(0.0));
    cells.back() = graph.constant(1.0);
    graph.repeat(1000, std::tie(cells), [&](auto /*iteration*/) {
        const auto old = cells;
        for (std::size_t i = 1; i + 1 < width; ++i) cells[i] = graph.call(covey::fn<average>, old[i - 1], old[i + 1]);
    });
    co_return co_await graph.run(cells);  // a straight line from 0 to 1
}
// [/recording]

covey::task<void> all() {
    co_await streams();
    co_await pools();
    co_await graphs();
    const std::vector<double> line = co_await diffuse(9);
    expect(std::abs(line[2] - 0.25) < 1e-9, "recordings");
}

int main(int argc, char** argv) {
    return covey::run(argc, argv, [](covey::peer&) { return all(); });
}
