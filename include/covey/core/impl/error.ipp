#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/error.hpp>

namespace covey {

namespace detail {

class error_category final : public std::error_category {
public:
    const char* name() const noexcept override { return "covey"; }
    std::string message(int value) const override {
        switch (static_cast<errc>(value)) {
            case errc::timed_out: return "timed out";
            case errc::peer_lost: return "peer lost";
            case errc::link_lost: return "link lost";
            case errc::unreachable: return "unreachable";
            case errc::unknown_peer: return "unknown peer";
            case errc::unknown_function: return "unknown function";
            case errc::build_mismatch: return "builds do not match";
            case errc::bad_message: return "bad message";
            case errc::message_too_large: return "message too large";
            case errc::protocol_error: return "protocol error";
            case errc::auth_failed: return "authentication failed";
            case errc::wrong_cluster: return "wrong cluster";
            case errc::insecure_bind: return "insecure bind refused";
            case errc::address_in_use: return "address in use";
            case errc::bad_address: return "bad address";
            case errc::overloaded: return "overloaded";
            case errc::shut_down: return "shut down";
            case errc::no_peer: return "no peer";
            case errc::bad_argument: return "bad argument";
            case errc::no_gpu: return "no GPU";
            case errc::gpu_failed: return "GPU operation failed";
            case errc::gpu_context_lost: return "GPUs lost";
            case errc::group_broken: return "group broken";
            case errc::out_of_memory: return "out of memory";
            case errc::object_lost: return "object lost";
            case errc::actor_lost: return "actor lost";
            case errc::deadlock_suspected: return "deadlock suspected";
            case errc::name_taken: return "name taken";
            case errc::no_such_resources: return "no such resources";
        }
        return detail::concat({"unknown covey error ", value});
    }
};

}  // namespace detail

COVEY_INLINE const std::error_category& category() noexcept {
    static const detail::error_category instance;
    return instance;
}

COVEY_INLINE error::error(errc code) : basic_error(make_error_code(code).message()), m_code(code), m_peer() {}

COVEY_INLINE error::error(errc code, const std::string& what, peer_id peer)
    : basic_error(detail::concat({make_error_code(code).message(), ": ", what})), m_code(code), m_peer(peer) {}

COVEY_INLINE std::string detail::without_code(const std::error_code& code, std::string_view what) {
    const std::string prefix = concat({code.message(), ": "});
    return std::string(what.starts_with(prefix) ? what.substr(prefix.size()) : what);
}

COVEY_INLINE bool detail::is_out_of_reach(const error& e) noexcept {
    return e.code() == errc::peer_lost || e.code() == errc::link_lost || e.code() == errc::unreachable || e.code() == errc::unknown_peer;
}

COVEY_INLINE remote_error::remote_error(std::string type_name, std::string message, peer_id peer, std::error_code code)
    : basic_error(detail::concat({"peer ", to_string(peer), ": ", type_name, ": ", message})),
      m_type(std::move(type_name)),
      m_message(std::move(message)),
      m_peer(peer),
      m_code(code) {}

COVEY_INLINE const std::type_info& detail::reported_type(const std::type_info& thrown) noexcept {
    if (thrown == typeid(basic_error<>)) return typeid(std::runtime_error);
    if (thrown == typeid(basic_error<std::system_error>)) return typeid(std::system_error);
    if (thrown == typeid(basic_error<std::logic_error>)) return typeid(std::logic_error);
    if (thrown == typeid(basic_error<std::invalid_argument>)) return typeid(std::invalid_argument);
    if (thrown == typeid(basic_error<std::length_error>)) return typeid(std::length_error);
    return thrown;
}

}  // namespace covey
