#include <covey/call/function_table.hpp>

#include <covey/call/detail/served.hpp>
#include <covey/core/hash.hpp>

#include <catch2/catch.hpp>

#include <cstring>
#include <string>
#include <vector>

namespace covey_test_table {

using namespace covey;

task<void> refuse_first(served_call&) {
    throw error(errc::bad_argument, "first");
    co_return;
}
task<void> refuse_second(served_call&) {
    throw error(errc::bad_argument, "second");
    co_return;
}
void some_function() {}

// As two files do that each have a function of that name for themselves.
const function_entry twin_one{"covey test: twin", 1, 0, true, nullptr, &refuse_first};
const function_entry twin_two{"covey test: twin", 1, 0, true, nullptr, &refuse_second};
const function_entry single{"covey test: single", 2, 0, true, &some_function, &refuse_first};
const function_entry lambda_like{"covey test: lambda", 3, 8, false, nullptr, &refuse_first};
const function_registration register_all[] = {function_registration(twin_one), function_registration(single),
                                              function_registration(twin_two), function_registration(lambda_like)};
const function_entry late{"covey test: late", 1, 0, true, nullptr, &refuse_first};

TEST_CASE("the frozen table is sorted, dense and found by index, name and address", "[call][function_table]") {
    function_table& table = function_table::instance();
    CHECK(table.by_address(&some_function) == &single);
    table.freeze();
    REQUIRE(table.size() >= 4);
    const function_entry* before = nullptr;
    for (std::uint32_t i = 0; i < table.size(); ++i) {
        const function_entry* const e = table.at(i);
        REQUIRE(e != nullptr);
        CHECK(e->index == i);
        if (before != nullptr) CHECK(std::strcmp(before->name, e->name) <= 0);
        before = e;
    }
    CHECK(table.at(static_cast<std::uint32_t>(table.size())) == nullptr);
    CHECK(table.at(UINT32_MAX) == nullptr);

    REQUIRE(table.by_name(fnv1a("covey test: single")).size() == 1);
    CHECK(table.by_name(fnv1a("covey test: single")).front() == &single);
    CHECK(table.by_name(fnv1a("covey test: no such")).empty());
    CHECK(table.by_name(0).empty());
    CHECK(table.by_name(UINT64_MAX).empty());
    CHECK(table.by_name(fnv1a("covey test: lambda")).empty());  // no name that another build shares
    CHECK(table.by_name(fnv1a("covey test: twin")).size() == 2);
    CHECK(twin_one.index != twin_two.index);
    CHECK(table.by_address(&some_function) == &single);
    CHECK(table.by_address(reinterpret_cast<void (*)()>(&refuse_first)) == nullptr);
}

TEST_CASE("freezing again changes nothing", "[call][function_table]") {
    function_table& table = function_table::instance();
    table.freeze();
    const std::uint64_t digest = table.digest();
    const std::uint32_t index = single.index;
    table.freeze();
    CHECK(table.digest() == digest);
    CHECK(digest != 0);
    CHECK(single.index == index);
}

TEST_CASE("names are made readable", "[call][function_table]") { CHECK(single.readable_name() == "covey test: single"); }

TEST_CASE("a function that is registered after the freeze cannot be called", "[call][function_table]") {
    function_table& table = function_table::instance();
    table.freeze();
    const std::size_t size = table.size();
    table.add(late);
    CHECK(table.size() == size);
    CHECK_NOTHROW(table.check_in_time(single));
    CHECK_THROWS_WITH(table.check_in_time(late), Catch::Contains("covey test: late") && Catch::Contains("load its library"));
}

}  // namespace covey_test_table
