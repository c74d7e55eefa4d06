// python::local_object: a Python object on this host, for C++ code that cannot await.
#pragma once

#include <covey/python/call.hpp>

#include <memory>

namespace covey::python {

/// An instance of a Python class whose calls block, for ordinary functions such as the steps of an rl::environment. The objects that one
/// thread creates share a Python process. It must be created within a function or actor of a peer. Copies refer to the same object, which
/// is deleted with the last of them. Thread-safe.
class local_object {
public:
    /// Imports a class or factory function, and calls it. Throws as python::call, and errc::no_peer.
    template <class... Args>
    explicit local_object(std::string_view type, const Args&... args) {
        create(detail::request_of(detail::action::create, type, args...));
    }

    /// Calls a method, and blocks until it returns. Throws as python::call, and errc::peer_lost once the process has ended.
    template <result R = void, class... Args>
    R call(std::string_view method, const Args&... args) const {
        return detail::result_of<R>(exchange(detail::request_of(detail::action::call_method, method, args...)), method);
    }

private:
    struct state;

    void create(detail::request what);
    detail::reply exchange(detail::request what) const;

    std::shared_ptr<const state> m_state;
};

}  // namespace covey::python
