// expect: covey: a shared argument of a map does not convert
#include <covey/covey.hpp>

int at(std::size_t index, const std::vector<int>& table) { return table[index]; }
auto call(const std::vector<std::size_t>& inputs) { return covey::map(inputs, covey::fn<at>, std::size_t{5}); }
