#include <peerd/remote/machines.hpp>

#include <peerd/bundles/local_program.hpp>
#include <peerd/bundles/scripts.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/hosting/bundle_transfer.hpp>
#include <peerd/hosting/gpu_device_files.hpp>
#include <peerd/hosting/launcher_reports.hpp>
#include <peerd/launch/supervisor.hpp>

#include <covey/call/remote.hpp>
#include <covey/net/key.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <exception>
#include <filesystem>
#include <stdexcept>
#include <utility>

#include <sys/eventfd.h>
#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

constexpr auto spread_interval = 100ms;

/// What a job needs of its mesh. Used by one thread; the calls to the machines run beside it.
class machines final : public other_hosts {
public:
    /// Looks who is there. Makes threads: block the signals before that they are not to take. `spreads`: it starts
    /// a peer on each machine that joins, and reports the job's demand to the autoscaler. On an autoscaler's nodes a peer is started only
    /// for demand, and leaves when it is idle.
    machines(const across_options& options, bool spreads, unsigned threads)
        : m_options(options),
          // An observer hears of members only by comparing tables.
          m_looking(options.mesh, "peerd-run", spreads ? std::vector<std::string>{"push_pull_interval=1s"} : std::vector<std::string>{}),
          m_placement(m_looking.self().address(),
                      [this](const covey::member& m) { return m_demand ? m_demand->type_of(m) : std::nullopt; }),
          m_calls(m_looking.self().root_context()) {
        m_order.key = covey::net::cluster_key::generate().to_text();
        m_order.threads = threads;
        if (spreads) m_demand.emplace(threads);
    }

    /// What still runs elsewhere is ended there.
    ~machines() override { m_news.close(m_looking.self(), m_calls); }
    machines(const machines&) = delete;
    machines& operator=(const machines&) = delete;

    /// Shares out the peers, and sends the program where it is not known. `peers`: of the whole job; 0: one on each machine. Gives how many are to run here.
    /// Throws std::runtime_error, start_failure.
    unsigned prepare(const std::vector<std::string>& argv, unsigned peers) {
        if (!m_options.bundle.has_image()) path_of(argv[0]);  // report a missing program at once
        const covey::mesh::view view = m_looking.view();
        if (m_demand) m_looking.self().run(m_demand->exchange(demand_collectors(view), {}));
        std::optional<unsigned> shared;
        do {
            shared = m_placement.share_out(view, peers);
        } while (leave_out_unreachable());
        if (!shared && peers > 1)
            throw_failure(failure_code::conflict, "no machine in the mesh at " + m_options.mesh.address + " accepts jobs",
                          "start `peerd up` with --deploy");
        if (!shared) std::fputs("peerd: no other machine of that mesh accepts jobs (peerd up --deploy)\n", stderr);
        const unsigned here = shared.value_or(1);
        m_first = m_placement.all();
        for (const machine& m : m_first) m_peers += m.count;
        m_order.argv = argv;
        m_order.peers = here + m_peers;
        m_order.by = own_name();
        m_order.environment = job_environment(m_options.environment);
        try {
            if (!m_first.empty() || m_demand) m_bundle = collect_command_line(m_order.argv, m_options.bundle, {m_order.environment});
        } catch (const std::exception&) {
            if (!m_first.empty()) throw;
            m_bundle_error = std::current_exception();  // it matters only if a machine joins
        }
        std::vector<covey::task<void>> sending;
        for (machine& m : m_first) sending.push_back(bring(m));
        const auto run_all = [](std::vector<covey::task<void>> each) -> covey::task<void> { co_await covey::when_all(std::move(each)); };
        m_looking.self().run(run_all(std::move(sending)));
        return here;
    }

    /// Makes the job use these machines.
    void add_to(job_options& job) {
        job.others = this;
        job.other_peers = m_peers;
        job.bind = m_placement.here() + ":0";
        job.launched_at = m_options.mesh.address;
        m_key = use_job_key(job, m_order.key);
        if (m_demand) m_demand->add_to(job.base.environment);
    }

    placed start(const start_request& how) override {
        m_order.job = how.ranks.job;
        m_order.environment.push_back("COVEY_CLUSTER=" + how.cluster);
        m_order.environment.push_back("COVEY_JOIN=" + how.main_address);
        placed started{{}, "job " + m_order.job + ": " + std::to_string(m_order.peers - m_peers) + " here"};
        std::vector<covey::peer_id> daemons;
        m_monitor = how.monitor;
        for (const machine& m : m_first) {
            m_calls.spawn(follow(m));
            report_processes_to(daemons.emplace_back(m.id));
            started.machines.insert(started.machines.end(), m.count, m.name);
            started.line += ", " + std::to_string(m.count) + " on " + m.name;
        }
        m_pauses.emplace(m_calls, m_order.job, std::move(daemons), how.pause);
        if (m_demand) m_calls.spawn(keep_reporting_demand());
        if (m_demand) m_calls.spawn(keep_spreading(m_order.peers));
        return started;
    }

    void stop_spreading() override { m_is_ending = true; }

