// `peerd certs`: makes an authority for a cluster, and certificates for its peers.
#pragma once

#include <string>

namespace peerd {

struct command_line;

struct certs_options {
    std::string directory;  ///< of the authority: authority.crt and authority.key
    std::string name;       ///< issue: of a machine or a service
    std::string role = "peer";
    std::string out;  ///< issue: where NAME.crt and NAME.key go; empty: to the authority's directory
    int days = 0;     ///< until it expires; 0: a year, of an authority ten
    bool json = false;
};

void add_certs(command_line& line);

/// Both write new files and touch no existing one. They throw covey::error.
int make_authority(const certs_options& options);
int issue_certificate(const certs_options& options);

}  // namespace peerd
