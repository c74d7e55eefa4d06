// Copies of an object's bytes that are made page by page.
#include <covey/object/object.hpp>
#include <covey/object/private_copy.hpp>

#include <call/support.hpp>

#include <algorithm>
#include <vector>

namespace covey_test_object_private_copy {

using namespace covey;

task<object_view<std::vector<std::byte>>> stored(std::size_t size) {
    std::vector<std::byte> bytes(size);
    for (std::size_t i = 0; i < size; ++i) bytes[i] = static_cast<std::byte>(i % 251);
    const object<std::vector<std::byte>> data = co_await put(bytes);
    co_return co_await data.get();
}

TEST_CASE("a private copy equals its part of an object, and a write changes neither the object nor other copies", "[object]") {
    covey_test_call::group peers(1);
    for (const std::size_t size : {std::size_t{5000}, std::size_t{1} << 20}) {  // on the heap, and in shared memory
        const object_view<std::vector<std::byte>> view = peers[0].run(stored(size));
        const bytes_view part = view->subspan(100, size - 123);
        const private_copy changed(part), unchanged(part);
        REQUIRE(std::ranges::equal(changed.bytes(), part));
        std::ranges::fill(changed.bytes(), std::byte{255});
        CHECK(std::ranges::count(*view, std::byte{255}) == 0);
        CHECK(std::ranges::equal(unchanged.bytes(), part));
    }
    CHECK(private_copy(bytes_view()).bytes().empty());
}

}  // namespace covey_test_object_private_copy
