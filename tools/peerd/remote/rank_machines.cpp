#include <peerd/remote/rank_machines.hpp>

#include <peerd/bundles/scripts.hpp>
#include <peerd/hosting/bundle_transfer.hpp>

#include <covey/call/remote.hpp>
#include <covey/task/event.hpp>

#include <algorithm>

namespace peerd {

namespace {

/// One start of the ranks. Its calls run on the observer's threads. The daemons end what still runs when it is destroyed.
class remote_rank_start {
public:
    /// `order`: what is the same for all machines.
    remote_rank_start(covey::peer& self, const bundle& files, job_order order, const rank_start& how, std::vector<machine> machines,
                      covey::duration stop_grace)
        : m_self(self),
          m_files(files),
          m_order(std::move(order)),
          m_how(how),
          m_machines(std::move(machines)),
          m_answer_timeout(std::max<covey::duration>(grace + grace / 2, stop_grace)),
          m_calls(self.root_context()) {
        std::vector<covey::peer_id> daemons;
        for (unsigned i = 0; i < m_machines.size(); ++i) {
            daemons.push_back(m_machines[i].id);
            m_calls.spawn(follow(i));
        }
        m_pauses.emplace(m_calls, m_order.job, std::move(daemons), m_pause);
    }
    remote_rank_start(const remote_rank_start&) = delete;
    remote_rank_start& operator=(const remote_rank_start&) = delete;
    ~remote_rank_start() { m_news.close(m_self, m_calls); }

    void end(bool now) {
        m_is_ending = true;
        m_may_start.set();
        for (const machine& m : m_machines) m_calls.spawn(ask_to_end(m, now));
    }
    void signal(int number) {
        for (const machine& m : m_machines) m_calls.spawn(pass_signal(m, number));
    }
    void set_suspended(bool suspended) { m_pauses->set_suspended(suspended); }
    int news() const noexcept { return m_news.ready.get(); }
    std::optional<happening> next() { return m_news.pop(); }

private:
    job_order order_for(unsigned index, const std::string& program) const {
        const machine& on = m_machines[index];
        job_order own = m_order;
        own.program = program;
        own.bind = on.address + ":0";
        own.first = on.first;
        own.count = on.count;
        for (std::string& each : host_variables(m_how, own.peers, index, static_cast<unsigned>(m_machines.size())))
            own.environment.push_back(std::move(each));
        if (index != 0) add_rendezvous(own.environment, m_rendezvous);
        return own;
    }

    covey::task<void> follow(unsigned index) {
        const machine& on = m_machines[index];
        std::vector<bool> has_ended(on.count, false);
        happening last{happening::what::ended, on.first, 0, {}};
        happening::what on_refusal = happening::what::failed;
        try {
            co_await send_bundle(on.id, m_files);
            on_refusal = happening::what::ended;  // from here on, a daemon refuses only when it shuts down
            if (index != 0) co_await m_may_start.wait();
            if (m_is_ending) throw covey::stopped{};
            job_order order = order_for(index, m_files.hash);
            covey::stream<happening> all = covey::remote_stream(covey::on(on.id), run_peers, std::move(order));
            while (std::optional<happening> next = co_await all.next()) {
                if (next->kind != happening::what::stopped && next->peer - on.first >= on.count) continue;
                if (next->kind == happening::what::started || next->kind == happening::what::exited || next->kind == happening::what::added)
                    continue;
                if (next->kind == happening::what::ended) has_ended[next->peer - on.first] = true;
                if (next->kind == happening::what::listening && !m_may_start.is_set()) {
                    m_rendezvous = next->text;
                    m_may_start.set();
                }
                co_await m_news.push(std::move(*next));
            }
            last = {happening::what::ended, on.first, happening::lost_status, "its peerd has ended"};
        } catch (const covey::stopped&) {
            // Its ranks have not started.
        } catch (const covey::error& e) {
            last = {happening::what::ended, on.first, happening::lost_status, words_of(e)};
        } catch (const std::exception& e) {
            last = {on_refusal, on.first, on_refusal == happening::what::failed ? 1 : happening::lost_status, words_of(e)};
        }
        if (last.kind == happening::what::failed) co_await m_news.push(last);
        last.kind = happening::what::ended;
        for (; last.peer - on.first < on.count; ++last.peer) {
            if (!has_ended[last.peer - on.first]) co_await m_news.push(last);
        }
    }

    /// A machine that does not answer is the likely cause of the end, although its link has not broken yet.
    covey::task<void> ask_to_end(const machine& on, bool now) {
        happening lost{happening::what::ended, on.first, happening::lost_status, "it does not answer"};
        const std::string nobody_else;
        try {
            co_await covey::remote(covey::on(on.id, {.deadline = m_answer_timeout}), end_job, m_order.job, nobody_else, now);
            co_return;
        } catch (const std::exception&) {
            // It ends its ranks when it notices that the launcher is out of reach.
        }
        for (; lost.peer - on.first < on.count; ++lost.peer) co_await m_news.push(lost);
    }

    covey::task<void> pass_signal(const machine& on, std::int32_t number) {
        happening warning{happening::what::error_output, on.first, 0, "peerd: warning: cannot pass a signal on to " + on.name + ": "};
        try {
            co_await covey::remote(covey::on(on.id, {.deadline = std::chrono::seconds(30)}), signal_job, m_order.job, number);
            co_return;
        } catch (const std::exception& e) {
            warning.text += words_of(e) + "\n";
        }
        co_await m_news.push(warning);
    }

