// The remote functions of channels and of held jobs.
#include <peerd/attach/job_ends.hpp>

#include <peerd/apps/app_records.hpp>
#include <peerd/attach/abandoned_jobs.hpp>
#include <peerd/attach/lasting_channel.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/hosting/job_host.hpp>
#include <peerd/hosting/listeners.hpp>
#include <peerd/jobs/job_agent.hpp>
#include <peerd/jobs/job_client.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/core/endpoint.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/shield.hpp>
#include <covey/task/when_any.hpp>

#include <algorithm>

namespace peerd {

namespace {

/// A peer service. A channel is open only to the peer that has opened it.
struct channel_table {
    using key = std::pair<covey::peer_id, std::uint64_t>;

    std::shared_ptr<channel_end> find(const key& which) {
        const std::lock_guard lock(mutex);
        const auto found = all.find(which);
        return found != all.end() ? found->second : nullptr;
    }

    std::shared_ptr<lasting_channel> find_lasting(const key& which) {
        const std::lock_guard lock(mutex);
        const auto found = lasting.find(which);
        return found != lasting.end() ? found->second : nullptr;
    }

    std::mutex mutex;  // guards the rest
    std::map<key, std::shared_ptr<channel_end>> all;
    std::map<key, std::shared_ptr<lasting_channel>> lasting;  // their connections are in `all`
    std::uint64_t last_number = 0;
};

class listed_channel {
public:
    listed_channel(std::shared_ptr<channel_table> table, covey::peer_id client, std::shared_ptr<channel_end> end)
        : m_table(std::move(table)) {
        const std::lock_guard lock(m_table->mutex);
        m_key = {client, ++m_table->last_number};
        m_table->all.emplace(m_key, std::move(end));
    }
    listed_channel(const listed_channel&) = delete;
    listed_channel& operator=(const listed_channel&) = delete;
    ~listed_channel() {
        const std::lock_guard lock(m_table->mutex);
        m_table->all.erase(m_key);
    }

    std::uint64_t number() const noexcept { return m_key.second; }

private:
    const std::shared_ptr<channel_table> m_table;
    channel_table::key m_key;
};

class empty_end final : public channel_end {
public:
    covey::task<std::optional<channel_item>> read() override { co_return std::nullopt; }
    covey::task<void> write(channel_item /*item*/) override { co_return; }
};

/// Returns the listeners among which the kernel chooses for a connection to that address.
std::vector<std::string> listeners_for(const covey::endpoint& to, const std::vector<tcp_listener>& all) {
    std::map<int, std::vector<std::string>> by_rank;
    for (const tcp_listener& each : all) {
        if (each.address == to) {
            by_rank[0].push_back(each.link);
        } else if (each.address.is_unspecified() && (to.is_v4() || !each.address.is_v4())) {
            by_rank[each.address.is_v4() ? 1 : 2].push_back(each.link);
        }
    }
    return by_rank.empty() ? std::vector<std::string>() : by_rank.begin()->second;
}

/// Tells a job's listening sockets from those of others, because all jobs of a machine share its ports.
/// Returns those of the addresses, which have one port, that lead to a process of the job. If none does, it returns those that lead to no
/// other job, and may set `warning`. Throws std::runtime_error if only another job listens. Blocks.
std::vector<covey::endpoint> addresses_of_job(const job_host& host, const std::string& job, std::vector<covey::endpoint> addresses,
                                              std::string& warning) {
    const std::string port = "port " + std::to_string(addresses.at(0).port);
    std::vector<tcp_listener> listeners = read_tcp_listeners();
    std::erase_if(listeners, [&addresses](const tcp_listener& each) { return each.address.port != addresses[0].port; });
    std::erase_if(addresses, [&listeners](const covey::endpoint& each) { return listeners_for(each, listeners).empty(); });
    if (addresses.empty()) throw std::runtime_error("nothing listens on " + port + " there");
    const auto sockets_of = [&](bool is_that_job) {
        std::vector<pid_t> leaders;
        for (const std::shared_ptr<hosted_job>& each : host.jobs()) {
            if ((each->id() == job) == is_that_job) std::ranges::copy(each->roots().leaders, std::back_inserter(leaders));
        }
        return sockets_of_groups(leaders);
    };
    const auto count_among = [&listeners](const covey::endpoint& to, const std::set<std::string>& sockets) {
        const std::vector<std::string> links = listeners_for(to, listeners);
        return std::pair(std::ranges::count_if(links, [&sockets](const std::string& each) { return sockets.contains(each); }),
                         std::ssize(links));
    };
    const std::set<std::string> own = sockets_of(true);
    std::vector<covey::endpoint> certain;
    for (const covey::endpoint& each : addresses) {
        if (const auto [count, all] = count_among(each, own); count == all) certain.push_back(each);
    }
    if (!certain.empty()) return certain;
    const std::set<std::string> others = sockets_of(false);
    std::erase_if(addresses, [&](const covey::endpoint& each) { return count_among(each, others).first != 0; });
    if (addresses.empty())
        throw_failure(failure_code::conflict, "another job has " + port + " there", "this job's log may say which one it has taken");
    warning = "the daemon cannot confirm that what listens on " + port + " belongs to this job";
    return addresses;
}

covey::task<std::shared_ptr<channel_end>> connect_to_any(std::vector<covey::endpoint> addresses) {
    for (const covey::endpoint& each : addresses) {
        descriptor socket = co_await connect_to(each);
        if (socket) co_return make_socket_end(std::move(socket));
    }
    throw std::runtime_error("nothing listens on port " + std::to_string(addresses.at(0).port) + " there");
}

/// Makes the end of one request. Its functions return null for what is not on this daemon.
struct channel_opening {
    const caller who;
    const covey::peer_id client;
    const channel_request request;
    job_host& host;
    std::string note{};

