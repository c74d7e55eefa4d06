// What the files of covey._native share. _native.pyi describes what they define.
#pragma once

#include <python/native/peers.hpp>
#include <python/native/values.hpp>

#include <nanobind/stl/optional.h>
#include <nanobind/stl/pair.h>
#include <nanobind/stl/tuple.h>

namespace pycovey {

using session_ptr = std::shared_ptr<session>;

inline bool has_had_peer = false;

struct py_options {
    covey::call_options for_call;
    covey::actor_options for_actor;
    terms how;
    std::string needs;
    bool may_share = false;
    nb::object given;  ///< the arguments, with which the worker's peer makes the same
};

struct py_code {
    owned<const payload> self;
    std::uint64_t key;

    /// Returns the key.
    std::uint64_t keep_for(submission& user) const {
        user.code.push_back(self.get());
        return key;
    }
};

struct py_call {
    owned<call> self;
    owned<session> home;
    std::size_t index = 0;  ///< of the result that it stands for
};

/// A result as the input of another call.
struct py_input {
    owned<const flow_output> self;
    owned<session> home;
};

struct py_group {
    owned<group> self;
    weak_calls calls{};
};

struct py_items {
    owned<item_requests> self;
    owned<session> home;
};

struct py_session {
    owned<session> self;
    owned<main_peer> peer;

    py_call wrap(call_ptr made) const { return {owned<call>(std::move(made)), self}; }
    py_call run(covey::task<result> body) const { return wrap(self->run(std::move(body))); }
};

void bind_memory(nb::module_& m);
void bind_calls(nb::module_& m);
void bind_sandboxes(nb::module_& m);
void bind_session(nb::module_& m);
void bind_worker(nb::module_& m);

}  // namespace pycovey