    covey::peer& m_self;
    const bundle& m_files;
    const job_order m_order;
    const rank_start m_how;
    const std::vector<machine> m_machines;
    const covey::duration m_answer_timeout;  // of a request to end
    std::string m_rendezvous;                // valid once the event is set, unless the ranks are ending
    covey::event m_may_start;
    std::atomic<bool> m_is_ending{false};
    event_queue m_news;
    job_pause m_pause;
    covey::scope m_calls;
    std::optional<pause_reporter> m_pauses;
};

class rank_machines final : public other_hosts {
public:
    rank_machines(const job_options& job, const across_options& where)
        : m_range(parse_rank_range(job.ranks)),
          m_per_host(where.ranks_per_host),
          m_stop_grace(job.stop_grace_s),
          m_looking(where.mesh, "peerd-run", following_members()) {
        m_order.argv = job.argv;
        m_order.by = own_name();
        m_order.environment = job_environment(where.environment);
        m_order.threads = job.threads;
        add_stop_grace(m_order.environment, job);
    }

    /// Throws as collect_command_line, and if the mesh does not answer.
    void prepare(const bundle_options& options) {
        m_members = m_looking.view().members;
        m_uses_gpus = std::any_of(m_members.begin(), m_members.end(), [](const auto& m) { return m.label(deploy_label) && m.gpus() != 0; });
        m_files = collect_command_line(m_order.argv, options, {m_order.environment, true});
    }

    placed start(const start_request& request) override {
        const rank_start& how = request.ranks;
        if (m_start) m_members = m_looking.self().mesh_view()->members;  // the member at --address may be the lost one
        m_start.reset();
        std::vector<machine> chosen = share_out_ranks(find_machines(), m_range, m_per_host);
        std::vector<std::string> names;
        std::string line = "job " + how.job;
        for (const machine& m : chosen) {
            line += (names.empty() ? ": " : ", ") + std::to_string(m.count) + " on " + m.name;
            names.insert(names.end(), m.count, m.name);
        }
        m_order.job = how.job;
        m_order.peers = static_cast<std::uint32_t>(names.size());
        m_start.emplace(m_looking.self(), m_files, m_order, how, std::move(chosen), m_stop_grace);
        return {std::move(names), std::move(line)};
    }
    void end(bool now) override {
        if (m_start) m_start->end(now);
    }
    void signal(int number) override {
        if (m_start) m_start->signal(number);
    }
    void set_suspended(bool suspended) override {
        if (m_start) m_start->set_suspended(suspended);
    }
    int news() const override { return m_start ? m_start->news() : -1; }
    std::optional<happening> next() override { return m_start ? m_start->next() : std::nullopt; }

private:
    /// Returns the daemons that answer, until they have a place for each rank. `count` is that of --ranks-per-host, of their GPUs, or one.
    std::vector<machine> find_machines() {
        std::multimap<std::string, const covey::member*> by_name;
        for (const covey::member& m : m_members) {
            if (m.is_live() && m.label(deploy_label) && (!m_uses_gpus || m.gpus() >= std::max(m_per_host, 1U)))
                by_name.emplace(m.name(), &m);
        }
        std::vector<machine> found;
        unsigned places = 0;
        std::string excuse;
        for (const auto& [name, daemon] : by_name) {
            if (places >= m_range.max) break;
            try {
                m_looking.wait_for(daemon->id());
                const covey::call_options there = covey::on(daemon->id(), {.deadline = std::chrono::seconds(5)});
                if (!m_looking.call(there, takes_jobs)) continue;
            } catch (const std::exception& e) {
                excuse = name + ": " + words_of(e);
                continue;
            }
            machine& added = found.emplace_back();
            const std::string address = to_string(daemon->address());
            added.id = daemon->id();
            added.name = name;
            added.address = address.substr(0, address.rfind(':'));
            added.count = m_per_host != 0 ? m_per_host : m_uses_gpus ? daemon->gpus() : 1;
            places += added.count;
        }
        if (places >= m_range.min || (!found.empty() && !m_uses_gpus && m_per_host == 0)) return found;
        if (m_per_host != 0)
            throw std::runtime_error("--ranks-per-host needs " + std::to_string(m_range.min / m_per_host) + " daemons" +
                                     (m_uses_gpus ? " with a GPU for each" : "") + ", and there are " + std::to_string(found.size()) +
                                     (excuse.empty() ? "" : "; " + excuse));
        throw std::runtime_error((m_uses_gpus ? "each needs a GPU, and the daemons offer " + std::to_string(places)
                                              : std::string("no daemon of that mesh takes them (peerd up --deploy)")) +
                                 (excuse.empty() ? "" : "; " + excuse));
    }

    const rank_range m_range;
    const unsigned m_per_host;
    const std::chrono::seconds m_stop_grace;
    observer m_looking;
    std::vector<covey::member> m_members;
    bool m_uses_gpus = false;
    bundle m_files;
    job_order m_order;
    std::optional<remote_rank_start> m_start;
};

}  // namespace

int run_ranks_across(const job_options& job, const across_options& where) {
    // As in run_across: the observer's threads take no signals, and until the ranks start, those end this process.
    const sigset_t heeded = signals_of_a_job();
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    rank_machines hosts(job, where);
    pthread_sigmask(SIG_UNBLOCK, &heeded, nullptr);
    hosts.prepare(where.bundle);
    job_options across = job;
    across.others = &hosts;
    return run_job(across);
}

}  // namespace peerd
