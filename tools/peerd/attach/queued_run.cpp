#include <peerd/attach/queued_run.hpp>

#include <peerd/common/text.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/remote/machines.hpp>

#include <covey/impl/launcher_proxy.hpp>
#include <covey/task/timeout.hpp>

#include <sstream>

#include <sys/signalfd.h>

namespace peerd {

namespace {

using covey::detail::proxy_message;

/// The launcher's end of a tunnel. It carries the traffic of a proxy_environment, on the observer's one thread.
class main_proxy final : public channel_end {
public:
    /// `request`: names the job and the tunnel.
    main_proxy(covey::scope& calls, covey::peer_id daemon, channel_request request)
        : m_calls(calls), m_daemon(daemon), m_request(std::move(request)) {
        std::tie(m_from_main, m_of_main) = make_message_pair();
        std::tie(m_from_launcher, m_of_launcher) = make_message_pair();
    }

    int socket_of_main() const noexcept { return m_of_main.get(); }
    /// These two are for the launcher's thread.
    void tell_listening(const job_pause& pause) {
        const std::lock_guard lock(m_pause_mutex);
        m_pause = descriptor(fcntl(pause.file(), F_DUPFD_CLOEXEC, 0));
        covey::detail::send_with_files(m_of_launcher.get(), "listening");
    }
    void tell_exit(int code) const { covey::detail::send_with_files(m_of_launcher.get(), std::to_string(code)); }

    covey::task<std::optional<channel_item>> read() override {
        const std::vector<pollfd> files{{m_from_main.get(), POLLIN, 0}, {m_from_launcher.get(), POLLIN, 0}};
        for (;;) {
            std::optional<channel_item> item = next_item();
            if (item) co_return item;
            co_await wait_until_ready(files);
        }
    }

    covey::task<void> write(channel_item item) override {
        if (item.kind == channel_item::type::datagram && !m_main.empty()) send_datagram(m_datagrams, m_main, item.text);
        if (item.kind == channel_item::type::incoming) {
            channel_request request = m_request;
            request.kind = channel_request::type::accept;
            request.number = item.number;
            m_calls.spawn(carry(m_daemon, std::move(request), connect_to(m_main)));
        }
        co_return;
    }

    /// The main peer's clock stands still meanwhile, so that it does not give up its workers. Afterwards the file names that peer again.
    void note_silence(bool is_silent) override {
        const std::lock_guard lock(m_pause_mutex);
        if (!m_pause || is_silent == m_main_pid.has_value()) return;
        if (is_silent) {
            static_cast<void>(!pread(m_pause.get(), &m_main_pid.emplace(0), sizeof(std::int32_t), 0));
            covey::detail::pause_file("/proc/self/fd/" + std::to_string(m_pause.get())).set_paused(true);
        } else {
            static_cast<void>(!pwrite(m_pause.get(), &*m_main_pid, sizeof(std::int32_t), 0));
            m_main_pid.reset();
        }
    }

private:
    std::optional<channel_item> next_item() {
        while (auto received = receive_with_file(m_from_main)) {
            const std::optional<proxy_message> message = proxy_message::decode(received->first);
            if (!message) continue;
            if (message->kind == proxy_message::type::datagram)
                return channel_item{channel_item::type::datagram, 0, std::move(received->first)};
            if (message->kind == proxy_message::type::bound) m_main = message->address;
            if (message->kind != proxy_message::type::connect) continue;
            channel_request request = m_request;
            request.kind = channel_request::type::dial;
            request.words = {to_string(message->address)};
            m_calls.spawn(carry(m_daemon, std::move(request), accept_first(std::move(received->second))));
        }
        const auto told = receive_with_file(m_from_launcher);
        if (!told) return std::nullopt;
        if (told->first == "listening") return channel_item{channel_item::type::listening};
        const int status = W_EXITCODE(std::atoi(told->first.c_str()), 0);
        return channel_item{channel_item::type::exited, static_cast<std::uint64_t>(status), describe_status(status)};
    }

