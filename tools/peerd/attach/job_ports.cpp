#include <peerd/attach/job_ports.hpp>

#include <peerd/common/failure.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>
#include <array>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <sstream>

namespace peerd {

namespace {

struct tcp_listener {
    covey::endpoint address;
    std::string link;  ///< what its descriptors lead to in /proc
};

/// The kernel prints an address as 32-bit words in the machine's byte order.
std::vector<tcp_listener> read_tcp_listeners(std::uint16_t port) {
    constexpr std::size_t word_digits = 8;
    std::vector<tcp_listener> all;
    for (const char* const path : {"/proc/net/tcp", "/proc/net/tcp6"}) {
        std::ifstream table(path);
        std::string line;
        for (std::getline(table, line); std::getline(table, line);) {
            std::array<std::string, 10> fields;
            std::istringstream words(line);
            for (std::string& each : fields) words >> each;
            if (fields[3] != "0A") break;  // the listening sockets come first
            const std::string_view local = fields[1], digits = local.substr(0, local.find(':'));
            if (digits.size() > 4 * word_digits || covey::util::from_hex(local.substr(std::min(digits.size() + 1, local.size()))) != port)
                continue;
            covey::endpoint address = covey::endpoint::v4(0, 0, 0, 0, port);
            for (std::size_t i = 0, count = digits.size() / word_digits; i < count; ++i) {
                const auto word =
                    static_cast<std::uint32_t>(covey::util::from_hex(digits.substr(i * word_digits, word_digits)).value_or(0));
                std::memcpy(&address.address.at(4 * (4 - count + i)), &word, sizeof word);
            }
            all.push_back({address, "socket:[" + fields[9] + "]"});
        }
    }
    return all;
}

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

std::set<std::string> sockets_of_groups(const std::vector<pid_t>& leaders) {
    std::set<std::string> links;
    for (const pid_t pid : members_of_groups(leaders)) {
        std::error_code gone, closed;
        for (std::filesystem::directory_iterator at("/proc/" + std::to_string(pid) + "/fd", gone), end; at != end; at.increment(gone)) {
            std::string link = std::filesystem::read_symlink(at->path(), closed).string();
            if (link.starts_with("socket:")) links.insert(std::move(link));
        }
    }
    return links;
}

}  // namespace

std::vector<covey::endpoint> addresses_of_job(const job_host& host, const std::string& job, std::vector<covey::endpoint> addresses,
                                              std::string& warning) {
    const std::string port = "port " + std::to_string(addresses.at(0).port);
    const std::vector<tcp_listener> listeners = read_tcp_listeners(addresses[0].port);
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
