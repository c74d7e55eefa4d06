// The address that a peer tells the others, and why a loopback address may not do.
#pragma once

#include <covey/core/detail/concat.hpp>
#include <covey/core/detail/setting_text.hpp>
#include <covey/core/environment.hpp>
#include <covey/mesh/view.hpp>
#include <covey/net/link.hpp>

#include <algorithm>
#include <string>

namespace covey::detail {

/// Resolves `peer_config::advertise`. Port 0 stands for the bound port. Throws errc::bad_address and errc::insecure_bind.
inline endpoint advertised_address(environment& env, const std::string& text, const endpoint& bind, bool is_encrypted) {
    if (trim(text).empty()) return bind;
    const endpoint address = env.resolve(with_default_port(text, 0)).front();
    if (address.is_unspecified()) {
        throw error(errc::bad_address, concat({"cannot advertise ", text,
                                               ", which nobody can connect to; advertise the address at which others reach this peer"}));
    }
    if (!is_encrypted && !address.is_loopback()) {
        throw error(errc::insecure_bind, concat({"cannot advertise ", text,
                                                 " to other machines without a cluster key; make one with `peerd keygen cluster.key` "
                                                 "and give it to every peer (--covey-key-file, COVEY_KEY_FILE or peer_config::key_file)"}));
    }
    return address;
}

/// Returns why the two ends of a new link cannot be members of one mesh, or an empty text.
inline std::string loopback_refusal(const net::link& link, const mesh::view& view) {
    const member& self = view.members.front();
    const net::hello& other = link.remote();
    if (other.observer || self.role() == member_role::observer || view.find(other.id) != nullptr) return {};
    const auto refusal = [](const std::string& name, const endpoint& address) {
        return concat({"peer \"", name, "\" cannot be in a mesh with other hosts: it advertises the loopback address ", to_string(address),
                       "; give it an address that they can reach with --covey-bind, or with --covey-advertise behind NAT"});
    };
    if (self.address().is_loopback() && link.crosses_hosts()) return refusal(self.name(), self.address());
    if (!other.address.is_loopback()) return {};
    const auto is_elsewhere = [&self](const member& m) {
        return !m.address().is_loopback() && m.address().address != self.address().address;
    };
    const bool has_other_hosts = !self.address().is_loopback() && std::any_of(view.members.begin(), view.members.end(), is_elsewhere);
    return link.crosses_hosts() || has_other_hosts ? refusal(other.name, other.address) : std::string();
}

}  // namespace covey::detail
