// `peerd drain`.
#include <peerd/cli/command_line.hpp>
#include <peerd/cli/logins.hpp>
#include <peerd/client/volumes.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/hosting/deploy.hpp>
#include <peerd/hosting/drain.hpp>

#include <covey/call/remote.hpp>

#include <algorithm>
#include <cstdio>
#include <set>
#include <thread>

namespace peerd {

namespace {

struct drain_options {
    mesh_options mesh;
    std::string node;
    unsigned timeout_s = 0;
    bool is_forced = false;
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

/// The last daemon of a cluster may go, because it leaves none behind.
void require_majority_without(observer& looking, const covey::member& leaving) {
    if (daemon_id_of(leaving) == 0) return;
    const std::vector<daemon_id> voters = ask_daemon(looking, leaving.id(), records_deadline, tell_store).voters;
    if (std::ranges::count(voters, daemon_id_of(leaving)) == 0) return;
    ask_daemon(looking, leaving.id(), records_deadline, intend_drain, true);
    std::set<daemon_id> others, staying;
    for (const covey::member& each : state_daemons(looking)) {
        if (daemon_id_of(each) == daemon_id_of(leaving)) continue;
        others.insert(daemon_id_of(each));
        try {
            if (std::ranges::count(voters, daemon_id_of(each)) != 0 && ask_daemon(looking, each.id(), records_deadline, takes_jobs))
                staying.insert(daemon_id_of(each));
        } catch (const std::exception&) {
            // It does not count.
        }
    }
    if (others.empty() || 2 * staying.size() > voters.size()) return;
    ask_daemon(looking, leaving.id(), records_deadline, intend_drain, false);
    throw_failure(failure_code::conflict,
                  "without " + printable(leaving.name()) + ", no majority of the voters would be left, and the others would end their jobs",
                  "add a machine first, or use --force to take the whole cluster down");
}

covey::task<std::uint64_t> await_drain(covey::peer_id daemon, std::uint32_t timeout_s) {
    covey::stream<std::uint64_t> answer = covey::remote_stream(covey::on(daemon), drain_daemon, timeout_s);
    co_return (co_await answer.next()).value_or(0);
}

int run_drain(const drain_options& options) {
    observer looking(options.mesh, "peerd-drain");
    const covey::member daemon = find_daemon_to_drain(looking.view(), options.node);
    looking.wait_for(daemon.id());
    if (!options.is_forced) require_majority_without(looking, daemon);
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
    add_duration(command, "--timeout", drain.timeout_s,
                 "Time for its jobs to finish and its workers to leave (default: no limit for jobs, and its --drain-timeout for workers)",
                 1, max_drain_timeout_s);
    command.add_flag("--force", drain.is_forced, "Drain it even if no majority of the voters is left");
    add_mesh_options(command, drain.mesh);
}

}  // namespace peerd
