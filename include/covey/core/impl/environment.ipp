#pragma once

#include <covey/core/environment.hpp>

namespace covey {

// NOLINTNEXTLINE(performance-unnecessary-value-param): overrides keep the text
COVEY_INLINE void environment::look_up(std::string host_and_port, look_up_callback done) {
    std::vector<endpoint> found;
    std::string why;
    try {
        found = resolve(host_and_port);
    } catch (const error& e) {
        why = e.what();
    }
    done(std::move(found), std::move(why));
}

}  // namespace covey
