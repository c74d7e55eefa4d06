// How a command has a folder of a volume to itself.
#pragma once

#include <peerd/client/volume_client.hpp>
#include <peerd/storage/volume_changes.hpp>

#include <thread>

namespace peerd::client {

/// While it exists, no job or app writes the folder. Apps start again when it is destroyed.
class held_folder {
public:
    /// Waits for the running jobs and for the apps to stop, and then refreshes the store. `what`: such as "a restore". Throws
    /// failure_code::conflict in a job that writes the folder itself.
    held_folder(storage_client& client, named_volume& volume, std::string folder, std::string what);
    held_folder(const held_folder&) = delete;
    held_folder& operator=(const held_folder&) = delete;
    ~held_folder() { release(); }

    /// Throws if the daemons have given it up, as they do after this process was suspended.
    void confirm();

private:
    hold_answer ask(hold_action what) { return m_client.ask(hold_volume, m_id, m_wanted, what); }
    void await_turn(named_volume& volume);
    void release() noexcept;

    storage_client& m_client;
    const std::uint64_t m_id;
    const volume_hold m_wanted;
    std::jthread m_renewer;
};

}  // namespace peerd::client
