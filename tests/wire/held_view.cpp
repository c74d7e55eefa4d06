#include <covey/wire/held_view.hpp>

#include <covey/wire/borrowed.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <catch2/catch.hpp>

#include <array>
#include <span>
#include <string>
#include <string_view>
#include <vector>

using namespace covey;
using namespace covey::wire;

namespace {

using floats = held_view<std::span<const float>>;
using text = held_view<std::string_view>;

template <class T>
byte_buffer bytes_of(const T& value) {
    byte_buffer out;
    encode(out, value);
    return out;
}

}  // namespace

TEST_CASE("a view refers to what stays, and takes what is moved", "[wire][view]") {
    std::vector<float> there{1, 2, 3};
    const float* const first = there.data();
    floats referring = there;
    CHECK(referring.view().data() == first);
    CHECK(floats(std::span<const float>(there)).view().data() == first);
    CHECK(floats(std::span<float>(there)).view().data() == first);

    floats copy = referring;
    copy.own();
    CHECK(copy.view().data() != first);
    CHECK(std::vector<float>(copy.view().begin(), copy.view().end()) == there);

    floats lent = borrowed(there);
    lent.own_unless_borrowed();
    CHECK(lent.view().data() == first);

    floats taken = std::move(there);
    CHECK(taken.view().data() == first);
    const floats moved = std::move(taken);
    CHECK(moved.view().data() == first);
    // Neither container nor view, and soon gone.
    const floats array = std::array<float, 2>{4, 5};
    CHECK(std::vector<float>(array.view().begin(), array.view().end()) == std::vector<float>{4, 5});

    const char* const words = "some words";
    CHECK(text(words).view().data() == words);
    CHECK(text("a literal").view() == "a literal");
    CHECK(text(std::string("a string that is moved")).view() == "a string that is moved");
    static_assert(std::is_convertible_v<const std::string&, text> && !std::is_convertible_v<int, text>);
    static_assert(!std::is_convertible_v<std::vector<double>, floats>);
}

TEST_CASE("a view travels as the container does", "[wire][view]") {
    const std::vector<float> numbers{1.5f, -2};
    CHECK(as_text(bytes_of(floats(numbers)).view()) == as_text(bytes_of(numbers).view()));
    CHECK(as_text(bytes_of(text("abc")).view()) == as_text(bytes_of(std::string("abc")).view()));
    const std::vector<std::string> names{"a", "", "long enough to be on the heap"};
    const held_view<std::span<const std::string>> shown = names;
    CHECK(as_text(bytes_of(shown).view()) == as_text(bytes_of(names).view()));
    static_assert(std::is_same_v<owned_t<std::span<const float>>, std::vector<float>> && std::is_same_v<owned_t<int>, int>);
    static_assert(std::is_same_v<kept_t<std::string_view>, text> && std::is_same_v<kept_t<std::string>, std::string>);

    const auto back = decode<held_view<std::span<const std::string>>>(bytes_of(names).view());
    CHECK(std::vector<std::string>(back.view().begin(), back.view().end()) == names);
    CHECK_THROWS_AS(decode<floats>(bytes_of(std::string("abc")).view()), error);
}

TEST_CASE("large ones are sent from where they lie, and read to where they stay", "[wire][view]") {
    static_assert(may_be_large<floats> && may_be_large<text> && !may_be_large<held_view<std::span<const std::string>>>);
    std::vector<float> numbers(100'000);
    for (std::size_t i = 0; i < numbers.size(); ++i) numbers[i] = static_cast<float>(i);
    byte_buffer out;
    apart_output apart;
    encode_apart(out, apart, floats(numbers), 7);
    REQUIRE(apart.ranges().size() == 1);
    CHECK(apart.ranges()[0].data() == reinterpret_cast<const std::byte*>(numbers.data()));
    CHECK(apart.bytes() == numbers.size() * sizeof(float));
    CHECK(out.size() < 100);

    floats back;
    int seven = 0;
    apart_input in(apart.bytes());
    decode_apart(out.view(), in, back, seven);
    CHECK(seven == 7);
    const bytes_view all = apart.ranges()[0];
    for (std::size_t at = 0; at < all.size(); at += 50'000) {
        const std::size_t n = std::min<std::size_t>(50'000, all.size() - at);
        std::memcpy(in.room(n).data(), all.data() + at, n);
    }
    CHECK(in.is_complete());
    CHECK(std::vector<float>(back.view().begin(), back.view().end()) == numbers);
}
