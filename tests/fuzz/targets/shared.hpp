// Graphs of shared_ptrs. They are compared as bytes, because a walk through one can take exponential time.
#pragma once

#include <covey/wire/codec.hpp>

#include <fuzz/targets/support.hpp>

namespace covey_fuzz {

struct instance_count {
    static inline std::size_t live = 0;

    instance_count() noexcept { ++live; }
    instance_count(const instance_count&) noexcept { ++live; }
    instance_count& operator=(const instance_count&) = default;
    ~instance_count() { --live; }

    template <class Archive>
    void serialize(Archive& /*archive*/) {}
};

struct shared_node {
    std::shared_ptr<const std::string> text;
    std::vector<std::shared_ptr<shared_node>> children;
    instance_count count;
};

inline void shared(bytes_view bytes) {
    check_round_trip(bytes, wire::decode<shared_node>, wire::encode<shared_node>);
    require(instance_count::live == 0, "decoding has built a cycle");
}

}  // namespace covey_fuzz
