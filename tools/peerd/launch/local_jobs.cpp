#include <covey/core/detail/setting_text.hpp>
#include <peerd/launch/local_jobs.hpp>

#include <peerd/launch/process_table.hpp>

#include <covey/wire/codec.hpp>

#include <nlohmann/json.hpp>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <fstream>

#include <fcntl.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

namespace peerd {

namespace {

/// Returns an empty path unless the directory is private to this user.
std::string local_jobs_directory() {
    const char* const runtime = std::getenv("XDG_RUNTIME_DIR");
    const std::string path =
        runtime != nullptr && *runtime == '/' ? std::string(runtime) + "/covey" : "/tmp/covey-" + std::to_string(geteuid());
    mkdir(path.c_str(), S_IRWXU);
    struct stat status{};
    const bool is_private = lstat(path.c_str(), &status) == 0 && S_ISDIR(status.st_mode) && status.st_uid == geteuid() &&
                            (status.st_mode & (S_IRWXG | S_IRWXO)) == 0;
    return is_private ? path : std::string();
}

/// Returns a path by which other processes find a file of this one.
std::string path_for_others(const std::string& path) {
    if (path.empty()) return path;
    const std::string own = "/proc/self/";
    if (path.starts_with(own)) return "/proc/" + std::to_string(getpid()) + "/" + path.substr(own.size());
    std::error_code ignored;
    return std::filesystem::absolute(path, ignored);
}

/// Returns the value of the last flag that overrides a variable, such as --covey-key-file for COVEY_KEY_FILE.
std::optional<std::string> flag_value(const std::vector<std::string>& argv, const std::string& variable) {
    using covey::detail::folded_name;
    std::optional<std::string> value;
    for (std::size_t i = 1; i < argv.size() && argv[i] != "--"; ++i) {
        const std::size_t equals = argv[i].find('=');
        if (folded_name(argv[i].substr(0, equals)) != folded_name("--" + variable)) continue;
        if (equals != std::string::npos) {
            value = argv[i].substr(equals + 1);
        } else if (++i < argv.size()) {
            value = argv[i];
        }
    }
    return value;
}

/// The number is the version of the job_report that is sent there.
std::string socket_next_to(const std::string& listing) { return std::filesystem::path(listing).replace_extension(".v1.sock"); }

/// Calls bind or connect, and returns whether it worked.
bool use_socket_path(int (*operation)(int, const sockaddr*, socklen_t), const descriptor& socket, const std::string& path) {
    sockaddr_un address{};
    address.sun_family = AF_UNIX;
    if (!socket || path.size() >= sizeof address.sun_path) return false;
    path.copy(address.sun_path, path.size());
    return operation(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
}

void limit_socket_waits(const descriptor& socket) {
    const timeval limit{1, 0};
    for (const int option : {SO_RCVTIMEO, SO_SNDTIMEO}) setsockopt(socket.get(), SOL_SOCKET, option, &limit, sizeof limit);
}

/// Returns when the listener is shut down or fails.
void serve_reports(int listener, const std::shared_ptr<const job_monitor>& monitor) {
    for (;;) {
        const descriptor client(accept4(listener, nullptr, nullptr, SOCK_CLOEXEC));
        if (!client && (errno == EINTR || errno == ECONNABORTED)) continue;
        if (!client) return;
        limit_socket_waits(client);
        try {
            covey::byte_buffer encoded;
            covey::wire::encode(encoded, monitor->report(process_table()));
            send(client.get(), encoded.view().data(), encoded.view().size(), MSG_NOSIGNAL);
        } catch (const std::exception&) {
            // An observer must not end the job.
        }
    }
}

}  // namespace

std::string setting_of(const std::vector<std::string>& argv, const std::vector<std::string>& environment, const std::string& variable) {
    const std::string prefix = variable + "=";
    const auto at = std::find_if(environment.rbegin(), environment.rend(), [&](const auto& each) { return each.starts_with(prefix); });
    return flag_value(argv, variable).value_or(at != environment.rend() ? at->substr(prefix.size()) : std::string());
}

local_job_file::local_job_file(const std::string& address, const program& main, const std::string& launched_at,
                               std::shared_ptr<const job_monitor> monitor) {
    const std::string directory = local_jobs_directory();
    if (directory.empty()) return;
    static_cast<void>(find_local_jobs());  // so that stale files do not accumulate
    const std::vector<std::string> variables = covey::detail::changed_environment(main.environment);
    const auto setting = [&](const std::string& name) { return setting_of(main.argv, variables, name); };
    const nlohmann::json record{{"pid", getpid()},
                                {"address", address},
                                {"launched_at", launched_at},
                                {"cluster", setting("COVEY_CLUSTER")},
                                {"key_file", path_for_others(setting("COVEY_KEY_FILE"))},
                                {"certificate_file", path_for_others(setting("COVEY_CERTIFICATE_FILE"))},
                                {"private_key_file", path_for_others(setting("COVEY_PRIVATE_KEY_FILE"))},
                                {"authority_file", path_for_others(setting("COVEY_AUTHORITY_FILE"))}};
    const std::string text = record.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);

