// What a launch reads of this host.
#include <covey/process/detail/launch.hpp>

#include <unistd.h>

namespace covey::detail::launching {

host_facts inspect_host() {
    host_facts found;
    for (char** each = environ; each != nullptr && *each != nullptr; ++each) found.variables.emplace_back(*each);
    return found;
}

words variables_named(std::string_view prefix) {
    words names;
    for (const std::string& each : inspect_host().variables) {
        if (each.starts_with(prefix)) names.push_back(each.substr(0, each.find('=')));
    }
    return names;
}

}  // namespace covey::detail::launching
