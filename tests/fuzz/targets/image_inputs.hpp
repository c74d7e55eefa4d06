// The texts that name the inputs of an image: Containerfiles, lists of packages and registry references. Each input is tried as all.
#pragma once

#include <covey/process/detail/image_inputs.hpp>

#include <fuzz/targets/support.hpp>

namespace covey_fuzz {

inline void image_inputs(bytes_view bytes) {
    namespace images = covey::detail::images;
    const std::string_view text(reinterpret_cast<const char*>(bytes.data()), bytes.size());
    for (const std::string& each : images::scan_containerfile(text).sources)
        require(!each.empty() && each.find("..") == std::string::npos, "a source leaves the context");
    for (const images::package_input& each : images::scan_package_list(text))
        require(!each.path.empty() && each.path.find('\0') == std::string::npos, "a path is empty or cut short");
    const images::registry_reference found = images::parse_reference(text);
    if (found.repository.empty()) return;
    const std::string again = found.repository + found.tag + (found.digest.empty() ? "" : "@sha256:") + found.digest;
    require(again == text || "docker://" + again == text, "a reference changes when it is written again");
    require(!again.starts_with('-') && again.find_first_of(" \n") == std::string::npos, "a reference could be taken for an option");
    require(!found.is_loopback || again.starts_with("127.") || again.starts_with("localhost") || again.starts_with("[::1]"),
            "another host is taken for this one");
}

}  // namespace covey_fuzz