    covey::task<std::shared_ptr<channel_end>> open() {
        using type = channel_request::type;
        if (request.kind == type::input || request.kind == type::tunnel) co_return take_attachment();
        std::vector<covey::endpoint> addresses;
        if (request.kind == type::dial || request.kind == type::accept) {
            const std::shared_ptr<channel_table> table = peer_services().get<channel_table>();
            const std::shared_ptr<lasting_channel> lasting = table->find_lasting({client, request.tunnel});
            const auto tunnel = std::dynamic_pointer_cast<tunnel_end>(lasting ? lasting->end() : table->find({client, request.tunnel}));
            if (!tunnel) co_return nullptr;
            descriptor waiting = request.kind == type::accept ? tunnel->take_connection(request.number) : descriptor();
            if (request.kind == type::accept) co_return waiting ? make_socket_end(std::move(waiting)) : nullptr;
            addresses.push_back(covey::endpoint::parse(request.words.at(0)));
        } else if (request.kind == type::app) {
            addresses = co_await gateway_here();
            if (addresses.empty()) co_return nullptr;
            if (request.number == 0) co_return std::make_shared<empty_end>();
        } else {
            const std::optional<running_process> process = find_process();
            if (!process) co_return nullptr;
            if (request.kind == type::probe) co_return std::make_shared<empty_end>();
            if (request.kind == type::command) co_return run_command(*process);
            if (request.kind != type::port) throw std::runtime_error("unknown kind of channel");
            for (const std::string& each : {std::string("127.0.0.1"), std::string("[::1]"), process->plan->own_host()})
                addresses.push_back(covey::endpoint::parse(each + ":" + std::to_string(request.number)));
            co_await covey::blocking([&] { addresses = addresses_of_job(host, request.job, addresses, note); });
        }
        co_return co_await connect_to_any(std::move(addresses));
    }

    std::optional<running_process> find_process() const {
        const std::shared_ptr<hosted_job> job = host.find(request.job);
        for (running_process& each : job ? job->processes() : std::vector<running_process>()) {
            if (each.number == request.process || request.process == channel_request::any_process) return std::move(each);
        }
        return std::nullopt;
    }

