// expect: flags.*covey: this struct has bit-fields.*void save
// only error
#include <covey/covey.hpp>

struct flags {
    unsigned a : 3;
};
struct packet {
    std::vector<flags> all;
};

packet echo(packet value) { return value; }
auto call(const packet& value) { return covey::remote(covey::fn<echo>, value); }
