#include <covey/mesh/view.hpp>
#include <covey/python/detail/candidates.hpp>

#include <mutex>
#include <set>

namespace covey::python::detail {

struct logged_warnings {
    std::mutex mutex;
    std::set<std::string> texts;
};

void warn_once(call_service& calls, const std::string& text) {
    constexpr std::size_t max_warnings = 256;
    logged_warnings& logged = *calls.services().get<logged_warnings>();
    const std::lock_guard lock(logged.mutex);
    if (logged.texts.size() < max_warnings && logged.texts.insert(text).second) calls.env().log(log_level::warning, text);
}

call_options candidates::options() const {
    call_options narrowed = m_options;
    narrowed.any_of = std::span<const peer_id>(m_allowed);
    return narrowed;
}

bool candidates::exclude(call_service& calls, peer_id peer, const std::string& reason, bool warns) {
    constexpr std::size_t max_reasons_size = 2000;
    const std::shared_ptr<const mesh::view> view = calls.members();
    const member* const refusing = view->find(peer);
    const std::string name = refusing != nullptr ? refusing->name() : to_string(peer);
    if (m_reasons.size() < max_reasons_size) m_reasons += (m_reasons.empty() ? "" : "; ") + name + ": " + reason;
    if (m_options.target || m_options.reservation != 0) return false;
    if (m_allowed.empty()) {
        for (const member& each : view->members) {
            if (call_service::is_in_reach(each, {}) && each.threads() != 0) m_allowed.push_back(each.id());
        }
    }
    std::erase_if(m_allowed, [&](peer_id each) { return each == peer || view->find(each) == nullptr; });
    if (warns && !m_allowed.empty()) warn_once(calls, "a call goes to other peers than " + name + ": " + reason);
    return !m_allowed.empty();
}

}  // namespace covey::python::detail
