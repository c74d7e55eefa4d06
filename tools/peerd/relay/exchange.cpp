#include <peerd/relay/exchange.hpp>

#include <peerd/relay/browser_access.hpp>
#include <peerd/relay/http_head.hpp>
#include <peerd/relay/response_checks.hpp>

#include <algorithm>
#include <charconv>

namespace peerd::relaying {

namespace {

constexpr unsigned max_retries = 3;
/// A process that dies closes its port within the first time after its connections. A live one accepts within the second.
constexpr auto dying_time = 200ms;
constexpr auto max_probe_time = 1s;
constexpr std::string_view unfinished_response = "the app did not finish its response; see peerd app logs";
/// What one request and its held response may take, and what those above `small_replay_bytes` may take together on one port.
constexpr std::size_t max_replay_bytes = std::size_t{1} << 20;
constexpr std::size_t max_port_replay_bytes = std::size_t{64} << 20;
constexpr std::size_t small_replay_bytes = std::size_t{8} << 10;
constexpr auto max_hold_time = 1s;
constexpr auto max_prompt_wait = 1s;

static_assert(message_reader::max_head_bytes <= channel::window);

int grpc_status_in(std::string_view text) noexcept {
    int status = -1;
    std::from_chars(text.data(), text.data() + text.size(), status);
    return status;
}

bool is_post_to(std::string_view head, std::string_view end_of_path) {
    if (!head.starts_with("POST ")) return false;
    std::string_view target = target_of(head);
    return take_until(target, '?').ends_with(end_of_path);
}

std::optional<std::uint64_t> key_of_request(const router& app, std::string_view head, std::string_view peer) {
    const std::vector<ip_network>& proxies = app.options().access.trusted_proxies;
    return proxies.empty() ? app.key().of(head, peer) : app.key().of(head, client_address(head, peer, proxies));
}

}  // namespace

exchange::exchange(admission admitted, activity& owner, channel& client, const client_origin& origin,
                   std::unique_ptr<message_reader> request, std::string_view head)
    : m_admitted(std::move(admitted)),
      m_router(*m_admitted.app),
      m_owner(owner),
      m_client(client),
      m_ticket(m_router, owner, key_of_request(m_router, head, origin.host)),
      m_request(std::move(request)),
      m_token_changes(m_router.token_changes()),
      m_sent_token(m_admitted.token),
      m_arrival(now()),
      m_last_progress(now()),
      m_deadline(now() + m_router.options().wait_timeout) {
    const route_key& key = m_router.key();
    if (m_request) {
        m_facts = *m_request->head();
        m_facts.is_grpc = m_facts.is_grpc && origin.is_http2;
        m_is_http2 = origin.is_http2;
        m_is_tls = origin.is_tls;
        // A program that leaves the body unread would take it for a further request, which nobody has checked.
        m_asks_to_close = m_admitted.is_anonymous && m_facts.has_body;
        m_replay = forwarded_head(head, m_facts, origin, m_admitted.prefix, m_asks_to_close, m_router.options().access.trusted_proxies);
        remove_logins(m_replay);
        m_extras = request_extras::create(m_admitted, m_ticket, head, origin.host);
        m_is_completion = is_post_to(head, "/completions");
        m_is_response_api = is_post_to(head, "/v1/responses");
        m_is_repeatable = m_facts.is_idempotent || (key.reads_body() && (m_is_completion || is_post_to(head, "/embeddings")));
        m_can_retry = m_is_repeatable;
        if (!m_admitted.prefix.empty()) m_host = header_value(head, "host", ",");
        client.consume(head.size());
    }
    // The prompt of a chunked body is not awaited, because that may be a stream.
    if (key.reads_body() && m_facts.has_body &&
        (!key.reads_prompt() || (m_facts.has_length && header_value(m_replay, "expect", ",").empty()))) {
        m_preview = std::make_unique<body_preview>(client, m_replay, 0, key.reads_prompt() ? channel::window : 0);
        m_deadline = now() + max_prompt_wait;
    } else {
        m_ticket.acquire();
    }
}

exchange::~exchange() {
    if (m_outcome == outcome::undecided) count();
    abort_connection();
    forbid_retry();
}

bool exchange::advance() {
    if (m_outcome != outcome::undecided) return false;
    const bool has_moved = transfer();
    return (m_outcome == outcome::undecided && check_limits(has_moved)) || has_moved;
}

bool exchange::is_open_ended() const noexcept {
    if (!m_request || (m_facts.has_body && !m_facts.has_length && !m_request->is_complete())) return true;
    return m_status != 0 && !m_is_answered && !(m_response && m_response->head()->has_length);
}

bool exchange::end_if_revoked() {
    m_token_changes = m_router.token_changes();
    const access_rules& rules = m_router.options().access;
    if (m_admitted.token.empty() || !rules.needs_token || std::ranges::count(rules.tokens, m_admitted.token) != 0) return false;
    fail(401, "the token was revoked");
    return true;
}

bool exchange::check_limits(bool has_moved) {
    const route_options& options = m_router.options();
    if (m_token_changes != m_router.token_changes() && is_open_ended() && end_if_revoked()) return true;
    if (options.request_timeout == 0ms || !m_request || m_is_answered) return false;
    // A response without a length is a stream, which may pause for any time.
    if (m_status != 0 && !(m_response && m_response->head()->has_length)) return false;
    if (has_moved || m_client.backlog() != 0) m_last_progress = now();
    if (now() < m_last_progress + options.request_timeout) {
        m_owner.wake_by(m_last_progress + options.request_timeout);
        return false;
    }
    fail(504, "the app did not answer within its --request-timeout");
    return true;
}

bool exchange::transfer() {
    if (m_preview && m_preview->status() == body_preview::state::reading) return read_prompt();
    if (m_suspects_death) return check_for_death();
    if (!m_is_connected) return reach_replica();
    const bool has_transferred = m_connection->transfer();
    if (!m_connection->input().empty()) stop_counting_as_new();
    bool has_moved = forward_request();
    if (m_connection) has_moved |= forward_response();
    if (!m_connection || check_end()) return true;
    if (has_transferred && m_response) m_connection->acknowledge();
    return has_transferred || has_moved;
}

bool exchange::read_prompt() {
    const bool has_moved = m_preview->advance();
    if (has_moved) m_deadline = now() + max_prompt_wait;
    if (now() >= m_deadline) m_preview->stop();
    if (m_preview->status() == body_preview::state::reading) {
        m_owner.wake_by(m_deadline);
        return has_moved;
    }
    m_ticket.set_wish(m_router.key().wish_of(m_client.input().substr(0, channel::window), m_preview->model()));
    m_deadline = now() + m_router.options().wait_timeout;
    m_ticket.acquire();
    return true;
}

/// Nothing is sent before the replica has accepted the connection, so until then any request can go elsewhere.
bool exchange::reach_replica() {
    upstream* const replica = m_ticket.replica();
    bool has_moved = false;
    if (replica != nullptr) {
        if (!m_connection) connect_to(*replica);
        has_moved = m_connection->transfer();
        if (m_connection->has_failed() || !replica->is_usable()) {
            on_connection_failure(*replica);
            return true;
        }
        if (m_connection->is_established()) {
            on_connected(*replica);
            return true;
        }
    }
    if (now() >= m_deadline || (replica == nullptr && !m_ticket.is_waiting())) {
        if (m_router.has_usable_replica()) {
            fail(503, "the app is overloaded", "overloaded");
        } else {
            fail(503, "the app is unavailable; see peerd app logs", "unavailable");
        }
        return true;
    }
    if (replica == nullptr && m_request && m_client.has_ended()) send_prefix(1);
    m_owner.wake_by(m_deadline);
    return has_moved;
}

/// HTTP/1.1 is preferred, because more programs speak it, and speak it well.
bool exchange::needs_stream(const upstream& replica) const noexcept {
    if (!m_request) return false;
    if (m_facts.is_grpc) return true;
    const bool may_be_duplex = m_is_http2 && m_facts.has_body && !m_facts.has_length;
    // A client that uses HTTP/2 in clear has been told that the program speaks it.
    return (may_be_duplex || !replica.speaks_http1()) && replica.speaks_http2().value_or(may_be_duplex || (m_is_http2 && !m_is_tls));
}

void exchange::connect_to(upstream& replica) {
    m_is_stream = needs_stream(replica);
    if (m_is_stream) m_connection = replica.open_stream(m_owner);
    if (m_request && !m_is_stream) m_connection = replica.reuse(m_owner, m_is_repeatable && !m_facts.has_body && m_retries == 0);
    m_is_reused = m_connection != nullptr && !m_is_stream;
    if (m_connection) return;
    m_is_stream = false;
    m_connection = replica.connect(m_owner);
    m_is_new = true;
    replica.add_new_connection();
}

void exchange::on_connection_failure(upstream& replica) {
    const channel::refusal why = m_connection->why_refused();
    const bool lacks_http2 =
        why == channel::refusal::other_protocol || (why == channel::refusal::silence && !m_facts.is_grpc && replica.speaks_http2() != true);
    if (lacks_http2) replica.set_speaks_http2(false);
    if (lacks_http2 && m_facts.is_grpc) return fail(502, "the app does not speak HTTP/2 in clear, which gRPC needs");
    if (!lacks_http2 && m_connection->has_failed()) replica.eject();
    abort_connection();
    if (!lacks_http2) m_ticket.acquire();
}

void exchange::on_connected(upstream& replica) {
    const replica_facts* const facts = m_connection->facts();
    if (facts != nullptr) replica.learn(*facts);
    if (facts != nullptr && !m_is_stream && needs_stream(replica)) return abort_connection();
    if (m_request && m_router.options().access.needs_token) pass_token(facts != nullptr ? facts->token : std::string());
    if (m_request) m_response = message_reader::for_response(m_facts.is_head);
    // A program with HTTP/2 can refuse a request without running it.
    m_can_retry = m_is_repeatable || m_is_stream || (m_request && !replica.speaks_http1());
    m_is_connected = true;
}

/// A program that checks the token knows only the one that it was started with, `own`, and no cookie. Others see no token.
void exchange::pass_token(const std::string& own) {
    const std::size_t head_bytes = m_replay.find("\r\n\r\n") + 4;
    std::string head = m_replay.substr(0, head_bytes);
    if (own.empty()) {
        const std::vector<std::string>& tokens = m_router.options().access.tokens;
        for (const std::string& each : tokens) remove_token(head, each);
        if (!m_sent_token.empty() && std::ranges::count(tokens, m_sent_token) == 0) remove_token(head, m_sent_token);
    } else if (!m_sent_token.empty()) {
        if (own != m_sent_token) head = with_other_token(head, std::exchange(m_sent_token, own), own);
        if (header_value(head, "authorization", ",").empty() && (m_admitted.has_login || find_token(head, {&own, 1}) == nullptr))
            insert_fields(head, concat({"Authorization: Bearer ", own, crlf}));
    }
    m_replay.replace(0, head_bytes, head);
}

bool exchange::forward_request() {
    if (m_connection->backlog() != 0) return false;
    std::string_view bytes = m_client.input();
    if (m_request) bytes = bytes.substr(0, m_request->read_body(bytes));
    if (const message_fault* fault = m_request ? m_request->fault() : nullptr) {
        fail(fault->status, fault->reason);
        return true;
    }
    const std::size_t taken = bytes.size();
    if (m_can_retry || m_sent < m_replay.size()) {
        bytes = std::string_view(m_replay.append(bytes)).substr(m_sent);
        m_sent = m_replay.size();
    }
    const bool has_bytes = !bytes.empty();
    if (has_bytes) {
        m_connection->send(bytes);
        m_client.consume(taken);
        account_for_replay();
    }
    if (m_client.has_ended()) m_connection->end_output();
    return has_bytes;
}

bool exchange::forward_response() {
    if (m_is_answered || m_client.backlog() != 0) return false;
    bool has_moved = false;
    if (m_response && m_response->head() == nullptr) {
        has_moved = read_response_head();
        if (!m_connection || (m_response && m_response->head() == nullptr)) return has_moved;
    }
    std::string_view bytes = m_connection->input();
    if (m_extras) m_extras->read_body(bytes);
    if (m_ticket.is_announcing()) return has_moved;  // or the client could reach another gateway before that knows its session
    if (m_response) bytes = bytes.substr(0, m_response->read_body(bytes));
    m_body_bytes += bytes.size();
    if (m_has_responded) {
        m_client.send(bytes);
    } else {
        m_held += bytes;
        deliver_response();
    }
    m_connection->consume(bytes.size());

    const bool ends_with_connection = !m_response || m_response->head()->ends_with_connection;
    m_is_answered = ends_with_connection ? m_connection->has_ended() && !m_connection->is_cut() : m_response->is_complete();
    if (m_is_answered) {
        if (!m_keeps_client) m_client.end_output();
    } else if (m_response && m_response->fault() != nullptr) {
        fail(502, concat({"the app's response is malformed: ", m_response->fault()->reason}));
    } else if (m_connection->has_ended()) {
        on_replica_failure();
    }
    return has_moved || !bytes.empty();
}

bool exchange::read_response_head() {
    const std::string_view input = m_connection->input();
    if (!m_is_stream && is_http2_greeting(input) && !m_ticket.replica()->speaks_http1()) {
        m_ticket.replica()->set_speaks_http2(true);
        on_replica_failure(true);
        return true;
    }
    const std::string_view head = input.substr(0, m_response->read_head(input));
    if (const message_fault* fault = m_response->fault()) {
        // Simple programs end lines with LF or leave out the reason phrase, and clients accept that.
        if (input.starts_with(response_prefix) && !fault->is_about_length) {
            const std::string_view status = target_of(input.substr(0, input.find_first_of(crlf)));
            std::from_chars(status.data(), status.data() + status.size(), m_status);
            become_tunnel(!m_admitted.is_guarded || m_status == 101);
        } else {
            fail(502, concat({"the app's response is malformed: ", fault->reason}));
        }
        return true;
    }
    if (head.empty()) {
        if (m_client.has_ended()) send_prefix(input.size());
        if (m_connection->has_ended()) on_replica_failure();
        return false;
    }
    const message_head response = *m_response->head();
    if (response.status == 101 || (m_facts.is_connect && response.status / 100 == 2)) {
        m_status = response.status;
        if (m_extras) m_extras->read_upgrade(head);
        become_tunnel(true);
        return true;
    }
    if (response.status / 100 == 1) {
        send_to_client(head);
        m_response = message_reader::for_response(m_facts.is_head);
    } else if (needs_response_check(response.status)) {
        begin_response(checked_head(head), response);
    } else {
        begin_response(head, response);
    }
    m_connection->consume(head.size());
    return true;
}

void exchange::begin_response(std::string_view head, const message_head& response) {
    m_status = response.status;
    if (!m_is_stream) m_ticket.replica()->set_speaks_http1();
    // A careless program leaves a body unread, answers HEAD with one, or closes after an error without saying so. The next client must
    // not get the consequences.
    const bool has_read_body = !m_facts.has_body || (m_facts.expects_body && response.status < 300 && m_request->is_complete());
    const bool asked_to_keep = (m_facts.keep_alive || m_facts.is_http_11) && !m_asks_to_close && !m_is_stream;
    m_is_reusable =
        response.keep_alive && asked_to_keep && has_read_body && response.status < 400 && !m_facts.is_head && !m_facts.has_upgrade;
    m_keeps_client = response.keep_alive && m_facts.keep_alive && !m_router.is_closed();
    std::string_view connection;
    if (!m_keeps_client && (response.keep_alive || response.has_hop_fields)) connection = "close";
    if (m_keeps_client && !(m_facts.is_http_11 && response.is_http_11)) connection = "keep-alive";
    m_held.reserve(m_connection->input().size());
    if (response.has_hop_fields || !connection.empty() || !m_admitted.prefix.empty()) {
        append_returned_head(m_held, head, connection, m_admitted.prefix, m_host);
    } else {
        m_held += head;
    }
    confine_cookies_to_prefix();
    if (m_extras) m_extras->edit_response(m_held);
    m_held_head = m_held.size();
    m_deadline = now() + max_hold_time;
    if ((m_is_completion || m_is_response_api) && response.status == 200) measure_tokens(head);
    if (!m_facts.is_grpc) return;
    m_grpc_status = grpc_status_in(header_value(head, "grpc-status", ","));
    m_response->on_trailer = [this](std::string_view name, std::string_view value) {
        if (name == "grpc-status") m_grpc_status = grpc_status_in(trimmed(value));
    };
}

std::string exchange::checked_head(std::string_view response_head) const {
    const route_options& options = m_router.options();
    const auto* const hop = dynamic_cast<const hop_channel*>(m_connection.get());
    const answered_request asked{.head = m_sent_head.empty() ? m_replay : m_sent_head,
                                 .kept_prefix = options.access.keeps_prefix ? std::string_view(options.access.prefix) : std::string_view(),
                                 .replica_port = hop != nullptr ? hop->replica_port() : m_ticket.replica()->local_port(),
                                 .is_tls = m_is_tls};
    return checked_response_head(response_head, asked);
}

void exchange::confine_cookies_to_prefix() {
    const route_options& options = m_router.options();
    if (options.access.keeps_prefix) confine_cookies(m_held, options.access.prefix, false);
    if (!m_admitted.prefix.empty()) confine_cookies(m_held, m_admitted.prefix, true);
}

void exchange::measure_tokens(std::string_view response_head) {
    const bool is_stream = header_value(response_head, "content-type", ",").starts_with("text/event-stream");
    m_meter = std::make_unique<token_meter>(token_metrics(m_router.options().app), is_stream, m_is_response_api, m_arrival);
    m_response->on_content = [this](std::string_view content) { m_meter->read(content, now()); };
}

/// The request cannot be retried once the client has any of the response. So this holds an incomplete response of known length for a
/// moment, and the head of a completion until its body begins.
void exchange::deliver_response() {
    account_for_replay();
    if (m_is_repeatable && !m_response->is_complete() && m_request->is_complete() && !m_client.has_ended()) {
        const message_head& response = *m_response->head();
        if (response.has_length && now() < m_deadline) return m_owner.wake_by(m_deadline);
        if (m_is_completion && !response.ends_with_connection && m_held.size() == m_held_head) return;
    }
    if (m_held.empty()) return;
    send_to_client(std::exchange(m_held, {}));
    m_has_responded = true;
    forbid_retry();
}

bool exchange::check_end() {
    upstream& replica = *m_ticket.replica();
    if (!m_is_answered) {
        if (!replica.is_lost()) return false;
        on_replica_failure();
        return true;
    }
    const bool is_complete = m_request && m_request->is_complete();
    const bool is_sent = (is_complete || (m_client.has_ended() && m_client.input().empty())) && m_connection->backlog() == 0;
    const bool is_unwanted = m_connection->has_failed() || (m_request && m_connection->has_ended()) || replica.is_lost();
    if (!is_sent && !is_unwanted) return false;
    if (is_sent && m_is_reusable && !m_client.has_ended()) replica.keep(std::move(m_connection), m_is_reused);
    m_connection.reset();
    end(is_complete && m_keeps_client ? outcome::keep : outcome::close);
    return true;
}

void exchange::on_replica_failure(bool is_unprocessed) {
    // Many servers take a half-close for a disconnect, and close too.
    if (m_client.has_ended() && m_connection->has_ended() && !m_connection->is_cut()) return end(outcome::close);
    m_ticket.replica()->close_idle();
    if (m_is_reused) m_ticket.replica()->note_stale_connection();
    // A program that closes a kept connection without reading from it resets it.
    const bool is_unread =
        m_is_reused && m_is_repeatable && !m_facts.has_body && m_connection->is_cut() && m_status == 0 && m_connection->input().empty();
    const bool is_refused = m_can_retry && (is_unprocessed || m_connection->why_refused() == channel::refusal::unprocessed);
    if ((is_unread || is_refused) && m_retries < max_retries) return retry();
    if (!m_is_repeatable || m_was_repeated) return fail(502, unfinished_response);
    abort_connection();
    m_suspects_death = true;
    m_deadline = now() + dying_time;
}

/// A handler that raises drops its connection too, but its program still accepts others.
bool exchange::check_for_death() {
    upstream& replica = *m_ticket.replica();
    if (!m_probe && now() >= m_deadline) {
        m_probe = replica.connect_to_process(m_owner);
        m_deadline = now() + max_probe_time;
    }
    const bool has_moved = m_probe && m_probe->transfer(), accepts = m_probe && m_probe->is_established();
    if (!m_probe || (!accepts && !m_probe->has_failed() && now() < m_deadline)) {
        m_owner.wake_by(m_deadline);
        return has_moved;
    }
    m_was_repeated = !accepts && (m_probe->has_failed() || !replica.is_usable());
    m_suspects_death = false;
    m_probe.reset();
    m_was_repeated ? retry() : fail(502, unfinished_response);
    return true;
}

void exchange::retry() {
    ++m_retries;
    ++m_router.counts().retries;
    abort_connection();
    m_held.clear();
    m_status = 0;
    m_body_bytes = m_sent = 0;
    m_deadline = now() + m_router.options().wait_timeout;
    m_ticket.acquire();
}

/// Unless `is_both_ways`, only the response passes unread, so that the client cannot add a request that nobody checks.
void exchange::become_tunnel(bool is_both_ways) noexcept {
    if (is_both_ways) m_request.reset();
    m_response.reset();
    m_is_reusable = m_keeps_client = false;
    forbid_retry();
}

void exchange::account_for_replay() noexcept {
    std::size_t& total = m_router.counts().replay_bytes;
    const std::size_t size = m_replay.size() + m_held.size();
    total += size - std::exchange(m_accounted, size);
    if (!m_can_retry || size > max_replay_bytes || (size > small_replay_bytes && total > max_port_replay_bytes)) forbid_retry();
}

void exchange::forbid_retry() noexcept {
    m_can_retry = m_is_repeatable = false;
    m_router.counts().replay_bytes -= std::exchange(m_accounted, 0);
    if (m_status == 0 && m_sent_head.empty()) {
        m_sent_head.swap(m_replay);
        if (m_sent_head.size() > small_replay_bytes) {
            m_sent_head.resize(std::min(m_sent_head.size(), m_sent_head.find("\r\n\r\n")));
            m_sent_head.shrink_to_fit();
        }
    }
    covey::http::detail::release(m_replay);
    m_sent = 0;
}

/// A client that has gone answers these bytes with a reset, unlike one that has only half-closed. Any response can still follow them.
void exchange::send_prefix(std::size_t length) {
    const std::string_view prefix = response_prefix.substr(0, length);
    if (prefix.size() > m_prefix_sent) m_client.send(prefix.substr(std::exchange(m_prefix_sent, prefix.size())));
}

void exchange::send_to_client(std::string_view bytes) { m_client.send(bytes.substr(std::exchange(m_prefix_sent, 0))); }

void exchange::stop_counting_as_new() noexcept {
    if (std::exchange(m_is_new, false)) m_ticket.replica()->remove_new_connection();
}

void exchange::abort_connection() noexcept {
    stop_counting_as_new();
    if (m_connection) m_connection->abort();
    m_connection.reset();
    m_is_connected = false;
}

void exchange::fail(int status, std::string_view reason, std::string_view code) {
    if (status >= 500) ++m_router.counts().failures;
    m_grpc_status = grpc_status_of(status);
    if (!m_has_responded && (m_request || !m_is_connected)) {
        m_status = status;
        m_body_bytes = 0;
        std::string response = error_response(status, reason, m_facts);
        if (!code.empty()) response.insert(response.find(crlf), concat({crlf, "Covey-Error: ", code}));
        if (m_extras) m_extras->edit_error(response);
        send_to_client(response);
        return end(outcome::close);
    }
    // An orderly close must not make a truncated response look complete.
    end(m_response && !m_response->head()->ends_with_connection ? outcome::close : outcome::reset);
}

void exchange::count() noexcept try {
    constexpr int grpc_cancelled = 1;
    if (m_status == 0 && !m_request) return;  // a tunnel
    request_metrics& metrics = m_router.metrics();
    metrics.count(m_status != 0 ? m_status : request_metrics::abandoned);
    if (m_extras) m_extras->log(m_status != 0 ? m_status : request_metrics::abandoned, m_body_bytes, now() - m_arrival);
    if (m_request) metrics.observe(now() - m_arrival);
    if (m_facts.is_grpc) metrics.count_grpc(m_grpc_status >= 0 || m_is_answered ? m_grpc_status : grpc_cancelled);
} catch (const std::exception&) {
    // Without memory for a new series, the request is not counted.
}

void exchange::end(outcome result) noexcept {
    count();
    abort_connection();
    m_probe.reset();
    m_meter.reset();
    m_ticket.release();
    m_outcome = result;
}

}  // namespace peerd::relaying
