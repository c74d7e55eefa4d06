// The messages of a mesh's failed calls.
#pragma once

#include <peerd/observe/picture.hpp>

#include <covey/call/detail/failed_calls.hpp>
#include <covey/peer.hpp>

#include <map>

namespace peerd {

using covey::detail::failed_call;

/// Keeps the latest message of up to 100 functions. Not thread-safe.
class call_failures {
public:
    /// Returns how many of the calls that the member has served have failed.
    static std::uint64_t count_in(const member_news& news);

    /// Asks some of the members at which more calls have failed. Blocks for two seconds at most.
    void ask(covey::peer& self, const std::vector<member_news>& news);
    void add(const std::vector<failed_call>& calls);
    /// Returns them, the latest first.
    std::vector<failed_call> latest() const;
    nlohmann::json to_json() const;

private:
    std::map<covey::peer_id, std::uint64_t> m_counts;  // when the member last answered
    std::map<std::string, failed_call> m_by_function;
};

}  // namespace peerd
