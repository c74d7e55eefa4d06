#include <peerd/relay/shared_port.hpp>

#include <peerd/relay/browser_access.hpp>

#include <algorithm>
#include <tuple>

namespace peerd::relaying {

namespace {

constexpr std::string_view models_path = "/v1/models";
constexpr std::string_view no_such_model = "no app at this address has that model; /v1/models lists them";
/// The routes of covey::app name their app, so its callers need know no host name, prefix or model.
constexpr std::string_view functions_path = "/covey/";
constexpr std::string_view foreign_page =
    "the login does not count for a page that has another origin or hides its origin; use HTTPS, or see peerd deploy --cors-origin";

}  // namespace

struct shared_port::request {
    std::string_view head;
    const message_head& facts;
    const client_origin& origin;
    std::string_view path, query;

    admission refuse(int status, std::string_view reason) const {
        return {.response = error_response(status, reason, facts), .status = status};
    }

    /// The relative links of a page at the bare prefix would lead outside it. Streams and other methods show no page.
    bool lacks_slash(const router& app, std::string_view prefix) const {
        return !prefix.empty() && path == prefix && (head.starts_with("GET ") || facts.is_head) && !facts.has_upgrade &&
               !app.has_bare_root() && header_value(head, "accept", ",").find("text/event-stream") == std::string::npos;
    }

    admission accept_token(admission passed, const std::string& token) const {
        const route_options& options = passed.app->options();
        if (is_login(head)) return {.response = empty_response(200, login_field(options.app, token, options.access)), .status = 200};
        passed.has_login = !query.empty() && is_navigation(head);
        if (passed.has_login) passed.added_fields = login_field(options.app, token, options.access);
        passed.token = token;
        return passed;
    }

    admission log_out(const route_options& options) const {
        if (!may_use_login(head, options.access)) return refuse(401, foreign_page);
        return {.response = logout_response(head, options.app, options.access), .status = 200};
    }

    admission ask_for_token() const {
        admission refusal = is_navigation(head) ? admission{.response = login_page(), .status = 401} : refuse(401, missing_token);
        if (!facts.is_grpc) add_basic_challenge(refusal.response, head);
        return refusal;
    }

    /// Returns the gateway's own response unless the request may reach that app. A gRPC method is a whole path, and so keeps the prefix.
    admission check(router& app, std::string_view prefix) const {
        const access_rules& rules = app.options().access;
        if (rules.needs_tls != origin.is_tls)
            return rules.needs_tls ? refuse(400, "this app needs https") : refuse(421, "this app needs http");
        if (lacks_slash(app, prefix))
            return {.response = empty_response(307, concat({"Location: ", path, query.empty() ? "/" : "/?", query, crlf})), .status = 307};
        std::string preflight = preflight_response(head, rules);
        const int preflight_status = preflight.starts_with("HTTP/1.1 204") ? 204 : 403;
        if (!preflight.empty() && !rules.origins.empty()) return {.response = std::move(preflight), .status = preflight_status};
        admission passed{.app = &app, .is_guarded = rules.needs_token || rules.has_selector()};
        if (!facts.is_grpc && !rules.keeps_prefix) passed.prefix = prefix;
        if (!rules.needs_token) return passed;
        if (path.substr(prefix.size()) == logout_path) return log_out(app.options());
        if (const std::string* const token = find_token(head, rules.tokens)) return accept_token(std::move(passed), *token);
        const std::string* const login = find_login(head, app.options().app, rules);
        if (login != nullptr && may_use_login(head, rules)) {
            passed.token = *login;
            passed.has_login = true;
            return passed;
        }
        const std::string_view own_path = path.substr(passed.prefix.size());
        passed.is_anonymous = true;
        if (rules.is_public(own_path.empty() ? "/" : own_path)) return passed;
        if (rules.tokens.empty()) return refuse(503, "the gateway cannot read the app's token; see peerd app list");
        if (!preflight.empty()) return {.response = std::move(preflight), .status = preflight_status};
        return login != nullptr ? refuse(401, foreign_page) : ask_for_token();
    }
    admission check(router& app) const { return check(app, app.options().access.prefix); }

