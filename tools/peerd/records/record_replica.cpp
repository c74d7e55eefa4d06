#include <peerd/records/record_replica.hpp>

#include <covey/util/assert.hpp>

#include <algorithm>
#include <cstdlib>

namespace peerd {

namespace {

using message_type = replica_message::type;

constexpr std::size_t replica_history_max = 64;
constexpr std::size_t replica_pending_max = 4096;
constexpr const char* next_voter_key = "voters/next";

bool is_oversized(const record_write& write) {
    return write.key.size() > record_request::key_bytes_max || (write.value && write.value->size() > record_request::value_bytes_max);
}

}  // namespace

void copy_records(const record_map& from, const std::string& prefix, record_map& to) {
    for (auto at = from.lower_bound(prefix); at != from.end() && at->first.starts_with(prefix); ++at) to.insert(*at);
}

record_replica::record_replica(daemon_id self, replica_header header, record_map records, record_disk& disk, replica_timing timing,
                               std::uint64_t seed, replica_time now)
    : m_self(self), m_header(std::move(header)), m_records(std::move(records)), m_disk(disk), m_timing(timing), m_random(seed), m_now(now) {
    if (m_header.voters.size() > 1) restart_election_timer();
}

bool record_replica::is_voter(daemon_id id) const { return std::count(m_header.voters.begin(), m_header.voters.end(), id) != 0; }

std::optional<daemon_id> record_replica::next_voter() const {
    const auto found = m_records.find(next_voter_key);
    if (m_header.voters.size() != 2 || found == m_records.end()) return std::nullopt;
    return std::strtoull(found->second.value.c_str(), nullptr, 10);
}

void record_replica::set_restored() noexcept {
    m_is_restored = true;
    if (m_header.voters.size() == 1) m_election_at = m_now + 3 * m_timing.election;  // for later voters to find it
}

bool record_replica::save(replica_header header, const std::vector<record_change>& changes, bool replaces_all) {
    COVEY_ASSERT(header.term >= m_header.term && header.last >= m_header.last);
    COVEY_ASSERT(header.term > m_header.term || m_header.voted_for == 0 || header.voted_for == m_header.voted_for);
    COVEY_ASSERT(!is_leader() || (header.term == m_header.term && !replaces_all));
    if (!m_disk.save(header, changes, replaces_all)) return false;
    m_header = std::move(header);
    if (replaces_all) m_records.clear();
    for (const record_change& change : changes) {
        if (change.version == 0) {
            m_records.erase(change.key);
        } else {
            m_records[change.key] = {change.version, change.value};
        }
    }
    return true;
}

replica_message record_replica::message_to(daemon_id to, message_type kind) const {
    replica_message message;
    message.kind = kind;
    message.from = m_self;
    message.to = to;
    message.store = m_header.store;
    message.term = m_header.term;
    message.last = m_header.last;
    message.voters = m_header.voters;
    return message;
}

void record_replica::restart_election_timer() {
    const std::uint64_t spread = m_random.below(static_cast<std::uint64_t>(m_timing.election.count()));
    m_election_at = m_now + m_timing.election + replica_time(static_cast<std::int64_t>(spread));
}

void record_replica::step_down() {
    if (m_role == role::follower) return;
    if (m_leader.id == m_self) m_leader.id = 0;
    m_role = role::follower;
    for (const pending& each : m_pending) {
        record_result result;
        result.status = each.has_written ? record_status::unknown : record_status::no_leader;
        m_output.results.emplace_back(each.ticket, std::move(result));
    }
    m_pending.clear();
    m_followers.clear();
    m_history.clear();
    m_learner = 0;
    restart_election_timer();
}

void record_replica::note_leader(const replica_message& message) {
    const bool is_current = message.store == m_leader.store && message.term >= m_leader.term;
    if (is_current || m_leader.id == 0 || m_now - m_leader.heard > 2 * m_timing.election)
        m_leader = {message.from, message.store, message.term, message.voters, m_now};
}

bool record_replica::create_store(std::uint64_t store, replica_time now) {
    m_now = now;
    step_down();
    replica_header header = m_header;
    header.store = store;
    header.voters = {m_self};
    if (!save(std::move(header))) return false;
    campaign(role::pre_candidate);
    return true;
}

void record_replica::tick(replica_time now, const std::vector<daemon_id>& daemons) {
    m_now = now;
    if (is_leader()) {
        tick_as_leader(daemons);
    } else if (now >= m_election_at && is_voter(m_self)) {
        if (!m_is_restored || m_header.voters.size() > 1) return campaign(role::pre_candidate);
        // Voters may have joined since the copy. Under a new id, its old records can never mix with theirs.
        if (!m_has_heard_voter) create_store(m_random.next() | 1, now);
    }
}

void record_replica::receive(const replica_message& message, replica_time now) {
    m_now = now;
    const bool is_from_leader = message.kind == message_type::announce || message.kind == message_type::append;
    const bool may_adopt = m_header.store == 0 && (is_from_leader || m_is_restored);
    if (message.to != m_self || message.store == 0 || (message.store != m_header.store && !may_adopt)) return;
    m_has_heard_voter = true;
    if (message.kind == message_type::announce) {
        if (!is_leader()) note_leader(message);
        return;
    }
    if (message.term > m_header.term && message.kind != message_type::pre_vote) {
        step_down();
        replica_header header = m_header;
        header.store = message.store;
        header.term = message.term;
        header.voted_for = 0;
        if (!save(std::move(header))) return;
    }
    const bool is_vote = message.is_granted && message.round == m_round;
    switch (message.kind) {
        case message_type::pre_vote:
        case message_type::vote: on_vote_request(message); break;
        case message_type::pre_vote_reply:
            if (is_vote && m_role == role::pre_candidate) count_vote(message.from, message.is_snapshot);
            break;
        case message_type::vote_reply:
            if (is_vote && m_role == role::candidate && message.term == m_header.term) count_vote(message.from, message.is_snapshot);
            break;
        case message_type::append: on_append(message); break;
        case message_type::append_reply: on_append_reply(message); break;
        case message_type::announce: break;
    }
}

// ---- elections

void record_replica::campaign(role stage) {
    COVEY_ASSERT(!is_leader() && is_voter(m_self) && m_pending.empty());
    restart_election_timer();
    m_role = role::follower;
    if (stage == role::candidate) {
        replica_header header = m_header;
        ++header.term;
        header.voted_for = m_self;
        if (!save(std::move(header))) return;
    }
    m_role = stage;
    m_votes.clear();
    m_support = {};
    ++m_round;
    std::vector<daemon_id> asked = m_header.voters;
    if (const daemon_id next = next_voter().value_or(0); next != 0 && !is_voter(next)) asked.push_back(next);
    for (const daemon_id voter : asked) {
        if (voter == m_self) continue;
        replica_message request = message_to(voter, stage == role::candidate ? message_type::vote : message_type::pre_vote);
        request.round = m_round;
        m_output.messages.push_back(std::move(request));
    }
    count_vote(m_self, m_is_restored);
}

void record_replica::count_vote(daemon_id from, bool is_restored) {
    const auto has_voted = [this](daemon_id id) { return std::count(m_votes.begin(), m_votes.end(), id) != 0; };
    if (has_voted(from)) return;
    m_votes.push_back(from);
    if (is_voter(from)) m_support.add(is_restored);
    // Of two voters, a restored one may have led and added a third, with writes that the other lacks. That third would refuse.
    const std::optional<daemon_id> next = next_voter();
    const bool may_miss_voter = m_header.voters.size() == 2 && m_support.intact != 2 && (!next || (*next != 0 && !has_voted(*next)));
    if (may_miss_voter || !m_support.is_reached(m_header.voters.size())) return;
    if (m_role == role::pre_candidate) {
        campaign(role::candidate);
    } else {
        lead();
    }
}

void record_replica::on_vote_request(const replica_message& message) {
    // A learner that never became a voter may be ahead, but no write was acknowledged on its word.
    const bool is_learner = !is_voter(m_self) && message.voters == m_header.voters;
    bool is_granted = (message.last >= m_header.last || is_learner) && message.term >= m_header.term;
    if (message.kind == message_type::pre_vote) {
        is_granted = is_granted && !is_leader() && m_now >= m_loyal_until;
    } else if (is_granted) {
        replica_header header = m_header;
        header.voted_for = message.from;
        is_granted = m_header.voted_for == message.from || (m_header.voted_for == 0 && save(std::move(header)));
        if (is_granted) restart_election_timer();
    }
    replica_message reply =
        message_to(message.from, message.kind == message_type::vote ? message_type::vote_reply : message_type::pre_vote_reply);
    reply.round = message.round;
    reply.store = message.store;  // a restored replica may have none yet
    reply.is_granted = is_granted;
    reply.is_snapshot = m_is_restored;
    m_output.messages.push_back(std::move(reply));
}

// ---- following

void record_replica::on_append(const replica_message& message) {
    if (message.term < m_header.term) {
        // Without the round, which the sender may be using again in the current term.
        m_output.messages.push_back(message_to(message.from, message_type::append_reply));
        return;
    }
    step_down();
    note_leader(message);
    m_loyal_until = m_now + m_timing.election;
    restart_election_timer();
    // A leader's last entry is always of its own term, so positions in that term lie on its history.
    const log_position own = m_header.last;
    const bool continues = message.base == own || (own.term == message.term && message.base <= own);
    if (own < message.last && (message.is_snapshot || continues)) {
        replica_header header = m_header;
        header.last = message.last;
        header.voters = message.voters;
        if (!save(std::move(header), message.changes, message.is_snapshot)) return;
    }
    replica_message reply = message_to(message.from, message_type::append_reply);
    reply.round = message.round;
    reply.is_granted = m_header.last >= message.last;
    if (reply.is_granted && message.is_granted) m_is_restored = false;
    reply.is_snapshot = m_is_restored;
    m_output.messages.push_back(std::move(reply));
}

// ---- leading

void record_replica::lead() {
    COVEY_ASSERT(m_role == role::candidate && m_header.voted_for == m_self && 2 * m_support.all > m_header.voters.size());
    m_role = role::leader;
    m_is_restored = false;  // its voters have all acknowledged writes, and it has at least as much
    for (const daemon_id voter : m_header.voters) {
        if (voter != m_self) m_followers[voter].up_to_date = m_now;
    }
    if (!append({}, m_header.voters)) return step_down();
    m_voters_index = m_header.last.index;
    m_announce_at = m_now;
    send_to_idle_followers();
}

bool record_replica::append(std::vector<record_change> changes, std::vector<daemon_id> voters) {
    const auto kept = static_cast<std::size_t>(std::count_if(voters.begin(), voters.end(), [this](daemon_id id) { return is_voter(id); }));
    const std::size_t changed_voters = voters.size() + m_header.voters.size() - 2 * kept;
    COVEY_ASSERT(is_leader() && std::count(voters.begin(), voters.end(), m_self) == 1);
    COVEY_ASSERT(changed_voters == 0 || (changed_voters == 1 && has_majority(m_voters_index, 0)));
    const log_position before = m_header.last;
    replica_header header = m_header;
    header.last = {m_header.term, before.index + 1};
    header.voters = std::move(voters);
    if (!save(std::move(header), changes)) return false;
    m_leader = {m_self, m_header.store, m_header.term, m_header.voters, m_now};
    m_history.push_back({before, std::move(changes)});
    if (m_history.size() > replica_history_max) m_history.pop_front();
    return true;
}

void record_replica::execute(std::uint64_t ticket, const record_request& request, replica_time now) {
    m_now = now;
    record_result result;
    const auto refuse = [&](record_status why) {
        result.status = why;
        m_output.results.emplace_back(ticket, std::move(result));
    };
    if (std::any_of(request.writes.begin(), request.writes.end(), is_oversized)) return refuse(record_status::too_large);
    if (!is_leader() || (request.term != 0 && request.term != m_header.term) || m_pending.size() >= replica_pending_max)
        return refuse(record_status::no_leader);

    result.status = record_status::done;
    std::vector<record_change> changes;
    changes.reserve(request.writes.size());
    for (const record_write& write : request.writes) {
        const auto found = m_records.find(write.key);
        if ((found == m_records.end() ? 0 : found->second.version) != write.expected_version) result.status = record_status::conflict;
        changes.push_back({write.key, write.value ? m_header.last.index + 1 : 0, write.value.value_or("")});
    }
    const bool writes = result.status == record_status::done && !changes.empty();
    if (writes && !append(std::move(changes), m_header.voters)) {
        if (m_header.voters.size() > 1) step_down();  // another voter may have space
        return refuse(record_status::disk_full);
    }
    if (writes) result.version = m_header.last.index;
    for (const std::string& key : request.keys) {
        if (const auto found = m_records.find(key); found != m_records.end()) result.records.insert(*found);
    }
    for (const std::string& prefix : request.prefixes) copy_records(m_records, prefix, result.records);
    // A later round proves that no other leader existed when the request arrived.
    m_pending.push_back({ticket, m_header.last.index, m_round + 1, writes, std::move(result)});
    send_to_idle_followers();
    release_results();
}

void record_replica::send_append(daemon_id to, follower& state) {
    replica_message message = message_to(to, message_type::append);
    message.round = ++m_round;
    message.base = m_header.last;
    // The others show that no later term exists, in which the restored voter might have taken part.
    message.is_granted = state.is_restored && has_majority(0, state.restored_round);
    if (state.has_answered && state.position != m_header.last) {
        auto at = std::find_if(m_history.begin(), m_history.end(), [&](const entry& each) { return each.before == state.position; });
        message.base = state.position;
        message.is_snapshot = at == m_history.end();
        for (; at != m_history.end(); ++at) message.changes.insert(message.changes.end(), at->changes.begin(), at->changes.end());
        if (message.is_snapshot) {
            for (const auto& [key, each] : m_records) message.changes.push_back({key, each.version, each.value});
        }
    }
    state.sent_round = message.round;
    state.sent = m_now;
    state.has_answered = false;
    state.is_awaited = true;
    m_output.messages.push_back(std::move(message));
}

void record_replica::send_to_idle_followers() {
    for (auto& [id, state] : m_followers) {
        const bool has_news = state.position != m_header.last || (!m_pending.empty() && state.acknowledged_round < m_pending.back().round);
        if (!state.is_awaited && has_news) send_append(id, state);
    }
}

void record_replica::on_append_reply(const replica_message& message) {
    const auto found = m_followers.find(message.from);
    if (!is_leader() || message.term != m_header.term || found == m_followers.end() || message.round == 0) return;
    follower& state = found->second;
    if (message.round > state.acknowledged_round) {
        state.position = message.last;  // it goes back if the follower was restored
        state.acknowledged_round = message.round;
        if (!std::exchange(state.is_restored, message.is_snapshot)) state.restored_round = m_round + 1;
    }
    state.has_answered = true;
    if (message.round == state.sent_round) state.is_awaited = false;
    if (message.is_granted) state.up_to_date = m_now;
    release_results();
    send_to_idle_followers();
}

bool record_replica::has_majority(std::uint64_t index, std::uint64_t round) const {
    quorum count{1, 1};
    for (const auto& [id, state] : m_followers) {
        if (is_voter(id) && state.position >= log_position{m_header.term, index} && state.acknowledged_round >= round)
            count.add(state.is_restored);
    }
    return count.is_reached(m_header.voters.size());
}

void record_replica::release_results() {
    while (!m_pending.empty() && has_majority(m_pending.front().index, m_pending.front().round)) {
        COVEY_ASSERT(is_leader() && m_header.last.term == m_header.term && m_pending.front().index <= m_header.last.index);
        m_output.results.emplace_back(m_pending.front().ticket, std::move(m_pending.front().result));
        m_pending.pop_front();
    }
}

void record_replica::tick_as_leader(const std::vector<daemon_id>& daemons) {
    quorum answering{1, 1};
    for (auto& [id, state] : m_followers) {
        if (is_voter(id) && m_now - state.up_to_date < 3 * m_timing.election) answering.add(state.is_restored);
        if (m_now - state.sent >= m_timing.heartbeat) send_append(id, state);
    }
    if (!answering.is_reached(m_header.voters.size())) return step_down();
    change_voters(daemons);
    if (m_now < m_announce_at) return;
    m_announce_at = m_now + 2 * m_timing.heartbeat;
    for (const daemon_id id : daemons) {
        if (!is_voter(id)) m_output.messages.push_back(message_to(id, message_type::announce));
    }
}

bool record_replica::append_voters(std::vector<daemon_id> voters, daemon_id next) {
    std::vector<record_change> changes{{next_voter_key, voters.size() == 2 ? m_header.last.index + 1 : 0, std::to_string(next)}};
    if (!append(std::move(changes), std::move(voters))) return false;
    m_voters_index = m_header.last.index;
    return true;
}

/// Adds or removes one voter at a time. A silent voter is removed only when its replacement has caught up.
void record_replica::change_voters(const std::vector<daemon_id>& daemons) {
    const auto silent = std::find_if(m_followers.begin(), m_followers.end(), [this](const auto& each) {
        return is_voter(each.first) && m_now - each.second.up_to_date > m_timing.replace_after;
    });
    const bool is_complete = m_header.voters.size() >= voters_max;
    const bool has_vacancy = !is_complete || silent != m_followers.end();
    if (m_learner != 0 && (!has_vacancy || m_now - m_followers[m_learner].up_to_date > 4 * m_timing.election))
        m_followers.erase(std::exchange(m_learner, 0));
    if (!has_vacancy) return;
    if (m_learner == 0) {
        std::vector<daemon_id> spare = daemons;
        std::erase_if(spare, [this](daemon_id id) { return is_voter(id) || m_non_voters.contains(id); });
        if (spare.empty()) return;
        m_learner = spare[m_random.below(spare.size())];
        m_followers[m_learner].up_to_date = m_now;
        return send_to_idle_followers();
    }
    if (m_followers[m_learner].position.term != m_header.term || !has_majority(m_voters_index, 0)) return;
    const daemon_id removed = is_complete ? silent->first : 0;
    std::vector<daemon_id> voters = m_header.voters;
    std::erase(voters, removed);
    // Both of two voters learn who the third will be before it counts.
    const bool adds = !is_complete && (voters.size() == 1 || next_voter() == m_learner);
    if (adds) voters.push_back(m_learner);
    if (!append_voters(std::move(voters), adds ? 0 : m_learner)) return;
    m_followers.erase(removed);
    if (adds) m_learner = 0;
    send_to_idle_followers();
}

}  // namespace peerd
