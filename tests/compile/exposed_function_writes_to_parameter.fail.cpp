// expect: covey: a parameter is a non-const reference: the caller would not see the changes
#include <covey/call/expose.hpp>

void fill(int& out) { out = 1; }

template struct covey::expose<fill>;