    void set_suspended(bool suspended) override {
        if (m_pauses) m_pauses->set_suspended(suspended);
    }

    void end(bool now) override {
        stop_spreading();
        for (const machine& m : m_placement.all()) m_calls.spawn(ask_to_end(m.id, now));
    }

    int news() const override { return m_news.ready.get(); }
    std::optional<happening> next() override { return m_news.pop(); }

private:
    /// Returns whether a chosen daemon accepts no connection from here, as behind a firewall.
    bool leave_out_unreachable() {
        const auto probe = [](machine each, placement& among) -> covey::task<bool> {
            try {
                co_await covey::remote(covey::on(each.id), takes_jobs);
            } catch (const covey::error& e) {
                if (e.code() != covey::errc::unreachable) co_return false;  // sending the program reports it
                std::fprintf(stderr, "peerd: leaving out %s: %s\n", each.name.c_str(), words_of(e).c_str());
                among.leave_out(each.id);
                co_return true;
            } catch (const std::exception&) {
                // It answers, and sending the program reports its refusal.
            }
            co_return false;
        };
        std::vector<covey::task<bool>> probes;
        for (const machine& m : m_placement.all()) {
            m_looking.wait_for(m.id);
            probes.push_back(probe(m, m_placement));
        }
        const auto has_any = [](std::vector<covey::task<bool>> all) -> covey::task<bool> {
            const std::vector<bool> found = co_await covey::when_all(std::move(all));
            co_return std::count(found.begin(), found.end(), true) != 0;
        };
        return m_looking.self().run(has_any(std::move(probes)));
    }

    covey::task<void> bring(machine& to) {
        std::string name = peer_name(m_order.argv[0], 0);
        name.resize(name.rfind('-'));
        try {
            if (!m_bundle) std::rethrow_exception(m_bundle_error);
            const std::uint64_t bytes = co_await send_bundle(to.id, *m_bundle);
            to.program = m_bundle->hash;
            if (bytes == 0) co_return;
            std::fprintf(stderr, "peerd: sent %s (%.1f MiB) to %s\n", name.c_str(), static_cast<double>(bytes) / (1 << 20),
                         to.name.c_str());
        } catch (const std::exception& e) {
            throw std::runtime_error(to.name + ": " + words_of(e));
        }
    }

    covey::task<void> bring_with_retries(machine& to) {
        constexpr int attempts = 3;
        for (int attempt = 1;; ++attempt) {
            try {
                co_await bring(to);
                co_return;
            } catch (const std::runtime_error&) {
                if (attempt == attempts || !m_bundle || m_is_ending) throw;
            }
            co_await covey::schedule_after(std::chrono::seconds(attempt));
        }
    }

    job_order order_for(const machine& on) const {
        job_order own = m_order;
        own.program = on.program;
        own.bind = on.address + ":0";
        own.first = on.first;
        own.count = on.count;
        own.peers = std::max(own.peers, on.first + on.count);
        if (m_demand) m_demand->add_to(own, on.type);
        return own;
    }

    covey::task<void> follow(machine on) {
        std::vector<bool> has_ended(on.count, false);
        bool was_idle = false;
        std::string why = "its peerd has ended";
        try {
            if (on.is_added) co_await bring_with_retries(on);
            if (on.is_added && m_is_ending) throw std::runtime_error("the job has ended");  // the request to end has found nothing there
            job_order order = order_for(on);
            covey::stream<happening> all = covey::remote_stream(covey::on(on.id), run_peers, std::move(order));
            while (std::optional<happening> next = co_await all.next()) {
                if (next->kind != happening::what::stopped && (next->peer < on.first || next->peer - on.first >= on.count)) continue;
                if (next->kind >= happening::what::listening) continue;  // no daemon sends those for workers
                if (next->kind == happening::what::failed && on.is_added) {
                    why = "it cannot be started: " + next->text;  // which does not end a job that runs
                    continue;
                }
                if (next->kind == happening::what::ended) has_ended[next->peer - on.first] = true;
                was_idle = on.type && next->kind == happening::what::ended && next->status == 0;
                co_await m_news.push(std::move(*next));
            }
        } catch (const std::exception& e) {
            why = words_of(e);
        }
        for (unsigned i = 0; i < on.count; ++i) {
            if (!has_ended[i]) co_await m_news.push({happening::what::ended, on.first + i, happening::lost_status, why});
        }
        m_placement.note_end(on.id, was_idle);
    }

    void report_processes_to(covey::peer_id daemon) {
        constexpr std::size_t copies = 2;
        const std::lock_guard lock(m_mutex);
        if (m_informed.size() < copies && m_informed.insert(daemon).second) m_calls.spawn(keep_reporting_processes(daemon));
    }

    covey::task<void> keep_reporting_processes(covey::peer_id daemon) {
        co_await report_to_daemon(daemon, m_monitor);
        const std::lock_guard lock(m_mutex);
        m_informed.erase(daemon);
    }

