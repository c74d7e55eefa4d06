// expect: label.*covey: this type has no default constructor.*placeholder<T>
// only error
#include <covey/covey.hpp>

struct label {
    explicit label(const char* from) : text(from) {}
    template <class Archive>
    void serialize(Archive& archive) {
        archive(text);
    }
    std::string text;
};

label echo(label value) { return value; }
auto call(const label& value) { return covey::remote(covey::fn<echo>, value); }
