// expect: covey: tell\(\) cannot call a function that takes a stream: use remote
#include <covey/call/tell.hpp>

covey::stream<int> numbers(int n) {
    for (int i = 0; i < n; ++i) co_yield i;
}
covey::task<void> reads(covey::stream<int> all) { co_await all.next(); }

covey::task<void> f(covey::peer_id to) { co_await covey::tell(covey::on(to), covey::fn<reads>, numbers(3)); }
