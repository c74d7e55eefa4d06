#pragma once

#include <covey/call/build.hpp>
#include <covey/call/impl/loaded_object.ipp>
#include <covey/core/id.hpp>

namespace covey {

COVEY_INLINE const std::string& build_id() {
    static const std::string id = [] {
        const detail::loaded_object program = detail::loaded_object::all().front();
        return program.build_id().empty() ? to_string(peer_id{program.identity()}) : program.build_id();
    }();
    return id;
}

}  // namespace covey
