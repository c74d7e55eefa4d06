#include <peerd/records/record_store.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/options.hpp>
#include <peerd/common/services.hpp>
#include <peerd/records/leader_route.hpp>
#include <peerd/records/record_database.hpp>
#include <peerd/records/state_origin.hpp>

#include <covey/call/exception.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/net/certificate.hpp>
#include <covey/peer.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/async_mutex.hpp>
#include <covey/task/event.hpp>
#include <covey/task/scope.hpp>
#include <covey/util/hex.hpp>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <mutex>
#include <random>
#include <system_error>

#include <sys/stat.h>
#include <unistd.h>

namespace peerd {

covey::task<void> deliver_to_replica(covey::context& ctx, replica_message message);
covey::task<record_result> execute_records(covey::context& ctx, record_request request);
covey::task<record_result> relay_records(covey::context& ctx, std::uint64_t store, record_request request);

namespace {

using namespace std::chrono_literals;

constexpr auto leader_timeout = 10s;
constexpr unsigned replica_sends_max = 32;  // in flight to one peer
constexpr std::size_t remembered_seeds_max = 8;
constexpr std::size_t max_relays = 3;

std::uint64_t milliseconds_since_1970() {
    return static_cast<std::uint64_t>(std::max<std::int64_t>(std::chrono::system_clock::now().time_since_epoch() / 1ms, 0));
}

replica_timing timing_of(const state_options& options) {
    replica_timing timing;
    timing.election = std::clamp<replica_time>(replica_time(std::chrono::seconds(options.lease_s)) / 10, 500ms, 2s);
    timing.heartbeat = timing.election / 5;
    timing.replace_after = std::chrono::seconds(options.replace_after_s);
    return timing;
}

}  // namespace

void make_state_directory(const std::string& directory) {
    std::error_code ignored;
    std::filesystem::create_directories(std::filesystem::path(directory + "/").parent_path().parent_path(), ignored);
    struct stat info{};
    if ((mkdir(directory.c_str(), S_IRWXU) != 0 && errno != EEXIST) || stat(directory.c_str(), &info) != 0)
        throw std::system_error(errno, std::generic_category(), "cannot create the state directory " + directory);
    if (!S_ISDIR(info.st_mode)) throw std::runtime_error("--state-dir " + directory + " is not a directory");
    if (info.st_uid != geteuid() || (info.st_mode & (S_IRWXG | S_IRWXO)) != 0)
        throw_failure(failure_code::failed, "other users have access to the state directory " + directory,
                      "make it your own, with chmod 700");
}

void write_backup_state(const std::string& directory, const record_map& records) {
    replica_header header{random_id(), 1, 0, {1, 1}, {}};
    std::vector<record_change> changes;
    for (const auto& [key, each] : records) {
        changes.push_back({key, each.version, each.value});
        header.last.index = std::max(header.last.index, each.version);
    }
    record_database database(directory + "/state.db", random_id());
    if (!database.save(header, changes, true)) throw std::runtime_error("cannot write to " + directory + ": " + database.last_error());
}

std::uint64_t random_id() {
    std::random_device device;
    return std::uint64_t{device()} << 32 | device() | 1;
}

replica_time steady_ms() { return std::chrono::duration_cast<replica_time>(std::chrono::steady_clock::now().time_since_epoch()); }

daemon_id daemon_id_of(const covey::member& member) { return covey::util::from_hex(member.label(state_label).value_or("0")).value_or(0); }

struct record_store::state {
    struct waiter {
        covey::event is_done;
        record_result result;
    };

    state(const state_options& its_options, const covey::peer_config& config)
        : options(its_options),
          has_certificates(!config.certificate_files().empty()),
          database(options.directory + "/state.db", random_id(), nullptr, milliseconds_since_1970()),
          seeds(database.load_seeds()),
          may_create((config.join.empty() || options.creates_store) && seeds.empty()),
          replica(database.id(), database.load_header(), database.load_records(), database, timing_of(options), random_id(), steady_ms()) {}

