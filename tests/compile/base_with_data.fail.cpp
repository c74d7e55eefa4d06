// expect: job.*covey: this struct has a base class.*void serialize
// only error
#include <covey/covey.hpp>

struct base {
    int id;
};
struct job : base {
    std::string name;
};

job echo(job value) { return value; }
auto call(const job& value) { return covey::remote(covey::fn<echo>, value); }
