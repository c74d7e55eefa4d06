// `peerd drain`.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/logins.hpp>
#include <peerd/client/volumes.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/drain.hpp>

#include <covey/call/remote.hpp>

#include <cstdio>
#include <stdexcept>
#include <thread>

namespace peerd {

namespace {

struct drain_options {
    mesh_options mesh;
    std::string node;
    unsigned timeout_s = 0;
};

covey::member find_daemon_to_drain(const covey::mesh::view& view, const std::string& node) {
    std::vector<covey::member> found;
    for (const covey::member& m : view.members) {
        if (m.name() == node || to_string(m.id()) == node || to_string(m.address()) == node) found.push_back(m);
    }
    if (found.empty())
        throw_failure(failure_code::not_found, "no member has the name, id or address \"" + printable(node) + "\"", "see peerd members");
    if (found.size() > 1)
        throw_failure(failure_code::bad_argument, "several members are named \"" + printable(node) + "\"", "give an id from peerd members");
    if (!found.front().label(deploy_label))
        throw_failure(failure_code::conflict, printable(node) + " runs no jobs", "stop it with SIGTERM");
    return found.front();
}

covey::task<std::uint64_t> await_drain(covey::peer_id daemon, std::uint32_t timeout_s) {
    covey::stream<std::uint64_t> answer = covey::remote_stream(covey::on(daemon), drain_daemon, timeout_s);
    const std::optional<std::uint64_t> killed = co_await answer.next();
    co_return killed.value_or(0);
}

int run_drain(const drain_options& options) {
    observer looking(options.mesh, "peerd-drain");
    const covey::member daemon = find_daemon_to_drain(looking.view(), options.node);
    looking.wait_for(daemon.id());
    client::warn_of_only_copies(looking, daemon);
    const std::uint64_t killed = looking.self().run(await_drain(daemon.id(), options.timeout_s));
    // The next daemon needs its port. A proxy, or a daemon that was started again at once, keeps that open.
    const auto give_up = std::chrono::steady_clock::now() + std::chrono::seconds(30);
    while (probe_port(to_string(daemon.address())) != port_state::closed && std::chrono::steady_clock::now() < give_up)
        std::this_thread::sleep_for(std::chrono::milliseconds(20));
    const std::string name = printable(daemon.name());
    if (killed == 0) {
        std::printf("%s is drained\n", name.c_str());
    } else {
        std::printf("%s is drained; %llu %s killed after the timeout\n", name.c_str(), static_cast<unsigned long long>(killed),
                    killed == 1 ? "process was" : "processes were");
    }
    return 0;
}

}  // namespace

void add_drain(command_line& line) {
    auto [command, drain] = line.add<drain_options>("drain", "Move work, objects and named actors off a daemon, and stop it", run_drain);
    command.add_option("node", drain.node, "Name, id or address of the daemon")->required();
    add_value(command, "--timeout", "DURATION", drain.timeout_s,
              "Time for its workers to leave and its jobs to finish (default: its --drain-timeout)")
        ->transform(as_seconds())
        ->check(CLI::Range(1U, max_drain_timeout_s));
    add_mesh_options(command, drain.mesh);
}

}  // namespace peerd
