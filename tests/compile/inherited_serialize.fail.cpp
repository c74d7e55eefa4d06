// expect: covey: this class adds members but inherits its serialize
#include <covey/covey.hpp>

struct account {
    template <class Archive>
    void serialize(Archive& archive) {
        archive(owner);
    }
    std::string owner;
};
struct savings : account {
    int balance = 0;
};

int balance_of(const savings& value) { return value.balance; }
auto call(const savings& value) { return covey::remote(covey::fn<balance_of>, value); }
