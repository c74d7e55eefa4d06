// Ranks: copies of any program that find each other through the variables of torchrun. docs/how-to/ranks.md lists those.
#pragma once

#include <peerd/launch/process.hpp>

#include <charconv>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

namespace peerd {

inline constexpr unsigned max_ranks = 1024;
/// Of `peerd run`, after the loss of a host.
inline constexpr unsigned default_rank_restarts = 3;

struct rank_range {
    unsigned min = 0;
    unsigned max = 0;
};
/// Reads "N" or "MIN:MAX". Throws std::invalid_argument.
inline rank_range parse_rank_range(std::string_view text) {
    const auto number = [](std::string_view digits) {
        unsigned value = 0;
        const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), value);
        return error == std::errc() && end == digits.data() + digits.size() ? value : 0;
    };
    const std::size_t colon = text.find(':');
    const rank_range range{number(text.substr(0, colon)), number(colon == text.npos ? text : text.substr(colon + 1))};
    if (range.min == 0 || range.min > range.max || range.max > max_ranks)
        throw std::invalid_argument("\"" + std::string(text) + "\" is not a number of ranks from 1 to 1024, or a range such as 2:4");
    return range;
}

/// Throws std::invalid_argument if one of these "NAME" or "NAME=value" is set for each rank.
void check_rank_environment(const std::vector<std::string>& variables);
/// Puts python3 before a .py file that cannot be executed as it is named.
void add_default_interpreter(std::vector<std::string>& argv);

/// One start of all ranks of a job.
struct rank_start {
    std::string job;
    unsigned earlier_starts = 0;
    unsigned max_restarts = 0;
};

/// Returns the variables that the ranks on host number `host` of `hosts` have in common.
std::vector<std::string> host_variables(const rank_start& start, unsigned ranks, unsigned host, unsigned hosts);
/// Adds MASTER_ADDR and MASTER_PORT for "HOST:PORT".
void add_rendezvous(std::vector<std::string>& environment, const std::string& address);
/// Adds the variables of one of `count` ranks on a host.
void add_rank_variables(program& what, unsigned rank, unsigned local_rank, unsigned count);
/// Tells Gloo and NCCL, unless something else does, to use the interface with the address `own_host`.
void name_network_interface(program& what, const std::string& own_host, bool also_loopback);

/// A free TCP port for rank 0 to listen on. It is below the ports that the kernel hands out, and no other rendezvous_port on this host
/// gets it while this one lives.
class rendezvous_port {
public:
    /// Throws std::system_error.
    rendezvous_port();
    unsigned number() const noexcept { return m_number; }

private:
    descriptor m_claim;
    unsigned m_number = 0;
};

/// A rank that has failed by itself, and not after a request to end.
struct rank_failure {
    std::int64_t at_us = 0;  ///< since 1970, on its host
    std::string how;

    /// `status`: as waitpid gives it. `now_us` is the same for ends that were noticed together. Of those, a signal counts as earlier,
    /// because the others may have exited for a broken connection.
    static rank_failure of(int status, std::int64_t now_us, std::string how);
    /// As the text of happening::what::rank_failed. @{
    std::string encode() const { return std::to_string(at_us) + " " + how; }
    static rank_failure decode(const std::string& text);
    /// @}
};
std::int64_t wall_clock_us();

}  // namespace peerd
