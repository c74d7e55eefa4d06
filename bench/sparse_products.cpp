// 200 products with a sparse Eigen matrix that is an object, each a dataflow call on one peer, against direct calls.
//   bench_sparse_products [--repeat 3] [--csv FILE]
#include <support/report.hpp>

#include <covey/core/random.hpp>
#include <covey/covey.hpp>
#include <covey/wire/eigen.hpp>

#include <string>
#include <vector>

namespace bench {
namespace {

using matrix = Eigen::SparseMatrix<double, Eigen::RowMajor>;
constexpr int products = 200;

// Both sides run the same instructions, whose alignment alone changes the time.
[[gnu::noinline]] Eigen::VectorXd multiply(const matrix& a, const Eigen::VectorXd& x) { return a * x; }

matrix random_matrix(int rows, int per_row) {
    covey::random_source random(1);
    std::vector<Eigen::Triplet<double>> entries;
    entries.reserve(static_cast<std::size_t>(rows) * static_cast<std::size_t>(per_row));
    for (int i = 0; i < rows * per_row; ++i)
        entries.emplace_back(i / per_row, static_cast<int>(random.below(static_cast<std::uint64_t>(rows))), 1.0 / per_row);
    matrix made(rows, rows);
    made.setFromTriplets(entries.begin(), entries.end());
    return made;
}

covey::task<covey::object<matrix>> store(const matrix* a) { return covey::put(covey::borrowed(*a)); }

covey::task<Eigen::VectorXd> run_chain(covey::object<matrix> a, Eigen::VectorXd first) {
    covey::object_future<Eigen::VectorXd> x(std::move(first));
    for (int i = 0; i < products; ++i) x = covey::spawn_object(covey::fn<multiply>, a, x);
    co_return co_await x.get();
}

}  // namespace
}  // namespace bench

int main(int argc, char** argv) {
    using namespace bench;
    const arguments given(argc, argv, {"--repeat", "--csv"});
    report out("sparse_products", given);
    covey::peer self({.threads = 1});
    for (const auto& [rows, per_row] : {std::pair(20'000, 50), std::pair(200'000, 5)}) {
        const matrix a = random_matrix(rows, per_row);
        const Eigen::VectorXd first = Eigen::VectorXd::LinSpaced(rows, 0, 1);
        samples ours, direct;
        for (unsigned i = 0; i < given.number("--repeat", 3); ++i) {
            const covey::object<matrix> stored = self.run(store(&a));  // a new one, so that each round decodes it
            Eigen::VectorXd result, expected = first;
            ours.add(1e3 * seconds([&] { result = self.run(run_chain(stored, first)); }));
            direct.add(1e3 * seconds([&] {
                           for (int step = 0; step < products; ++step) expected = multiply(a, expected);
                       }));
            require(result == expected, "the same result");
        }
        const std::string name = std::to_string(rows) + " rows of " + std::to_string(per_row);
        const figure& f = out.add(compare(name, 1, "ms", ours, direct, "direct calls", {goal::kind::ratio_at_most, 1.2}));
        std::printf("%-20s %7.1f ms, direct %.1f ms  %s %s\n", name.c_str(), f.ours, f.peer, f.goal_text().c_str(), f.verdict());
    }
    return out.write();
}
