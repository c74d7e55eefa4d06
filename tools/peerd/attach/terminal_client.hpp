// Joins this command's standard input, output and terminal with a channel.
#pragma once

#include <peerd/attach/channel.hpp>
#include <peerd/common/observer.hpp>

namespace peerd {

/// Returns the size of this command's terminal, as in channel_item::type::resize; 0 without one.
std::uint64_t terminal_size();
/// Returns TERM, or a usual value.
std::string terminal_name();

/// Blocks SIGWINCH and the signals that end a command, or only the first. All other threads must start while all are blocked.
void block_terminal_signals(bool only_resizes);

/// Returns when the daemon closes the channel, with the `exited` that has come. With `has_terminal`, every key goes to the other side.
/// A signal closes the channel, and is thrown as start_failure. Also throws as join_channel.
std::optional<channel_item> use_channel(observer& looking, std::unique_ptr<remote_channel> channel, bool has_terminal);

}  // namespace peerd
