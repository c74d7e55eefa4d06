// The ends of channels at a daemon. The functions throw std::runtime_error.
#pragma once

#include <peerd/attach/channel.hpp>
#include <peerd/hosting/job_host.hpp>

namespace peerd {

class record_store;

/// Starts a command with the files, variables, user and limits of a process. It gets SIGHUP when the channel closes or that process ends.
/// `note`: what the user should know.
std::shared_ptr<channel_end> start_command(const running_process& beside, const channel_request& request, std::string& note);

/// Gives the client the input or terminal of a job's main process. The job ends with the channel, unless its input has ended before.
/// `outlasts_input`: the channel stays open until the job ends.
std::shared_ptr<channel_end> make_input_end(job_host& host, std::shared_ptr<hosted_job> job, bool outlasts_input);

/// The address at which a job's peers find its attached main process. That counts as ended when the channel closes.
class tunnel_end final : public channel_end {
public:
    /// `while_silent` is called several times a second while the client does not answer.
    tunnel_end(std::shared_ptr<job_attachment> attachment, std::function<void()> while_silent);
    tunnel_end(const tunnel_end&) = delete;
    tunnel_end& operator=(const tunnel_end&) = delete;
    ~tunnel_end() override;

    /// Returns the address, the name of the job's mesh and its key, each on a line.
    std::string settings() const;
    /// Returns an empty descriptor if that connection does not wait any more. Thread-safe.
    descriptor take_connection(std::uint64_t number);

    covey::task<std::optional<channel_item>> read() override;
    covey::task<void> write(channel_item item) override;
    void note_silence(bool is_silent) override {
        if (is_silent) m_while_silent();
    }

private:
    std::optional<channel_item> take_arrival();

    const std::shared_ptr<job_attachment> m_attachment;
    const std::function<void()> m_while_silent;
    descriptor m_listener, m_datagrams;
    std::string m_address;
    std::mutex m_mutex;  // guards the rest
    std::map<std::uint64_t, descriptor> m_connections;
    std::uint64_t m_last_connection = 0;
};

/// Returns an end that never has an item, and ends when the daemon shuts down. `host` may be null.
std::shared_ptr<channel_end> make_hold_end(const job_host* host);

/// Keeps the workers of a job, on all its daemons, from giving up its main process for the next seconds. `records` may be null.
void hold_clocks_of(const std::string& job, job_host& host, record_store* records);

/// `size`: as in channel_item::type::resize.
void resize_terminal(const descriptor& master, std::uint64_t size);

}  // namespace peerd
