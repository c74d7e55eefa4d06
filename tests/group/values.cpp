// Collectives on serialized values: the choice of overload, handles and mistakes. model.hpp checks random sizes.
#include "ranks.hpp"

#include <covey/object/object.hpp>

#include <array>
#include <map>
#include <memory>
#include <string>
#include <vector>

namespace covey_test_group_values {

using namespace covey_test_group_model;

task<void> exchange_kinds(cpu_group* g) {
    const std::size_t me = g->rank();
    std::string text(me, 'a');
    co_await g->broadcast_value(text, 2);
    std::vector<std::string> words(me, "word");
    co_await g->broadcast(words, 1);
    auto only = std::make_unique<std::size_t>(me);
    co_await g->broadcast(only, 1);
    require(text == "aa" && words.size() == 1 && words[0] == "word" && *only == 1, "broadcast replaces the value");

    std::vector<bool> is_odd;
    co_await g->all_gather(me % 2 == 1, is_odd);
    bool mine = false;
    co_await g->scatter(is_odd, mine);
    require(is_odd.size() == 3 && mine == (me == 1), "bools are values too");

    const std::vector<int> numbers(me, 7);
    std::vector<std::vector<int>> rows;
    co_await g->gather(numbers, rows, 1);
    require(me == 1 ? rows.size() == 3 && rows[0].empty() && rows[2] == std::vector<int>(2, 7) : rows.empty(), "rows differ in size");
}

TEST_CASE("collectives take values of many kinds", "[group][values]") { ranks(3, layout::memory).check(&exchange_kinds); }

/// Rank 0's value has no handle.
task<void> exchange_handles(cpu_group* g) {
    std::vector<object<std::size_t>> mine;
    mine.reserve(g->rank());
    for (std::size_t i = 0; i < g->rank(); ++i) mine.push_back(co_await put(g->rank()));
    std::vector<std::vector<object<std::size_t>>> all;
    co_await g->all_gather(mine, all);
    co_await g->broadcast(mine, 1);
    require(mine.size() == 1 && all[0].empty() && all[2].size() == 2, "all handles arrive");
    const auto from_root = co_await mine[0].get();
    const auto gathered = co_await all[2][1].get();
    require(*from_root == 1 && *gathered == 2, "their objects can be read");
    co_await g->barrier();
}

TEST_CASE("values may contain object handles", "[group][values]") { ranks(3, layout::memory).check(&exchange_handles); }

task<void> make_mistake(cpu_group* g, std::size_t which) {
    std::string text(g->rank(), 'a');
    std::vector<std::string> texts(1);
    std::map<int, int> table;
    task<void> call;
    switch (which) {
        case 0: call = g->broadcast(text); break;
        case 1: call = g->rank() == 0 ? g->broadcast(table) : g->broadcast(texts); break;
        case 2: call = g->scatter(texts, text); break;
        default: call = g->gather(text, texts, 2); break;
    }
    co_await std::move(call);
}

TEST_CASE("every rank learns the cause of a mistake with values", "[group][values]") {
    const std::array causes{"use broadcast_value", "values whose type has the hash", "`all` has 1 values", "the root does not exist"};
    ranks two(2, layout::memory);
    for (std::size_t i = 0; i < causes.size(); ++i) {
        for (const std::string& each : two.run([i](cpu_group* g) { return make_mistake(g, i); }))
            CHECK_THAT(each, Catch::Contains(causes[i]));
    }
}

}  // namespace covey_test_group_values
