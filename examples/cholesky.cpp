// Blocked Cholesky factorization with Eigen: the serial loops, with each tile operation as a dataflow call.
#include <covey/covey.hpp>
#include <covey/wire/eigen.hpp>

#include <Eigen/Cholesky>

#include <chrono>
#include <cmath>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <stdexcept>
#include <vector>

using covey::fn;
using covey::spawn_object;
using Eigen::Index;

using tile = Eigen::MatrixXd;
using lower_triangle = std::vector<std::vector<covey::object_future<tile>>>;

/// Returns one tile of a symmetric positive definite matrix.
tile generate(std::size_t row, std::size_t column, std::size_t size) {
    const auto n = static_cast<Index>(size);
    return tile::NullaryExpr(n, n, [&](Index down, Index across) {
        const Index i = static_cast<Index>(row) * n + down, j = static_cast<Index>(column) * n + across;
        return i == j ? static_cast<double>(2 + i % 7) : 1 / static_cast<double>(1 + std::abs(i - j));
    });
}

tile factor(tile a) {
    const Eigen::LLT<Eigen::Ref<tile>> in_place(a);
    if (in_place.info() != Eigen::Success) throw std::domain_error("the matrix is not positive definite");
    a.triangularView<Eigen::StrictlyUpper>().setZero();
    return a;
}

tile solve(tile a, const tile& diagonal) {
    diagonal.transpose().triangularView<Eigen::Upper>().solveInPlace<Eigen::OnTheRight>(a);
    return a;
}

tile update(tile a, const tile& left, const tile& right) {
    a.noalias() -= left * right.transpose();
    return a;
}

tile update_diagonal(tile a, const tile& left) {
    a.selfadjointView<Eigen::Lower>().rankUpdate(left, -1);
    return a;
}

/// Returns at once; each call starts when its tiles exist.
lower_triangle cholesky(std::size_t tiles, std::size_t size) {
    lower_triangle a(tiles);
    for (std::size_t i = 0; i < tiles; ++i) {
        for (std::size_t j = 0; j <= i; ++j) a[i].push_back(spawn_object(fn<generate>, i, j, size));
    }
    for (std::size_t k = 0; k < tiles; ++k) {
        a[k][k] = spawn_object(fn<factor>, a[k][k]);
        for (std::size_t i = k + 1; i < tiles; ++i) {
            a[i][k] = spawn_object(fn<solve>, a[i][k], a[k][k]);
            a[i][i] = spawn_object(fn<update_diagonal>, a[i][i], a[i][k]);
            for (std::size_t j = k + 1; j < i; ++j) a[i][j] = spawn_object(fn<update>, a[i][j], a[i][k], a[j][k]);
        }
    }
    return a;
}

/// Kills the first other peer that stores a finished tile.
covey::task<void> kill_a_peer(covey::peer& self, const lower_triangle& result) {
    for (std::size_t i = result.size() / 3; i < result.size(); ++i) {
        for (const covey::object_future<tile>& each : result[i]) {
            const covey::object<tile> stored = co_await each.to_object();
            if (stored.owner() == self.id()) continue;
            co_await covey::tell(covey::on(stored.owner(), {.priority = covey::priority::high}), [] { std::raise(SIGKILL); });
            std::printf("killed a peer with a tile of row %zu\n", i);
            co_return;
        }
    }
    std::puts("no other peer has a tile; try peerd run -n 3");
}

covey::task<double> max_difference(const lower_triangle& result, const tile& serial) {
    double largest = 0;
    for (std::size_t i = 0; i < result.size(); ++i) {
        for (std::size_t j = 0; j <= i; ++j) {
            const tile t = co_await result[i][j].get();
            const Index n = t.rows();
            const auto expected = serial.block(static_cast<Index>(i) * n, static_cast<Index>(j) * n, n, n);
            const double difference = (t - expected).norm();
            if (difference > largest || std::isnan(difference)) largest = difference;
        }
    }
    co_return largest;
}

double seconds() { return std::chrono::duration<double>(std::chrono::steady_clock::now().time_since_epoch()).count(); }

covey::task<int> run(covey::peer& self) {
    const bool kills = self.args().back() == "--kill";
    const auto args = self.args().first(self.args().size() - (kills ? 1 : 0));
    const std::size_t tiles = args.size() > 1 ? std::strtoul(args[1].c_str(), nullptr, 10) : 12;
    const std::size_t size = args.size() > 2 ? std::strtoul(args[2].c_str(), nullptr, 10) : 384;
    if (args.size() > 3 || tiles == 0 || tiles > 256 || size == 0 || size > 32'768 / tiles) {
        std::puts("usage: cholesky [TILES [TILE_SIZE]] [--kill]\nAt most 256 tiles and 32768 rows; the default is 12 tiles of 384 rows.");
        co_return args.back() == "--help" ? 0 : 2;
    }

    const double start = seconds();
    const lower_triangle result = cholesky(tiles, size);
    if (kills) co_await kill_a_peer(self, result);
    co_await result.back().back().wait();  // depends on all other tiles
    const double middle = seconds();
    const tile serial = factor(generate(0, 0, tiles * size));
    std::printf("%zu rows: dataflow %.2f s, serial %.2f s\n", tiles * size, middle - start, seconds() - middle);

    const double difference = co_await max_difference(result, serial);
    std::printf("%s the serial result (difference %.1e)\n", difference < 1e-10 ? "matches" : "DIFFERS from", difference);
    co_return difference < 1e-10 ? 0 : 1;
}

int main(int argc, char** argv) { return covey::run(argc, argv, run); }
