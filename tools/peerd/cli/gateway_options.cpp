// The options of `peerd deploy` that concern an app's port.
#include <peerd/apps/stored_formats.hpp>
#include <peerd/cli/submit.hpp>
#include <peerd/relay/trusted_proxies.hpp>

#include <algorithm>
#include <filesystem>

namespace peerd {

namespace {

bool is_word_without(std::string_view text, std::string_view excluded) {
    const auto is_allowed = [excluded](char c) { return c > ' ' && c <= '~' && excluded.find(c) == excluded.npos; };
    return !text.empty() && text.size() <= 255 && std::all_of(text.begin(), text.end(), is_allowed);
}

std::string normalize_host(std::string name) {
    for (char& c : name) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    if (name.ends_with('.')) name.pop_back();
    const std::string_view own = std::string_view(name).substr(name.starts_with("*.") ? 2 : 0);
    if (!is_word_without(own, "") || own.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789.-_") != own.npos)
        throw CLI::ValidationError("give a name such as chat.example.org or *.example.org, without a scheme or port");
    return name;
}

std::string normalize_prefix(std::string path) {
    path.erase(path.find_last_not_of('/') + 1);
    if (!path.starts_with('/') || !is_word_without(path, "?#*\\\"") || path.find("//") != path.npos || path.find("/..") != path.npos)
        throw CLI::ValidationError("give a path such as /chat, in ASCII without spaces");
    return path;
}

void check_public_path(const std::string& path) {
    const std::string_view own = std::string_view(path).substr(0, path.size() - (path.ends_with("/*") ? 1 : 0));
    if (!own.starts_with('/') || !is_word_without(own, "?#*\\") || own.find("..") != own.npos)
        throw std::runtime_error("give a path such as /health, in ASCII without spaces or a query");
}

void check_model_name(const std::string& name) {
    if (!is_word_without(name, "\"\\,"))
        throw std::runtime_error("a model's name is ASCII without spaces, commas, quotes and backslashes; repeat --model for several");
}

std::string normalize_origin(std::string origin) {
    for (char& c : origin) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
    if (origin == "*") return origin;
    if (origin.ends_with('/')) origin.pop_back();
    const std::size_t separator = origin.find("://");
    if (separator == 0 || separator == origin.npos || !is_word_without(origin, "*,") ||
        !is_word_without(origin.substr(separator + 3), "/?#@"))
        throw CLI::ValidationError("give an origin such as https://example.org or http://localhost:3000, or *");
    const std::string_view usual_port = origin.starts_with("https:") ? ":443" : ":80";  // which browsers leave out
    if (origin.ends_with(usual_port)) origin.resize(origin.size() - usual_port.size());
    return origin;
}

std::string normalize_pem_source(const std::string& source) {
    if (source.empty() || source.starts_with("-----")) throw CLI::ValidationError("give a file, or secret:NAME");
    if (!source.starts_with(secret_source)) return std::filesystem::absolute(source);  // a link may be renewed, so it is not resolved
    const std::string problem = check_by(check_secret_name)(source.substr(secret_source.size()));
    if (!problem.empty()) throw CLI::ValidationError(problem);
    return source;
}

}  // namespace

void add_gateway_options(CLI::App& command, gateway_settings& settings) {
    add_value(command, "--token-secret", "NAME", settings.token_secret,
              "Secret with this app's own token, in place of --secret COVEY_HTTP_TOKEN")
        ->check(check_by(check_secret_name));
    add_list(command, "--public", "PATH", settings.public_paths, "Path that needs no token, with those below it; may be repeated")
        ->check(check_by(check_public_path));
    command.add_flag("--pass-token", settings.passes_token, "Show the token to the program, which checks it itself, as covey's servers do");
    command.add_flag("--tcp", settings.is_tcp, "Relay whole connections, for a program that speaks TLS or another protocol than HTTP");
    add_value(command, "--tls-cert", "FILE|secret:NAME", settings.tls_cert,
              "Serve HTTPS with this PEM certificate chain; a file is read on each gateway")
        ->transform(normalize_pem_source);
    add_value(command, "--tls-key", "FILE|secret:NAME", settings.tls_key, "Its private key (default: in --tls-cert)")
        ->transform(normalize_pem_source)
        ->needs("--tls-cert");
    add_list(command, "--host", "NAME", settings.hosts, "Take the port's requests for this host name; may be repeated")
        ->transform(normalize_host);
    add_value(command, "--prefix", "PATH", settings.prefix, "Take the port's requests below this path, which the program does not see")
        ->transform(normalize_prefix);
    command.add_flag("--keep-prefix", settings.keeps_prefix, "Let the program see the --prefix in its paths");
    add_list(command, "--model", "NAME", settings.models, "Take the port's requests for this model; may be repeated")
        ->check(check_by(check_model_name));
    add_list(command, "--cors-origin", "ORIGIN", settings.cors_origins, "Origin whose pages may use the app, or *; may be repeated")
        ->transform(normalize_origin);
    add_duration(command, "--request-timeout", settings.request_timeout_s, "Time after which a request without a response gets status 504",
                 1, 86400);
    command.add_flag("--access-log", settings.has_access_log, "Log each request at its gateway; see peerd app logs");
    add_list(command, "--trusted-proxy", "IP[/BITS]", settings.trusted_proxies, "Proxy whose X-Forwarded-* headers count; may be repeated")
        ->check(check_by(parse_ip_network));
}

}  // namespace peerd
