// Carries one request to a replica and its response back, and repeats it only if it has not run, or once if its replica has died.
#pragma once

#include <peerd/relay/body_preview.hpp>
#include <peerd/relay/request_extras.hpp>

namespace peerd::relaying {

/// A tunnel is an exchange without readers, in which each direction lasts until its sender ends it.
class exchange {
public:
    /// What to do with the client's connection once its backlog is written.
    enum class outcome : std::uint8_t { undecided, keep, close, reset };

    /// `request` has read `head`, with which the client's input begins. For a tunnel both are empty.
    exchange(admission admitted, activity& owner, channel& client, const client_origin& origin, std::unique_ptr<message_reader> request,
             std::string_view head);
    ~exchange();
    exchange(const exchange&) = delete;
    exchange& operator=(const exchange&) = delete;

    /// Returns true if anything has changed.
    bool advance();
    outcome result() const noexcept { return m_outcome; }
    /// Returns true if the replica has nothing more to send.
    bool is_answered() const noexcept { return m_is_answered; }

private:
    bool transfer();
    /// Ends a request that has timed out, and a stream whose token was revoked. Returns true if it has.
    bool check_limits(bool has_moved);
    /// Returns true for a tunnel, and while a request or response without a length is in progress.
    bool is_open_ended() const noexcept;
    bool end_if_revoked();
    bool read_prompt();
    bool reach_replica();
    bool needs_stream(const upstream& replica) const noexcept;
    void connect_to(upstream& replica);
    void on_connection_failure(upstream& replica);
    void on_connected(upstream& replica);
    void pass_token(const std::string& own);
    bool forward_request();
    bool forward_response();
    bool read_response_head();
    void begin_response(std::string_view head, const message_head& response);
    std::string checked_head(std::string_view response_head) const;
    void confine_cookies_to_prefix();
    void measure_tokens(std::string_view response_head);
    void deliver_response();
    bool check_end();
    void on_replica_failure(bool is_unprocessed = false);
    bool check_for_death();
    void retry();

    void become_tunnel(bool is_both_ways) noexcept;
    void count() noexcept;
    void account_for_replay() noexcept;
    void forbid_retry() noexcept;
    void send_prefix(std::size_t length);
    void send_to_client(std::string_view bytes);
    void stop_counting_as_new() noexcept;
    void abort_connection() noexcept;
    /// `code`: for the field Covey-Error, where the status has several causes.
    void fail(int status, std::string_view reason, std::string_view code = {});
    void end(outcome result) noexcept;
    clock::time_point now() const noexcept { return m_owner.loop().now(); }

    admission m_admitted;
    router& m_router;
    activity& m_owner;
    channel& m_client;
    router::ticket m_ticket;
    std::unique_ptr<message_reader> m_request;
    std::unique_ptr<message_reader> m_response;
    std::unique_ptr<channel> m_connection;
    std::unique_ptr<channel> m_probe;  // of check_for_death
    std::unique_ptr<body_preview> m_preview;
    std::unique_ptr<token_meter> m_meter;
    std::unique_ptr<request_extras> m_extras;  // may be null
    std::string m_host;                        // only of a request with a prefix
    message_head m_facts;                      // of the request
    std::string m_replay;                      // the request so far, until it has been sent and cannot be retried
    std::string m_sent_head;                   // begins with the request's head once m_replay no longer does
    std::string m_held;                        // response bytes that the client has not been sent
    std::size_t m_sent = 0;                    // of m_replay, on this connection
    std::size_t m_accounted = 0;               // in the router's replay_bytes
    std::size_t m_prefix_sent = 0;             // bytes of the next head that the client already has
    std::size_t m_held_head = 0;               // of m_held
    std::uint64_t m_body_bytes = 0;            // of the response
    std::uint64_t m_token_changes = 0;         // as of which the client's token is valid
    std::string m_sent_token;                  // the one that m_replay may have
    clock::time_point m_arrival;
    clock::time_point m_last_progress;
    clock::time_point m_deadline;  // for the preview, then for reaching a replica, and later for holding its response or for m_probe
    unsigned m_retries = 0;
    int m_status = 0;  // that the client gets
    int m_grpc_status = -1;
    outcome m_outcome = outcome::undecided;
    bool m_is_completion = false;    // a request for generated text
    bool m_is_response_api = false;  // one for OpenAI's /v1/responses
    bool m_is_repeatable = false;    // it may run twice
    bool m_suspects_death = false;   // its replica has dropped it
    bool m_was_repeated = false;
    bool m_can_retry = false;  // m_replay has all that was sent
    bool m_is_http2 = false;   // the request
    bool m_is_tls = false;
    bool m_is_stream = false;  // m_connection is one of HTTP/2
    bool m_asks_to_close = false;
    bool m_is_connected = false;
    bool m_is_new = false;  // the replica counts the connection as one without a response
    bool m_is_reused = false;
    bool m_is_reusable = false;
    bool m_keeps_client = false;
    bool m_has_responded = false;  // the client has part of the final response
    bool m_is_answered = false;
};

}  // namespace peerd::relaying