    /// Also counts a refusal as the app's.
    admission decide(router& app, std::string_view prefix) const {
        admission result = check(app, prefix);
        if (result.app != nullptr) return result;
        const access_rules& rules = app.options().access;
        if (!rules.origins.empty() && result.status != 204) set_cors_fields(result.response, allowed_origin(head, rules));
        if (app.options().logs_access)
            app.log().add({describe_request(head, client_address(head, origin.host, rules.trusted_proxies)), result.status});
        app.metrics().count(result.status);
        if (facts.is_grpc) app.metrics().count_grpc(grpc_status_of(result.status));
        return result;
    }
    admission decide(router& app) const { return decide(app, app.options().access.prefix); }

    /// Completes a response that the gateway gives for several apps. A page may read it if one of them allows that.
    admission with_cors(admission own, const std::vector<router*>& apps) const {
        std::optional<std::string> allowed;
        for (router* const each : apps) {
            const access_rules& rules = each->options().access;
            if (!rules.origins.empty() && allowed.value_or("").empty()) allowed = allowed_origin(head, rules);
        }
        if (allowed) set_cors_fields(own.response, *allowed);
        return own;
    }

    bool is_from_page_of(const router& app) const { return !allowed_origin(head, app.options().access).empty(); }
};

shared_port::shared_port(reactor& loop, const std::string& address, connection_limit& limit)
    : activity(loop),
      m_listener(&loop.spawn<listener>(address, limit, [this](accepted_socket client) { serve(std::move(client)); })),
      m_address(m_listener->address()) {}

bool shared_port::has_open_app() const noexcept {
    return std::any_of(m_apps.begin(), m_apps.end(), [](const router* each) { return !each->is_closed(); });
}

void shared_port::close(router& app) {
    app.close();
    if (has_open_app() || is_closed()) return;
    std::exchange(m_listener, nullptr)->close();
    for (activity* const each : m_clients) each->wake();
}

void shared_port::remove(router& app) noexcept {
    std::erase(m_apps, &app);
    app.shut_down();
    if (!has_open_app() && !is_closed()) std::exchange(m_listener, nullptr)->finish();
    if (!m_apps.empty()) return;
    for (activity* const each : m_clients) each->finish();
    finish();
}

const tls_server* shared_port::tls() {
    if (std::none_of(m_apps.begin(), m_apps.end(), [](const router* each) { return each->options().access.needs_tls; })) return nullptr;
    if (!m_tls) m_tls.emplace([this](std::string_view host) { return certificate_for(host); });
    return &*m_tls;
}

const tls_certificate* shared_port::certificate_for(std::string_view host) const {
    const auto rank = [host](const router* app) {
        const access_rules& rules = app->options().access;
        return std::tuple(rules.certificate != nullptr, rules.certificate != nullptr && rules.certificate->covers(host),
                          rules.match_host(host));
    };
    const auto best =
        std::max_element(m_apps.begin(), m_apps.end(), [&rank](const router* a, const router* b) { return rank(a) < rank(b); });
    return best != m_apps.end() ? (*best)->options().access.certificate.get() : nullptr;
}

void shared_port::find_candidates(std::string_view host, std::string_view path) {
    m_candidates.clear();
    std::tuple<std::size_t, std::size_t, bool> best{};
    for (router* const each : m_apps) {
        const access_rules& rules = each->options().access;
        const std::optional<std::size_t> closeness = rules.match_host(host);
        if (each->options().is_pending || !closeness || !is_within(path, rules.prefix)) continue;
        const std::tuple rank(*closeness, rules.prefix.size(), !each->is_closed());
        if (rank > best) m_candidates.clear();
        if (rank >= best) m_candidates.push_back(each);
        best = std::max(best, rank);
    }
}

admission shared_port::admit(std::string_view head, const message_head& facts, const client_origin& origin,
                             std::optional<std::string_view> model) {
    std::string_view query = target_of(head);
    const std::string_view path = take_until(query, '?');
    admission result = choose({head, facts, origin, path, query}, model);
    result.is_guarded |= m_apps.size() > 1;
    return result;
}

router* shared_port::find_tunnel(std::string_view input) const {
    const auto found = std::ranges::find_if(m_apps, [input](const router* each) {
        const access_rules& rules = each->options().access;
        return !each->is_closed() && !rules.needs_token && (rules.is_tcp || (rules.is_mixed && !input.empty() && !begins_as_http(input)));
    });
    return found != m_apps.end() ? *found : nullptr;
}

admission shared_port::choose(const request& asked, std::optional<std::string_view> model) {
    const auto is_pending = [](const router* each) { return each->options().is_pending; };
    if (std::all_of(m_apps.begin(), m_apps.end(), is_pending)) return asked.refuse(503, "the app is being deployed");
    if (m_apps.size() == 1 && !m_apps[0]->options().access.has_selector()) return asked.decide(*m_apps[0]);
    if (asked.path.starts_with(functions_path)) {
        std::string_view rest = asked.path.substr(functions_path.size());
        const std::string_view name = take_until(rest, '/');
        for (auto each = m_apps.rbegin(); each != m_apps.rend(); ++each) {
            if ((*each)->options().app == name && !is_pending(*each)) return asked.decide(**each, "");
        }
    }
    find_candidates(header_value(asked.head, "host", ","), asked.path);
    if (m_candidates.empty()) return asked.refuse(404, "no app at this port has that host name and path");
    const auto has_models = [](const router* each) { return !each->options().access.models.empty(); };
    if (std::none_of(m_candidates.begin(), m_candidates.end(), has_models)) return asked.decide(*m_candidates[0]);
    return choose_by_model(asked, model);
}

admission shared_port::choose_by_model(const request& asked, std::optional<std::string_view> model) const {
    // A client that none would accept learns no names, and has no body kept.
    if (std::none_of(m_candidates.begin(), m_candidates.end(), [&asked](router* each) { return asked.check(*each).app != nullptr; }))
        return asked.decide(*m_candidates[0]);
    const std::string_view own_path = asked.path.substr(m_candidates[0]->options().access.prefix.size());
    if (is_within(own_path, models_path) && (asked.head.starts_with("GET ") || asked.facts.is_head)) {
        const std::string_view name = own_path.substr(std::min(own_path.size(), models_path.size() + 1));
        return asked.with_cors(list_models(asked, covey::util::percent_decoded(name).value_or("%")), m_candidates);
    }
    if (!model && asked.facts.has_body && !asked.facts.is_grpc) return {.needs_model = true};
    const std::string wanted = model.value_or("").empty() ? query_value(asked.query, "model") : std::string(model.value_or(""));
    router* fallback = wanted.empty() && m_candidates.size() == 1 ? m_candidates[0] : nullptr;
    for (router* const each : m_candidates) {
        const std::vector<std::string>& models = each->options().access.models;
        if (std::find(models.begin(), models.end(), wanted) != models.end()) return asked.decide(*each);
        if (models.empty()) fallback = each;
    }
    if (fallback != nullptr) return asked.decide(*fallback);
    constexpr std::string_view no_model = "the request names no model, or is compressed; /v1/models lists the models";
    return asked.with_cors(asked.refuse(404, wanted.empty() ? no_model : no_such_model), m_candidates);
}

/// It starts no replica. `wanted`: one model, or empty for the list.
admission shared_port::list_models(const request& asked, std::string_view wanted) const {
    std::string entries;
    // A page that can read the list because of one app must not learn the models of the others.
    const bool is_shared = !header_value(asked.head, "origin", ",").empty() &&
                           std::ranges::any_of(m_candidates, [&asked](const router* each) { return asked.is_from_page_of(*each); });
    for (router* const each : m_candidates) {
        if (asked.check(*each).app == nullptr || (is_shared && !asked.is_from_page_of(*each))) continue;
        for (const std::string& name : each->options().access.models) {
            if (!wanted.empty() && name != wanted) continue;
            entries += concat({entries.empty() ? "" : ",", R"({"id":")", name, R"(","object":"model","created":0,"owned_by":")",
                               each->options().app, R"("})"});
        }
    }
    if (entries.empty() && !wanted.empty()) return asked.refuse(404, no_such_model);
    return {.response = json_response(200, wanted.empty() ? concat({R"({"object":"list","data":[)", entries, "]}"}) : entries, asked.facts),
            .status = 200};
}

}  // namespace peerd::relaying
