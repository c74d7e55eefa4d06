// expect: covey: a span parameter must be a std::span<const T>
#include <covey/call/expose.hpp>

#include <span>

void fill(std::span<int> out) {
    for (int& n : out) n = 1;
}
template struct covey::expose<fill>;
