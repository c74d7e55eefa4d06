#include <peerd/client/requests.hpp>

namespace peerd {

std::function<bool()> timer_for(std::optional<double> seconds) {
    return [seconds, began = std::chrono::steady_clock::now()] {
        return seconds && std::chrono::duration<double>(std::chrono::steady_clock::now() - began).count() >= *seconds;
    };
}

}  // namespace peerd
