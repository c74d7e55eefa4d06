// expect: covey: name this struct first
#include <covey/place/reduce.hpp>

#include <array>
#include <string>

std::size_t length(const std::string& text) { return text.size(); }

covey::task<void> f(std::string a) { co_await covey::map(std::array<std::string, 2>{a, a}, length); }
