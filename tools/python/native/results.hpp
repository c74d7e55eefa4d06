// Results as values of the runtime's dataflow graph: where the large ones are, and how they are read and kept.
#pragma once

#include <python/native/call.hpp>

namespace pycovey {

/// The failure of an input, which becomes that of the calls that depend on it.
struct failed_input {
    result_ptr cause;
};

/// Returns the object that holds a large result, or null.
const covey::byte_object* body_of(const payload& value) noexcept;
/// Returns true if it has returned a large result.
bool is_stored(const outcome& ended) noexcept;
/// Gives its large results their digests, on the peer that has them.
covey::task<void> add_digests(outcome* ended);
/// Tells the graph that somebody has read these results, so that it refuses recomputed ones that differ.
covey::task<void> note_read(std::vector<flow_output> outputs);

/// The graph is in this process, so its values only point to their payloads. @{
std::vector<extension::flow_value> values_of(const result_ptr& ended);
std::vector<payload_ptr> payloads_of(const std::vector<extension::flow_value>& values);
/// @}
/// Gives the graph the results, or a failed_input.
void settle(extension::flow_promise& promise, result_ptr ended) noexcept;

struct arrivals {
    fetched_objects fetched;
    lost_inputs lost;
};
/// Fetches the objects of a call. An input that does not fit into this peer's object memory is replaced with a copy on the heap.
/// For an object that is no input, Python tries again, and raises the error as that of the task.
covey::task<arrivals> fetch_arguments(std::vector<payload_ptr>* inputs, std::vector<covey::byte_object> needed);

/// Returns an object's bytes in the form of a payload's, without using object memory.
covey::task<std::string> copy_to_heap(covey::byte_object body);
/// Moves the large results to this peer, because they cannot be computed again. Throws errc::peer_lost.
covey::task<void> keep_here(outcome* ended);
/// These two recompute what is lost, and throw failed_input. The first returns a result whose object is fetched. @{
covey::task<result> read_output(flow_output output);
covey::task<std::vector<payload_ptr>> copy_outputs(std::vector<flow_output> outputs);
/// @}

}  // namespace pycovey