    // It gets its final name only once it is locked and complete.
    const std::string draft = directory + "/" + setting_of({}, variables, "COVEY_CLUSTER");
    m_path = draft + ".json";
    m_file = descriptor(open(draft.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
    const bool is_written = m_file && flock(m_file.get(), LOCK_EX | LOCK_NB) == 0 &&
                            write(m_file.get(), text.data(), text.size()) == static_cast<ssize_t>(text.size());
    if (is_written) listen(std::move(monitor));
    if (!is_written || rename(draft.c_str(), m_path.c_str()) != 0) unlink(draft.c_str());
}

void local_job_file::listen(std::shared_ptr<const job_monitor> monitor) {
    m_listener = descriptor(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    if (!use_socket_path(::bind, m_listener, socket_next_to(m_path)) || ::listen(m_listener.get(), 16) != 0) return;
    try {
        m_thread = std::thread(serve_reports, m_listener.get(), std::move(monitor));
    } catch (const std::system_error&) {
        m_listener.reset();
    }
}

local_job_file::~local_job_file() {
    if (!m_file) return;
    unlink(m_path.c_str());
    unlink(socket_next_to(m_path).c_str());
    if (!m_thread.joinable()) return;
    shutdown(m_listener.get(), SHUT_RDWR);
    m_thread.join();
}

std::optional<job_report> ask_launcher(const local_job& job) {
    constexpr std::size_t max_bytes = std::size_t{4} << 20;
    const descriptor launcher(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    limit_socket_waits(launcher);
    if (!use_socket_path(::connect, launcher, job.socket)) return std::nullopt;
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

std::vector<local_job> find_local_jobs() {
    std::vector<local_job> jobs;
    std::error_code ignored;
    for (const std::filesystem::directory_entry& entry : std::filesystem::directory_iterator(local_jobs_directory(), ignored)) {
        const std::filesystem::path& path = entry.path();
        if (!path.filename().string().starts_with("run-") || path.extension() != ".json") continue;
        const descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
        if (file && flock(file.get(), LOCK_SH | LOCK_NB) == 0) {
            unlink(path.c_str());
            unlink(socket_next_to(path).c_str());
        }
        try {
            const nlohmann::json record = nlohmann::json::parse(std::ifstream(path));
            const auto text = [&record](const char* key) { return record.at(key).get<std::string>(); };
            local_job job;
            job.pid = record.at("pid").get<int>();
            job.id = path.stem().string().substr(4, 8);
            job.launched_at = record.value("launched_at", "");
            job.socket = socket_next_to(path);
            job.mesh.address = text("address");
            job.mesh.cluster = text("cluster");
            job.mesh.key_file = text("key_file");
            job.mesh.certificates = {text("certificate_file"), text("private_key_file"), text("authority_file")};
            jobs.push_back(std::move(job));
        } catch (const nlohmann::json::exception&) {
            // The job has ended.
        }
    }
    std::sort(jobs.begin(), jobs.end(), [](const local_job& a, const local_job& b) { return a.pid < b.pid; });
    return jobs;
}

}  // namespace peerd
