#include "app.hpp"

covey::task<int> square_on(covey::peer_id target, int number) {
    const auto square = [](int x) { return x * x; };
    co_return co_await covey::remote(covey::on(target), square, number);
}
