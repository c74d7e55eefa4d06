#include <peerd/relay/request_extras.hpp>

#include <covey/util/hex.hpp>

#include <openssl/rand.h>

#include <array>
#include <stdexcept>

namespace peerd::relaying {

namespace {

constexpr std::size_t max_searched_body_bytes = 4096;

std::string new_session_cookie() {
    std::array<std::uint64_t, 2> random{};
    if (RAND_bytes(reinterpret_cast<unsigned char*>(random.data()), sizeof random) != 1)
        throw std::runtime_error("OpenSSL has no random numbers");
    return covey::util::to_hex(random[0], 16) + covey::util::to_hex(random[1], 16);
}

}  // namespace

std::unique_ptr<request_extras> request_extras::create(const admission& admitted, router::ticket& ticket, std::string_view head,
                                                       std::string_view peer) {
    const route_options& options = admitted.app->options();
    const access_rules& rules = options.access;
    const bool is_plain =
        !admitted.app->key().has_sessions() && !admitted.has_login && rules.origins.empty() && !rules.keeps_prefix && !options.logs_access;
    return is_plain ? nullptr : std::make_unique<request_extras>(admitted, ticket, head, client_address(head, peer, rules.trusted_proxies));
}

request_extras::request_extras(const admission& admitted, router::ticket& ticket, std::string_view head, std::string_view client)
    : m_router(*admitted.app), m_ticket(ticket), m_added_fields(admitted.added_fields) {
    const access_rules& rules = m_router.options().access;
    if (admitted.has_login) m_login.emplace(head, rules, !admitted.added_fields.empty());
    if (!rules.origins.empty()) m_origin = allowed_origin(head, rules);
    if (m_router.options().logs_access) m_description = describe_request(head, client);
    // Other clients may keep no cookies, and each of their requests would begin a session.
    m_wants_cookie = !m_router.key().own_cookie().empty() && !ticket.has_key() && is_navigation(head);
    std::string_view target = target_of(head);
    m_is_at_kept_root = rules.keeps_prefix && take_until(target, '?') == rules.prefix + "/";
}

void request_extras::edit_response(std::string& head) {
    const route_key& key = m_router.key();
    const access_rules& rules = m_router.options().access;
    if (m_origin) set_cors_fields(head, *m_origin);
    insert_fields(head, m_added_fields);
    if (m_login) m_login->edit_response(head, rules);
    if (m_wants_cookie && !key.own_cookie().empty()) insert_fields(head, set_cookie_field(key.own_cookie(), new_session_cookie(), rules));
    if (m_is_at_kept_root) {
        const std::string location = header_value(head, "location", ",");
        if (location.substr(0, location.find('?')).ends_with(rules.prefix)) m_router.note_bare_root();
    }
    const std::optional<std::uint64_t> issued = key.issued_in(head);
    if (issued) m_ticket.announce(*issued, session_event::issued);
    m_reads_body = !issued && !m_ticket.has_key() && key.may_be_in_body();
    m_body.clear();
}

void request_extras::read_upgrade(std::string_view head) {
    m_reads_body = false;
    if (const std::optional<std::uint64_t> issued = m_router.key().issued_in(head)) m_ticket.announce(*issued, session_event::issued);
}

/// A body may name any session, so it takes none from another replica.
void request_extras::read_body(std::string_view bytes) {
    if (!m_reads_body || bytes.empty()) return;
    m_body += bytes.substr(0, max_searched_body_bytes - m_body.size());
    const std::optional<std::uint64_t> key = m_router.key().mentioned_in(m_body);
    m_reads_body = !key && m_body.size() < max_searched_body_bytes;
    if (key) m_ticket.announce(*key, session_event::chosen);
}

void request_extras::edit_error(std::string& response) const {
    if (m_origin) set_cors_fields(response, *m_origin);
}

void request_extras::log(int status, std::uint64_t bytes, clock::duration duration) {
    if (m_description.empty()) return;
    const upstream* const replica = m_ticket.replica();
    m_router.log().add({std::move(m_description), status, bytes, duration, replica != nullptr ? replica->id() : std::string_view()});
}

}  // namespace peerd::relaying