    covey::task<void> ask_to_end(covey::peer_id who, bool now) {
        const std::string nobody_else;
        try {
            co_await covey::remote(covey::on(who, {.deadline = 2s}), end_job, m_order.job, nobody_else, now);
        } catch (const std::exception&) {
            // Out of reach: it ends them when it notices that we are.
        }
    }

    launcher_demand current_demand() {
        launcher_demand report{m_order.job, m_demand->demand(), {}, {}};
        m_placement.describe(report, m_order.argv[0]);
        return report;
    }

    covey::task<void> keep_reporting_demand() {
        for (;;) {
            launcher_demand report = current_demand();
            const bool had_demand = !report.demand.waiting.empty();
            co_await m_demand->exchange(demand_collectors(*m_looking.self().mesh_view()), std::move(report));
            // Without demand, once a second.
            for (int i = 0; i < (had_demand ? 1 : 10); ++i) {
                co_await covey::schedule_after(spread_interval);
                if (!m_demand->demand().waiting.empty()) break;
            }
        }
    }

    covey::task<void> keep_spreading(unsigned next_number) {
        for (;;) {
            co_await covey::schedule_after(spread_interval);
            for (const covey::peer_id ended : m_placement.remove_ended()) m_pauses->remove(ended);
            if (m_is_ending) continue;
            std::vector<machine> chosen = m_placement.spread(*m_looking.self().mesh_view(), current_demand().demand.waiting, next_number);
            for (machine& m : chosen) {
                co_await m_news.push({happening::what::added, m.first, 0, m.name});
                m_pauses->add(m.id);
                report_processes_to(m.id);
                m_calls.spawn(follow(std::move(m)));
            }
        }
    }

    const across_options m_options;
    observer m_looking;
    std::optional<demand_reporter> m_demand;  // if the job spreads
    placement m_placement;
    std::vector<machine> m_first;  // that have peers at the start
    unsigned m_peers = 0;
    std::optional<bundle> m_bundle;
    std::exception_ptr m_bundle_error;  // why there is none
    std::shared_ptr<job_monitor> m_monitor;
    std::atomic<bool> m_is_ending{false};
    std::mutex m_mutex;
    std::set<covey::peer_id> m_informed;  // of the processes that run here; guarded

    job_order m_order;  // what is the same for all
    descriptor m_key;
    event_queue m_news;
    covey::scope m_calls;
    std::optional<pause_reporter> m_pauses;
};

}  // namespace

void close_scope(covey::peer& self, covey::scope& calls) {
    calls.request_stop();
    try {
        self.run([](covey::scope& all) -> covey::task<void> { co_await all.join(); }(calls));
    } catch (...) {
        // They were asked to stop.
    }
}

event_queue::event_queue() : ready(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
    if (!ready) throw_errno("eventfd");
}

covey::task<void> event_queue::push(happening what) {
    co_await events.send(std::move(what));
    eventfd_write(ready.get(), 1);
}

std::optional<happening> event_queue::pop() {
    eventfd_t ignored = 0;
    eventfd_read(ready.get(), &ignored);
    std::optional<happening> first = events.try_receive();
    if (first) eventfd_write(ready.get(), 1);  // there may be more
    return first;
}

void event_queue::close(covey::peer& self, covey::scope& calls) {
    calls.request_stop();
    events.close();  // for those that wait for room
    close_scope(self, calls);
}

descriptor use_job_key(job_options& job, const std::string& key) {
    descriptor file = secret_file(key, secret::of_all_children);
    job.key_file = "/proc/self/fd/" + std::to_string(file.get());
    // Those are for the mesh of the machines.
    job.base.environment.insert(job.base.environment.end(), {"COVEY_CERTIFICATE_FILE", "COVEY_PRIVATE_KEY_FILE", "COVEY_AUTHORITY_FILE"});
    return file;
}

int run_with_others(job_options job, const bundle_options& files, const std::shared_ptr<const workspace>& image) {
    job.base.directory = files.working_directory;
    if (!job.base.directory.empty() && !image) job.base.file = std::filesystem::absolute(path_of(job.argv[0]));
    return run_in_image(std::move(job), image);
}

int run_across(job_options job, const across_options& where, bool is_count_given) {
    across_options options = where;
    add_stop_grace(options.environment, job);
    const std::vector<std::string> argv = job.argv;
    const std::shared_ptr<const workspace> image = find_local_image(job, options.bundle, true);
    if (image) prepare_local_gpu_device_files();
    // The threads of the observer take none of them. Until the job begins they end this process, which has started nothing yet.
    const sigset_t heeded = signals_of_a_job();
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    options.environment.push_back(std::string(max_restarts_variable) + "=" + std::to_string(job.max_restarts));
    if (job.isolate) options.environment.emplace_back("COVEY_ISOLATE=1");
    machines others(options, !is_count_given, job.threads);
    pthread_sigmask(SIG_UNBLOCK, &heeded, nullptr);
    job.peers = others.prepare(argv, is_count_given ? job.peers : 0);
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    others.add_to(job);
    if (job.isolate && job.peers + job.other_peers == 1) job.peers = 2;
    return run_with_others(job, where.bundle, image);
}

}  // namespace peerd
