#pragma once

#include <covey/call/detail/certificate_rules.hpp>
#include <covey/call/function_table.hpp>
#include <covey/core/detail/concat.hpp>
#include <covey/net/link.hpp>

#include <utility>
#include <vector>

namespace covey::detail {

COVEY_INLINE void certificate_rules::set_link_rule(link_rule rule) {
    std::vector<std::pair<std::weak_ptr<net::link>, std::string>> refused;
    {
        const std::lock_guard lock(m_mutex);
        m_link_rule = std::move(rule);
        for (auto each = m_holders.begin(); each != m_holders.end();) {
            const std::string why = m_link_rule(each->second.name, each->second.fingerprint);
            if (!why.empty()) refused.emplace_back(each->second.link, why);
            each = why.empty() ? std::next(each) : m_holders.erase(each);
        }
    }
    for (const auto& [weak, why] : refused) {
        if (const std::shared_ptr<net::link> link = weak.lock()) link->close(errc::auth_failed, why);
    }
}

COVEY_INLINE void certificate_rules::set_call_rule(call_rule rule) {
    const std::lock_guard lock(m_mutex);
    m_call_rule = rule;
}

COVEY_INLINE std::optional<net::certified_name> certificate_rules::name_of(peer_id peer) const {
    const std::lock_guard lock(m_mutex);
    const auto found = m_holders.find(peer);
    return found != m_holders.end() ? std::optional(found->second.name) : std::nullopt;
}

COVEY_INLINE bool certificate_rules::on_link_up(const std::shared_ptr<net::link>& link) {
    std::optional<net::certified_name> name = link->remote_name();
    if (!name) return true;
    holder added{link.get(), link, std::move(*name), link->remote_fingerprint()};
    std::string why;
    {
        const std::lock_guard lock(m_mutex);
        if (m_link_rule) why = m_link_rule(added.name, added.fingerprint);
        if (why.empty()) m_holders.emplace(link->peer(), std::move(added));
    }
    if (!why.empty()) link->close(errc::auth_failed, why);
    return why.empty();
}

COVEY_INLINE void certificate_rules::on_link_down(const net::link& link) {
    const std::lock_guard lock(m_mutex);
    for (auto [each, end] = m_holders.equal_range(link.peer()); each != end;)
        each = each->second.key == &link ? m_holders.erase(each) : std::next(each);
}

COVEY_INLINE std::string certificate_rules::refusal_of(const net::link& link, const function_entry& function) const {
    const std::optional<net::certified_name> name = link.remote_name();
    const std::lock_guard lock(m_mutex);
    if (!name || m_call_rule == nullptr || m_call_rule(*name, function)) return {};
    const std::string called = function.readable_name();
    return concat(
        {"not allowed: ", to_string(*name), " may not call ", called.substr(0, called.find_first_of("[(")), "; ask an administrator"});
}

}  // namespace covey::detail
