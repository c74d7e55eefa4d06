// How the client keeps apps from writing a volume while it changes their files.
#pragma once

#include <peerd/client/volume_client.hpp>
#include <peerd/storage/volume_lock.hpp>

#include <thread>

namespace peerd::client {

/// The apps that it stops start again when it is destroyed. Its functions wait for the volume's lock, and refresh the store if they have
/// waited or stopped an app.
class volume_turn {
public:
    /// The volume must exist.
    volume_turn(storage_client& client, named_volume& volume) : m_client(client), m_volume(volume) {}

    /// Stops the apps that keep a version, and have state at one of the paths that `list_paths` returns.
    void take_for_paths(const std::function<std::vector<std::string>()>& list_paths);
    /// Stops all that may write the volume.
    void take_for_restore();

private:
    void await_lock();
    /// Warns of replicas that fail to commit, or take longer than `limit`.
    void stop_apps(const std::vector<volume_app>& apps, const char* holder, std::chrono::seconds limit);

    storage_client& m_client;
    named_volume& m_volume;
    std::jthread m_keeper;  // it ends once the lock is released
    std::optional<volume_lock_guard> m_lock;
};

}  // namespace peerd::client
