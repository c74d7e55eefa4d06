#include <peerd/autoscale/autoscaler.hpp>

#include <peerd/common/text.hpp>
#include <peerd/launch/job_report.hpp>

#include <nlohmann/json.hpp>

#include <cstdio>

namespace peerd {

void print_scaling_event(const scaling_event& event, bool json) {
    if (json) {
        print_json({{"event", event.what}, {"node", event.node}, {"type", event.type}, {"reason", event.why}, {"at_ms", wall_clock_ms()}},
                   -1);
    } else if (event.what == "error") {
        std::fprintf(stderr, "peerd: autoscale: %s\n", printable(event.why).c_str());
    } else {
        const std::string line = event.what + (event.node.empty() ? "" : " " + event.node) + (event.why.empty() ? "" : ": " + event.why);
        std::printf("autoscale: %s\n", printable(line).c_str());
    }
}

autoscaler::~autoscaler() {
    if (!m_thread.joinable()) return;
    m_loop->request_stop();
    m_thread.join();
}

void autoscaler::start(covey::peer* own) {
    m_cluster = connect_to_cluster(m_mesh, own);
    const auto report = [json = m_mesh.json](const scaling_event& event) { print_scaling_event(event, json); };
    m_thread = std::thread(&autoscale_loop::run, &m_loop.emplace(m_config, *m_nodes, *m_cluster, report));
}

}  // namespace peerd