    bool is_trusted(covey::peer_id id) const {
        const auto names_it = [id](const std::string& name) {
            return covey::net::certified_name{covey::net::link_role::peer, name}.may_be(id);
        };
        if (!has_certificates || id == self.load()->id()) return true;
        const std::lock_guard lock(removed_mutex);
        return std::ranges::none_of(removed, names_it) &&
               (std::ranges::count(options.trusted, "*") != 0 || std::ranges::any_of(options.trusted, names_it));
    }

    std::vector<covey::member> daemons() const {
        std::vector<covey::member> all = self.load()->mesh_members();
        std::erase_if(all, [this](const covey::member& m) { return daemon_id_of(m) == 0 || !is_trusted(m.id()); });
        return all;
    }

    /// Runs `change` on the replica, which may wait for the disk, and carries out what follows from it.
    template <class Change>
    covey::task<void> step(Change& change) {
        const auto work = [&] {
            const std::lock_guard lock(replica_mutex);
            if (is_closed) throw covey::error(covey::errc::shut_down, "this daemon is shutting down");
            change();
            publish();
        };
        co_await covey::blocking(work);
    }

    store_status current_status() const {
        const std::lock_guard lock(status_mutex);
        return status;
    }

    void publish() {
        record_replica::output output = replica.take_output();
        for (auto& [ticket, result] : output.results) {
            const auto found = waiters.extract(ticket);
            found.mapped()->result = std::move(result);
            found.mapped()->is_done.set();
        }
        if (database.last_error() != logged_error) {
            logged_error = database.last_error();
            std::fprintf(stderr, "peerd: cannot write to %s: %s\n", options.directory.c_str(), logged_error.c_str());
        }
        if (!replica.is_restored() && !std::exchange(is_origin_noted, true)) note_state_origin(options.directory);
        const std::vector<covey::member> members = output.messages.empty() ? std::vector<covey::member>() : daemons();
        const record_replica::leader_hint& leader = replica.leader();
        const replica_header& header = replica.header();
        if (header.store != 0 && !std::exchange(has_store, true)) unlink((options.directory + first_start_file).c_str());
        const std::lock_guard lock(status_mutex);
        status.store = header.store != 0 ? header.store : leader.store;
        status.term = std::max(header.term, leader.term);
        status.is_leader = replica.is_leader();
        status.leader = status.is_leader ? self.load()->id() : leader.id != 0 ? leader_peer : covey::peer_id();
        leader_id = leader.id;
        status.voters = leader.id != 0 ? leader.voters : header.voters;
        status.may_create = may_create && status.store == 0;
        // A daemon that has just restarted is listed twice.
        for (const replica_message& message : output.messages) {
            for (const covey::member& m : members) {
                if (daemon_id_of(m) != message.to || in_flight[m.id()] >= replica_sends_max) continue;
                ++in_flight[m.id()];
                sends->spawn(send(m.id(), message));
            }
        }
    }

    covey::task<void> send(covey::peer_id to, replica_message message) {
        try {
            co_await covey::remote(covey::on(to, {.deadline = 10s}), deliver_to_replica, std::move(message));
        } catch (...) {
            // The protocol tolerates lost messages.
        }
        const std::lock_guard lock(status_mutex);
        if (--in_flight[to] == 0) in_flight.erase(to);
    }

    /// Keeps the voters' addresses, so that they find each other after a restart even if the daemon named by --join is gone.
    void remember_seeds(const std::vector<covey::member>& members) {
        const std::vector<daemon_id>& voters = replica.leader().voters;
        std::vector<std::string> updated = seeds;
        for (const covey::member& m : members) {
            const daemon_id id = daemon_id_of(m);
            const std::string address = to_string(m.address());
            const bool is_other_voter = id != database.id() && std::count(voters.begin(), voters.end(), id) != 0;
            if (is_other_voter && std::count(updated.begin(), updated.end(), address) == 0) updated.insert(updated.begin(), address);
        }
        updated.resize(std::min(updated.size(), remembered_seeds_max));
        if (updated != seeds && database.save_seeds(updated)) seeds = std::move(updated);
    }

