#include <peerd/attach/job_ends.hpp>

#include <peerd/jobs/job_scheduler.hpp>
#include <peerd/jobs/job_service.hpp>

#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/impl/launcher_proxy.hpp>
#include <covey/peer.hpp>
#include <covey/task/schedule.hpp>

#include <sys/ioctl.h>

namespace peerd {

namespace {

class input_end final : public channel_end {
public:
    input_end(job_host& host, std::shared_ptr<hosted_job> job, bool outlasts_input)
        : m_host(host), m_job(std::move(job)), m_file(m_job->attachment()->outer), m_outlasts_input(outlasts_input) {}
    input_end(const input_end&) = delete;
    input_end& operator=(const input_end&) = delete;
    /// The pipe stays open, so that the program does not take a part of its input for the whole.
    ~input_end() override {
        if (!m_has_all) m_host.abandon(*m_job);
    }

    covey::task<std::optional<channel_item>> read() override {
        if (is_terminal()) {
            channel_item item;
            item.text = co_await read_next(m_file.get());
            if (!item.text.empty()) co_return item;
            m_has_all = true;
        }
        while ((!m_has_all || m_outlasts_input) && !m_job->describe().here.empty())
            co_await covey::schedule_after(std::chrono::milliseconds(20));
        co_return std::nullopt;
    }

    covey::task<void> write(channel_item item) override {
        if (item.kind == channel_item::type::data && m_file) co_await write_whole(m_file.get(), std::move(item.text));
        if (item.kind == channel_item::type::resize && is_terminal()) resize_terminal(m_file, item.number);
        if (item.kind != channel_item::type::end || is_terminal()) co_return;
        m_file.reset();
        m_has_all = true;
    }

private:
    bool is_terminal() const noexcept { return m_job->attachment()->what == attached::terminal; }

    job_host& m_host;
    const std::shared_ptr<hosted_job> m_job;
    descriptor& m_file;
    const bool m_outlasts_input;
    std::atomic<bool> m_has_all{false};
};

class hold_end final : public channel_end {
public:
    explicit hold_end(const job_host* host) : m_host(host) {}

