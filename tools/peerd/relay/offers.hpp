// The replicas of this machine that take requests, and who is connected to them.
#pragma once

#include <peerd/relay/replica_channel.hpp>
#include <peerd/relay/session_table.hpp>

#include <string>

namespace peerd::relaying {

class replica_user : public activity {
public:
    using activity::activity;
    virtual std::size_t connections() const noexcept = 0;
};

class offer_table {
    using user_map = std::multimap<std::string, replica_user*>;

public:
    /// Counts a user's connections for a replica, and wakes it when that is offered or withdrawn.
    class subscription {
    public:
        subscription(offer_table& table, const std::string& id, replica_user& user)
            : m_table(table), m_entry(table.m_users.emplace(id, &user)) {}
        ~subscription() { m_table.m_users.erase(m_entry); }
        subscription(const subscription&) = delete;
        subscription& operator=(const subscription&) = delete;

        /// Returns 0 unless the replica is offered.
        std::uint16_t port() const {
            const auto found = m_table.m_ports.find(m_entry->first);
            return found != m_table.m_ports.end() ? found->second.port : std::uint16_t{0};
        }
        /// The connection has failed unless the replica is offered.
        std::unique_ptr<channel> connect(activity& owner) const {
            const auto found = m_table.m_ports.find(m_entry->first);
            if (found == m_table.m_ports.end()) return std::make_unique<channel>(owner, descriptor());
            return std::make_unique<replica_channel>(owner, found->second.port, found->second.target);
        }
        /// Returns null unless the replica is offered.
        const replica_facts* facts() const {
            const auto found = m_table.m_ports.find(m_entry->first);
            return found != m_table.m_ports.end() ? &found->second.target->facts : nullptr;
        }

    private:
        offer_table& m_table;
        user_map::iterator m_entry;
    };

    /// Port 0 withdraws the replica.
    void set(const std::string& id, std::uint16_t port, replica_facts facts) {
        if (port != 0) m_ports[id].target->facts = std::move(facts);
        const bool has_changed = port == 0 ? m_ports.erase(id) != 0 : std::exchange(m_ports[id].port, port) != port;
        if (!has_changed) return;
        for (auto [each, end] = m_users.equal_range(id); each != end; ++each) each->second->wake();
    }

    std::size_t connections(const std::string& id) const {
        std::size_t count = 0;
        for (auto [each, end] = m_users.equal_range(id); each != end; ++each) count += each->second->connections();
        return count;
    }

    /// Returns null unless the replica is offered.
    session_table* sessions(const std::string& id) {
        const auto found = m_ports.find(id);
        return found != m_ports.end() ? &found->second.sessions : nullptr;
    }
    /// See session_table::note.
    std::uint64_t note_session(const std::string& id, std::uint64_t key, session_event event, clock::time_point now) {
        session_table* const table = sessions(id);
        return table != nullptr ? table->note(key, event, now) : 0;
    }

private:
    struct offer {
        std::uint16_t port = 0;
        session_table sessions;
        std::shared_ptr<replica_channel::target> target = std::make_shared<replica_channel::target>();
    };

    std::map<std::string, offer> m_ports;
    user_map m_users;
};

}  // namespace peerd::relaying
