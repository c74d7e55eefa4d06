#include "app.hpp"

#include <cstdio>

covey::task<int> print_squares(covey::peer& self) {
    int peers = 0, sum = 0;
    for (const covey::member& each : self.members()) sum += co_await square_on(each.id(), ++peers);
    std::printf("%d peers, sum %d\n", peers, sum);
    co_return 0;
}
