// All links of one peer: it listens, dials, shares what exists, and does not hammer on closed doors.
#pragma once

#include <covey/core/environment.hpp>
#include <covey/core/function.hpp>
#include <covey/net/key.hpp>
#include <covey/net/link.hpp>

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace covey::net {

/// What a link is wanted for. Those for calls stay; those for the membership, which talks to many and to each of them seldom, are
/// closed when they are quiet.
enum class link_use : bool { calls, membership };

/// Thread-safe. The environment and the events must outlive the table. The environment must also outlive the last link, that
/// is, the moment when its sockets have let go of their handlers: with an asio_environment, destroy the pool before it.
class link_table {
public:
    /// Given the link, or none, the error and a line about it.
    using connected = unique_function<void(std::shared_ptr<link>, std::error_code, std::string)>;

    /// `self` is what this peer says about itself; when its address has no port, `listen` fills it in. With a key every link
    /// is encrypted and both sides must hold it. Throws errc::bad_argument for a `self` that cannot be sent.
    link_table(environment& env, const link_config& config, hello self, const std::optional<cluster_key>& key, link_events& events,
               const link_limits& limits = {});
    link_table(const link_table&) = delete;
    link_table& operator=(const link_table&) = delete;
    /// As `close`.
    ~link_table();

    /// Listens and returns the bound address. Throws errc::insecure_bind for an address other than loopback without a key,
    /// errc::address_in_use, errc::bad_address.
    endpoint listen(const endpoint& local);

    /// Finds or makes a link to the peer that listens on `to`; `expected`: which one it must be, none: anybody. A live link is
    /// reused, a dial under way to the same endpoint is joined (and ends when that dial ends). `done` is called exactly once,
    /// perhaps inside this call, with no lock held: with a link that is up, or with an error and one line that says which
    /// endpoint, what happened and what to do. errc::unreachable: nobody there; nothing was sent. An endpoint that has just
    /// failed fails again at once until its backoff is over, or `heard_of` was called. A link that was made for the membership is not
    /// used for calls, though one for calls is for the membership.
    void connect(const endpoint& to, peer_id expected, duration timeout, connected done, link_use use = link_use::calls);

    /// Dials for a peer that could not connect to this one, unless a link for calls exists. Ignores the backoff. Nobody waits for it.
    void call_back(const endpoint& to, duration timeout);
    /// Makes a link of a stream that goes through a third peer.
    void add_relayed(std::unique_ptr<stream_socket> socket, bool initiated_by_us);
    /// Calls link_events::on_dial_unanswered for dials that fail or take longer than `delay`. From then on a link that the other side
    /// makes also ends the wait of `connect`. Call it before the first dial.
    void report_unanswered_dials(duration delay);

    /// The link to use for calls to a peer; nullptr: there is none. Both sides prefer the one that the lower peer id initiated.
    std::shared_ptr<link> find(peer_id peer) const;
    /// All links that are up, ordered by peer.
    std::vector<std::shared_ptr<link>> links() const;

    /// Whoever listens there lives, says the membership: that it could not be reached before is forgotten, and a dial under way,
    /// whose packets a cut may have swallowed, is made once more, with the same timeout, should it reach nobody.
    void heard_of(const endpoint& to);
    /// The membership declared `peer` dead: closes its links at once and fails the callers that wait for it.
    void drop(peer_id peer, errc why, const std::string& text);
    /// Links made from now on introduce this peer under this epoch.
    void set_epoch(epoch_t epoch);
    /// Links made from now on prove the first of these keys and accept any. Those that are up stay, but for those that proved a key that
    /// is not among these: they are replaced (link_limits::replace_within). For a table made with a key and without a certificate; throws
    /// as tls_context's constructor, and then nothing has changed.
    void set_keys(std::span<const cluster_key> keys);
    /// Links made from now on show this certificate and want one; those that are up stay, but for those made when an authority was
    /// believed that no longer is. From the first on the table reads its files again when they have changed, looking every few seconds;
    /// what is wrong then is logged, and the old one goes on. Throws errc::auth_failed for one that nobody would believe,
    /// errc::bad_argument for one that is made out to another name than the first; then nothing has changed.
    void set_certificate(std::shared_ptr<const certificate> own);
    /// Reads the files of the certificate again at once. Throws as certificate::load and set_certificate do, errc::bad_argument when
    /// there is none.
    void reload_certificate();
    /// Closes every link with a goodbye (errc::shut_down) and what waits to be sent before it. The table goes on working.
    void close_all(const std::string& text);
    /// Blocks until no link is there, for `limit` at most; false: there still are some. Not on a thread that the links need.
    bool wait_none(duration limit);
    /// Stops listening, fails whoever waits, reports every link down and closes it without waiting. Idempotent. No event comes
    /// afterwards: it waits for those under way on other threads, except when it is called from inside an event.
    void close();

    /// What has been counted so far.
    link_table_statistics statistics() const;

private:
    class core;

    std::shared_ptr<core> m_core;
};

}  // namespace covey::net

#ifndef COVEY_COMPILED
#include <covey/net/impl/link_table.ipp>
#include <covey/net/impl/link_table_dial.ipp>
#include <covey/net/impl/link_table_trust.ipp>
#endif
