#include <peerd/remote/machines.hpp>

#include <peerd/launch/supervisor.hpp>
#include <peerd/remote/bundle_transfer.hpp>
#include <peerd/remote/launcher_reports.hpp>

#include <covey/call/remote.hpp>
#include <covey/core/endpoint.hpp>
#include <covey/net/key.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/when_all.hpp>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <exception>
#include <filesystem>
#include <sstream>
#include <stdexcept>
#include <system_error>
#include <tuple>
#include <utility>

#include <fcntl.h>
#include <sys/eventfd.h>
#include <unistd.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

/// What the program of a peer has to be told by its launcher here, and would otherwise be as it is on the other machine.
constexpr const char* variables_of_a_job[] = {"COVEY_ALLOW_UNENCRYPTED_RDMA", "COVEY_LOG", "COVEY_PROFILE", "COVEY_MEMBERSHIP",
                                              "COVEY_BUSY_POLL"};

/// "10.0.0.1:7400" without the port; "[::1]" keeps its brackets.
std::string host_of(const covey::endpoint& e) {
    const std::string text = to_string(e);
    return text.substr(0, text.rfind(':'));
}

}  // namespace

std::string path_of(const std::string& program) {
    std::string found;
    if (program.find('/') != std::string::npos) {
        found = program;
    } else {
        const char* const path = std::getenv("PATH");
        std::istringstream folders(path != nullptr ? path : "/usr/bin:/bin");
        for (std::string folder; found.empty() && std::getline(folders, folder, ':');) {
            const std::string candidate = folder + "/" + program;
            if (access(candidate.c_str(), X_OK) == 0 && !std::filesystem::is_directory(candidate)) found = candidate;
        }
    }
    if (found.empty() || access(found.c_str(), F_OK) != 0)
        throw start_failure{program + ": no such program" + (found.empty() ? "; for one in this folder write ./" + program : ""), 127};
    if (access(found.c_str(), X_OK | R_OK) != 0 || std::filesystem::is_directory(found))
        throw start_failure{program + ": not an executable file (try chmod +x)", 126};
    return found;
}

std::vector<std::string> job_environment(const std::vector<std::string>& given) {
    std::vector<std::string> all;
    for (const char* const name : variables_of_a_job) {
        if (const char* const value = std::getenv(name)) all.push_back(std::string(name) + "=" + value);
    }
    for (const std::string& each : given) {
        const char* const value = each.find('=') == std::string::npos ? std::getenv(each.c_str()) : nullptr;
        if (value != nullptr) {
            all.push_back(each + "=" + value);
        } else if (each.find('=') != std::string::npos) {
            all.push_back(each);
        }
    }
    return all;
}

machines::machines(const across_options& options, bool spreads)
    : m_options(options),
      // An observer hears of members only by comparing tables.
      m_looking(options.mesh, "peerd-run", spreads ? std::vector<std::string>{"push_pull_interval=1s"} : std::vector<std::string>{}),
      m_here(host_of(m_looking.self().address())),
      m_news_fd(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)),
      m_calls(m_looking.self().root_context()) {
    if (!m_news_fd) throw std::system_error(errno, std::generic_category(), "eventfd");
    // All that run here read it, and what these start in turn.
    m_order.key = covey::net::cluster_key::generate().to_text();
    m_key = secret_file(m_order.key, secret::of_all_children);
    if (spreads) m_scaling.emplace();
}

machines::~machines() {
    m_calls.request_stop();
    // Who waits for room is let go on.
    m_news.close();
    try {
        m_looking.self().run(join());
    } catch (...) {
        // They were asked to stop.
    }
}

covey::task<void> machines::join() { co_await m_calls.join(); }

std::optional<machines::machine> machines::machine_at(const covey::member& daemon) const {
    if (!daemon.is_live() || !daemon.label(deploy_label)) return std::nullopt;
    machine found;
    found.id = daemon.id();
    found.name = daemon.name();
    found.address = host_of(daemon.address());
    if (m_scaling) found.type = type_of(daemon);
    // The launcher starts the peers of this machine itself. On loopback each daemon stands for a machine of its own, for trying things out,
    // and so does a node of an autoscaler.
    if (found.address == m_here && !daemon.address().is_loopback() && !found.type) return std::nullopt;
    return found;
}

std::vector<machines::machine> machines::find_all(bool& is_taken_here) {
    const covey::mesh::view view = m_looking.view();
    if (m_scaling) m_looking.self().run(exchange_with(demand_collectors(view), {}));
    std::vector<machine> all;
    for (const covey::member& m : view.members) {
        if (std::optional<machine> found = machine_at(m)) {
            all.push_back(std::move(*found));
        } else if (m.is_live() && m.label(deploy_label)) {
            is_taken_here = true;
        }
    }
    std::sort(all.begin(), all.end(), [](const machine& a, const machine& b) { return std::tie(a.name, a.id) < std::tie(b.name, b.id); });
    return all;
}

