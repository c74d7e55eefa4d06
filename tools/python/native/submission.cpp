#include <python/native/session.hpp>
#include <python/native/start_order.hpp>
#include <python/native/submission.hpp>

#include <covey/mesh/view.hpp>

namespace pycovey {

using covey::errc;
using covey::task;

covey::task<void> receive_output(int file, std::string text) {
    const std::shared_ptr<mailbox> news = covey::service_host::of(co_await covey::get_context()).get<session>()->news();
    while (!news->add_output(file, text)) co_await covey::schedule_after(std::chrono::milliseconds(2));
}

covey::task<void> receive_start_notice(std::uint64_t id) {
    covey::service_host& host = covey::service_host::of(co_await covey::get_context());
    host.get<session>()->news()->remove_waiting(id);
    host.get<starting_calls>()->remove(id);
}

task<void> send_output(covey::peer_id to, int file, std::string text) {
    if (!to) to = covey::service_host::of(co_await covey::get_context()).calls().self();
    try {
        co_await covey::remote(covey::on(to), covey::control_fn<receive_output>(), file, std::move(text));
    } catch (const covey::error&) {
        // Nobody is left to read it.
    }
}

task<void> send_warning(covey::peer_id to, std::string text) {
    return send_output(to, static_cast<int>(output_kind::warning), std::move(text));
}

task<void> send_start_notice(covey::peer_id to, std::uint64_t id) {
    try {
        co_await covey::remote(covey::on(to), covey::control_fn<receive_start_notice>(), id);
    } catch (const covey::error&) {
        // A restart may outlive the creator.
    }
}

void set_inputs(order& what, std::vector<covey::byte_object>& needed, std::size_t own, const std::vector<extension::flow_value>& values) {
    what.inputs = payloads_of(values);
    needed.resize(own);
    for (const payload_ptr& each : what.inputs) {
        if (const covey::byte_object* const body = body_of(*each)) needed.push_back(*body);
    }
}

result with_handle(handle what) {
    result made;
    made.data.handles.push_back(std::move(what));
    return made;
}

void throw_refused(const foreign::candidates& peers) {
    throw covey::error(errc::build_mismatch, "no worker can run this: " + peers.reasons());
}

task<covey::call_service*> own_calls() { co_return &covey::service_host::of(co_await covey::get_context()).calls(); }

std::vector<covey::peer_id> worker_peers(const covey::call_service& calls) {
    std::vector<covey::peer_id> all;
    const std::shared_ptr<const covey::mesh::view> view = calls.members();
    for (const covey::member& each : view->members) {
        if (covey::call_service::runs_this_build(each) && each.threads() != 0 && each.label("python_workers")) all.push_back(each.id());
    }
    return all;
}

void rethrow_with_remark(const covey::error& e, const std::string& remark) {
    if (e.code() != errc::timed_out || remark.empty()) throw;
    throw covey::error(errc::timed_out,
                       extension::without_code(e.code(), e.what()) + "; " + remark + ", which `timeout` counts and `time_limit` does not");
}

covey::duration time_left(covey::duration limit, claim::clock::time_point since) noexcept {
    if (limit == covey::duration::zero()) return limit;
    const auto spent = std::chrono::duration_cast<covey::duration>(claim::clock::now() - since);
    return std::max<covey::duration>(limit - spent, std::chrono::milliseconds(1));
}

}  // namespace pycovey
