// Which holders of certificates a peer admits, and which functions they may call.
#pragma once

#include <covey/net/certificate.hpp>

#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

namespace covey {
struct function_entry;
namespace net {
class link;
}
}  // namespace covey

namespace covey::detail {

/// A peer service. It concerns only links with certificates, and without rules it admits all that the authority has signed. Thread-safe.
class certificate_rules {
public:
    /// Returns why the holder of the certificate with that SHA-256 is refused, or an empty text.
    using link_rule = std::function<std::string(const net::certified_name& who, const std::string& fingerprint)>;
    /// It is not asked about peers. It must not block.
    using call_rule = bool (*)(const net::certified_name& who, const function_entry& function);

    /// Also closes the existing links that the rule refuses.
    void set_link_rule(link_rule rule);
    void set_call_rule(call_rule rule);
    /// Returns the name in the certificate of a peer to which there is a link.
    std::optional<net::certified_name> name_of(peer_id peer) const;

    /// Returns false if it has closed the link.
    bool on_link_up(const std::shared_ptr<net::link>& link);
    void on_link_down(const net::link& link);
    /// Returns why the other side of the link may not call the function, or an empty text.
    std::string refusal_of(const net::link& link, const function_entry& function) const;

private:
    struct holder {
        const net::link* key;
        std::weak_ptr<net::link> link;
        net::certified_name name;
        std::string fingerprint;
    };

    mutable std::mutex m_mutex;
    link_rule m_link_rule;
    call_rule m_call_rule = nullptr;
    std::multimap<peer_id, holder> m_holders;
};

}  // namespace covey::detail

#ifndef COVEY_COMPILED
#include <covey/call/impl/certificate_rules.ipp>
#endif