    static covey::task<descriptor> accept_first(descriptor listener) {
        co_return co_await covey::timeout(accept_next(&listener), std::chrono::seconds(30));
    }

    static covey::task<void> carry(covey::peer_id daemon, channel_request request, covey::task<descriptor> connecting) {
        try {
            descriptor socket = co_await std::move(connecting);
            std::unique_ptr<remote_channel> channel = co_await open_channel_at(daemon, std::move(request));
            if (channel && socket) co_await join_channel(std::move(channel), make_socket_end(std::move(socket)));
        } catch (const std::exception&) {
            // The peers see a connection that has closed.
        }
    }

    covey::scope& m_calls;
    const covey::peer_id m_daemon;
    const channel_request m_request;
    descriptor m_from_main, m_of_main, m_from_launcher, m_of_launcher;
    const descriptor m_datagrams = bind_socket(covey::endpoint::v4(127, 0, 0, 1, 0), SOCK_DGRAM);
    covey::endpoint m_main;
    std::mutex m_pause_mutex;  // guards the rest
    descriptor m_pause;
    std::optional<std::int32_t> m_main_pid;  // what that file held before a silence
};

/// The daemons start, replace and end the workers, and their output comes with the job's log.
class queued_workers final : public other_hosts {
public:
    queued_workers(observer& looking, held_job& held, std::unique_ptr<remote_channel> tunnel, unsigned workers)
        : m_looking(looking), m_held(held), m_workers(workers), m_calls(looking.self().root_context()) {
        std::istringstream settings(tunnel->opened.text);
        std::getline(std::getline(std::getline(settings, m_address), m_cluster), m_key_text, '\0');
        m_proxy = std::make_shared<main_proxy>(m_calls, tunnel->daemon, channel_request{.job = held.id(), .tunnel = tunnel->name()});
        m_calls.spawn(keep_tunnel(std::move(tunnel)));
    }
    queued_workers(const queued_workers&) = delete;
    queued_workers& operator=(const queued_workers&) = delete;
    ~queued_workers() override {
        m_news.close(m_looking.self(), m_calls);
        m_proxy->note_silence(false);
    }

    void add_to(job_options& job) {
        job.others = this;
        job.peers = 1;
        job.other_peers = m_workers;
        job.cluster = m_cluster;
        job.bind = "127.0.0.1:0";
        m_key = use_job_key(job, m_key_text);
        job.base.inherited_fd = m_proxy->socket_of_main();
        job.base.environment.insert(job.base.environment.end(),
                                    {"COVEY_ADVERTISE=" + m_address, "COVEY_RDMA_DEVICE=none", "COVEY_GPU_PROCESSES=0",
                                     covey::detail::proxy_variable + ("=" + std::to_string(job.base.inherited_fd))});
    }
    void tell_exit(int code) const { m_proxy->tell_exit(code); }
    bool was_ended_there() const noexcept { return m_was_ended_there; }

    placed start(const start_request& how) override {
        m_proxy->tell_listening(how.pause);
        std::vector<covey::peer_id> daemons = m_held.daemons();
        const std::string line = "job " + m_held.id() + ": the main process here, and " + std::to_string(m_workers) +
                                 (m_workers == 1 ? " worker" : " workers") + " on the cluster";
        if (std::ranges::count(daemons, m_held.holder()) == 0) daemons.push_back(m_held.holder());
        m_pauses.emplace(m_calls, m_held.id(), std::move(daemons), how.pause);
        return {{}, line};
    }
    void set_suspended(bool suspended) override {
        if (m_pauses) m_pauses->set_suspended(suspended);
    }
    void end(bool /*now*/) override {}
    int news() const override { return m_news.ready.get(); }
    std::optional<happening> next() override {
        std::optional<happening> event = m_news.pop();
        m_was_ended_there = m_was_ended_there || event.has_value();
        return event;
    }

private:
    covey::task<void> keep_tunnel(std::unique_ptr<remote_channel> tunnel) {
        happening stopped{happening::what::stopped, 0, 0, "the cluster"};
        try {
            co_await join_channel(std::move(tunnel), m_proxy);
        } catch (const std::exception& e) {
            stopped.text = "the loss of its daemon: " + words_of(e);
        }
        m_proxy->note_silence(false);
        co_await m_news.push(stopped);
    }

