// What a replica's processes lose between fork and exec.
#pragma once

#include <string>
#include <vector>

namespace peerd {

struct restrictions {
    /// Folders that become read-only, and those below them that stay as they are. Without the right to mount, root only loses its
    /// privilege to write against a file's mode. @{
    std::vector<std::string> read_only, kept_writable;
    /// @}
    /// A SOCK_SEQPACKET socket, or negative. It gets the process's id as text. With it comes the seccomp listener at which each call of
    /// `listen` waits, unless the kernel refuses one.
    int socket_guard = -1;
    bool guards_connect = false;  ///< calls of `connect` wait there too
};

/// Restricts the calling process and its descendants. It is safe after fork. Returns false, with errno set, on failure.
bool restrict_process(const restrictions& wanted) noexcept;

}  // namespace peerd
