// The place at which a client holds a submitted job, on the daemon of its first processes.
#pragma once

#include <peerd/launch/process.hpp>

#include <atomic>
#include <cstdint>

namespace peerd {

enum class attached : std::uint8_t {
    main,      ///< the main process runs at the client, and all processes on the daemons are its workers
    input,     ///< the main process reads the client's standard input
    terminal,  ///< it has the client's terminal
};

struct job_attachment {
    /// Throws std::system_error.
    explicit job_attachment(attached kind);

    /// How long the processes wait for the client.
    static constexpr std::chrono::seconds timeout{60};

    const attached what;
    descriptor inner;                  ///< the end for the process_plan
    descriptor outer;                  ///< non-blocking: the socket of an attached_main, a pipe's end, or a terminal's master
    std::string cluster, key;          ///< of the job's mesh
    std::string bound_host, own_host;  ///< where its peers listen on this machine, and what they advertise
    std::atomic<bool> is_taken{false};
};

struct terminal_ends {
    descriptor master;  ///< non-blocking
    descriptor slave;
};
/// Returns a new pseudo-terminal of 24 rows and 80 columns. Throws std::system_error.
terminal_ends open_terminal();

}  // namespace peerd
