#include <peerd/apps/app_addresses.hpp>

#include <peerd/apps/gateway_credentials.hpp>
#include <peerd/bundles/workspace.hpp>

#include <filesystem>

namespace peerd {

namespace {

std::string pins_of(const gateway_address& gateway, const record_map& records) {
    const auto found = records.find(std::string(gateway_keys_prefix) + std::to_string(gateway.daemon));
    std::string text;
    try {
        gateway_keys keys = found != records.end() ? decode_gateway_keys(found->second.value) : gateway_keys();
        for (const std::string& each : keys[gateway.listen]) text.append(text.empty() ? "" : "+").append(each);
    } catch (const std::runtime_error&) {
        // Callers try again until the gateway has written it again.
    }
    return "#" + text;
}

}  // namespace

gateways_by_app functions_served_elsewhere(const app_catalog& apps, daemon_id own) {
    gateways_by_app all;
    for (const auto& [name, entry] : apps) {
        const app_definition* const app = entry.current ? &*entry.current : entry.next();
        if (app == nullptr || app->gateway_on(own) != nullptr) continue;
        if (find_token_secret(app->versions[0].build.secrets, functions_key_secret).empty()) continue;
        for (const gateway_address& each : app->gateways) all[name].push_back(each.daemon);
    }
    return all;
}

std::string addresses_file_for(const std::string& own_file, const std::string& user) {
    if (user.empty()) return own_file;
    const std::filesystem::path state = std::filesystem::path(own_file).parent_path().parent_path();
    return (state / "users" / user).string() + app_addresses_file;
}

std::string describe_addresses(const app_catalog& apps, const record_map& records, const std::vector<covey::member>& daemons, daemon_id own,
                               const forwarded_addresses& forwarded, const std::string& user) {
    std::map<daemon_id, covey::endpoint> hosts;
    for (const covey::member& each : daemons) hosts[daemon_id_of(each)] = each.address();
    std::string text;
    for (const auto& [name, entry] : apps) {
        const app_definition* const app = entry.current ? &*entry.current : entry.next();
        if (app == nullptr || (!user.empty() && owner_in(name) != user)) continue;
        const bool has_tls = declared_rules(app->versions[0]).needs_tls;
        std::string line;
        for (const gateway_address& each : app->gateways) {
            covey::endpoint address = covey::endpoint::parse(each.listen);
            if (address.is_loopback() && hosts[each.daemon].address != hosts[own].address) continue;
            if (address.is_unspecified()) address.address = hosts[each.daemon].address;
            if (address.is_unspecified()) continue;
            std::string word = (has_tls ? " https://" : " ") + to_string(address);
            line.insert(each.daemon == own ? 0 : line.size(), has_tls ? word.append(pins_of(each, records)) : word);
        }
        if (const auto found = forwarded.find(name); found != forwarded.end() && !has_tls) line.insert(0, " " + found->second);
        text.append(user.empty() ? name : without_owner(name)).append(line).append("\n");
    }
    return text;
}

}  // namespace peerd