    std::shared_ptr<channel_end> run_command(const running_process& beside) {
        std::shared_ptr<channel_end> end = start_command(beside, request, note);
        audit(who, "job exec", request.job, request.words.empty() ? "a shell" : request.words[0]);
        return end;
    }

    std::shared_ptr<channel_end> take_attachment() {
        const std::shared_ptr<hosted_job> job = host.find(request.job);
        if (!job || job->describe().here.empty()) return nullptr;
        const std::shared_ptr<job_attachment>& attachment = job->attachment();
        if (!attachment || (attachment->what == attached::main) != (request.kind == channel_request::type::tunnel))
            throw_failure(failure_code::conflict, "this job was not submitted for that", "`peerd exec` runs a command in it");
        if (attachment->is_taken.exchange(true)) throw std::runtime_error("another command is attached to this job");
        host.has_read();
        if (request.kind == channel_request::type::input) {
            if (attachment->what == attached::terminal) resize_terminal(attachment->outer, request.number);
            return make_input_end(host, job, request.tunnel != 0);
        }
        try {
            auto tunnel = std::make_shared<tunnel_end>(
                attachment,
                [id = request.job, &jobs = host, records = find_service<record_store>()] { hold_clocks_of(id, jobs, records); });
            note = tunnel->settings();
            return tunnel;
        } catch (const std::exception&) {
            host.abandon(*job);
            throw;
        }
    }

