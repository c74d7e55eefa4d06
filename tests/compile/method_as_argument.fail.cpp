// expect: the method is a template argument
#include <covey/actor/actor.hpp>

struct counter {
    int add(int n) { return n; }
};

void f(const covey::actor<counter>& a) { a.call(&counter::add, 1); }
