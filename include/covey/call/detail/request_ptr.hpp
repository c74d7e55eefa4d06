// What a call asks of its peer, for who only passes it on.
#pragma once

#include <covey/call/options.hpp>

#include <cstddef>
#include <utility>

namespace covey::detail {

struct resource_request;

void end(const resource_request* what) noexcept;
/// Owns them; null: nothing is asked. Not a std::unique_ptr, whose parts take long to compile where the type is not known.
class request_ptr {
public:
    request_ptr(std::nullptr_t = nullptr) noexcept {}
    explicit request_ptr(const resource_request* what) noexcept : m_what(what) {}
    request_ptr(request_ptr&& from) noexcept : m_what(std::exchange(from.m_what, nullptr)) {}
    request_ptr& operator=(request_ptr&& from) noexcept {
        std::swap(m_what, from.m_what);
        return *this;
    }
    ~request_ptr() {
        if (m_what != nullptr) end(m_what);
    }

    const resource_request* get() const noexcept { return m_what; }
    const resource_request& operator*() const noexcept { return *m_what; }
    const resource_request* operator->() const noexcept { return m_what; }
    friend bool operator==(const request_ptr& a, std::nullptr_t) noexcept { return a.m_what == nullptr; }

private:
    const resource_request* m_what = nullptr;
};

/// The part of call_options that is not in the resource_request. It is less than half their size, and lives in the frame of every call.
struct attempt_options {
    attempt_options(const call_options& all) noexcept
        : deadline(all.deadline),
          retry_on(all.retry_on),
          retry_if(all.retry_if),
          target(all.target),
          retries(all.retries),
          idempotent(all.idempotent),
          at_most_once(all.at_most_once),
          priority(all.priority) {}

    int retries_of(bool is_awaited) const noexcept {
        return call_options{.retries = retries, .target = target, .at_most_once = at_most_once}.retries_of(is_awaited);
    }
    /// Returns true if an awaited call has only the default retries, which end with its first effect; see effects.hpp.
    bool is_guarded() const noexcept { return retries < 0 && !target && !idempotent && !at_most_once; }

    duration deadline;
    error_set retry_on;
    bool (*retry_if)(const remote_error&);
    peer_id target;
    int retries;
    bool idempotent;
    bool at_most_once;
    covey::priority priority;
};

/// More than to run on any peer.
inline bool asks_for_something(const call_options& options) noexcept {
    return !options.any_of.empty() || options.gpus != 0 || options.cores != 0 || options.memory_mib != 0 || !options.resources.empty() ||
           !options.where.empty() || options.reservation != 0;
}

/// What options of several kinds say alike.
template <class From, class To>
void copy_needs(const From& from, To& to) {
    to.gpus = from.gpus;
    to.cores = from.cores;
    to.memory_mib = from.memory_mib;
    to.resources = from.resources;
    to.where = from.where;
}

request_ptr copy_of(const resource_request* what);
/// Throws errc::bad_argument, with the text, for what cannot be meant.
request_ptr request_of(const call_options& options);
/// The same for long-lived work; see resource_request::spread.
request_ptr spread_request_of(const call_options& options);
/// The same for a call that may run again after its peer was lost, and any reservation with it.
request_ptr rerun_request_of(call_options options);

}  // namespace covey::detail