    covey::task<record_result> ask_leader(leader_path path, const record_request& request) {
        record_result result;
        if (!path.peer) co_return result;
        try {
            const covey::call_options there = covey::on(path.peer, {.deadline = 4s});
            const std::uint64_t store = current_status().store;
            if (path.relay == 0) {
                result = co_await covey::remote(there, execute_records, request);
            } else {
                result = co_await covey::remote(there, relay_records, store, request);
            }
        } catch (const covey::error& e) {
            if (!request.writes.empty() && !covey::has_not_run.contains(e.code())) result.status = record_status::unknown;
        } catch (const std::exception& e) {
            if (covey::as_remote_error(e) == nullptr) throw;
            // It is shutting down, and has not accepted the request.
        }
        co_return result;
    }

    const state_options options;
    const bool has_certificates;
    std::atomic<covey::peer*> self{nullptr};
    std::optional<covey::scope> sends;
    covey::async_mutex creation;

    std::mutex replica_mutex;  // guards this block, and is held during disk writes
    record_database database;
    std::vector<std::string> seeds;
    const bool may_create;
    record_replica replica;
    std::map<std::uint64_t, std::shared_ptr<waiter>> waiters;
    std::uint64_t last_ticket = 0;
    covey::peer_id leader_peer;
    std::string logged_error;
    std::uint64_t logged_foreign_store = 0;
    bool is_closed = false;
    bool is_origin_noted = false, has_store = false;

    mutable std::mutex removed_mutex;
    std::vector<std::string> removed;  // certificate names

