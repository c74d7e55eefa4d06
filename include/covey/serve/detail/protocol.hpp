// What handles, routers, controllers and instances send to each other.
#pragma once

#include <covey/call/captured_error.hpp>
#include <covey/call/portable_function.hpp>
#include <covey/core/error.hpp>
#include <covey/object/packed.hpp>
#include <covey/serve/options.hpp>

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

namespace covey::serve::detail {

/// The content of a handle.
struct deployment_ref {
    std::string name;
    std::uint64_t id = 0;  // differs between deployments that reuse a name
    peer_id controller;    // where it was
    std::uint32_t max_concurrency = 0;
    std::uint64_t max_requests = 0;  // queued and in flight, for each router
    bool is_idempotent = false;
};

class model;
using model_factory = portable_function<std::unique_ptr<model>(const packed& arguments)>;

/// How to construct the user's class.
struct version {
    std::uint64_t number = 0;
    model_factory factory;
    packed arguments;
};

struct instance_address {
    std::uint64_t id = 0;
    peer_id peer;
    friend bool operator==(const instance_address&, const instance_address&) = default;
};

struct request_header {
    std::uint64_t instance = 0;
    duration max_wait{};  // for admission, while other routers keep the instance full
    bool is_idempotent = false;
    bool is_at_most_once = false;
    bool runs_alone = false;  // outside the batcher, so that a crash is attributed to this request
};

/// A request that is not accepted has not run, and returns to its router's queue.
enum class verdict : std::uint8_t { accepted, busy, closed };
template <class T>
struct reply {
    verdict outcome = verdict::accepted;
    std::optional<T> value;
    std::optional<captured_error> forwarded;  // the failure of a later stage
};

/// Why the controller refuses something.
struct failure {
    errc code = errc::actor_lost;
    std::string text;
    friend bool operator==(const failure&, const failure&) = default;
};

struct routing_table {
    std::uint64_t epoch = 0;  // changes with the other members
    std::uint64_t max_requests = 0;
    std::vector<instance_address> instances;
    std::optional<failure> unavailable;  // why requests should not wait for an instance
    bool is_failing = false;             // the deployment is not ready
    friend bool operator==(const routing_table&, const routing_table&) = default;
};

namespace commands {

/// Answered when the routing table has another epoch.
struct watch {
    std::uint64_t epoch = 0;
};
struct report {
    peer_id router;
    std::uint64_t queued = 0;
    std::uint64_t in_flight = 0;
    std::vector<std::pair<std::uint64_t, std::uint64_t>> running;  // by instance
};
struct status {
    bool waits_for_min = false;
};
struct resize {
    std::uint32_t min_instances = 0;
    std::uint32_t max_instances = 0;
};
struct stop {};

}  // namespace commands

/// For the controller. A version asks for an update; its number is random, and identifies a repeated command.
using command = std::variant<commands::watch, commands::report, commands::status, commands::resize, commands::stop, version>;

struct answer {
    peer_id controller;  // none: the peer that was asked does not run it
    std::optional<failure> failed;
    deployment_status status;
    routing_table routes;  // for `watch`
};

inline std::string message(const std::string& name, const std::string& text) { return "deployment \"" + name + "\": " + text; }
inline failure failure_of(const std::string& name, const std::string& prefix, const error& cause) {
    return {static_cast<errc>(cause.code().value()), message(name, prefix + covey::detail::without_code(cause.code(), cause.what()))};
}
inline failure was_stopped(const std::string& name) { return {errc::actor_lost, message(name, "it has been stopped; deploy it again")}; }

}  // namespace covey::serve::detail
