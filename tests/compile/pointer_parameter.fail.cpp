// expect: covey: a parameter is a pointer, which is invalid on another peer: take a std::string, a std::vector or a value
#include <covey/call/expose.hpp>

int first(const int* numbers) { return *numbers; }
template struct covey::expose<first>;