    covey::task<std::vector<covey::endpoint>> gateway_here() const {
        auto* const records = find_service<record_store>();
        std::vector<covey::endpoint> addresses;
        if (records == nullptr) co_return addresses;
        const app_entry app = co_await read_app(*records, request.job);
        const gateway_address* const gateway = app.current ? app.current->gateway_on(records->id()) : nullptr;
        if (gateway == nullptr) co_return addresses;
        covey::endpoint& address = addresses.emplace_back(covey::endpoint::parse(gateway->listen));
        if (address.is_unspecified())
            address = covey::endpoint::parse((address.is_v4() ? "127.0.0.1:" : "[::1]:") + std::to_string(address.port));
        co_return addresses;
    }
};

/// A trusted daemon may reach the gateways of apps, for the replicas that it runs.
caller require_submitter_or_daemon(const covey::context& ctx) {
    if (ctx.caller_role() != covey::net::link_role::peer || !state_service<job_host>().wants_certificate()) return require_submitter(ctx);
    state_service<record_store>().require_daemon(ctx);
    return {};
}

/// A failure of the end closes the channel, as the end of its items does. Never returns.
covey::task<void> close_after(covey::task<void> work, lasting_channel* channel) {
    std::string failure;
    try {
        co_await std::move(work);
    } catch (const std::exception& e) {
        failure = e.what();
    }
    channel->close(std::move(failure));
    co_await covey::event().wait();
}

/// Returns when the client has closed its connection, or has not come back in time.
covey::task<void> await_end_of_client(lasting_channel* channel, channel_request request, std::chrono::seconds timeout) {
    using type = channel_request::type;
    for (bool is_away = false;;) {
        co_await covey::schedule_after(lasting_channel::beat_interval);
        channel->beat();
        const bool is_connected = channel->is_connected(), was_away = std::exchange(is_away, !is_connected);
        if (is_connected) continue;
        // What a lost connection still delivers can arrive just before its end.
        if (channel->silence() > timeout || (!was_away && !channel->was_silent(std::chrono::seconds(2)))) co_return;
        if (!was_away && (request.kind == type::command || request.kind == type::input || request.kind == type::tunnel))
            std::fprintf(stderr, "job %s: its client does not answer; waiting up to %s s\n", request.job.c_str(),
                         std::to_string(timeout.count()).c_str());
    }
}

covey::task<void> keep_lasting_channel(std::shared_ptr<channel_table> table, channel_table::key key, channel_request request,
                                       std::chrono::seconds timeout) {
    const std::shared_ptr<lasting_channel> channel = table->find_lasting(key);
    std::optional<job_hold> job_held;
    if (request.kind == channel_request::type::hold) job_held.emplace(request.job);
    std::optional<log_hold_table::entry> log_held;
    if (request.kind == channel_request::type::input && request.tunnel != 0)
        log_held.emplace(state_service<job_agent>().runner.log_holds(), request.job, request.tunnel);
    try {
        co_await covey::when_any(close_after(channel->send_all(), channel.get()), close_after(channel->deliver_all(), channel.get()),
                                 await_end_of_client(channel.get(), request, timeout));
    } catch (const covey::stopped&) {
        // The daemon closes.
    }
    {
        const std::lock_guard lock(table->mutex);
        table->lasting.erase(key);
    }
    if (request.kind != channel_request::type::hold || state_service<job_host>().is_closing()) co_return;
    co_await stop_abandoned_job(&state_service<job_service>(), request.job, request.number);
}

}  // namespace

covey::stream<channel_item> open_channel(covey::context& ctx, channel_request request) {
    const caller who = request.kind == channel_request::type::app ? require_submitter_or_daemon(ctx) : require_submitter(ctx);
    request.job = who.own(request.job);
    std::shared_ptr<channel_table> table = peer_services().get<channel_table>();
    channel_opening opening{who, ctx.caller(), std::move(request), state_service<job_host>()};
    const std::shared_ptr<channel_end> end = co_await opening.open();
    if (!end) {
        co_yield channel_item{channel_item::type::absent};
        co_return;
    }
    const listed_channel listed(std::move(table), ctx.caller(), end);
    co_yield channel_item{channel_item::type::opened, listed.number(), std::move(opening.note)};
    while (std::optional<channel_item> next = co_await end->read()) co_yield std::move(*next);
}

covey::stream<channel_item> open_lasting_channel(covey::context& ctx, channel_request request, std::uint64_t key, std::uint32_t timeout_s) {
    const caller who = require_submitter(ctx);
    const channel_table::key whole_key(ctx.caller(), key);
    std::shared_ptr<channel_table> table = peer_services().get<channel_table>();
    std::shared_ptr<channel_end> connection;
    std::string note;
    if (timeout_s == 0) {
        if (const std::shared_ptr<lasting_channel> known = table->find_lasting(whole_key)) connection = known->connect();
    } else {
        request.job = who.own(request.job);
        channel_opening opening{who, ctx.caller(), request, state_service<job_host>()};
        std::shared_ptr<channel_end> end = request.kind == channel_request::type::hold ? make_hold_end(&opening.host) : nullptr;
        if (!end) end = co_await opening.open();
        if (end) {
            const auto channel = std::make_shared<lasting_channel>(std::move(end));
            connection = channel->connect();
            if (const std::lock_guard lock(table->mutex); !table->lasting.emplace(whole_key, channel).second)
                throw std::runtime_error("a channel with that key is open");
            const std::chrono::seconds timeout = std::min(std::chrono::seconds(timeout_s), max_reconnect_timeout);
            peer_services().spawn(keep_lasting_channel(table, whole_key, std::move(request), timeout));
            note = std::move(opening.note);
        }
    }
    if (!connection) {
        co_yield channel_item{channel_item::type::absent};
        co_return;
    }
    const listed_channel listed(std::move(table), ctx.caller(), connection);
    co_yield channel_item{channel_item::type::opened, listed.number(), std::move(note)};
    while (std::optional<channel_item> next = co_await connection->read()) co_yield std::move(*next);
}

covey::task<void> write_channel(covey::context& ctx, std::uint64_t channel, covey::stream<channel_item> items) {
    require_submitter_or_daemon(ctx);
    const std::shared_ptr<channel_end> end = peer_services().get<channel_table>()->find({ctx.caller(), channel});
    if (!end) co_return;
    while (std::optional<channel_item> next = co_await items.next()) co_await end->write(std::move(*next));
}

}  // namespace peerd

template struct covey::expose<peerd::open_channel>;
template struct covey::expose<peerd::open_lasting_channel>;
template struct covey::expose<peerd::write_channel>;