    covey::task<std::optional<channel_item>> read() override {
        while (m_host == nullptr || !m_host->is_closing()) co_await covey::schedule_after(std::chrono::milliseconds(250));
        co_return std::nullopt;
    }
    covey::task<void> write(channel_item /*item*/) override { co_return; }

private:
    const job_host* const m_host;
};

constexpr std::chrono::seconds clock_hold_time{3};

}  // namespace

std::shared_ptr<channel_end> make_hold_end(const job_host* host) { return std::make_shared<hold_end>(host); }

std::shared_ptr<channel_end> make_input_end(job_host& host, std::shared_ptr<hosted_job> job, bool outlasts_input) {
    return std::make_shared<input_end>(host, std::move(job), outlasts_input);
}

void resize_terminal(const descriptor& master, std::uint64_t size) {
    const winsize wanted{static_cast<std::uint16_t>(size >> 16), static_cast<std::uint16_t>(size), 0, 0};
    if (size != 0) ioctl(master.get(), TIOCSWINSZ, &wanted);
}

tunnel_end::tunnel_end(std::shared_ptr<job_attachment> attachment, std::function<void()> while_silent)
    : m_attachment(std::move(attachment)), m_while_silent(std::move(while_silent)) {
    constexpr int max_attempts = 20;
    // A peer has one number for TCP and UDP.
    for (int attempt = 1; !m_datagrams; ++attempt) {
        m_listener = bind_socket(covey::endpoint::parse(m_attachment->bound_host + ":0"), SOCK_STREAM);
        try {
            m_datagrams = bind_socket(local_endpoint(m_listener), SOCK_DGRAM);
        } catch (const std::system_error&) {
            if (attempt == max_attempts) throw;
        }
    }
    m_address = m_attachment->own_host + ":" + std::to_string(local_endpoint(m_listener).port);
}

tunnel_end::~tunnel_end() {
    covey::detail::send_with_files(m_attachment->outer.get(),
                                   attached_main::end_message(W_EXITCODE(0, SIGHUP), "the connection to its main process was lost"));
}

std::string tunnel_end::settings() const { return m_address + "\n" + m_attachment->cluster + "\n" + m_attachment->key; }

descriptor tunnel_end::take_connection(std::uint64_t number) {
    const std::lock_guard lock(m_mutex);
    auto found = m_connections.extract(number);
    return found ? std::move(found.mapped()) : descriptor();
}

std::optional<channel_item> tunnel_end::take_arrival() {
    constexpr std::size_t max_waiting_connections = 1024;
    using covey::detail::proxy_message;
    if (const auto datagram = receive_datagram(m_datagrams))
        return channel_item{channel_item::type::datagram, 0,
                            proxy_message{proxy_message::type::datagram, datagram->first, datagram->second}.encode()};
    descriptor accepted = accept_now(m_listener);
    if (!accepted) return std::nullopt;
    const std::lock_guard lock(m_mutex);
    if (m_connections.size() == max_waiting_connections) m_connections.erase(m_connections.begin());
    m_connections.emplace(++m_last_connection, std::move(accepted));
    return channel_item{channel_item::type::incoming, m_last_connection};
}

covey::task<std::optional<channel_item>> tunnel_end::read() {
    const int job = m_attachment->outer.get();
    const std::vector<pollfd> files{{job, POLLIN, 0}, {m_listener.get(), POLLIN, 0}, {m_datagrams.get(), POLLIN, 0}};
    while (!read_now(job)) {  // the job sends nothing but its end
        std::optional<channel_item> arrival = take_arrival();
        if (arrival) co_return arrival;
        co_await wait_until_ready(files);
    }
    co_return std::nullopt;
}

covey::task<void> tunnel_end::write(channel_item item) {
    constexpr std::size_t max_reason_bytes = 500;
    const int job = m_attachment->outer.get();
    if (item.kind == channel_item::type::datagram) {
        if (const auto message = covey::detail::proxy_message::decode(item.text))
            send_datagram(m_datagrams, message->address, message->payload);
    } else if (item.kind == channel_item::type::listening) {
        covey::detail::send_with_files(job, attached_main::listening_message(m_address));
    } else if (item.kind == channel_item::type::exited) {
        covey::detail::send_with_files(
            job, attached_main::end_message(static_cast<std::uint16_t>(item.number), item.text.substr(0, max_reason_bytes)));
    }
    co_return;
}

/// A remote function for daemons.
void hold_job_clock(covey::context& ctx, std::string job) {  // NOLINT(performance-unnecessary-value-param): the signature of a call
    for_daemon<job_host>(ctx).hold_clock(job, clock_hold_time);
}

namespace {

covey::task<void> ask_to_hold_clock(covey::peer_id daemon, std::string job) {
    try {
        co_await covey::remote(covey::on(daemon, {.deadline = clock_hold_time}), hold_job_clock, job);
    } catch (const std::exception&) {
        // Its workers give the main process up, as those of a daemon that is lost.
    }
}

}  // namespace

void hold_clocks_of(const std::string& job, job_host& host, record_store* records) {
    host.hold_clock(job, clock_hold_time);
    if (records == nullptr) return;
    for (const job_record& each : decode_jobs(records->local_copy(active_jobs_prefix + job))) {
        if (each.spec.id != job) continue;
        for (const covey::member& daemon : records->daemons()) {
            if (daemon_id_of(daemon) != records->id() && std::ranges::count(each.shares, daemon_id_of(daemon), &job_share::daemon) != 0)
                records->self().services().spawn(ask_to_hold_clock(daemon.id(), job));
        }
    }
}

}  // namespace peerd

template struct covey::expose<peerd::hold_job_clock>;
