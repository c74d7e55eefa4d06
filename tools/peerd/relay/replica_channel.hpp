// A connection to a replica on this machine, which waits for its turn while the replica's listen backlog is full.
//
// The kernel would repeat the dropped handshakes of a burst at the same moments, after 1, 2, 4... seconds. That is slow, and some
// then look established although the replica never gets them, so their requests are lost.
#pragma once

#include <peerd/relay/channel.hpp>
#include <peerd/relay/replica_ports.hpp>

namespace peerd::relaying {

class replica_channel final : public channel {
public:
    /// The owners of the channels to one replica that are not established yet. Only the first dials.
    using queue = std::list<activity*>;
    /// What the channels to one replica share.
    struct target {
        replica_facts facts;
        queue waiting;
    };

    /// Call `is_established` at each step until it returns true.
    replica_channel(activity& owner, std::uint16_t port, std::shared_ptr<target> replica = std::make_shared<target>());
    ~replica_channel() override { leave_queue(); }

    bool is_established() override;
    void send(std::string_view bytes) override {
        m_awaits_response = m_has_responded;
        channel::send(bytes);
    }
    const replica_facts* facts() const noexcept override { return &m_target->facts; }

private:
    void on_received(std::string_view bytes) override;
    void leave_queue() noexcept;

    std::uint16_t m_port;
    std::shared_ptr<target> m_target;
    queue* m_queue;
    std::optional<queue::iterator> m_entry;
    unsigned m_forced_stops;  // of its port, when it was made
    bool m_is_upgraded = false;
    bool m_has_responded = false;    // in HTTP/1
    bool m_awaits_response = false;  // a further one
    std::optional<open_stream> m_stream;
    unsigned m_attempts = 0;
    clock::time_point m_next_attempt;
};

}  // namespace peerd::relaying
