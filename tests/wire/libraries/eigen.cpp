#include <covey/wire/eigen.hpp>

#include <wire/round_trip.hpp>

namespace eigen_test {

using namespace covey_test_wire;

struct model {
    Eigen::MatrixXd weights;
    Eigen::Vector3f bias;
    Eigen::Array<bool, Eigen::Dynamic, 2, Eigen::RowMajor> mask;
};

TEST_CASE("dense Eigen types are serializable", "[wire]") {
    const model value{Eigen::MatrixXd{{1, 2, 3}, {4, 5, 6}}, {7, 8, 9}, decltype(model::mask){{false, true}, {false, false}}};
    const model copy = round_trip(value);
    CHECK((copy.weights == value.weights && copy.bias.z() == 9 && copy.mask(0, 1) && !copy.mask(1, 0)));
    CHECK(round_trip(Eigen::MatrixXd(0, 5)).cols() == 5);
    CHECK(hex_of(value.mask) == "020200010000");
    check_damaged_input(value);
}

TEST_CASE("an Eigen shape is checked before memory is allocated", "[wire]") {
    const std::string two_to_32 = "\x80\x80\x80\x80\x10";
    CHECK_THROWS_WITH(decoded<Eigen::MatrixXd>(two_to_32 + two_to_32), Catch::Contains("4294967296 x 4294967296"));
    CHECK_THROWS_WITH(decoded<Eigen::Vector3f>("\4\1" + std::string(16, 0)), Catch::Contains("4 x 1"));
}

template <class Sparse>
void check_sparse(Eigen::Index rows, Eigen::Index cols, std::mt19937& random) {
    Sparse matrix(rows, cols);
    for (int i = 0; i < 10 && rows * cols != 0; ++i) {
        const auto at = static_cast<Eigen::Index>(random()) % (rows * cols);
        matrix.coeffRef(at % rows, at / rows) = static_cast<typename Sparse::Scalar>(i);  // uncompressed, and with a stored zero
    }
    const Sparse copy = round_trip(matrix);
    REQUIRE((copy.rows() == rows && copy.cols() == cols && copy.nonZeros() == matrix.nonZeros()));
    for (Eigen::Index at = 0; at < rows * cols; ++at) CHECK(copy.coeff(at % rows, at / rows) == matrix.coeff(at % rows, at / rows));
    check_damaged_input(matrix);
}

TEST_CASE("sparse Eigen types are serializable", "[wire]") {
    std::mt19937 random(1);
    check_sparse<Eigen::SparseMatrix<double>>(5, 7, random);
    check_sparse<Eigen::SparseMatrix<double>>(0, 3, random);
    check_sparse<Eigen::SparseMatrix<int, Eigen::RowMajor, std::int64_t>>(6, 2, random);
    check_sparse<Eigen::SparseVector<float>>(300, 1, random);
}

TEST_CASE("the indices and sizes of a sparse matrix are checked", "[wire]") {
    using sparse = Eigen::SparseMatrix<std::int8_t>;
    CHECK(decoded<sparse>("\3\1\2\2\1x\2y").coeff(2, 0) == 'y');
    CHECK_THROWS_WITH(decoded<sparse>("\3\1\2\2\2x\1y"), Catch::Contains("out of order"));
    CHECK_THROWS_WITH(decoded<sparse>("\3\1\2\2\1x\1y"), Catch::Contains("out of order"));
    CHECK_THROWS_WITH(decoded<sparse>("\3\1\2\2\1x\3y"), Catch::Contains("out of range"));
    CHECK_THROWS_WITH(decoded<sparse>("\3\1\1\2\1x\2y"), Catch::Contains("more coefficients"));
    CHECK_THROWS_WITH(decoded<sparse>("\3\1\3\2\1x\2y"), Catch::Contains("fewer coefficients"));
    CHECK_THROWS_WITH(decoded<sparse>("\3\x80\x80\x80\x80\4\1\1\1x"), Catch::Contains("3 x 1073741824"));
    CHECK_THROWS_WITH(decoded<Eigen::SparseVector<std::int8_t>>("\3\2\1\1\1x\1"), Catch::Contains("3 x 2"));
}

}  // namespace eigen_test
