#include <peerd/apps/gateway_features.hpp>

#include <covey/core/endpoint.hpp>

#include <algorithm>

namespace peerd {

namespace {

constexpr const char* own_login_feature = "--own-login";
constexpr const char* trusted_proxy_feature = "--trusted-proxy";
constexpr const char* port_guard_feature = "port guard without a token";

}  // namespace

std::vector<std::string> gateway_features() { return {own_login_feature, trusted_proxy_feature, port_guard_feature}; }

std::string ignored_gateway_options(const app_version& version, const std::vector<std::string>& features) {
    const gateway_settings own = decode_settings(version.options.extras).gateway;
    std::string ignored;
    const auto need = [&](const char* option) {
        if (std::ranges::count(features, option) == 0) ignored.append(ignored.empty() ? "" : " and ").append(option);
    };
    if (own.has_own_login) need(own_login_feature);
    if (!own.trusted_proxies.empty()) need(trusted_proxy_feature);
    return ignored;
}

std::vector<std::string> missing_feature_warnings(const app_definition& app, bool has_replica, const std::vector<std::string>& features) {
    std::vector<std::string> warnings;
    if (const std::string ignored = ignored_gateway_options(app.versions.at(0), features); !ignored.empty())
        warnings.push_back("its peerd is too old, and ignores " + ignored);
    if (has_replica && !app.versions[0].has_token() && !is_open_to_all(app) && std::ranges::count(features, port_guard_feature) == 0)
        warnings.emplace_back("its peerd is too old to keep other machines from a program that listens on all addresses");
    return warnings;
}

bool is_open_to_all(const app_definition& app) {
    const app_version& version = app.versions.at(0);
    return app.is_local() && !version.has_token() && covey::endpoint::parse(app.gateways[0].listen).is_unspecified() &&
           decode_settings(version.options.extras).gateway == gateway_settings();
}

}  // namespace peerd
