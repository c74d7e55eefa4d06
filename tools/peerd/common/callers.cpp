#include <peerd/common/callers.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/services.hpp>
#include <peerd/common/text.hpp>

#include <covey/call/detail/certificate_rules.hpp>

namespace peerd {

std::string caller::stored(const std::string& given) const {
    const std::string owner = owner_in(given);
    if (!is_user) return given;
    return owner.empty() ? with_owner(name, given) : owner == cluster_owner ? without_owner(given) : given;
}

std::string caller::shown(const std::string& stored_name) const {
    if (!is_user) return stored_name;
    if (owner_in(stored_name).empty()) return with_owner(cluster_owner, stored_name);
    std::string bare = without_owner(stored_name);
    return owns(stored_name) && owner_in(bare).empty() ? bare : stored_name;
}

std::string caller::own(const std::string& given) const {
    std::string whole = stored(given);
    if (!owns(whole)) throw_failure(failure_code::auth_failed, "not allowed: " + printable(given) + " does not belong to " + name);
    return whole;
}

bool has_user_role(const covey::net::certified_name& who) { return who.role == covey::net::link_role::user; }

bool is_user_of(const mesh_options& mesh) {
    return !mesh.certificates.empty() && has_user_role(covey::net::certificate::load(mesh.certificates)->name());
}

caller caller_of(const covey::context& ctx) {
    const std::optional<covey::net::certified_name> who = peer_services().get<covey::detail::certificate_rules>()->name_of(ctx.caller());
    if (!who && ctx.caller_role() != covey::net::link_role::peer)
        throw_failure(failure_code::auth_failed, "not allowed: the caller's link has closed");
    if (who && has_user_role(*who)) check_user_name(who->name);
    return who ? caller{who->name, has_user_role(*who)} : caller();
}

}  // namespace peerd
