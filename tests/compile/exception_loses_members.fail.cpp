// expect: covey: this exception has members that would be lost
// only error
#include <covey/covey.hpp>

struct http_error : std::runtime_error {
    using runtime_error::runtime_error;
    int status = 0;
};
template struct covey::expose_exception<http_error>;