    mutable std::mutex status_mutex;  // guards the rest
    store_status status;
    daemon_id leader_id = 0;
    leader_route route;
    std::map<covey::peer_id, unsigned> in_flight;
};

record_store::record_store(const state_options& options, covey::peer_config& config) : m_state(std::make_unique<state>(options, config)) {
    state& s = *m_state;
    if (options.recovers && s.replica.header().last.index == 0)
        throw_failure(failure_code::failed, "--recover needs the state directory of a voter, and " + options.directory + " has no records");
    const replica_header& header = s.replica.header();
    if (!options.recovers && header.last.index != 0 && header.voters.empty())
        throw_failure(failure_code::failed, options.directory + " is a backup",
                      "to restore a cluster from it, start this daemon once with --recover");
    if (s.may_create && header.store == 0 && !options.creates_store && has_had_store(options.directory))
        throw_failure(failure_code::failed, options.directory + " has lost its cluster's records",
                      "start it once with --state-dir and --join ADDRESS of "
                      "another machine, or restore a backup; --create-store starts without any jobs, accounts or removals");
    if (is_copied_state(options.directory)) {
        if (!options.recovers && !s.replica.can_catch_up())
            throw_failure(failure_code::failed, options.directory + " is a copy from one of two voters, which cannot tell what it lacks",
                          "empty it, and if the others then "
                          "have no majority, start the daemon with the latest records once with --recover");
        s.replica.set_restored();
        if (!options.recovers && header.voters.size() > 1)
            std::fprintf(stderr, "peerd: %s is a copy, so this daemon votes only after all other voters have answered\n",
                         options.directory.c_str());
    }
    if (options.recovers && !s.replica.create_store(random_id(), steady_ms()))
        throw std::runtime_error("cannot write to " + options.directory + ": " + s.database.last_error());
    config.add_label(std::string(state_label) + "=" + covey::util::to_hex(id()));
    for (const std::string& seed : s.seeds) {
        if (config.join.size() < 64 && std::count(config.join.begin(), config.join.end(), seed) == 0) config.join.push_back(seed);
    }
}

record_store::~record_store() = default;

record_store& record_store::of_peer() {
    auto* const store = find_service<record_store>();
    if (store == nullptr) throw covey::error(covey::errc::unreachable, "this daemon keeps no records; start `peerd up` with --state-dir");
    return *store;
}

void record_store::attach(covey::peer& self) {
    m_state->self = &self;
    m_state->sends.emplace(self.root_context());
    m_state->publish();
}

covey::peer& record_store::self() const { return *m_state->self; }
daemon_id record_store::id() const noexcept { return m_state->database.id(); }
std::uint64_t record_store::boot() const noexcept { return m_state->database.boot(); }
std::vector<covey::member> record_store::daemons() const { return m_state->daemons(); }

store_status record_store::status() const { return m_state->current_status(); }

leader_path record_store::path_to_leader() const {
    leader_path path;
    {
        const std::lock_guard lock(m_state->status_mutex);
        if (!m_state->status.is_leader) path.relay = m_state->route.relay(m_state->leader_id, steady_ms());
        if (path.relay == 0) return {m_state->status.leader, 0};
    }
    for (const covey::member& m : daemons()) {
        if (daemon_id_of(m) == path.relay && m.state() == covey::member_state::alive) path.peer = m.id();
    }
    return path;
}

/// Voters relay first.
void record_store::note_failure(const leader_path& used) const {
    const std::vector<covey::member> members = daemons();
    const std::lock_guard lock(m_state->status_mutex);
    const std::vector<daemon_id>& voters = m_state->status.voters;
    std::vector<daemon_id> relays;
    for (const covey::member& m : members) {
        const daemon_id other = daemon_id_of(m);
        if (other != id() && other != m_state->leader_id && m.state() == covey::member_state::alive) relays.push_back(other);
    }
    const auto rank = [&voters](daemon_id each) { return std::pair(std::count(voters.begin(), voters.end(), each) == 0, each); };
    std::sort(relays.begin(), relays.end(), [&rank](daemon_id a, daemon_id b) { return rank(a) < rank(b); });
    relays.resize(m_state->status.store == 0 ? 0 : std::min(relays.size(), max_relays));
    m_state->route.note_failure(used.relay, relays, steady_ms());
}

covey::peer_id record_store::leader_of(std::uint64_t store) const {
    const store_status known = status();
    return known.store == store ? known.leader : covey::peer_id();
}

record_map record_store::local_copy(const std::string& prefix) const {
    record_map records;
    const std::lock_guard lock(m_state->replica_mutex);
    copy_records(m_state->replica.records(), prefix, records);
    return records;
}

void record_store::distrust(std::vector<std::string> names) {
    const std::lock_guard lock(m_state->removed_mutex);
    m_state->removed = std::move(names);
}

void record_store::require_daemon(const covey::context& ctx) const {
    if (ctx.caller_role() != covey::net::link_role::peer || !m_state->is_trusted(ctx.caller()))
        throw_failure(failure_code::auth_failed, "only daemons may do that",
                      "with certificates, name each of them with `peerd up --trust-daemon NAME`");
}

covey::task<void> record_store::tick() {
    std::vector<covey::member> members = daemons();
    if (members.size() > 1) co_await create_if_first();
    std::vector<daemon_id> ids(members.size());
    std::transform(members.begin(), members.end(), ids.begin(), daemon_id_of);
    std::set<daemon_id> workers;
    for (const covey::member& m : members) {
        if (m.label(worker_label)) workers.insert(daemon_id_of(m));
    }
    const auto advance = [&] {
        m_state->replica.set_non_voters(std::move(workers));
        m_state->replica.tick(steady_ms(), ids);
        m_state->remember_seeds(members);
    };
    co_await m_state->step(advance);
}

/// Only a daemon without --join creates a store, and only after all daemons in sight have denied knowing one.
covey::task<void> record_store::create_if_first() {
    const auto one_at_a_time = co_await m_state->creation.lock();
    if (!status().may_create) co_return;
    for (const covey::member& m : daemons()) {
        if (m.id() == self().id()) continue;
        try {
            const store_status other = co_await covey::remote(covey::on(m.id(), {.deadline = 2s}), tell_store);
            if (other.store != 0 || (other.may_create && daemon_id_of(m) < id())) co_return;
        } catch (const std::exception&) {
            co_return;
        }
    }
    const auto create = [&] {
        record_replica& replica = m_state->replica;
        if (replica.header().store == 0 && replica.leader().store == 0) replica.create_store(random_id(), steady_ms());
    };
    co_await m_state->step(create);
}

std::chrono::milliseconds record_store::tick_interval() const { return timing_of(m_state->options).heartbeat / 3; }

covey::task<void> record_store::close() {
    {
        const std::lock_guard lock(m_state->replica_mutex);
        m_state->is_closed = true;
        m_state->database.close();
        for (const auto& [ticket, each] : m_state->waiters) each->is_done.set();
    }
    m_state->sends->request_stop();
    co_await m_state->sends->join();
    m_state->sends.reset();  // it must not outlive the peer
}

covey::task<record_result> record_store::execute_here(record_request request) {
    state& s = *m_state;
    const auto waiting = std::make_shared<state::waiter>();
    waiting->result.status = record_status::unknown;
    const auto begin = [&] {
        s.waiters.emplace(++s.last_ticket, waiting);
        s.replica.execute(s.last_ticket, request, steady_ms());
    };
    co_await s.step(begin);
    co_await waiting->is_done.wait();
    co_return std::move(waiting->result);
}

covey::task<record_result> record_store::execute(record_request request) {
    const replica_time give_up = steady_ms() + leader_timeout;
    if (!request.writes.empty()) co_await create_if_first();
    record_result result;
    store_status known = status();
    if (known.may_create && request.writes.empty() && daemons().size() == 1) {
        result.status = record_status::done;  // nothing has been written yet
        co_return result;
    }
    for (; steady_ms() < give_up; known = status()) {
        if (known.is_leader) {
            result = co_await execute_here(request);
        } else {
            const leader_path path = path_to_leader();
            result = co_await m_state->ask_leader(path, request);
            if (result.status == record_status::no_leader || result.status == record_status::unknown) note_failure(path);
        }
        if (result.status == record_status::too_large) throw std::runtime_error("a record is limited to a key of 512 bytes and 1 MiB");
        if (result.status == record_status::disk_full && known.voters.size() > 1) result.status = record_status::unknown;
        if (result.status == record_status::disk_full) throw std::runtime_error("the leading daemon cannot write to its state directory");
        if (result.status == record_status::unknown && request.writes.empty()) result.status = record_status::no_leader;
        if (result.status != record_status::no_leader) co_return result;
        co_await covey::schedule_after(50ms);
    }
    throw covey::error(covey::errc::unreachable,
                       known.store == 0
                           ? "no daemon in reach has the records; the first one must run without --join, or with --create-store"
                           : "no majority of the daemons that keep the records answers; see `peerd state`");
}

covey::task<record> record_store::get(std::string key) {
    record_request request;
    request.keys.push_back(key);
    record_result result = co_await execute(std::move(request));
    co_return std::move(result.records[key]);
}

covey::task<record_map> record_store::list(std::string prefix) {
    record_request request;
    request.prefixes.push_back(std::move(prefix));
    record_result result = co_await execute(std::move(request));
    co_return std::move(result.records);
}

covey::task<bool> record_store::put(std::string key, std::uint64_t expected_version, std::optional<std::string> value) {
    record_request request;
    request.writes.push_back({std::move(key), expected_version, std::move(value)});
    co_return (co_await execute(std::move(request))).status == record_status::done;
}

store_status tell_store(covey::context&) { return record_store::of_peer().status(); }

covey::task<void> deliver_to_replica(covey::context& ctx, replica_message message) {
    const record_store& store = record_store::of_peer();
    store.require_daemon(ctx);
    record_store::state& s = *store.m_state;
    const auto receive = [&] {
        const std::uint64_t own = s.replica.header().store;
        if (own != 0 && message.store != own && std::exchange(s.logged_foreign_store, message.store) != message.store)
            std::fprintf(stderr, "peerd: daemon %s keeps other records than this one; see `peerd state`\n",
                         covey::util::to_hex(message.from).c_str());
        s.replica.receive(message, steady_ms());
        if (message.from == s.replica.leader().id) s.leader_peer = ctx.caller();
    };
    co_await s.step(receive);
}

covey::task<record_result> execute_records(covey::context& ctx, record_request request) {
    record_store& store = record_store::of_peer();
    store.require_daemon(ctx);
    co_return co_await store.execute_here(std::move(request));
}

covey::task<record_result> relay_records(covey::context& ctx, std::uint64_t store, record_request request) {
    const record_store& own = record_store::of_peer();
    own.require_daemon(ctx);
    co_return co_await own.m_state->ask_leader(leader_path{own.leader_of(store), 0}, request);
}

}  // namespace peerd

template struct covey::expose<peerd::tell_store>;
template struct covey::expose<peerd::deliver_to_replica>;
template struct covey::expose<peerd::execute_records>;
template struct covey::expose<peerd::relay_records>;
