// `peerd up`, `peerd members` and `peerd settings`: a member that is a machine's rendezvous, a look at the view of one, and what can be set.
#pragma once

#include <covey/net/certificate.hpp>

#include <cstdint>
#include <string>
#include <vector>

namespace peerd {

struct command_line;

/// Which mesh, and how to be let in.
struct mesh_options {
    std::string address = "127.0.0.1:7400";  ///< a member's
    std::string key_file;                    ///< empty: no key
    covey::net::certificate_files certificates;
    std::string cluster = "covey";
    bool json = false;  ///< for programs
};

/// Programs of `peerd run --address`; see deploy.hpp.
struct deploy_options {
    bool takes_programs = false;          ///< of `peerd run --address`
    std::string directory;                ///< where to keep them; empty: the usual place
    std::uint32_t directory_mib = 4096;   ///< how much they may take
    const char* enabled_by = "--deploy";  ///< for messages
};

/// Records and jobs that outlive the daemon; see job_service.hpp.
struct state_options {
    std::string directory;             ///< empty: the daemon keeps nothing
    std::string storage;               ///< a directory or s3:// URL for jobs; empty: below `directory`
    std::vector<std::string> trusted;  ///< certificate names of the other daemons
    unsigned cpus = 0;                 ///< for submitted jobs; 0: all
    unsigned lease_s = 15;
    unsigned replace_after_s = 60;  ///< a voter that is silent for so long is replaced
    bool creates_store = false;     ///< although it has --join
    bool recovers = false;          ///< continue as the only voter
};

/// See autoscale.hpp.
struct scaling_options {
    bool is_worker = false;   ///< it never becomes a voter
    std::string price;        ///< per hour; may be empty
    std::string config_file;  ///< not empty: the daemon is also an autoscaler
};

struct up_options {
    mesh_options mesh;                   ///< with the address to bind to
    std::vector<std::string> join;       ///< other members, "host:port"
    std::string name;                    ///< for people; empty: the library chooses
    std::vector<std::string> labels;     ///< "name=value"
    std::vector<std::string> resources;  ///< "name=count"
    unsigned gpus = 0;
    std::uint32_t memory_mib = 0;       ///< 0: not said
    std::string profile;                ///< of the membership; empty: by the address
    std::vector<std::string> settings;  ///< of the membership, "name=value"
    deploy_options deploying;
    state_options state;
    scaling_options scaling;
    std::string advertise;  ///< empty: the bound address
};

/// Is a member until SIGINT or SIGTERM, then leaves; tells of every change. Returns the exit code, 0 unless it could not
/// begin. Throws covey::error. Call it from the main thread of a process without others.
int run_up(const up_options& options);

/// Prints the view of the peer at `address`. Throws covey::error, errc::unreachable when there was no answer.
int run_members(const mesh_options& options);

/// Prints the settings of the membership, with what is allowed and what the profiles say.
int run_settings(bool json);

void add_up(command_line& line);
void add_members(command_line& line);
void add_settings(command_line& line);

}  // namespace peerd
