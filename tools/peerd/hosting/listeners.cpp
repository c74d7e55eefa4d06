#include <peerd/hosting/listeners.hpp>

#include <peerd/launch/process_group.hpp>

#include <covey/util/hex.hpp>

#include <algorithm>
#include <array>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <sstream>

namespace peerd {

/// The kernel prints an address as 32-bit words in the machine's byte order.
std::vector<tcp_listener> read_tcp_listeners() {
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
            const auto port = covey::util::from_hex(local.substr(std::min(digits.size() + 1, local.size())));
            if (digits.size() > 4 * word_digits || !port) continue;
            covey::endpoint address = covey::endpoint::v4(0, 0, 0, 0, static_cast<std::uint16_t>(*port));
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

}  // namespace peerd
