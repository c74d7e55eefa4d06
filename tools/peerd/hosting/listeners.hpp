// The TCP sockets that listen on this host, and whose they are. Both functions block.
#pragma once

#include <covey/core/endpoint.hpp>

#include <set>
#include <string>
#include <vector>

#include <sys/types.h>

namespace peerd {

struct tcp_listener {
    covey::endpoint address;
    std::string link;  ///< what its descriptors lead to in /proc
};

std::vector<tcp_listener> read_tcp_listeners();
/// Returns the links of the sockets that the process_groups with these leaders have open.
std::set<std::string> sockets_of_groups(const std::vector<pid_t>& leaders);

}  // namespace peerd
