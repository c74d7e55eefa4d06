// expect: covey: this class adds members but inherits its serialize
#include <covey/wire/codec.hpp>

class account {
    friend class cereal::access;
    template <class Archive>
    void serialize(Archive& archive) {
        archive(m_number);
    }
    int m_number = 0;
};
struct savings : account {
    int balance = 0;
};

void save(covey::byte_buffer& out, const savings& value) { covey::wire::encode(out, value); }
