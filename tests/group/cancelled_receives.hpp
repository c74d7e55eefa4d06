// Every rank sends numbered messages to every rank, and receives them under random timeouts while collectives run.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/core/random.hpp>
#include <covey/group/cpu_group.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>
#include <covey/task/when_all.hpp>

#include "model.hpp"

#include <algorithm>
#include <cstdint>
#include <stdexcept>
#include <string>
#include <vector>

namespace covey_test_group_model {

class message_exchange {
public:
    message_exchange(const cpu_group* group, std::uint64_t seed, covey::duration max_pause)
        : m_group(group), m_seed(seed), m_max_pause(max_pause), m_length(seed % 3 == 0 ? 20'000 : 3), m_received(group->size()) {}

    task<void> send_to(std::size_t rank) {
        covey::random_source random(covey::hash_combine(m_seed + rank, m_group->rank()));
        for (std::size_t i = 0; i < messages_per_pair; ++i) {
            co_await covey::schedule_after(4 * pause(random));
            const message out = content(m_group->rank(), i);
            co_await m_group->send(out, rank, tag);
        }
    }

    /// Returns how many receives timed out.
    task<std::size_t> receive_all() {
        covey::random_source random(covey::hash_combine(~m_seed, m_group->rank()));
        std::size_t cancelled = 0;
        while (std::ranges::min(m_received) < messages_per_pair) {
            const std::size_t rank = random.below(2 * m_group->size());  // beyond the last: any
            message in(m_length);
            std::size_t sender = rank;
            try {
                if (rank < m_group->size()) {
                    co_await covey::timeout(m_group->receive(in, rank, tag), pause(random));
                } else {
                    sender = co_await covey::timeout(m_group->receive_any(in, tag), pause(random));
                }
            } catch (const covey::error& e) {
                if (e.code() != covey::errc::timed_out) throw;
                require(in == message(m_length), "a cancelled receive wrote to its buffer");
                ++cancelled;
                continue;
            }
            require(in == content(sender, m_received[sender]++), "a message is missing, repeated or out of order");
        }
        co_return cancelled;
    }

private:
    using message = std::vector<std::uint32_t>;
    static constexpr std::size_t messages_per_pair = 12, tag = 100;

    message content(std::size_t sender, std::size_t index) const {
        message all(m_length, static_cast<std::uint32_t>(1 + sender * messages_per_pair + index));
        return all;
    }
    covey::duration pause(covey::random_source& random) const { return m_max_pause * static_cast<int>(random.below(100)) / 100; }
    void require(bool is_right, const char* what) const {
        if (!is_right) throw std::logic_error(what + (", seed " + std::to_string(m_seed)));
    }

    const cpu_group* m_group;
    std::uint64_t m_seed;
    covey::duration m_max_pause;
    std::size_t m_length;
    std::vector<std::size_t> m_received;  // by sender
};

/// Returns how many receives timed out. Throws std::logic_error if a result is wrong.
inline task<std::size_t> check_cancelled_receives(const cpu_group* g, std::uint64_t seed, covey::duration max_pause) {
    message_exchange exchange(g, seed, max_pause);
    std::size_t cancelled = 0;
    const auto receive = [](message_exchange* from, std::size_t* count) -> task<void> { *count = co_await from->receive_all(); };
    std::vector<task<void>> all;
    all.reserve(g->size() + 2);
    all.push_back(receive(&exchange, &cancelled));
    for (std::size_t rank = 0; rank < g->size(); ++rank) all.push_back(exchange.send_to(rank));
    all.push_back(check_random(g, 10, 1500, seed));
    co_await covey::when_all(std::move(all));
    co_await g->barrier();
    co_return cancelled;
}

}  // namespace covey_test_group_model
