// Function names as people see them, for the symbols of both compilers.
#include <covey/call/function_table.hpp>
#include <covey/call/remote.hpp>

#include <catch2/catch.hpp>

#include <concepts>
#include <string>

namespace covey_test_readable_names {

using namespace covey;

std::string shown(const char* mangled) { return function_entry{mangled}.readable_name(); }

template <auto F>
std::string name_of() {
    return detail::call_target<detail::fn_t<F>>::entry({}).readable_name();
}

template <std::integral T>
T constrained(T value) {
    return value;
}
template <class T>
    requires std::integral<T>
T required(T value) {
    return value;
}
template <auto N>
int with_auto(int value) {
    return value + N;
}
template <std::integral T>
std::string name_of_lambda(T /*unused*/) {
    const auto lambda = [](int value) { return value; };
    return detail::call_target<std::remove_const_t<decltype(lambda)>, int>::entry(lambda).readable_name();
}

TEST_CASE("templates have readable names", "[call]") {
    CHECK_THAT(name_of<&constrained<int>>(), Catch::Contains("covey_test_readable_names::constrained<"));
    CHECK_THAT(name_of<&required<int>>(), Catch::Contains("covey_test_readable_names::required<"));
    CHECK_THAT(name_of<&with_auto<3>>(), Catch::Contains("covey_test_readable_names::with_auto<3>"));
    CHECK_THAT(name_of_lambda(1), Catch::Contains("covey_test_readable_names::name_of_lambda<"));
}

TEST_CASE("a name that is not mangled is shown as it is", "[call]") {
    for (const char* text : {"", "Z", "ZN", "ZNS", "Z999999999999999999999999", "TnDa", "covey test: plain"}) CHECK(shown(text) == text);
}

}  // namespace covey_test_readable_names
