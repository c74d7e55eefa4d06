#include "load.hpp"

#include <csignal>

#include <unistd.h>

namespace inference {

using namespace std::chrono_literals;

covey::task<void> crowd::ask() {
    covey::scope all;
    if (m_how.flood == 0) all.spawn(ask_at_a_rate(all));
    for (std::size_t i = 0; i < m_how.flood; ++i) all.spawn(ask_in_turn(i));
    co_await all.join();
    m_seen.print_line();
}

covey::task<void> crowd::ask_at_a_rate(covey::scope& others) {
    std::mt19937_64 random(1);
    std::exponential_distribution<double> pause_s(static_cast<double>(m_how.rate));
    for (covey::time_point due = m_begin;;) {
        due += std::chrono::duration_cast<covey::duration>(std::chrono::duration<double>(pause_s(random)));
        if (due >= m_end) co_return;
        co_await covey::schedule_at(due);
        const auto which = static_cast<std::uint32_t>(random() % known_pictures);
        others.spawn(ask_one(which, blurred(m_known, which, random), due));
    }
}

covey::task<void> crowd::ask_in_turn(std::size_t number) {
    std::mt19937_64 random(number);
    for (covey::time_point now = m_begin; now < m_end; now = m_self.env().now()) {
        const auto which = static_cast<std::uint32_t>(random() % known_pictures);
        co_await ask_one(which, blurred(m_known, which, random), now);
    }
}

/// The time counts from when the question was due, not from when it was sent: if this program is late, whoever asks meanwhile waits as
/// well. To leave that out is the mistake known as coordinated omission, and makes a pause look like one slow answer.
covey::task<void> crowd::ask_one(std::uint32_t which, picture question, covey::time_point due) {
    try {
        const answer a = co_await m_servers.call_with<&server::ask>({.deadline = 30s}, question);
        const std::chrono::duration<double, std::milli> took = m_self.env().now() - due;
        m_seen.add(took.count(), a, a.which == which);
    } catch (const std::exception& e) {
        m_seen.add_lost(e.what());
    }
}

covey::task<void> crowd::watch() {
    for (std::size_t second = 1;; ++second) {
        co_await covey::schedule_at(m_begin + std::chrono::seconds(second));
        if (second != m_how.seconds) m_seen.print_line();  // the last one comes when all have their answers
        if (second != m_how.kill_after) continue;
        const covey::member victim = m_self.members().back();
        if (victim.id() == m_self.id()) continue;  // the others have gone by themselves
        std::printf("%s is killed\n", victim.name().c_str());
        co_await covey::tell(covey::on(victim.id()), [] { kill(getpid(), SIGKILL); });
    }
}

}  // namespace inference
