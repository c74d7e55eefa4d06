#include <peerd/launch/job_listing.hpp>

#include <peerd/launch/process_table.hpp>

#include <covey/core/detail/setting_text.hpp>
#include <covey/util/text.hpp>
#include <covey/wire/codec.hpp>

#include <algorithm>
#include <cerrno>
#include <cstdlib>
#include <filesystem>

#include <fcntl.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

namespace peerd {

namespace {

std::string local_jobs_path() {
    const char* const runtime = std::getenv("XDG_RUNTIME_DIR");
    return runtime != nullptr && *runtime == '/' ? std::string(runtime) + "/covey" : "/tmp/covey-" + std::to_string(geteuid());
}

/// Returns an empty path unless the directory is private to this user.
std::string local_jobs_directory() {
    const std::string path = local_jobs_path();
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

/// Returns a JSON member that follows another. Bytes that are not UTF-8 are replaced.
std::string json_member(const std::string& name, std::string_view text) {
    std::string json = ",\"" + name + "\":\"";
    for (std::size_t size = 0; !text.empty(); text.remove_prefix(std::max<std::size_t>(size, 1))) {
        char32_t code = 0;
        size = covey::util::decode_utf8(text, code);
        std::array<char, 12> escape{};
        std::snprintf(escape.data(), escape.size(), "\\u%04x", size == 0 ? 0xfffdU : static_cast<unsigned>(code));
        json += size == 0 || code < ' ' || code == '"' || code == '\\' ? escape.data() : text.substr(0, size);
    }
    return json + '"';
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
    return flag_value(argv, variable).value_or(value_in(environment, variable).value_or(""));
}

job_listing::job_listing(const std::string& address, const program& main, const std::string& launched_at,
                         std::shared_ptr<const job_monitor> monitor) {
    const std::string directory = local_jobs_directory();
    if (directory.empty()) return;
    static_cast<void>(find_job_listings());  // so that stale files do not accumulate
    const std::vector<std::string> variables = covey::detail::changed_environment(main.environment);
    const auto setting = [&](const std::string& name) { return setting_of(main.argv, variables, name); };
    const std::string text = "{\"pid\":" + std::to_string(getpid()) + json_member("address", address) +
                             json_member("launched_at", launched_at) + json_member("cluster", setting("COVEY_CLUSTER")) +
                             json_member("key_file", path_for_others(setting("COVEY_KEY_FILE"))) +
                             json_member("certificate_file", path_for_others(setting("COVEY_CERTIFICATE_FILE"))) +
                             json_member("private_key_file", path_for_others(setting("COVEY_PRIVATE_KEY_FILE"))) +
                             json_member("authority_file", path_for_others(setting("COVEY_AUTHORITY_FILE"))) + "}";

    // It gets its final name only once it is locked and complete.
    const std::string draft = directory + "/" + setting_of({}, variables, "COVEY_CLUSTER");
    m_path = draft + ".json";
    m_file = descriptor(open(draft.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR));
    const bool is_written = m_file && flock(m_file.get(), LOCK_EX | LOCK_NB) == 0 &&
                            write(m_file.get(), text.data(), text.size()) == static_cast<ssize_t>(text.size());
    if (is_written) listen(std::move(monitor));
    if (!is_written || rename(draft.c_str(), m_path.c_str()) != 0) unlink(draft.c_str());
}

void job_listing::listen(std::shared_ptr<const job_monitor> monitor) {
    m_listener = descriptor(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    if (!use_socket_path(::bind, m_listener, socket_next_to(m_path)) || ::listen(m_listener.get(), 16) != 0) return;
    try {
        m_thread = std::thread(serve_reports, m_listener.get(), std::move(monitor));
    } catch (const std::system_error&) {
        m_listener.reset();
    }
}

job_listing::~job_listing() {
    if (!m_file) return;
    unlink(m_path.c_str());
    unlink(socket_next_to(m_path).c_str());
    if (!m_thread.joinable()) return;
    shutdown(m_listener.get(), SHUT_RDWR);
    m_thread.join();
}

descriptor connect_to_launcher(const std::string& listing) {
    descriptor launcher(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0));
    limit_socket_waits(launcher);
    return use_socket_path(::connect, launcher, socket_next_to(listing)) ? std::move(launcher) : descriptor();
}

std::string unusable_listing_directory() { return local_jobs_directory().empty() ? local_jobs_path() : std::string(); }

std::vector<std::string> find_job_listings() {
    std::vector<std::string> listings;
    std::error_code ignored;
    for (const std::filesystem::directory_entry& entry : std::filesystem::directory_iterator(local_jobs_directory(), ignored)) {
        const std::filesystem::path& path = entry.path();
        if (!path.filename().string().starts_with("run-") || path.extension() != ".json") continue;
        const descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
        if (file && flock(file.get(), LOCK_SH | LOCK_NB) == 0) {
            unlink(path.c_str());
            unlink(socket_next_to(path).c_str());
        } else {
            listings.push_back(path);
        }
    }
    return listings;
}

}  // namespace peerd
