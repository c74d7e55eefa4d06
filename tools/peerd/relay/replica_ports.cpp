#include <peerd/relay/replica_ports.hpp>

#include <arpa/inet.h>
#include <netinet/tcp.h>

#include <array>
#include <atomic>
#include <cstring>
#include <map>
#include <mutex>

namespace peerd {

namespace {

std::mutex replica_keys_mutex;  // guards the next
std::map<std::uint16_t, std::string> replica_keys;

std::array<std::atomic<std::uint8_t>, UINT16_MAX + 1> stops_by_port{};
std::array<std::atomic<std::uint32_t>, UINT16_MAX + 1> streams_by_port{};

}  // namespace

bool set_tcp_key(int socket, const std::string& key) {
    if (key.empty()) return false;
    tcp_md5sig signature{};
    signature.tcpm_flags = TCP_MD5SIG_FLAG_PREFIX;  // of length 0, so it is for all addresses
    signature.tcpm_keylen = static_cast<std::uint16_t>(key.copy(reinterpret_cast<char*>(signature.tcpm_key), sizeof signature.tcpm_key));
    const auto set_for = [&](sockaddr_in6 peers) {
        std::memcpy(&signature.tcpm_addr, &peers, sizeof peers);
        return setsockopt(socket, IPPROTO_TCP, TCP_MD5SIG_EXT, &signature, sizeof signature) == 0;
    };
    sockaddr_in6 ipv4{}, ipv6{};
    ipv4.sin6_family = AF_INET;
    ipv6.sin6_family = AF_INET6;
    sockaddr_in6 mapped = ipv6;
    inet_pton(AF_INET6, "::ffff:0.0.0.0", &mapped.sin6_addr);
    return set_for(ipv4) || (set_for(ipv6) && set_for(mapped));
}

void add_replica_key(std::uint16_t port, const std::string& key) {
    const std::lock_guard lock(replica_keys_mutex);
    replica_keys[port] = key;
}

void remove_replica_key(const std::string& key) {
    const std::lock_guard lock(replica_keys_mutex);
    std::erase_if(replica_keys, [&key](const auto& each) { return each.second == key; });
}

std::string replica_key_of(std::uint16_t port) {
    const std::lock_guard lock(replica_keys_mutex);
    const auto found = replica_keys.find(port);
    return found != replica_keys.end() ? found->second : std::string();
}

void note_forced_stop(std::uint16_t port) noexcept { ++stops_by_port[port]; }

void note_forced_stop_of_all() noexcept {
    for (auto& each : stops_by_port) ++each;
}

unsigned forced_stops(std::uint16_t port) noexcept { return stops_by_port[port]; }

open_stream::open_stream(std::uint16_t port) noexcept : m_port(port) { ++streams_by_port[port]; }

open_stream::~open_stream() { --streams_by_port[m_port]; }

std::size_t open_streams(std::uint16_t port) noexcept { return streams_by_port[port]; }

}  // namespace peerd
