// Function pointers that are sent by name.
#include <covey/call/portable_function.hpp>
#include <covey/wire/codec.hpp>

#include <catch2/catch.hpp>

namespace covey_test_portable_function {

using namespace covey;
using function = portable_function<int(const int*)>;

template <int Factor>
int times(const int* x) {
    return Factor * *x;
}

TEST_CASE("a portable function is the same function after it was serialized", "[call]") {
    const int x = 7;
    byte_buffer bytes;
    wire::encode(bytes, function::of<&times<3>>());
    CHECK(wire::decode<function>(bytes.view())(&x) == 21);
    CHECK(function::of<&times<5>>()(&x) == 35);
    CHECK_THROWS_WITH(function()(&x), Catch::Contains("same build"));
}

}  // namespace covey_test_portable_function
