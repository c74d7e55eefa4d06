// Two sides of a lasting channel, over connections that break with items in flight.
#include <peerd/attach/item_window.hpp>

#include <covey/core/random.hpp>

#include <catch2/catch.hpp>

#include <array>

namespace covey_test_item_window {

using namespace peerd;

struct side {
    item_window window;
    item_window::connection connection;
    std::deque<channel_item> in_flight;  // toward it
    std::uint64_t pushed = 0, taken = 0;
};

std::string text_of(std::uint64_t number) { return std::to_string(number) + std::string(number * 7919 % 60'000, 'x'); }

TEST_CASE("a channel delivers each item once and in order, whenever its connections break") {
    constexpr std::uint64_t count = 300;
    const auto seed = GENERATE(range<std::uint64_t>(1, 21));
    CAPTURE(seed);
    covey::random_source dice(seed);
    std::array<side, 2> sides;
    for (int step = 0; sides[0].taken + sides[1].taken != 2 * count; ++step) {
        if (step == 1'000'000) FAIL("it is stuck");
        const std::size_t index = dice.below(2);
        side &own = sides.at(index), &other = sides.at(1 - index);
        if (dice.chance(0.005)) {
            for (side& each : sides) {
                each.connection = {};
                each.in_flight.clear();
                each.window.acknowledge_soon();
            }
        }
        if (own.pushed < count && own.window.has_room()) own.window.push({channel_item::type::data, 0, text_of(own.pushed++)});
        if (auto item = dice.chance(0.7) ? own.window.next(own.connection) : std::nullopt) other.in_flight.push_back(std::move(*item));
        if (!own.in_flight.empty() && dice.chance(0.6)) {
            own.window.receive(own.connection, std::move(own.in_flight.front()));
            own.in_flight.pop_front();
        }
        if (const auto item = dice.chance(0.3) ? own.window.take() : std::nullopt; item && item->text != text_of(own.taken++))
            FAIL("a wrong item at " << own.taken);
    }
    for (side& each : sides) CHECK_FALSE(each.window.take().has_value());
}

TEST_CASE("a channel refuses more than its window, and numbers that were never sent") {
    item_window window;
    item_window::connection connection;
    CHECK_THROWS(window.receive(connection, {channel_item::type::data}));
    CHECK_THROWS(window.receive(connection, {channel_item::type::position, 1}));
    CHECK_THROWS(window.receive(connection, {channel_item::type::acknowledged, 1}));
    window.receive(connection, {channel_item::type::position, 0});
    window.receive(connection, {channel_item::type::data, 0, std::string(item_window::max_bytes, 'x')});
    CHECK_THROWS(window.receive(connection, {channel_item::type::data}));
}

}  // namespace covey_test_item_window