    observer& m_looking;
    held_job& m_held;
    const unsigned m_workers;
    std::string m_address, m_cluster, m_key_text;
    descriptor m_key;
    bool m_was_ended_there = false;
    event_queue m_news;
    covey::scope m_calls;
    std::shared_ptr<main_proxy> m_proxy;
    std::optional<pause_reporter> m_pauses;
};

}  // namespace

int run_attached_main(observer& looking, const job_record& submitted, job_options job, const bundle_options& files,
                      const std::shared_ptr<const workspace>& image) {
    const sigset_t heeded = signals_of_a_job();
    const std::chrono::seconds time_to_end = std::chrono::seconds(job.stop_grace_s) + 2 * grace;
    held_job held(looking, submitted);
    std::unique_ptr<remote_channel> tunnel = held.attach({.kind = channel_request::type::tunnel}, job.attaches ? STDIN_FILENO : -1);
    if (!tunnel) {
        const std::optional<job_record> ended = held.wait({});
        if (ended) print_end_of_job(*ended);
        return ended && ended->exit_code != 0 ? ended->exit_code : 1;
    }
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    queued_workers workers(looking, held, std::move(tunnel), submitted.spec.peers);
    workers.add_to(job);
    const int code = run_with_others(std::move(job), files, image);
    workers.tell_exit(code);
    pthread_sigmask(SIG_UNBLOCK, &heeded, nullptr);
    const std::optional<job_record> ended = held.wait(time_to_end);
    if (!ended) std::fprintf(stderr, "peerd: the output of job %s may be incomplete; see `peerd logs`\n", held.id().c_str());
    if (!ended) return code != 0 ? code : 1;
    if (!workers.was_ended_there()) return code;
    print_end_of_job(*ended);
    return ended->exit_code != 0 ? ended->exit_code : code;
}

int hold_ranks(observer& looking, const job_record& submitted) {
    const sigset_t heeded = signals_of_a_job();
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    const descriptor signals(signalfd(-1, &heeded, SFD_CLOEXEC | SFD_NONBLOCK));
    held_job held(looking, submitted);
    std::optional<int> code;
    for (;;) {
        if (const std::optional<job_record> ended = held.wait(std::chrono::milliseconds(50))) {
            if (!code) print_end_of_job(*ended);
            return code.value_or(ended->exit_code);
        }
        signalfd_siginfo info{};
        if (read(signals.get(), &info, sizeof info) <= 0) continue;
        const auto number = static_cast<std::int32_t>(info.ssi_signo);
        if (number == SIGCHLD || number == SIGCONT) continue;
        if (number == SIGTSTP) {
            std::fputs("peerd: ranks in the queue cannot be suspended; Ctrl-C stops them\n", stderr);
        } else if (is_passed_on(number)) {
            for (const covey::peer_id each : held.daemons()) {
                try {
                    ask_daemon(looking, each, records_deadline, signal_job, held.id(), number);
                } catch (const std::exception& e) {
                    std::fprintf(stderr, "peerd: warning: cannot pass a signal on: %s\n", words_of(e).c_str());
                }
            }
        } else if (code) {
            return *code;
        } else {
            code = 128 + number;
            std::fprintf(stderr, "peerd: %s; stopping all ranks\n", number == SIGINT ? "interrupted" : "asked to end");
            ask_daemon(looking, held.holder(), records_deadline, stop_job, held.id(), own_name());
        }
    }
}

}  // namespace peerd
