// expect: covey: this class adds members but inherits its serialize
#include <covey/covey.hpp>

struct http_error : std::runtime_error {
    using runtime_error::runtime_error;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(status);
    }
    int status = 0;
};
struct throttled : http_error {
    using http_error::http_error;
    int seconds = 0;
};
template struct covey::expose_exception<throttled>;
