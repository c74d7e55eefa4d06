#include <peerd/attach/job_ports.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/hosting/listeners.hpp>

#include <algorithm>

namespace peerd {

namespace {

/// Returns the listeners among which the kernel chooses for a connection to that address.
std::vector<std::string> listeners_for(const covey::endpoint& to, const std::vector<tcp_listener>& all) {
    std::map<int, std::vector<std::string>> by_rank;
    for (const tcp_listener& each : all) {
        if (each.address == to) {
            by_rank[0].push_back(each.link);
        } else if (each.address.is_unspecified() && (to.is_v4() || !each.address.is_v4())) {
            by_rank[each.address.is_v4() ? 1 : 2].push_back(each.link);
        }
    }
    return by_rank.empty() ? std::vector<std::string>() : by_rank.begin()->second;
}

}  // namespace

std::vector<covey::endpoint> addresses_of_job(const job_host& host, const std::string& job, std::vector<covey::endpoint> addresses,
                                              std::string& warning) {
    const std::string port = "port " + std::to_string(addresses.at(0).port);
    std::vector<tcp_listener> listeners = read_tcp_listeners();
    std::erase_if(listeners, [&addresses](const tcp_listener& each) { return each.address.port != addresses[0].port; });
    std::erase_if(addresses, [&listeners](const covey::endpoint& each) { return listeners_for(each, listeners).empty(); });
    if (addresses.empty()) throw std::runtime_error("nothing listens on " + port + " there");
    const auto sockets_of = [&](bool is_that_job) {
        std::vector<pid_t> leaders;
        for (const std::shared_ptr<hosted_job>& each : host.jobs()) {
            if ((each->id() == job) == is_that_job) std::ranges::copy(each->roots().leaders, std::back_inserter(leaders));
        }
        return sockets_of_groups(leaders);
    };
    const auto count_among = [&listeners](const covey::endpoint& to, const std::set<std::string>& sockets) {
        const std::vector<std::string> links = listeners_for(to, listeners);
        return std::pair(std::ranges::count_if(links, [&sockets](const std::string& each) { return sockets.contains(each); }),
                         std::ssize(links));
    };
    const std::set<std::string> own = sockets_of(true);
    std::vector<covey::endpoint> certain;
    for (const covey::endpoint& each : addresses) {
        if (const auto [count, all] = count_among(each, own); count == all) certain.push_back(each);
    }
    if (!certain.empty()) return certain;
    const std::set<std::string> others = sockets_of(false);
    std::erase_if(addresses, [&](const covey::endpoint& each) { return count_among(each, others).first != 0; });
    if (addresses.empty())
        throw_failure(failure_code::conflict, "another job has " + port + " there", "this job's log may say which one it has taken");
    warning = "the daemon cannot confirm that what listens on " + port + " belongs to this job";
    return addresses;
}

}  // namespace peerd
