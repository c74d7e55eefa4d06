// Collectives on Eigen's matrices.
#include <covey/object/spawn_object.hpp>
#include <covey/wire/eigen.hpp>

#include <call/support.hpp>
#include <group/ranks.hpp>

namespace eigen_collectives {

using namespace covey_test_group_model;
using covey_test_group_model::layout;
using by_rows = Eigen::Matrix<double, Eigen::Dynamic, Eigen::Dynamic, Eigen::RowMajor>;

Eigen::MatrixXd numbered(std::size_t factor) {
    Eigen::MatrixXd all(2, 3);
    for (Eigen::Index i = 0; i < all.size(); ++i) all(i) = static_cast<double>(i + 1) * static_cast<double>(factor);
    return all;
}

task<void> use_matrices(cpu_group* g) {
    const Eigen::MatrixXd mine = numbered(g->rank() + 1);
    Eigen::MatrixXd matrix = mine;
    co_await g->all_reduce(matrix, sum);
    require(matrix == numbered(3), "all_reduce");

    Eigen::Array<double, 2, 3, Eigen::RowMajor> array = mine.array();
    co_await g->scan(array, sum);
    require(array.matrix() == numbered(g->rank() == 0 ? 1 : 3), "scan");

    matrix = mine;
    Eigen::Map<Eigen::MatrixXd> map(matrix.data(), 2, 3);
    co_await g->broadcast(map, 1);
    require(matrix == numbered(2), "broadcast of a map");
    matrix = mine;
    auto column = matrix.col(1);
    co_await g->all_reduce(column, maximum);
    require(column == numbered(2).col(1) && matrix.col(0) == mine.col(0), "all_reduce of a column");

    Eigen::MatrixXd resized;
    if (g->rank() == 0) resized = mine;
    co_await g->broadcast(resized);
    require(resized == numbered(1), "broadcast");

    Eigen::MatrixXd all = Eigen::MatrixXd::Zero(2, 6);
    co_await g->gather(mine, all);
    require(g->rank() != 0 || all.rightCols(3) == numbered(2), "gather");
    co_await g->scatter(all, matrix);
    require(matrix == mine, "scatter");
    std::vector<Eigen::MatrixXd> each;
    co_await g->all_gather(mine, each);
    require(each.at(1) == numbered(2), "all_gather of values");

    Eigen::VectorXd vector = Eigen::VectorXd::Ones(4);
    std::vector<double> plain(4, 1);
    task<void> mixed = g->rank() == 0 ? g->all_reduce(vector, sum) : g->all_reduce(plain, sum);
    co_await std::move(mixed);
    require(vector[3] + plain[3] == 3, "a vector beside a std::vector");

    task<void> message = g->rank() == 0 ? g->send(mine, 1) : g->receive(matrix, 0);
    co_await std::move(message);
    require(matrix == numbered(1), "send");

    const std::size_t other = 1 - g->rank();
    Eigen::MatrixXd theirs = numbered(other + 1), expected = mine;
    matrix = mine;
    co_await g->exchange(matrix.row(0), other, other);
    co_await g->exchange(mine.topRightCorner(1, 2), other, matrix.bottomLeftCorner(1, 2), other);
    expected.row(0) = theirs.row(0);
    expected.bottomLeftCorner(1, 2) = theirs.topRightCorner(1, 2);
    require(matrix == expected, "an exchange of rows and blocks");
}

task<void> use_wrongly(cpu_group* g, int how) {
    Eigen::MatrixXd wide = numbered(1), tall = wide.transpose();
    by_rows rows = wide, all(4, 3);
    auto row = wide.row(0);
    const bool is_first = g->rank() == 0;
    task<void> running;
    if (how == 0) running = g->all_reduce(is_first ? wide : tall, sum);
    if (how == 1) running = is_first ? g->all_reduce(wide, sum) : g->all_reduce(rows, sum);
    if (how == 2) running = g->all_reduce(row, sum);
    if (how == 3) running = g->gather(wide, all);
    if (how == 4) running = is_first ? g->send(wide, 1) : g->receive(tall, 0);
    co_await std::move(running);
    co_await g->barrier();
}

TEST_CASE("collectives take dense Eigen types, and refuse shapes that do not match", "[wire]") {
    ranks peers(2, GENERATE(layout::memory, layout::links));
    peers.check(use_matrices);
    const std::array causes{"column-major matrix of 3 rows", "row-major matrix of 3 columns", "not contiguous", "differ in storage order",
                            "column-major matrix of 3 rows"};
    for (int how = 0; how < 5; ++how) {
        for (const std::string& each : peers.run([how](cpu_group* g) { return use_wrongly(g, how); })) {
            CHECK_THAT(each, Catch::Contains(causes.at(static_cast<std::size_t>(how))));
        }
    }
}

by_rows next_matrix(const by_rows& last) { return last.reverse() * 3 + by_rows::Ones(last.rows(), last.cols()); }

/// Two steps on each peer in turn, so that a step reads either the value that was computed or its bytes.
covey::task<by_rows> run_chain(by_rows first, std::array<covey::peer_id, 2> peers) {
    covey::object_future<by_rows> last(std::move(first));
    for (unsigned i = 0; i < 6; ++i) last = covey::spawn_object(covey::on(peers.at(i / 2 % 2)), covey::fn<next_matrix>, last);
    co_return co_await last.get();
}

TEST_CASE("a chain of dense Eigen results has the serial value at any size", "[wire]") {
    covey_test_call::group peers(2);
    const Eigen::Index rows = GENERATE(0, 1, 42, 43, 2731, 100'000);
    by_rows expected = by_rows::Random(rows, 3);
    const by_rows result = peers[0].run(run_chain(expected, {peers.id(0), peers.id(1)}));
    for (int i = 0; i < 6; ++i) expected = next_matrix(expected);
    REQUIRE(result.rows() == rows);
    CHECK((result == expected));
}

}  // namespace eigen_collectives
