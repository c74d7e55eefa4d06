// Solves Poisson's equation on a square by conjugate gradients with Eigen. One iteration is recorded, and then runs on all peers.
//   conjugate_gradients [SIDE] [--kill]
#include <covey/covey.hpp>
#include <covey/flow.hpp>
#include <covey/wire/eigen.hpp>

#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <numeric>
#include <string>
#include <vector>

namespace cg {

using covey::fn;
using Eigen::Index;
using vector = Eigen::VectorXd;
using matrix = Eigen::SparseMatrix<double, Eigen::RowMajor>;
constexpr Index blocks = 12;  // of rows of the grid

/// Returns a block's rows of the five-point Laplacian. Its columns also cover one row of the grid above the block and one below.
matrix laplacian(Index side) {
    const Index size = side / blocks * side;
    std::vector<Eigen::Triplet<double, Index>> entries;
    for (Index i = 0; i < size; ++i) {
        entries.insert(entries.end(), {{i, i, -1}, {i, side + i, 4}, {i, 2 * side + i, -1}});
        if (i % side != 0) entries.emplace_back(i, side + i - 1, -1);
        if (i % side != side - 1) entries.emplace_back(i, side + i + 1, -1);
    }
    matrix made(size, size + 2 * side);
    made.setFromTriplets(entries.begin(), entries.end());
    return made;
}
vector filled(Index size, double each) { return vector::Constant(size, each); }
vector edges(const vector& p, Index side) { return (vector(2 * side) << p.head(side), p.tail(side)).finished(); }
vector multiply(const matrix& a, const vector& above, const vector& p, const vector& below) {
    const Index side = above.size() / 2;
    return a * (vector(a.cols()) << above.tail(side), p, below.head(side)).finished();
}
double dot(const vector& a, const vector& b) { return a.dot(b); }
double total(const std::vector<double>& parts) { return std::accumulate(parts.begin(), parts.end(), 0.0); }
double divide(double a, double b) { return a / b; }
vector advance(vector y, double sign, double alpha, const vector& x) { return std::move(y += sign * alpha * x); }
vector turn(vector p, double beta, const vector& r) { return std::move(p = r + beta * p); }
bool is_small(double squared_residual, Index side) { return squared_residual < 1e-12 * static_cast<double>(side * side); }

/// Runs each call at once, so that the same loops give the serial result.
struct serial {
    template <class F, class... Args>
    auto call(F /*function*/, Args&&... args) {
        return F::function(std::forward<Args>(args)...);
    }
    template <class State, class Body>
    std::uint64_t repeat(std::uint64_t max_iterations, State /*state*/, const Body& body) {
        std::uint64_t done = 0;
        for (bool stop = false; !stop && done < max_iterations; ++done) stop = body(done);
        return done;
    }
};

/// Returns the solution's blocks and the number of iterations.
template <class Graph>
auto solve(Graph& g, Index side) {
    const auto each_block = [](const auto& make) {
        std::vector<decltype(make(0U))> all;
        all.reserve(blocks);
        for (std::size_t b = 0; b < blocks; ++b) all.push_back(make(b));
        return all;
    };
    const auto inner = [&](const auto& u, const auto& v) {
        return g.call(fn<total>, each_block([&](auto b) { return g.call(fn<dot>, u[b], v[b]); }));
    };
    const auto constant = [&](double each) { return each_block([&](auto) { return g.call(fn<filled>, side / blocks * side, each); }); };
    const auto a = each_block([&](auto) { return g.call(fn<laplacian>, side); });
    const auto boundary = g.call(fn<filled>, 2 * side, 0.0);
    auto x = constant(0), r = constant(1), p = r;
    auto rr = inner(r, r);
    const auto iterations = g.repeat(100'000, std::tie(x, r, p, rr), [&](auto /*iteration*/) {
        const auto rim = each_block([&](auto b) { return g.call(fn<edges>, p[b], side); });
        const auto q = each_block([&](auto b) {
            return g.call(fn<multiply>, a[b], b > 0 ? rim[b - 1] : boundary, p[b], b + 1 < blocks ? rim[b + 1] : boundary);
        });
        const auto alpha = g.call(fn<divide>, rr, inner(p, q));
        for (std::size_t b = 0; b < blocks; ++b) {
            x[b] = g.call(fn<advance>, std::move(x[b]), 1.0, alpha, p[b]);
            r[b] = g.call(fn<advance>, std::move(r[b]), -1.0, alpha, q[b]);
        }
        const auto before = std::exchange(rr, inner(r, r));
        const auto beta = g.call(fn<divide>, rr, before);
        for (std::size_t b = 0; b < blocks; ++b) p[b] = g.call(fn<turn>, std::move(p[b]), beta, r[b]);
        return g.call(fn<is_small>, rr, side);
    });
    return std::pair(x, iterations);
}

double seconds() { return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count(); }

covey::task<void> kill_later(covey::peer_id victim, double delay) {
    if (!victim) co_return;
    co_await covey::schedule_after(std::chrono::duration<double>(delay));
    co_await covey::tell(covey::on(victim, {.priority = covey::priority::high}), [] { std::raise(SIGKILL); });
    std::puts("killed a peer");
}

covey::task<int> run(covey::peer& self) {
    std::vector<std::string> args(self.args().begin() + 1, self.args().end());
    const bool kills = std::erase(args, "--kill") != 0;
    const Index side = args.empty() ? 720 : std::strtol(args[0].c_str(), nullptr, 10);
    const std::vector<covey::member> peers = self.members();
    if (args.size() > 1 || side <= 0 || side > 12'000 || side % blocks != 0 || (kills && peers.size() == 1)) {
        std::puts(
            "usage: conjugate_gradients [SIDE] [--kill]\nSIDE is a multiple of 12, by default 720. --kill needs peerd run -n 2 or more.");
        co_return args == std::vector<std::string>{"--help"} ? 0 : 2;
    }
    const double start = seconds();
    serial here;
    const auto expected = solve(here, side);
    const double serial_time = seconds() - start;

    covey::flow::recording graph;
    const auto pending = solve(graph, side);
    const covey::peer_id victim = kills ? peers[peers[0].id() == self.id() ? 1 : 0].id() : covey::peer_id{};
    const auto both = co_await covey::when_all(graph.run(pending.first, pending.second),
                                               kill_later(victim, serial_time / 2 / static_cast<double>(peers.size())));
    const auto& [solution, iterations] = std::get<0>(both);
    const double time = seconds() - start - serial_time;

    std::printf("%ld unknowns, %lu iterations: %.2f s, serial %.2f s, speed-up %.2f\n", side * side, iterations, time, serial_time,
                serial_time / time);
    const bool is_equal = solution == expected.first && iterations == expected.second;
    std::puts(is_equal ? "the solution has the same bits as the serial one" : "the solution DIFFERS from the serial one");
    co_return is_equal ? 0 : 1;
}

}  // namespace cg

int main(int argc, char** argv) { return covey::run(argc, argv, cg::run); }
