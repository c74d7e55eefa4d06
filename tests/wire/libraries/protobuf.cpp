#include <covey/wire/protobuf.hpp>

#include <google/protobuf/timestamp.pb.h>
#include <wire/round_trip.hpp>

namespace protobuf_test {

using namespace covey_test_wire;
using google::protobuf::Timestamp;

struct event {
    Timestamp at;
    std::vector<Timestamp> earlier;
};

TEST_CASE("protobuf messages are serializable", "[wire]") {
    event value;
    value.at.set_seconds(5);
    value.earlier = {Timestamp(), value.at};
    CHECK(hex_of(value) == "0208050200020805");
    CHECK(round_trip(value).earlier.at(1).seconds() == 5);
    CHECK(round_trip(std::make_shared<Timestamp>(value.at))->seconds() == 5);
    CHECK_THROWS_WITH(decoded<Timestamp>("\1\x08"), Catch::Contains("protobuf cannot parse"));
    check_damaged_input(value);
}

}  // namespace protobuf_test
