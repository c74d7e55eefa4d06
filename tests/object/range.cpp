// Spilling on request, and reading parts of objects.
#include <covey/core/random.hpp>
#include <covey/object/detail/spill.hpp>
#include <covey/object/detail/store.hpp>
#include <covey/object/range.hpp>

#include <call/support.hpp>

#include <cstdint>
#include <vector>

namespace covey_test_object_range {

using namespace covey;
using bytes = std::vector<std::uint8_t>;

bytes pattern(std::size_t offset, std::size_t size) {
    bytes all(size);
    for (std::size_t i = 0; i < size; ++i) all[i] = static_cast<std::uint8_t>((offset + i) % 251);
    return all;
}

task<bool> has_pattern(byte_object data, std::size_t offset, std::size_t size) {
    const bytes found = co_await read_range(data, offset, size);
    co_return found == pattern(offset, size);
}

TEST_CASE("a range of an object is read from memory or disk, here or elsewhere, without loading the rest", "[object]") {
    constexpr std::size_t size = (2 << 20) + 1234;
    covey_test_call::group peers(2);
    const byte_object data = peers[0].run(put(pattern(0, size)));
    const std::size_t used = detail::store::of_process()->count().used;
    const bool is_spilled = GENERATE(false, true);
    if (is_spilled) {
        CHECK(peers[0].run(spill(data)));
        CHECK(detail::store::of_process()->count().used <= used - size);
    }

    random_source random(7);
    for (std::size_t i = 0; i < 6; ++i) {
        const std::size_t offset = random.below(size);
        const std::size_t length = random.below(size - offset);
        CHECK(peers[0].run(remote(on(peers.id(i % 2)), fn<has_pattern>, data, offset, length)));
    }
    CHECK(peers[0].run(has_pattern(data, size, 0)));
    CHECK(detail::store::of_process()->count().used <= (is_spilled ? used - size : used));
    CHECK(covey_test_call::outcome_of(peers[0], read_range(data, size - 1, 2)).code == errc::bad_argument);
}

TEST_CASE("a spilled range is checked against the checksums of its own sectors", "[object]") {
    bytes all = pattern(0, 2000);
    const std::vector<std::uint32_t> sums = detail::sector_checksums(std::as_bytes(std::span(all)));
    all[1024] ^= 1;
    const auto checksums = detail::spill_disk::of_process()->write(std::as_bytes(std::span(sums)));
    const auto damaged = detail::spill_disk::of_process()->write(std::as_bytes(std::span(all)));
    CHECK(damaged->read_range(3, 1021, *checksums) == pattern(3, 1021));
    CHECK(damaged->read_range(1536, 464, *checksums) == pattern(1536, 464));
    CHECK_THROWS_WITH(damaged->read_range(3, 1022, *checksums), Catch::Contains("checksum mismatch"));
}

TEST_CASE("an object that is being read is not spilled", "[object]") {
    covey_test_call::group peers(1);
    const byte_object data = peers[0].run(put(pattern(0, 100'000)));
    const auto view = peers[0].run(data.get());
    CHECK_FALSE(peers[0].run(spill(data)));
    CHECK((*view)[252] == 1);
}

}  // namespace covey_test_object_range
