// Non-blocking descriptors in coroutines. Each await throws covey::stopped once its caller is asked to stop.
#pragma once

#include <peerd/launch/process.hpp>

#include <covey/core/endpoint.hpp>
#include <covey/task/task.hpp>

#include <atomic>
#include <optional>
#include <thread>

#include <poll.h>

namespace peerd {

/// Waits as poll does. It may return early.
covey::task<void> wait_until_ready(std::vector<pollfd> files);
covey::task<void> wait_until_ready(int file, short events);

/// Reads what is there, or one message. Returns nothing if that would wait, and an empty text at the end or after an error.
std::optional<std::string> read_now(int file);
/// Returns an empty text at the end or after an error.
covey::task<std::string> read_next(int file);
/// Returns false if the reader has gone.
covey::task<bool> write_whole(int file, std::string bytes);

/// Returns a non-blocking socket of that type, which listens if it is a stream. Throws std::system_error.
descriptor bind_socket(const covey::endpoint& local, int type);
covey::endpoint local_endpoint(const descriptor& socket);
/// Returns an empty descriptor if no connection waits.
descriptor accept_now(const descriptor& listener);
covey::task<descriptor> accept_next(const descriptor* listener);
/// Adds each connection to `*count` and gives it to `take`, which subtracts it later. Beyond `max_count`, they wait in the kernel's queue.
covey::task<void> accept_all(const descriptor* listener, std::atomic<std::size_t>* count, std::size_t max_count,
                             std::function<void(descriptor)> take);
/// Returns an empty descriptor if the connection fails.
covey::task<descriptor> connect_to(covey::endpoint other);

void send_datagram(const descriptor& socket, const covey::endpoint& to, std::string_view bytes);
/// Returns the sender and the bytes, if one waits.
std::optional<std::pair<covey::endpoint, std::string>> receive_datagram(const descriptor& socket);

/// Runs `work` on a thread that takes no signals.
std::thread start_without_signals(std::function<void()> work);

}  // namespace peerd
