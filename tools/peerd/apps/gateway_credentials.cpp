#include <peerd/apps/gateway_credentials.hpp>

#include <peerd/common/failure.hpp>

#include <covey/core/hash.hpp>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <set>
#include <system_error>

namespace peerd {

namespace {

std::optional<std::pair<std::string, std::string>> certificate_sources(const app_version& version) {
    const gateway_settings own = decode_settings(version.options.extras).gateway;
    if (!own.tls_cert) return std::nullopt;
    return std::pair(*own.tls_cert, own.tls_key.value_or(*own.tls_cert));
}

std::string read_pem_file(const std::string& path) {
    constexpr std::uintmax_t max_bytes = std::uintmax_t{1} << 20;
    std::error_code failure;
    const std::uintmax_t size = std::filesystem::file_size(path, failure);  // fails for a pipe, which would block
    if (failure) throw std::system_error(failure, "cannot read " + path);
    if (size > max_bytes) throw_failure(failure_code::bad_argument, path + " is too large for a certificate or key");
    std::ifstream file(path, std::ios::binary);
    if (!file) throw std::system_error(errno, std::generic_category(), "cannot read " + path);
    std::string text(size, '\0');
    text.resize(static_cast<std::size_t>(file.read(text.data(), static_cast<std::streamsize>(size)).gcount()));
    return text;
}

}  // namespace

bool reads_requests(gateway_settings settings) {
    settings.passes_token = settings.is_tcp = settings.is_mixed = false;
    return settings != gateway_settings();
}

void check_gateway_settings(const gateway_settings& settings) {
    for (const std::string& each : settings.trusted_proxies) parse_ip_network(each);
}

access_rules declared_rules(const app_version& version) {
    gateway_settings own = decode_settings(version.options.extras).gateway;
    access_rules rules;
    rules.hosts = std::move(own.hosts);
    rules.prefix = own.prefix.value_or("");
    rules.models = std::move(own.models);
    rules.keeps_prefix = own.keeps_prefix;
    rules.origins = std::move(own.cors_origins);
    rules.needs_token = version.has_token();
    rules.public_paths = std::move(own.public_paths);
    rules.is_tcp = own.is_tcp;
    rules.is_mixed = own.is_mixed;
    for (const std::string& each : own.trusted_proxies) {
        try {
            rules.trusted_proxies.push_back(parse_ip_network(each));
        } catch (const std::runtime_error&) {
            // check_gateway_settings reports it, and keeps the port closed.
        }
    }
    rules.needs_tls = own.tls_cert.has_value();
    return rules;
}

std::vector<std::string> gateway_secrets(const app_version& version) {
    std::vector<std::string> names;
    if (version.has_token()) names.push_back(version.secret_of_token());
    if (const auto from = certificate_sources(version)) {
        for (const std::string& each : {from->first, from->second}) {
            if (each.starts_with(secret_source)) names.push_back(each.substr(secret_source.size()));
        }
    }
    return names;
}

std::vector<std::string> gateway_credentials::record_keys(const std::vector<app_version>& versions) {
    std::set<std::string> keys;
    for (const app_version& each : versions) {
        for (const std::string& name : gateway_secrets(each)) keys.insert(std::string(secrets_prefix) + name);
    }
    return {keys.begin(), keys.end()};
}

std::string gateway_credentials::read_source(const std::string& source, const secret_store& secrets) const {
    return source.starts_with(secret_source) ? secrets.open(source.substr(secret_source.size()), m_sealed) : read_pem_file(source);
}

void gateway_credentials::reload(const sources& from, loaded_certificate& loaded, const secret_store& secrets) const {
    try {
        const std::string chain = read_source(from.first, secrets), key = read_source(from.second, secrets);
        const std::uint64_t hash = covey::fnv1a(chain + key);
        if (hash != loaded.text_hash) {
            auto renewed = std::make_shared<const tls_certificate>(chain, key);
            if (renewed->has_expired() && loaded.certificate) throw std::runtime_error("the new certificate has expired");
            loaded.certificate = std::move(renewed);
            loaded.text_hash = hash;
        }
        loaded.failure = loaded.certificate->has_expired() ? "the certificate has expired" : "";
    } catch (const std::runtime_error& e) {
        loaded.failure = e.what() + std::string(loaded.certificate ? "; the gateway keeps the certificate that it has" : "");
    }
}

void gateway_credentials::refresh(const std::vector<app_version>& versions, std::optional<record_map> sealed, const secret_store& secrets) {
    if (sealed) m_sealed = std::move(*sealed);
    std::map<sources, loaded_certificate> earlier = std::exchange(m_certificates, {});
    std::map<std::string, loaded_tokens> earlier_tokens = std::exchange(m_tokens, {});
    for (const app_version& each : versions) {
        const std::optional<sources> from = certificate_sources(each);
        if (from && !m_certificates.contains(*from)) reload(*from, m_certificates[*from] = earlier[*from], secrets);
        const std::string name = each.secret_of_token();
        if (name.empty() || m_tokens.contains(name)) continue;
        loaded_tokens& tokens = m_tokens[name] = {earlier_tokens[name].accepted, {}};
        const auto stored = m_sealed.find(std::string(secrets_prefix) + name);
        if (stored == m_sealed.end() || stored->second.version == 0) tokens.accepted.clear();
        try {
            tokens.accepted = tokens_in(secrets.open(name, m_sealed));
            if (tokens.accepted.empty()) tokens.failure = "the secret " + name + " has only white space";
        } catch (const std::runtime_error& e) {
            tokens.failure = e.what();
        }
    }
}

access_rules gateway_credentials::rules_of(const app_version& version, bool is_exposed) const {
    access_rules rules = declared_rules(version);
    if (const auto tokens = m_tokens.find(version.secret_of_token()); tokens != m_tokens.end()) rules.tokens = tokens->second.accepted;
    if (is_exposed) std::erase_if(rules.tokens, is_weak_token);
    const auto found = m_certificates.find(certificate_sources(version).value_or(sources()));
    if (found != m_certificates.end()) rules.certificate = found->second.certificate;
    return rules;
}

std::string gateway_credentials::failure_of(const app_version& version, bool is_exposed) const {
    const auto found = m_certificates.find(certificate_sources(version).value_or(sources()));
    if (found != m_certificates.end() && !found->second.failure.empty()) return found->second.failure;
    const auto tokens = m_tokens.find(version.secret_of_token());
    if (tokens == m_tokens.end()) return {};
    const bool is_weak = is_exposed && std::ranges::any_of(tokens->second.accepted, is_weak_token);
    return is_weak ? weak_token_cause + ("; " + std::string(weak_token_remedy)) : tokens->second.failure;
}

}  // namespace peerd
