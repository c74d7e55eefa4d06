// One address of an app, as callers and COVEY_APPS_FILE give it.
#pragma once

#include <covey/core/error.hpp>
#include <covey/util/text.hpp>

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>

namespace covey::app::detail {

struct app_address {
    std::string host;  ///< without brackets
    std::string port;
    std::string authority;  ///< "HOST:PORT"
    bool is_tls = false;
    /// From a daemon: the hashes of the keys that the gateway may show, joined by "+". They replace the check by an authority.
    std::optional<std::string> pins;
    std::string ca_file;

    friend bool operator==(const app_address&, const app_address&) = default;

    /// Takes "HOST:PORT", "http://HOST:PORT" or "https://HOST[:PORT][#PINS]". Throws errc::bad_address.
    static app_address parse(std::string_view text, std::string_view ca_file) {
        app_address found;
        found.is_tls = text.starts_with("https://");
        if (found.is_tls || text.starts_with("http://")) text.remove_prefix(text.find('/') + 2);
        if (const std::size_t sign = text.find('#'); found.is_tls && sign != text.npos) {
            found.pins = text.substr(sign + 1);
            text = text.substr(0, sign);
        }
        if (text.ends_with('/')) text.remove_suffix(1);
        found.authority = text;
        if (found.is_tls && (text.find(':') == text.npos || text.ends_with(']'))) found.authority += ":443";
        const std::size_t colon = found.authority.rfind(':');
        found.host = found.authority.substr(0, colon);
        found.port = found.authority.substr(colon + 1);
        if (found.host.starts_with('[') && found.host.ends_with(']')) found.host = found.host.substr(1, found.host.size() - 2);
        std::uint16_t number = 0;
        const char* const end = found.port.data() + found.port.size();
        const bool has_port = colon != text.npos && std::from_chars(found.port.data(), end, number).ptr == end && number != 0;
        if (!has_port || found.host.empty() || text.find_first_of("/@") != text.npos || util::has_control(text))
            throw error(errc::bad_address, "an app's address must be HOST:PORT, http://HOST:PORT or https://HOST:PORT, without a path");
        found.ca_file = ca_file;
        return found;
    }
};

}  // namespace covey::app::detail
