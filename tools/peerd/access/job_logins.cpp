#include <peerd/access/job_logins.hpp>

#include <peerd/access/accounts.hpp>
#include <peerd/access/spare_logins.hpp>
#include <peerd/attach/async_io.hpp>
#include <peerd/common/audit_log.hpp>
#include <peerd/common/failure.hpp>
#include <peerd/common/observer.hpp>
#include <peerd/common/text.hpp>
#include <peerd/jobs/job_service.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/records/record_json.hpp>

#include <covey/app/impl/support.hpp>
#include <covey/call/expose.hpp>
#include <covey/call/remote.hpp>
#include <covey/task/schedule.hpp>
#include <covey/task/timeout.hpp>

#include <sys/socket.h>
#include <sys/un.h>

namespace peerd {

PEERD_JSON_FIELDS(credentials, name, authority, certificate, private_key, cluster_key, addresses)

namespace {

/// "SOCKET SECRET"
constexpr const char* job_login_variable = "COVEY_JOB_LOGIN";
constexpr std::chrono::hours job_login_lifetime{7 * 24}, job_login_reuse{24};

/// Calls bind or connect.
bool use_abstract_name(int (*operation)(int, const sockaddr*, socklen_t), const descriptor& socket, const std::string& name) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    name.copy(address.sun_path + 1, sizeof address.sun_path - 1);
    return socket && operation(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
}

/// Returns the name of the job's owner.
covey::task<std::string> require_owner_of_job(job_service& jobs, std::string id) {
    const std::optional<job_record> found = co_await jobs.find(id);
    if (!found || found->has_ended()) throw_failure(failure_code::conflict, "the job has ended");
    const bool is_of_user = !owner_in(id).empty();
    if (!is_of_user && !found->spec.settings.owner) throw_failure(failure_code::conflict, "the job has no owner", "submit it again");
    const std::string name = owner_of(found->spec), key = accounts_prefix + name;
    const record stored = co_await jobs.records().get(key);
    const account holder = stored.version != 0 ? decode_account(stored.value) : account();
    if (holder.is_removed() || holder.removed_ms > found->submitted_ms || (!is_of_user && holder.role == "user"))
        throw_failure(failure_code::auth_failed, "its owner " + name + " was removed");
    co_return name;
}

/// Returns nothing if no daemon with the authority's key answers.
covey::task<std::optional<credentials>> ask_authority(record_store& records, std::string job) {
    const std::vector<covey::member> daemons = records.daemons();
    for (const covey::member& each : daemons) {
        try {
            if (!each.is_live() || !each.label(authority_label)) continue;
            co_return co_await covey::remote(covey::on(each.id(), {.deadline = std::chrono::seconds(20)}), issue_job_login, job);
        } catch (const covey::error&) {
            // It has just gone.
        }
    }
    co_return std::nullopt;
}

nlohmann::json ask_for_job_login(const std::string& variable) {
    const descriptor daemon(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0));
    const timeval limit{60, 0};
    setsockopt(daemon.get(), SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
    const std::size_t space = variable.find(' ');
    const std::string secret = variable.substr(space + 1);
    const bool is_sent = use_abstract_name(::connect, daemon, variable.substr(0, space)) &&
                         send(daemon.get(), secret.data(), secret.size(), MSG_NOSIGNAL) >= 0;
    nlohmann::json answer = nlohmann::json::parse(is_sent ? read_now(daemon.get()).value_or("") : "", nullptr, false);
    if (!answer.is_object()) return {{"error", "its daemon does not answer"}};
    return answer;
}

}  // namespace

void job_logins::add_to_job(const job_spec& spec, launch_options& launch) {
    if (is_replica_id(spec.id)) return;
    const auto job = std::make_shared<const std::string>(array_of_batch(spec.id));
    const std::string secret = covey::app::detail::random_key();
    const std::lock_guard lock(m_mutex);
    if (!m_listener) {
        descriptor listener(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
        m_socket_name = "covey-login-" + covey::app::detail::random_key();
        if (!use_abstract_name(::bind, listener, m_socket_name) || listen(listener.get(), SOMAXCONN) != 0)
            throw_errno("the socket for logins");
        m_listener = std::move(listener);
        m_tasks.spawn(serve());
    }
    std::erase_if(m_jobs, [](const auto& each) { return each.second.expired(); });
    m_jobs[secret] = job;
    launch.resources.push_back(job);
    launch.variables.push_back(job_login_variable + ("=" + m_socket_name + " " + secret));
}

covey::task<void> job_logins::serve() {
    constexpr std::size_t max_clients = 256;
    for (;;) {
        try {
            descriptor client = co_await accept_next(&m_listener);
            const std::lock_guard lock(m_mutex);
            if (m_clients == max_clients) continue;
            ++m_clients;
            m_tasks.spawn(answer(std::move(client)));
            continue;
        } catch (const std::system_error&) {
            // There may be a descriptor soon. A request to stop ends the pause.
        }
        co_await covey::schedule_after(std::chrono::seconds(1));
    }
}

covey::task<void> job_logins::answer(descriptor client) {
    nlohmann::json reply;
    try {
        std::string secret = co_await covey::timeout(read_next(client.get()), std::chrono::seconds(30));
        credentials given = co_await login_for(std::move(secret));
        given.addresses = {m_mesh.address};
        for (const covey::member& each : m_records.daemons()) given.addresses.push_back(to_string(each.address()));
        given.addresses.resize(std::min<std::size_t>(given.addresses.size(), 500));
        reply = {{"login", given}, {"cluster", m_mesh.cluster}};
    } catch (const std::exception& e) {
        reply = {{"error", words_of(e)}};
    }
    const std::string text = reply.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    send(client.get(), text.data(), text.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    const std::lock_guard lock(m_mutex);
    --m_clients;
}

covey::task<credentials> job_logins::login_for(std::string secret) {
    std::shared_ptr<const std::string> job;
    {
        const std::lock_guard lock(m_mutex);
        if (const auto found = m_jobs.find(secret); found != m_jobs.end()) job = found->second.lock();
        if (!job) throw_failure(failure_code::conflict, "the job has ended");
        std::erase_if(m_logins, [](const auto& each) { return each.second.until <= steady_ms(); });
        if (const auto kept = m_logins.find(secret); kept != m_logins.end()) co_return kept->second.given;
    }
    if (m_mesh.certificates.empty()) {
        credentials given;
        given.cluster_key = read_small_file(m_mesh.key_file);
        co_return given;
    }
    std::optional<credentials> issued = co_await ask_authority(m_records, *job);
    if (!issued) {
        const std::string name = co_await require_owner_of_job(state_service<job_service>(), *job);
        const bool is_of_user = !owner_in(*job).empty();
        issued = co_await read_spare_login(m_records, name, is_of_user);
        audit({name, is_of_user}, "job login", *job);
    }
    const std::lock_guard lock(m_mutex);
    std::erase_if(m_logins, [this](const auto& each) { return !m_jobs.contains(each.first); });
    m_logins[secret] = {*issued, steady_ms() + job_login_reuse};
    co_return std::move(*issued);
}

covey::task<credentials> issue_job_login(covey::context& ctx, std::string job) {
    constexpr int max_attempts = 10;
    auto& jobs = for_daemon<job_service>(ctx);
    const bool is_of_user = !owner_in(job).empty();
    const std::int64_t checked_ms = wall_clock_ms();
    const std::string name = co_await require_owner_of_job(jobs, job);
    const std::string key = accounts_prefix + name;
    credentials made = state_service<issuer>().issue(is_of_user ? invited::user : invited::administrator, name, job_login_lifetime);
    for (int attempt = 0;; ++attempt) {
        const record stored = co_await jobs.records().get(key);
        account holder = stored.version != 0 ? decode_account(stored.value) : account();
        if (holder.is_removed() || holder.removed_ms > checked_ms)
            throw_failure(failure_code::auth_failed, "its owner " + name + " was removed");
        if (holder.removed_ms == 0) break;
        if (attempt == max_attempts)
            throw_failure(failure_code::timed_out, "the record store did not confirm the certificate", "try again");
        add_job_certificate(holder, certificate_hash(made.certificate));
        if (!co_await jobs.records().put(key, stored.version, encode_account(holder))) continue;
        co_await refresh_all_accounts(jobs.records());
        break;
    }
    audit({name, is_of_user}, "job login", job);
    co_return made;
}

bool use_job_login(mesh_options& options, bool has_address) {
    const char* const variable = std::getenv(job_login_variable);
    // The key in a job's own variables is that of its mesh.
    const bool has_credentials =
        !options.certificates.empty() || (!options.key_file.empty() && !options.key_file.starts_with("/proc/self/fd/"));
    if (variable == nullptr || has_credentials) return false;
    const nlohmann::json answer = ask_for_job_login(variable);
    if (answer.contains("error")) {
        const std::string why = printable(answer.value("error", ""));
        if (!has_address) std::fprintf(stderr, "peerd: warning: this job cannot act as its owner: %s\n", why.c_str());
        return false;
    }
    const auto given = answer.at("login").get<credentials>();
    if (has_address && std::ranges::count(given.addresses, options.address) == 0) return false;
    if (!has_address) options.address = given.addresses.at(0);
    options.cluster = answer.value("cluster", "");
    options.key_file = given.cluster_key.empty() ? "" : file_in_memory(given.cluster_key);
    if (given.cluster_key.empty())
        options.certificates = {file_in_memory(given.certificate), file_in_memory(given.private_key), file_in_memory(given.authority)};
    return true;
}

}  // namespace peerd

template struct covey::expose<peerd::issue_job_login>;
