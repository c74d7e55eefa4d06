// Options that several folders read.
#pragma once

#include <covey/net/certificate.hpp>

#include <cstdint>
#include <string>
#include <vector>

namespace peerd {

/// Daemons and commands with different numbers refuse each other. Raise it when a release changes what they say to each other.
inline constexpr std::uint16_t cluster_protocol = 2;

/// Which mesh, and how to be let in.
struct mesh_options {
    std::string address = "127.0.0.1:7400";  ///< a member's
    std::string key_file;                    ///< empty: no key
    covey::net::certificate_files certificates;
    std::string cluster = "covey";
    bool json = false;           ///< for programs
    std::string address_book{};  ///< a file in which the addresses of the daemons are remembered; may be empty
    bool refuses_calls = false;  ///< its members are not trusted
    bool is_of_job = false;      ///< its members are a user's programs, which any release may have built
};

/// Programs of `peerd run --address`.
struct deploy_options {
    bool takes_programs = false;          ///< of `peerd run --address`
    std::string directory;                ///< where to keep them; empty: the usual place
    std::uint32_t directory_mib = 4096;   ///< how much they may take
    const char* enabled_by = "--deploy";  ///< for messages
};

/// Records and jobs that outlive the daemon.
struct state_options {
    std::string directory;             ///< empty: the daemon keeps nothing
    std::string storage;               ///< a directory or s3:// URL for jobs; empty: below `directory`
    std::vector<std::string> trusted;  ///< certificate names of the other daemons; "*": all peers
    unsigned cpus = 0;                 ///< for submitted jobs; 0: all
    unsigned lease_s = 15;
    unsigned replace_after_s = 60;     ///< a voter that is silent for so long is replaced
    bool creates_store = false;        ///< although it has --join
    bool recovers = false;             ///< continue as the only voter
    std::vector<std::string> removed;  ///< with `recovers`: the accounts that its records may still admit
};

}  // namespace peerd
