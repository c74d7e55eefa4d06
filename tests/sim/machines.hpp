// Peers on machines with several processes, and a client on a machine of its own that stores nothing.
#pragma once

#include "driven_mesh.hpp"

#include <support/sim/chaos.hpp>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

namespace sim_test {

/// Process `i` is on machine `i / per_machine`. Declare it before any handle.
class machines final : public covey::sim::fault_world {
    using host_index = covey::sim::host_index;

public:
    /// Without `shares_addresses`, each process has its own address, so the peers cannot tell which of them fail together.
    machines(std::uint64_t seed, host_index count, host_index per_machine, bool shares_addresses = true)
        : mesh(seed, 0), client(count * per_machine), m_per_machine(per_machine), m_is_serving(client) {
        for (host_index i = 0; i <= client; ++i) {
            if (shares_addresses && i % per_machine != 0) {
                mesh.sim.add_process(mesh.sim.at(i - 1));
            } else {
                mesh.sim.add_host();
            }
        }
        mesh.peers.resize(client + 1);
        start(client, covey::sim::comeback::new_id);
    }

    /// Starts the processes, and waits until all peers know them.
    void join(const std::vector<host_index>& processes) {
        for (const host_index each : processes) start(each, covey::sim::comeback::new_id);
        const auto knows_all = [this](host_index i) { return mesh.peers[i]->members().size() == serving().size() + 1; };
        REQUIRE(
            mesh.sim.run_until([&] { return knows_all(client) && std::ranges::all_of(serving(), knows_all); }, std::chrono::seconds(60)));
    }
    /// Waits until the process has left gracefully.
    void leave_now(host_index process) {
        leave(process);
        REQUIRE(mesh.sim.run_until([&] { return !mesh.sim.at(process).on(); }, std::chrono::seconds(120)));
    }
    void lose(host_index machine) {
        mesh.sim.lose_machine(mesh.sim.at(machine * m_per_machine));
        for (host_index i = 0; i < m_per_machine; ++i) m_is_serving[machine * m_per_machine + i] = false;
    }
    std::vector<host_index> serving() const {
        std::vector<host_index> all;
        for (host_index i = 0; i < client; ++i) {
            if (m_is_serving[i]) all.push_back(i);
        }
        return all;
    }
    host_index machine_of(covey::peer_id id) const {
        const auto found = std::ranges::find_if(mesh.peers, [id](const auto& p) { return p != nullptr && p->id() == id; });
        return static_cast<host_index>(found - mesh.peers.begin()) / m_per_machine;
    }
    template <class T>
    T run(covey::task<T> work) {
        return mesh.run(client, std::move(work));
    }

    covey::sim::network& net() override { return mesh.sim.net(); }
    covey::time_point now() const override { return mesh.sim.now(); }
    void call_after(covey::duration delay, covey::unique_function<void()> what) override { mesh.sim.call_after(delay, std::move(what)); }
    void kill(host_index h) override {
        m_is_serving[h] = false;
        mesh.kill(h);
    }
    /// A process runs only once.
    void start(host_index h, covey::sim::comeback) override {
        if (mesh.peers[h] != nullptr || !mesh.sim.at(h).on()) return;
        covey::peer_config config;
        config.bind = "127.0.0.1:" + std::to_string(7400 + h);
        config.name = "p" + std::to_string(h);
        config.role = covey::member_role::serve;
        config.for_gpus_only = h == client;
        config.membership = covey::mesh::profile::local();
        if (h != client) config.join = {to_string(mesh.peers[client]->address())};
        mesh.peers[h] = std::make_unique<covey::peer>(mesh.sim.at(h), config);
        if (h != client) m_is_serving[h] = true;
    }
    void leave(host_index h) override {
        m_is_serving[h] = false;
        mesh.peers[h]->start_leave([this, h] {
            mesh.sim.call_after({}, [this, h] {
                mesh.peers[h]->close();
                mesh.sim.call_after(std::chrono::milliseconds(20), [this, h] { mesh.kill(h); });
            });
        });
    }
    void pause(host_index h, covey::duration span) override { mesh.sim.pause(mesh.sim.at(h), span); }
    void slow(host_index h, covey::duration service) override { mesh.sim.slow(mesh.sim.at(h), service); }
    void set_drift(host_index h, std::int64_t ppm) override { mesh.sim.at(h).set_drift(ppm); }
    void step_clock(host_index h, covey::duration forward) override { mesh.sim.at(h).step_clock(forward); }
    void set_table_digest(host_index, std::uint64_t) override { FAIL("whole peers have one function table"); }
    void forge(host_index) override { FAIL("these peers have no key"); }

    driven_mesh mesh;
    const host_index client;

private:
    host_index m_per_machine;
    std::vector<bool> m_is_serving;
};

}  // namespace sim_test
