// The job of ../scaling.cpp: `scaling_job STEP...`. Each step prints a line when it is done.
#include <covey/covey.hpp>
#include <covey/place/gang.hpp>

#include <algorithm>
#include <cstdio>
#include <numeric>
#include <thread>

namespace scaling_job {

using namespace std::chrono_literals;
using bytes = covey::object<std::vector<char>>;

int square(int n) { return n * n; }
std::vector<char> make_bytes() { return std::vector<char>(1 << 20, 7); }
covey::task<int> square_with_seat(int n) { co_return co_await covey::remote({.resources = "seats=1"}, covey::fn<square>, n); }
void hold_until_stopped(covey::context& ctx) {
    std::puts("holding");
    while (!ctx.stop_token().stop_requested()) std::this_thread::sleep_for(10ms);
    throw covey::stopped{};
}

struct tally {
    int count = 0;
    int add(int n) { return count += n; }
};

class steps {
public:
    explicit steps(covey::peer& self) : m_self(self) {}

    std::string run(const std::string& step) {
        if (step.starts_with("members=")) return await_members(std::stoul(step.substr(8)));
        if (step == "seats") return map_with_seats();
        if (step == "nested") return std::to_string(call(covey::on(last_worker()), covey::fn<square_with_seat>, 3));
        if (step == "gpu") return std::to_string(call(covey::call_options{.gpus = 1}, covey::fn<square>, 3));
        if (step == "actor") return outlast_idle_limit();
        if (step == "store") return store();
        if (step == "hold") m_self.run(covey::remote(covey::on(last_worker()), covey::fn<hold_until_stopped>));
        if (step == "load") return load();
        return "unknown step";
    }

private:
    template <class F>
    int call(covey::call_options options, F f, int n) {
        return m_self.run(covey::remote(options, f, n));
    }
    covey::peer_id last_worker() const {
        const std::vector<covey::member> all = m_self.members();
        return std::max_element(all.begin(), all.end(), [](const auto& a, const auto& b) { return a.name() < b.name(); })->id();
    }
    std::string await_members(std::size_t count) {
        while (m_self.members().size() != count) std::this_thread::sleep_for(20ms);
        return "ok";
    }
    std::string map_with_seats() {
        std::vector<int> inputs(100);
        std::iota(inputs.begin(), inputs.end(), 1);
        const std::vector<int> squares = m_self.run(covey::map(inputs, covey::fn<square>, {.cores = 1, .resources = "seats=1"}));
        return std::to_string(std::accumulate(squares.begin(), squares.end(), 0));
    }
    std::string outlast_idle_limit() {
        std::optional<covey::gang> seat = m_self.run(covey::make_gang(1, {.resources = "seats=1"}));  // keeps the peer until the actor does
        const covey::actor<tally> counter = m_self.run(covey::spawn_actor<tally>({.target = seat->at(0).target}));
        seat.reset();
        m_self.run(counter.call<&tally::add>(1));
        std::this_thread::sleep_for(5s);
        return std::to_string(m_self.run(counter.call<&tally::add>(1)));
    }
    /// Gives each worker an object and a named actor.
    std::string store() {
        for (const covey::member& m : m_self.members()) {
            if (m.id() == m_self.id()) continue;
            m_objects.push_back(m_self.run(covey::remote(covey::on(m.id()), [] { return covey::put(make_bytes()); })));
            m_actors.push_back(m_self.run(covey::spawn_actor<tally>({.target = m.id(), .name = m.name(), .restarts = 1})));
            m_self.run(m_actors.back().call<&tally::add>(20));
        }
        return "ok";
    }
    std::string load() {
        int intact = 0;
        for (const bytes& each : m_objects) intact += std::ranges::equal(*m_self.run(each.get()), make_bytes()) ? 1 : 0;
        int total = 0;
        for (const covey::actor<tally>& each : m_actors) total += m_self.run(each.call<&tally::add>(1));
        return std::to_string(intact) + " objects, total " + std::to_string(total);
    }

    covey::peer& m_self;
    std::vector<bytes> m_objects;
    std::vector<covey::actor<tally>> m_actors;
};

int run_steps(covey::peer& self) {
    steps all(self);
    for (const std::string& step : self.args().subspan(1)) {
        std::string outcome;
        try {
            outcome = all.run(step);
        } catch (const covey::error& e) {
            outcome = e.code().message();
        }
        std::printf("%s: %s\n", step.c_str(), outcome.c_str());
        std::fflush(stdout);
    }
    return 0;
}

}  // namespace scaling_job

int main(int argc, char** argv) { return covey::run(argc, argv, scaling_job::run_steps); }
