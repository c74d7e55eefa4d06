#include <peerd/observe/job_sources.hpp>

#include <peerd/common/failure.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_arrays.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/launch/job_listing.hpp>
#include <peerd/observe/job_relay.hpp>

#include <covey/call/remote.hpp>
#include <covey/util/text.hpp>
#include <covey/wire/codec.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <mutex>
#include <stdexcept>

#include <netinet/in.h>
#include <sys/socket.h>

namespace peerd {

namespace {

using namespace std::chrono_literals;

bool accepts_connections(const covey::endpoint& loopback) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(loopback.port);
    std::memcpy(&address.sin_addr, &loopback.address[12], sizeof address.sin_addr);
    const descriptor probe(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const timeval limit{1, 0};
    setsockopt(probe.get(), SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
    return connect(probe.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
}

covey::task<std::optional<daemon_report>> try_describe_host(covey::peer_id daemon) {
    try {
        co_return co_await covey::remote(covey::on(daemon, {.deadline = 3s}), describe_host);
    } catch (const std::exception&) {
        co_return std::nullopt;  // it is gone or busy
    }
}

void add_hosted_jobs(job_census& census, observer& client, const covey::mesh::view& seen) {
    std::vector<covey::member> daemons;
    std::vector<covey::task<std::optional<daemon_report>>> questions;
    for (const covey::member& m : seen.members) {
        if (!m.label(deploy_label) || daemons.size() == picture::members_max) continue;
        daemons.push_back(m);
        questions.push_back(try_describe_host(m.id()));
    }
    std::vector<std::optional<daemon_report>> answers = run_all(client.self(), std::move(questions));
    for (std::size_t i = 0; i < daemons.size(); ++i) {
        if (!answers[i]) {
            census.silent_daemons.push_back(daemons[i].name());
            continue;
        }
        daemon_report& host = census.daemons[daemons[i].id()] = std::move(*answers[i]);
        for (job_report report : host.jobs) {
            found_job& job = census.jobs[array_of_batch(report.job)];
            if (report.can_inspect && !is_batch_id(report.job)) job.relays.push_back(daemons[i].id());
            if (report.host.empty()) report.host = daemons[i].name();
            job.parts[report.source] = report;
        }
    }
}

std::optional<covey::demand> demand_of_record(const job_record& record) {
    const job_spec& spec = record.spec;
    covey::demand peers;
    peers.count = is_array(spec) ? static_cast<std::uint32_t>(startable_tasks(record)) : record.phase == job_phase::queued ? spec.peers : 0;
    if (peers.count == 0 || kind_of_reason(record) == reason_kind::held) return std::nullopt;
    peers.cores = spec.needs.cpus;
    peers.gpus = spec.needs.gpus;
    peers.memory_mib = spec.needs.memory_mib;
    peers.resources = spec.needs.custom;
    peers.labels = spec.where;
    return peers;
}

/// A job without processes gets a report in their place. So does an array, which outlives its batches.
void add_record(job_census& census, const job_record& record) {
    const bool is_queued = record.phase == job_phase::queued;
    if (!is_queued && !is_array(record.spec) && !census.jobs.contains(record.spec.id)) return;
    found_job& job = census.jobs[record.spec.id];
    job.usage = usage_of(record, wall_clock_ms());
    if (is_queued) job.queued_for = record.reason;
    job.queued_peers = record.spec.peers;
    job.waiting = demand_of_record(record);
    if (is_array(record.spec)) {
        const array_settings& counts = record.spec.settings.array;
        job.tasks = {counts.total.value_or(0), counts.succeeded.value_or(0), counts.failed.value_or(0), counts.running.value_or(0)};
    } else if (!job.parts.empty()) {
        return;
    }
    job_report report;
    report.program = record.spec.argv[0].substr(record.spec.argv[0].rfind('/') + 1);
    report.by = record.spec.by;
    report.since_ms = record.submitted_ms;
    report.ended_ms = is_queued ? record.submitted_ms : 0;
    report.has_log = job.parts.empty();
    job.parts["record"] = std::move(report);
}

void add_queued_jobs(job_census& census, observer& client, const covey::mesh::view& seen) {
    const auto keeps_jobs = [&census](const covey::member& m) { return m.label(state_label) && census.daemons.contains(m.id()); };
    const auto daemon = std::find_if(seen.members.begin(), seen.members.end(), keeps_jobs);
    if (daemon == seen.members.end()) return;
    try {
        for (const job_record& each : client.call(covey::on(daemon->id(), {.deadline = 1s}), list_jobs, false)) {
            if (!is_batch_id(each.spec.id) && !each.spec.argv.empty()) add_record(census, each);
        }
    } catch (const std::exception&) {
        // The records have no quorum. Running jobs are still shown.
    }
}

/// Returns nothing if the launcher does not answer within a second.
std::optional<job_report> ask_launcher(const local_job& job) {
    constexpr std::size_t max_bytes = std::size_t{4} << 20;
    const descriptor launcher = connect_to_launcher(job.listing);
    if (!launcher) return std::nullopt;
    std::string encoded;
    std::array<char, 16384> piece{};
    while (encoded.size() < max_bytes) {
        const ssize_t size = recv(launcher.get(), piece.data(), piece.size(), 0);
        if (size <= 0) break;
        encoded.append(piece.data(), static_cast<std::size_t>(size));
    }
    job_report report;
    try {
        covey::wire::decode_into(covey::as_bytes_view(encoded), report);
    } catch (const covey::error&) {
        return std::nullopt;
    }
    return report;
}

/// With an address, only those count that were launched on that mesh.
void add_local_jobs(job_census& census, const view_options& options, const covey::mesh::view& seen) {
    const auto is_of_mesh = [&](const std::string& address) {
        const auto listens_there = [&address](const covey::member& m) { return to_string(m.address()) == address; };
        return address == options.mesh.address || std::any_of(seen.members.begin(), seen.members.end(), listens_there);
    };
    for (const local_job& each : find_local_jobs()) {
        if (!options.job.empty() && each.id != options.job) continue;
        if (options.has_address && !is_of_mesh(each.launched_at)) continue;
        found_job& job = census.jobs[each.id];
        job.local = each.mesh;
        if (const std::optional<job_report> report = ask_launcher(each)) job.parts[report->source] = *report;
    }
}

}  // namespace

std::vector<local_job> find_local_jobs() {
    static std::once_flag checked;
    std::call_once(checked, [] {
        if (const std::string directory = unusable_listing_directory(); !directory.empty())
            std::fprintf(stderr, "peerd: warning: jobs of `peerd run` are not shown, because %s is not your directory with mode 700\n",
                         covey::util::printable(directory).c_str());
    });
    std::vector<local_job> jobs;
    for (const std::string& path : find_job_listings()) {
        try {
            const nlohmann::json record = nlohmann::json::parse(std::ifstream(path));
            const auto text = [&record](const char* key) { return record.at(key).get<std::string>(); };
            local_job job;
            job.pid = record.at("pid").get<int>();
            job.id = std::filesystem::path(path).stem().string().substr(4, 8);
            job.launched_at = record.value("launched_at", "");
            job.listing = path;
            job.mesh.address = text("address");
            job.mesh.cluster = text("cluster");
            job.mesh.key_file = text("key_file");
            job.mesh.certificates = {text("certificate_file"), text("private_key_file"), text("authority_file")};
            job.mesh.is_of_job = true;
            jobs.push_back(std::move(job));
        } catch (const nlohmann::json::exception&) {
            // The job has ended.
        }
    }
    std::sort(jobs.begin(), jobs.end(), [](const local_job& a, const local_job& b) { return a.pid < b.pid; });
    return jobs;
}

std::vector<local_job> select_local_jobs(int pid) {
    std::vector<local_job> jobs = find_local_jobs();
    if (pid == 0) return jobs;
    std::erase_if(jobs, [pid](const local_job& job) { return job.pid != pid; });
    if (jobs.empty()) throw std::runtime_error("process " + std::to_string(pid) + " is not a `peerd run` of this user");
    return jobs;
}

caller viewer_of(const mesh_options& options) {
    try {
        if (options.certificates.empty()) return {};
        const auto own = covey::net::certificate::load(options.certificates);
        return {own->name().name, has_user_role(own->name())};
    } catch (const covey::error&) {
        return {};  // joining the mesh reports it
    }
}

bool needs_mesh(const view_options& options, bool has_local_jobs) {
    return options.has_address || !options.mesh.address_book.empty() || !has_local_jobs ||
           accepts_connections(covey::endpoint::parse(options.mesh.address));
}

job_census find_jobs(const view_options& options, observer* client, const covey::mesh::view& seen) {
    job_census census;
    if (client != nullptr) {
        add_hosted_jobs(census, *client, seen);
        add_queued_jobs(census, *client, seen);
    }
    add_local_jobs(census, options, seen);
    if (!options.job.empty()) std::erase_if(census.jobs, [&options](const auto& each) { return each.first != options.job; });
    return census;
}

job_reader::job_reader(std::string id, const found_job& job) : m_id(std::move(id)) {
    if (job.local) m_local.emplace(*job.local);
}

mesh_sample job_reader::sample(observer* client, const std::vector<covey::peer_id>& relays) {
    if (m_local) return m_local->sample();
    if (client == nullptr || relays.empty()) throw std::runtime_error("its program has started no covey peer yet");
    // It stays with one daemon, because counts from two could arrive out of order.
    auto at = std::find(relays.begin(), relays.end(), m_relay);
    if (at != relays.end() && m_has_failed) ++at;
    m_relay = at != relays.end() ? *at : relays.front();
    m_has_failed = true;
    mesh_sample result = client->call(covey::on(m_relay, {.deadline = 15s}), inspect_job, m_id);
    m_has_failed = false;
    return result;
}

covey::span_list job_reader::spans_of(observer* client, covey::peer_id member) {
    if (m_local) return m_local->spans_of(member);
    return client->call(covey::on(m_relay, {.deadline = 15s}), spans_of_job, m_id, member);
}

std::vector<covey::running_call> job_reader::calls_of(observer* client, covey::peer_id member) {
    if (m_local) return m_local->calls_of(member);
    return client->call(covey::on(m_relay, {.deadline = 15s}), calls_of_job, m_id, member);
}

std::vector<failed_call> job_reader::failed_calls(observer* client, const mesh_sample& sample) try {
    if (std::none_of(sample.news.begin(), sample.news.end(), call_failures::count_in)) return {};
    if (m_local) return m_local->failed_calls();
    return client->call(covey::on(m_relay, {.deadline = 5s}), failed_calls_of_job, m_id);
} catch (const std::exception&) {
    return {};  // the job has ended
}

void job_reader::stop() {
    if (m_local) m_local->stop();
}

one_look::one_look(const view_options& options, const char* name) {
    const bool has_local_jobs = !options.has_address && !find_local_jobs().empty();
    covey::mesh::view seen;
    try {
        if (needs_mesh(options, has_local_jobs)) {
            m_client = std::make_unique<observer>(options.mesh, name);
            seen = m_client->view();
        }
    } catch (const covey::error&) {
        if (!has_local_jobs) throw;
        m_client.reset();
    }
    for (const covey::member& m : seen.members) {
        if (m.role() == covey::member_role::observer) continue;
        try {
            m_client->wait_for(m.id());
            if (options.job.empty()) m_members.push_back(m);
        } catch (const covey::error& e) {
            std::fprintf(stderr, "peerd: %s: %s\n", m.name().c_str(), e.what());
        }
    }
    m_census = find_jobs(options, m_client.get(), seen);
    if (!options.job.empty() && m_census.jobs.empty())
        throw_failure(failure_code::not_found, "no job " + printable(options.job) + " is running", "`peerd top` lists the jobs");
}

void one_look::for_each_member(const std::function<void(covey::peer&, const covey::member&)>& f) {
    for (const covey::member& m : m_members) {
        try {
            f(m_client->self(), m);
        } catch (const covey::error& e) {
            std::fprintf(stderr, "peerd: %s: %s\n", m.name().c_str(), e.what());
        }
    }
}

void one_look::for_each_job(const std::function<void(const std::string&, job_reader&, const mesh_sample&)>& f) {
    for (const std::string& name : m_census.silent_daemons) std::fprintf(stderr, "peerd: %s does not report its jobs\n", name.c_str());
    for (const auto& [id, job] : m_census.jobs) {
        if (has_ended(job.parts) || job.tasks) continue;
        try {
            job_reader reader(id, job);
            f(id, reader, reader.sample(client(), job.relays));
        } catch (const std::exception& e) {
            std::fprintf(stderr, "peerd: job %s: %s\n", printable(id).c_str(), printable(words_of(e)).c_str());
        }
    }
}

}  // namespace peerd
