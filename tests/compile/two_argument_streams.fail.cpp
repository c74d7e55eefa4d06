// expect: covey: a function can read one stream from its caller: combine the streams into one
#include <covey/call/expose.hpp>

covey::task<void> reads(covey::stream<int> some, covey::stream<int> more) {
    co_await some.next();
    co_await more.next();
}
template struct covey::expose<reads>;
