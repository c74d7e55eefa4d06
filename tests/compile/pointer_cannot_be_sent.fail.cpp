// expect: covey: a raw pointer is invalid on another peer
#include <covey/wire/codec.hpp>

void send(covey::byte_buffer& out, const int* p) { covey::wire::encode(out, p); }