unsigned machines::prepare(const std::vector<std::string>& argv, unsigned peers, unsigned threads) {
    const std::string path = path_of(argv[0]);
    bool is_taken_here = false;
    m_order.threads = threads;
    m_all = find_all(is_taken_here);
    if (peers == 0) peers = static_cast<unsigned>(m_all.size()) + 1;
    if (m_all.empty() && !is_taken_here && peers > 1) {
        throw std::runtime_error("no machine in the mesh at " + m_options.mesh.address + " accepts jobs; start `peerd up` with --deploy");
    }
    if (m_all.empty() && !is_taken_here) std::fputs("peerd: no other machine of that mesh accepts jobs (peerd up --deploy)\n", stderr);
    unsigned here = 1;
    for (unsigned i = 1; i < peers; ++i) {
        const auto least =
            std::min_element(m_all.begin(), m_all.end(), [](const machine& a, const machine& b) { return a.count < b.count; });
        if (least == m_all.end() || (is_taken_here && here < least->count + 1)) {
            ++here;
        } else {
            ++least->count;
        }
    }
    std::erase_if(m_all, [](const machine& m) { return m.count == 0; });
    m_peers = 0;
    for (machine& m : m_all) {
        m.first = here + m_peers;
        m_peers += m.count;
        m_looking.wait_for(m.id);
    }
    m_order.argv = argv;
    m_order.peers = peers;
    m_order.by = own_name();
    m_order.environment = job_environment(m_options.environment);
    try {
        if (!m_all.empty() || m_scaling) m_bundle = collect_bundle(path, m_options.bundle);
    } catch (const std::exception&) {
        if (!m_all.empty()) throw;
        m_bundle_error = std::current_exception();  // it matters only if a machine joins
    }
    send_program();
    return here;
}

void machines::send_program() {
    std::vector<covey::task<void>> all;
    for (machine& m : m_all) all.push_back(bring(m));
    const auto run_all = [](std::vector<covey::task<void>> each) -> covey::task<void> { co_await covey::when_all(std::move(each)); };
    m_looking.self().run(run_all(std::move(all)));
}

covey::task<void> machines::bring(machine& to) {
    std::string name = peer_name(m_order.argv[0], 0);
    name.resize(name.rfind('-'));
    std::string why;
    try {
        if (!m_bundle) std::rethrow_exception(m_bundle_error);
        const sent_bundle sent = co_await send_bundle(to.id, *m_bundle);
        to.program = sent.hash;
        const std::uint64_t bytes = sent.bytes;
        if (bytes == 0) co_return;
        std::fprintf(stderr, "peerd: sent %s (%.1f MiB) to %s\n", name.c_str(), static_cast<double>(bytes) / (1 << 20), to.name.c_str());
        co_return;
    } catch (const std::exception& e) {
        why = words_of(e);
    }
    throw std::runtime_error(to.name + ": " + why);
}

covey::task<void> machines::bring_with_retries(machine& to) {
    constexpr int attempts = 3;
    for (int attempt = 1;; ++attempt) {
        try {
            co_await bring(to);
            co_return;
        } catch (const std::runtime_error&) {
            if (attempt == attempts || !m_bundle || is_ending()) throw;
        }
        co_await covey::schedule_after(std::chrono::seconds(attempt));
    }
}

std::string machines::machine_of(unsigned number) const {
    const std::lock_guard lock(m_mutex);
    const auto found =
        std::find_if(m_all.begin(), m_all.end(), [number](const machine& m) { return number >= m.first && number < m.first + m.count; });
    return found != m_all.end() ? found->name : m_here;
}

void machines::add_to(std::vector<std::string>& environment) const {
    environment.push_back("COVEY_BIND=" + m_here + ":0");
    environment.push_back("COVEY_KEY_FILE=/proc/self/fd/" + std::to_string(m_key.get()));
    // Those are for the mesh of the machines.
    for (const char* const name : {"COVEY_CERTIFICATE_FILE", "COVEY_PRIVATE_KEY_FILE", "COVEY_AUTHORITY_FILE"})
        environment.emplace_back(name);
    if (!m_scaling) return;
    const std::lock_guard lock(m_mutex);
    environment.push_back(m_scaling->variable());
    environment.push_back(node_types_variable(m_types));
}

std::string machines::start(const std::string& cluster, const std::string& main_address, const job_pause& pause,
                            std::shared_ptr<job_monitor> monitor, unsigned next_number) {
    m_order.job = cluster.substr(cluster.find('-') + 1).substr(0, 8);
    m_order.environment.push_back("COVEY_CLUSTER=" + cluster);
    m_order.environment.push_back("COVEY_JOIN=" + main_address);
    std::string line = "job " + m_order.job + ": " + std::to_string(m_order.peers - m_peers) + " here";
    std::unique_lock lock(m_mutex);
    for (const machine& m : m_all) {
        m_calls.spawn(follow(m));
        line += ", " + std::to_string(m.count) + " on " + m.name;
    }
    lock.unlock();
    m_pauses.emplace(m_calls, m_order.job, daemons(), pause);
    m_monitor = std::move(monitor);
    for (const covey::peer_id each : daemons()) report_processes_to(each);
    spread(next_number);
    return line;
}

