// A seeded program of messages and collectives, for any class with the operations of cpu_group.
#pragma once

#include <covey/core/hash.hpp>
#include <covey/core/random.hpp>
#include <covey/group/reduction.hpp>
#include <covey/group/strided.hpp>
#include <covey/task/task.hpp>

#include <array>
#include <cstdint>
#include <list>
#include <string>
#include <utility>
#include <vector>

namespace covey_test_group_program {

using covey::task;
using words = std::vector<std::uint64_t>;
using view = covey::strided<std::uint64_t>;

inline constexpr std::uint64_t usual_seeds = 4;

/// All ranks draw the same steps. What a rank sends depends on all that it has received, so one wrong word changes the result.
template <class Group>
class program {
public:
    program(const Group* group, std::uint64_t seed) : m_group(group), m_random(seed), m_state(covey::hash_combine(seed, group->rank())) {}

    task<std::string> run() {
        for (int i = 0; i < 30; ++i) {
            const std::size_t what = m_random.below(8);
            co_await (what < 3 ? messages() : what < 5 ? exchange() : what == 5 ? from_any() : collective());
            for (const words& each : std::exchange(m_buffers, {})) {
                for (const std::uint64_t word : each) m_state = m_state * 31 + word;
            }
        }
        words all(m_size, m_state);
        co_await m_group->all_gather(all);
        std::string line;
        for (const std::uint64_t each : all) line += std::to_string(each) + " ";
        co_return line + "\n";
    }

private:
    std::size_t draw_count() {
        constexpr std::array<std::size_t, 8> bounds{1, 4, 4, 100, 100, 5000, 5000, 50'000};
        return m_random.below(bounds[m_random.below(bounds.size())] + 1);
    }
    words& buffer(std::size_t count) {
        words& made = m_buffers.emplace_back(count);
        for (std::uint64_t& each : made) each = m_state += 0x9e3779b97f4a7c15;
        return made;
    }
    /// The gaps are a part of the result too.
    view buffer_with_gaps(std::size_t count, std::uint64_t shape) {
        const std::size_t length = count % 2 == 0 ? 1 + shape % 2 : 1, stride = length + shape / 2 % 3;
        return {buffer(count / length * stride).data(), count / length, stride, length};
    }

    /// A few tags, so that some messages must keep their order. Either all sends end before any receive is called, or all are pending.
    task<void> messages() {
        const bool sends_first = m_random.chance(0.5);
        struct message {
            std::size_t from, to, tag, count, shapes;
        };
        std::vector<message> all(1 + m_random.below(3 * m_size));
        for (message& each : all)
            each = {m_random.below(m_size), m_random.below(m_size), m_random.below(3), draw_count(), m_random.below(36)};
        std::vector<task<void>> pending;
        for (const message& each : all) {
            if (each.from == m_rank) pending.push_back(m_group->send(buffer_with_gaps(each.count, each.shapes), each.to, each.tag));
            if (each.to == m_rank && !sends_first)
                pending.push_back(m_group->receive(buffer_with_gaps(each.count, each.shapes / 6), each.from, each.tag));
        }
        for (; !pending.empty(); pending.pop_back()) co_await std::move(pending.back());
        for (std::size_t tag = 3; sends_first && tag-- > 0;) {
            for (const message& each : all) {
                if (each.to == m_rank && each.tag == tag)
                    co_await m_group->receive(buffer_with_gaps(each.count, each.shapes / 6), each.from, tag);
            }
        }
    }

    task<void> exchange() {
        const std::size_t shift = m_random.below(m_size), count = draw_count(), shapes = m_random.below(36);
        const std::size_t to = (m_rank + shift) % m_size, from = (m_rank + m_size - shift) % m_size;
        const view out = buffer_with_gaps(count, shapes);
        if (m_random.chance(0.5)) return m_group->exchange(out, to, from, 1);
        return m_group->exchange(out, to, buffer_with_gaps(count, shapes / 6), from, 1);
    }

    task<void> from_any() {
        const std::size_t root = m_random.below(m_size), count = draw_count(), tag = m_next_tag++;
        co_await m_group->send(buffer_with_gaps(count, 0), root, tag);
        std::vector<words> by_sender(m_rank == root ? m_size : 0);
        for (std::size_t i = 0; i < by_sender.size(); ++i) {
            words in(count);
            const std::size_t sender = co_await m_group->receive_any(view(in.data(), count, 1), tag);
            by_sender.at(sender) = std::move(in);
        }
        for (words& each : by_sender) m_buffers.push_back(std::move(each));
    }

    task<void> collective() {
        const std::size_t root = m_random.below(m_size), count = (1 + draw_count() / m_size) * m_size;
        words& data = buffer(count);
        for (std::uint64_t& each : data) each >>= 8;  // so that no sum overflows
        switch (m_random.below(7)) {
            case 0: return m_group->all_reduce(data, covey::sum);
            case 1: return m_group->reduce(data, covey::sum, root);
            case 2: return m_group->scan(data, covey::sum);
            case 3: return m_group->all_gather(data);
            case 4: return m_group->all_to_all(data, buffer(count));
            case 5: return m_group->broadcast(data, root);
            default: return m_group->barrier();
        }
    }

    const Group* m_group;
    const std::size_t m_size = m_group->size(), m_rank = m_group->rank();
    covey::random_source m_random;
    std::uint64_t m_state;
    std::size_t m_next_tag = 10;
    std::list<words> m_buffers;
};

/// Returns a line with the final states of all ranks.
template <class Group>
task<std::string> run(const Group* group, std::uint64_t seed) {
    program<Group> all(group, seed);
    co_return co_await all.run();
}

}  // namespace covey_test_group_program
