// The remote functions and the actor class of Python peers.
#pragma once

#include <python/native/lanes.hpp>

#include <covey/task/stream.hpp>

namespace pycovey {

/// `needed`: the objects that are arguments. The scheduler prefers their host.
covey::task<outcome> run_function(covey::context& about, order what, std::vector<covey::byte_object> needed);
/// The first item only says whether the generator has been created.
covey::stream<outcome> run_generator(covey::context& about, order what, std::vector<covey::byte_object> needed);
covey::task<foreign::reply> run_for_cpp(covey::context& about, foreign::request what);

/// A Python object with a thread of its own, so that its thread-local state is its own and stays.
class instance {
public:
    explicit instance(order create);
    instance(const instance&) = delete;
    instance& operator=(const instance&) = delete;
    ~instance();

    covey::task<void> on_start(covey::context& about);
    covey::task<void> on_stop();
    covey::task<outcome> call_method(order what, std::vector<covey::byte_object> needed);
    covey::stream<outcome> generate(order what, std::vector<covey::byte_object> needed);

private:
    job_ptr job_for(order what) const;
    covey::task<void> construct(covey::peer_id self);

    order m_create;
    std::uint64_t m_number;
    std::uint64_t m_gpus = 0;
    lane_ptr m_lane;
};

}  // namespace pycovey