void machines::report_processes_to(covey::peer_id daemon) {
    constexpr std::size_t copies = 2;
    const std::lock_guard lock(m_mutex);
    if (m_informed.size() < copies && m_informed.insert(daemon).second) m_calls.spawn(keep_reporting_processes(daemon));
}

covey::task<void> machines::keep_reporting_processes(covey::peer_id daemon) {
    co_await report_to_daemon(daemon, m_monitor);
    const std::lock_guard lock(m_mutex);
    m_informed.erase(daemon);
}

std::vector<covey::peer_id> machines::daemons() const {
    const std::lock_guard lock(m_mutex);
    std::vector<covey::peer_id> ids;
    ids.reserve(m_all.size());
    for (const machine& m : m_all) ids.push_back(m.id);
    return ids;
}

void machines::set_suspended(bool suspended) {
    if (m_pauses) m_pauses->set_suspended(suspended);
}

job_order machines::order_for(const machine& on) const {
    job_order own = m_order;
    own.program = on.program;
    own.bind = on.address + ":0";
    own.first = on.first;
    own.count = on.count;
    own.peers = std::max(own.peers, on.first + on.count);
    const std::lock_guard lock(m_mutex);
    if (m_scaling) add_scaling(own, on);
    return own;
}

covey::task<void> machines::follow(machine on) {
    std::vector<bool> has_ended(on.count, false);
    bool was_idle = false;
    std::string why = "its peerd has ended";
    try {
        if (on.is_added) co_await bring_with_retries(on);
        if (on.is_added && is_ending()) throw std::runtime_error("the job has ended");  // the request to end has found nothing there
        job_order order = order_for(on);
        covey::stream<happening> all = covey::remote_stream(covey::on(on.id), run_peers, covey::moved(order));
        for (;;) {
            std::optional<happening> next = co_await all.next();
            if (!next) break;
            if (next->kind != happening::what::stopped && (next->peer < on.first || next->peer - on.first >= on.count)) continue;
            if (next->kind == happening::what::added) continue;
            if (next->kind == happening::what::failed && on.is_added) {
                why = "it cannot be started: " + next->text;  // which does not end a job that runs
                continue;
            }
            if (next->kind == happening::what::ended) has_ended[next->peer - on.first] = true;
            was_idle = on.type && next->kind == happening::what::ended && next->status == 0;
            co_await pass_on(std::move(*next));
        }
    } catch (const std::exception& e) {
        why = words_of(e);
    }
    for (unsigned i = 0; i < on.count; ++i) {
        if (has_ended[i]) continue;
        happening lost;
        lost.kind = happening::what::ended;
        lost.peer = on.first + i;
        lost.status = -1;
        lost.text = why;
        co_await pass_on(std::move(lost));
    }
    const std::lock_guard lock(m_mutex);
    m_ended.push_back({on.id, was_idle});
}

covey::task<void> machines::pass_on(happening what) {
    co_await m_news.send(covey::moved(what));
    eventfd_write(m_news_fd.get(), 1);
}

std::optional<happening> machines::next() {
    eventfd_t ignored = 0;
    eventfd_read(m_news_fd.get(), &ignored);
    std::optional<happening> first = m_news.try_receive();
    if (first) eventfd_write(m_news_fd.get(), 1);  // there may be more
    return first;
}

void machines::end(bool now) {
    stop_spreading();
    for (const covey::peer_id each : daemons()) m_calls.spawn(ask_to_end(each, now));
}

covey::task<void> machines::ask_to_end(covey::peer_id who, bool now) {
    const std::string nobody_else;
    try {
        co_await covey::remote(covey::on(who, {.deadline = 2s}), end_job, m_order.job, nobody_else, now);
    } catch (const std::exception&) {
        // Out of reach: it ends them when it notices that we are.
    }
}

int run_across(job_options job, const across_options& where, bool is_count_given) {
    // The threads of the observer take none of them. Until the job begins they end this process, which has started nothing yet.
    const sigset_t heeded = signals_of_a_job();
    pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
    across_options options = where;
    options.environment.push_back(std::string(max_restarts_variable) + "=" + std::to_string(job.max_restarts));
    if (job.isolate) options.environment.emplace_back("COVEY_ISOLATE=1");
    const char* const usual_key = std::getenv("COVEY_KEY_FILE");
    options.mesh.key_file = !job.key_file.empty() || usual_key == nullptr ? std::exchange(job.key_file, {}) : usual_key;
    try {
        machines others(options, !is_count_given);
        pthread_sigmask(SIG_UNBLOCK, &heeded, nullptr);
        job.peers = others.prepare(job.argv, is_count_given ? job.peers : 0, job.threads);
        pthread_sigmask(SIG_BLOCK, &heeded, nullptr);
        job.others = &others;
        job.directory = where.bundle.working_directory;
        if (!job.directory.empty()) job.file = std::filesystem::absolute(path_of(job.argv[0]));
        if (job.isolate && job.peers + others.peers() == 1) job.peers = 2;
        return run_job(job);
    } catch (const start_failure& failure) {
        std::fprintf(stderr, "peerd: %s\n", failure.what.c_str());
        return failure.exit_code;
    }
}

}  // namespace peerd
