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

}  // namespace eigen_test
