// People who ask: so many a second whatever happens, or so many at a time.
#pragma once

#include "report.hpp"
#include "server.hpp"

#include <covey/covey.hpp>
#include <covey/serve.hpp>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <random>
#include <span>

namespace inference {

struct load {
    std::size_t rate = 1000;  ///< questions a second
    std::size_t flood = 0;    ///< instead: so many callers, each of whom asks again when he has his answer
    std::size_t seconds = 10;
    std::size_t kill_after = 0;  ///< so many seconds; 0: nobody is killed
};

/// All that it refers to must outlive it.
class crowd {
public:
    crowd(covey::peer& self, const covey::serve::service<server>& servers, std::span<const float> known, load how, report& seen)
        : m_self(self), m_servers(servers), m_known(known), m_how(how), m_seen(seen) {}

    /// Ends when all have their answers.
    covey::task<void> ask();
    /// Prints a line each second, and kills a peer when it is time for that. Ends when it is stopped.
    covey::task<void> watch();

private:
    /// At moments that do not depend on the answers, and by chance as those of people who do not know each other (a Poisson process).
    covey::task<void> ask_at_a_rate(covey::scope& others);
    covey::task<void> ask_in_turn(std::size_t number);
    covey::task<void> ask_one(std::uint32_t which, picture question, covey::time_point due);

    covey::peer& m_self;
    const covey::serve::service<server>& m_servers;
    const std::span<const float> m_known;
    const load m_how;
    report& m_seen;
    const covey::time_point m_begin = m_self.env().now();
    const covey::time_point m_end = m_begin + std::chrono::seconds(m_how.seconds);
};

}  // namespace inference
