#include <peerd/client/requests.hpp>

#include <cstdio>

namespace peerd {

void warn_of_partial_check() {
    std::fputs("peerd: warning: the daemon is too old to check a request, so it may still refuse this one; upgrade its peerd\n", stderr);
}

std::function<bool()> timer_for(std::optional<double> seconds) {
    return [seconds, began = std::chrono::steady_clock::now()] {
        return seconds && std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count() >= *seconds;
    };
}

}  // namespace peerd
